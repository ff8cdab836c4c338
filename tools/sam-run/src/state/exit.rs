//! What follows the exit of the program's main process.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{ExitReport, Lapse, NEW_INSTANCE_AGE, SHUTDOWN_TIME};

use super::silence::Warning;
use super::{Effect, Fault, Phase, State, Time};
use crate::cli::options::Restart;

/// The time from SIGTERM to SIGKILL for the processes that the program leaves behind.
const CLEANUP_TIME: Duration = Duration::from_secs(1);

/// Replaces [`CLEANUP_TIME`] for a server that is stopped without `--stop-timeout`. It has to fit
/// into the 10 s that Docker allows for the whole stop.
const CLEANUP_TIME_AFTER_STOP: Duration = Duration::from_secs(5);

/// The shortest time from the SIGTERM for filters to SIGKILL. That SIGTERM is due at least half of
/// [`CLEANUP_TIME`] before the kill. This time must be shorter, or a postponed kill would postpone
/// the SIGTERM too.
const MIN_TIME_AFTER_SIGTERM: Duration = Duration::from_millis(400);
const _: () = assert!(2 * MIN_TIME_AFTER_SIGTERM.as_nanos() < CLEANUP_TIME.as_nanos());

impl State {
    pub(super) fn on_exit(&mut self, now: Time, status: ExitStatus) {
        let fault = if let Phase::Killed { fault, .. } = self.phase {
            fault
        } else if self.is_told_to_exit() {
            None
        } else {
            self.on_unrequested_exit(now, status)
        };
        let lapse = match fault {
            Some(Fault::Lapse(lapse)) => Some(lapse),
            _ => None,
        };
        self.effects.push(Effect::Report(ExitReport {
            dumped_core: matches!(status, ExitStatus::Killed { core: true, .. }),
            was_silent: fault == Some(Fault::Silent) || lapse.is_some(),
            lapse,
            was_unhealthy: fault == Some(Fault::Unhealthy),
            has_judged_quit: self.quit.was_seen(),
            precedes_restart_request: !self.is_restarting(),
            ..ExitReport::NONE
        }));

        let cleanup_until = if self.is_told_to_exit() {
            self.cleanup_deadline_after_stop(now)
        } else {
            self.within_stop_timeout(now + self.cleanup_time_without_request())
        };
        self.phase = Phase::Exited { cleanup_until };
        self.hold = None;
        self.handover = None;
    }

    /// Returns how long leftover processes may run if nobody has told the program to exit. A daemon
    /// that the pid file has failed to name may have data to save, so it gets the time of a stop.
    fn cleanup_time_without_request(&self) -> Duration {
        if !self.may_have_unnamed_daemon() {
            return CLEANUP_TIME;
        }

        let stop_timeout = self.rules.wrapper.stop_timeout;
        let mut time = stop_timeout.unwrap_or(CLEANUP_TIME_AFTER_STOP);
        if self.warning != Warning::None {
            // The supervisor has announced the kill for one interval after its warning.
            time = time.min(self.rules.interval.unwrap_or_default());
        }
        time.max(CLEANUP_TIME)
    }

    /// Returns the time until which leftover processes may run after a requested stop. One of them
    /// may be the real server, so they get all the time that the program was granted.
    pub(super) fn cleanup_deadline_after_stop(&self, now: Time) -> Time {
        let extended_until = self.extension.map_or(Time::ZERO, |excuse| excuse.until);
        let default = extended_until.max(now + CLEANUP_TIME_AFTER_STOP);
        self.stop_deadline.unwrap_or(default)
    }

    /// Postpones the kill of leftover processes, if the program has exited.
    pub(super) fn extend_cleanup(&mut self, until: Time) {
        let until = self.within_stop_timeout(until);
        if let Phase::Exited { cleanup_until } = &mut self.phase {
            *cleanup_until = until.max(*cleanup_until);
        }
    }

    /// Postpones the kill of leftover processes if they could not act on a SIGTERM that is sent
    /// `now`. `--stop-timeout` remains a hard limit.
    pub fn allow_time_after_sigterm(&mut self, now: Time) {
        self.extend_cleanup(now + MIN_TIME_AFTER_SIGTERM);
    }

    /// Handles an exit without a stop request, and stops supervision if the exit is final. Returns
    /// the fault that caused the exit, if any.
    fn on_unrequested_exit(&mut self, now: Time, status: ExitStatus) -> Option<Fault> {
        if self.quit.is_answered_by(status, now) {
            self.request_stop(now);
            return None;
        }
        if self.follows_warning(now, status) {
            return Some(Fault::Silent);
        }
        if self.has_failed_first_handover(now) {
            return Some(Fault::Lapse(Lapse::FailedStart));
        }

        if let ExitStatus::Exited(code) = status {
            self.apply_restart_policy(now, code);
        }
        None
    }

    fn apply_restart_policy(&mut self, now: Time, code: i32) {
        let restart = self.rules.restart;
        if restart == Restart::Never {
            // The supervisor has the recovery policy Quit, so it needs no request to stop.
            return;
        }

        let is_success = code == 0;
        // A program that keeps exiting at once would flood the log with the explanation.
        let is_worth_explaining = self.rules.is_first || now >= NEW_INSTANCE_AGE;
        if self.rules.is_final_code(code) || (is_success && restart == Restart::OnFailure) {
            self.effects.push(Effect::Stop);
        } else if is_success && self.is_supervised && is_worth_explaining {
            self.effects.push(Effect::ExplainHowToStop);
        }
    }

    /// Returns `true` if the program has exited with status 0 of its own accord.
    pub(super) fn is_voluntary_success(&self, now: Time, status: ExitStatus) -> bool {
        status == ExitStatus::Exited(0) && self.is_voluntary_exit(now, status)
    }

    /// Returns `true` if neither a request nor a warning or a kill has led to the exit.
    pub fn is_voluntary_exit(&self, now: Time, status: ExitStatus) -> bool {
        !self.is_expected_to_exit() && !self.follows_warning(now, status)
    }

    /// Returns `true` if the program has exited because of a warning, not of its own accord.
    fn follows_warning(&self, now: Time, status: ExitStatus) -> bool {
        if self.warning != Warning::None {
            return true;
        }

        // A server that shuts down on the warning signal often keeps sending heartbeats meanwhile,
        // which clear the warning. Its exit code must not prevent the restart.
        let ExitStatus::Exited(code) = status else {
            return false;
        };
        let looks_final = code == 0 || self.rules.is_final_code(code);
        let was_terminated = self
            .terminated_at
            .is_some_and(|at| now <= at + SHUTDOWN_TIME);
        looks_final && was_terminated
    }

    /// Returns the time at which the processes that the program has left behind are killed.
    pub fn cleanup_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Exited { cleanup_until } => Some(cleanup_until),
            _ => None,
        }
    }
}
