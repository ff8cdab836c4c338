//! What follows the exit of the program's main process.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{ExitReport, Lapse, NEW_INSTANCE_AGE, USUAL_STOP_TIMEOUT};

use super::silence::Warning;
use super::{Effect, Fault, Phase, State, Time};
use crate::cli::options::Restart;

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

        if self.is_late_start() {
            self.end_late_start(now, status);
        }

        let cleanup = self.plan_cleanup(now, status);
        self.phase = Phase::Exited { cleanup };
        self.hold = None;
        self.handover = None;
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
            .is_some_and(|at| now <= at + USUAL_STOP_TIMEOUT);
        looks_final && was_terminated
    }
}
