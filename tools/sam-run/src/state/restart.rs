//! The shutdown that sam-restart requests.
//!
//! The program sees the same as at a stop. But supervision goes on, so that the supervisor still
//! enforces quorum and an earlier warning, and restarts the program however it exits.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::RestartRequest;

use super::quit::{Probe, Quit};
use super::silence::{Excuse, NEVER, Reason, Warning};
use super::{Effect, Phase, State, Time};

/// Whether a restart has been requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum PlannedRestart {
    None,
    BeforeExit,
    /// The program had already exited, so the request only keeps SIGQUIT from counting as a stop.
    AfterExit,
}

impl State {
    /// Returns `true` if the program was told to shut down for a restart.
    pub fn is_restarting(&self) -> bool {
        self.restart == PlannedRestart::BeforeExit
    }

    pub(super) fn on_restart_request(&mut self, now: Time, request: RestartRequest) {
        if self.has_exited() {
            self.restart = PlannedRestart::AfterExit;
            return;
        }
        self.restart = PlannedRestart::BeforeExit;

        // An earlier SIGQUIT still reaches the program, but no exit counts as the response to it.
        self.finish_probe(now, Probe::Failed);
        self.quit = Quit::default();

        // Under --ready, the first instance may not be supervised yet, and would not be restarted.
        if !self.is_supervised {
            self.is_supervised = true;
            self.effects.push(Effect::Start);
        }

        self.set_stop_deadline(now);
        if self.is_killed() {
            return;
        }

        // This ends the start timeout.
        self.phase = Phase::Running;
        if !self.is_warned_with_stop_signal(request) {
            self.effects
                .push(Effect::Send(self.rules.wrapper.stop_signal));
        }
        self.effects.push(Effect::Continue);
    }

    /// Returns `true` if a warning is in force that has already asked the program to shut down.
    /// Many servers abandon their graceful shutdown at the second signal.
    pub(super) fn is_warned_with_stop_signal(&self, request: RestartRequest) -> bool {
        let is_warned =
            request == RestartRequest::AfterWarning || self.warning == Warning::Unanswered;
        is_warned && self.warned_with == Some(self.rules.wrapper.stop_signal)
    }

    /// Returns the status of an instance whose main process has exited with `status`, and whose
    /// other processes had to be killed.
    ///
    /// One of those may be the real server, so a restart must not pass for a clean one.
    pub fn status_after_killing_leftovers(&self, status: ExitStatus) -> ExitStatus {
        let has_obeyed = self.rules.wrapper.is_clean_shutdown(status);
        if self.is_restarting() && !self.is_stop_requested && has_obeyed {
            ExitStatus::SIGKILL
        } else {
            status
        }
    }

    pub(super) fn restart_excuse(&self) -> Option<Excuse> {
        self.is_restarting()
            .then_some(Excuse::new(Reason::Restart, NEVER))
    }
}
