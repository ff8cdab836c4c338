//! A *late start*: the shutdown of a program that has not sent READY=1 or written its pid file in
//! time.
//!
//! The program may have been serving all the same, for example if an option is wrong. So it gets the
//! stop signal and time to save its data, unless the user has chosen a hang signal.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{Lapse, USUAL_STOP_TIMEOUT};

use super::{Effect, Fault, Phase, State, Time};

const START_TIMEOUT: Fault = Fault::Lapse(Lapse::StartTimeout);

impl State {
    /// Logs `reason`, and shuts down a program whose start has timed out.
    pub(super) fn on_start_timeout(&mut self, now: Time, reason: &'static str) {
        if self.rules.has_hang_signal() {
            self.kill(now, START_TIMEOUT, reason);
            return;
        }

        // The exit that follows is no answer to an earlier SIGQUIT, such as one for a thread dump.
        self.quit.note_warning();

        let time = self
            .rules
            .wrapper
            .stop_timeout
            .unwrap_or(USUAL_STOP_TIMEOUT);
        let deadline = self.within_stop_timeout(now + time);
        self.schedule_late_kill(deadline);
        self.effects.extend([
            Effect::Log(reason),
            Effect::ExplainLateStart(deadline.saturating_sub(now)),
            Effect::Send(self.rules.wrapper.stop_signal),
            Effect::Continue,
        ]);
    }

    /// Returns `true` from the stop signal for a late start until the exit of the main process.
    pub fn is_late_start(&self) -> bool {
        let has_timed_out =
            matches!(self.phase, Phase::Killed { fault, .. } if fault == Some(START_TIMEOUT));
        has_timed_out && !self.rules.has_hang_signal()
    }

    /// Returns the time at which SIGKILL ends a late start, unless that signal has been sent.
    pub(super) fn end_of_late_start(&self) -> Option<Time> {
        self.sigkill_deadline().filter(|_| self.is_late_start())
    }

    /// Postpones the end of a late start, unless it comes from `--stop-timeout`.
    pub(super) fn extend_late_start(&mut self, until: Time) {
        let is_later = self.end_of_late_start().is_some_and(|end| end < until);
        if is_later && self.rules.wrapper.stop_timeout.is_none() {
            self.schedule_late_kill(until);
        }
    }

    /// Handles the exit of the main process during a late start.
    pub(super) fn end_late_start(&mut self, now: Time, status: ExitStatus) {
        self.effects.push(Effect::ShowLateStart(None));
        if self.quit.is_answered_by(status, now) {
            self.request_stop(now);
        }
    }

    fn schedule_late_kill(&mut self, deadline: Time) {
        self.phase = Phase::Killed {
            fault: Some(START_TIMEOUT),
            sigkill_at: Some(deadline),
        };
        self.effects.push(Effect::ShowLateStart(Some(deadline)));
    }
}
