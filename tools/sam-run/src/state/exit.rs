//! What follows the exit of the program's main process.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{ExitReport, SHUTDOWN_TIME};

use super::{Effect, Fault, Phase, State, Time, Warning};
use crate::options::Restart;

/// The time from SIGTERM to SIGKILL for the processes that the program leaves behind.
const CLEANUP_TIME: Duration = Duration::from_secs(1);

/// The same after a requested stop, when no next instance is waiting. Docker allows 10 s in all.
const CLEANUP_TIME_AFTER_STOP: Duration = Duration::from_secs(5);

impl State {
    pub(super) fn exited(&mut self, now: Time, status: ExitStatus) {
        let fault = match self.phase {
            Phase::Killed { fault, .. } => fault,
            _ if self.is_stop_requested => None,
            _ => self.judge_exit(now, status),
        };
        self.effects.push(Effect::Report(ExitReport {
            dumped_core: matches!(status, ExitStatus::Killed { core: true, .. }),
            was_silent: fault == Some(Fault::Silent),
            was_unhealthy: fault == Some(Fault::Unhealthy),
            has_judged_quit: self.quit.was_seen(),
            has_cleaned_up: false,
        }));

        let time = if self.is_stop_requested {
            CLEANUP_TIME_AFTER_STOP
        } else {
            CLEANUP_TIME
        };
        let cleanup_until = self.within_stop_timeout(now + time);
        self.phase = Phase::Exited { cleanup_until };
        self.hold = None;
    }

    /// Decides whether the exit of a program that nobody has told to stop is final. Returns the
    /// fault that has led to it, if any.
    fn judge_exit(&mut self, now: Time, status: ExitStatus) -> Option<Fault> {
        if self.quit.is_answered_by(status, now) {
            self.request_stop(now);
            return None;
        }
        if self.follows_warning(now, status) {
            return Some(Fault::Silent);
        }

        let ExitStatus::Exited(code) = status else {
            return None;
        };
        match self.rules.restart {
            Restart::Never => {}
            _ if self.rules.is_final_code(code) => self.effects.push(Effect::Stop),
            Restart::OnFailure if code == 0 => self.effects.push(Effect::Stop),
            Restart::Always if code == 0 && self.is_supervised => {
                self.effects.push(Effect::ExplainHowToStop)
            }
            Restart::OnFailure | Restart::Always => {}
        }
        None
    }

    /// Returns `true` if the program has exited because of a warning, not of its own accord.
    ///
    /// A server that shuts down on the warning signal often keeps sending heartbeats meanwhile.
    fn follows_warning(&self, now: Time, status: ExitStatus) -> bool {
        let ExitStatus::Exited(code) = status else {
            return self.warning != Warning::None;
        };
        let looks_final = code == 0 || self.rules.is_final_code(code);
        let was_terminated = self
            .terminated_at
            .is_some_and(|at| now <= at + SHUTDOWN_TIME);
        self.warning != Warning::None || (looks_final && was_terminated)
    }

    /// Returns the time at which the processes that the program has left behind are killed.
    pub fn cleanup_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Exited { cleanup_until } => Some(cleanup_until),
            _ => None,
        }
    }
}
