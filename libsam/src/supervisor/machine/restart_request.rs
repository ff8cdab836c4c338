//! The planned restart that sam-restart requests from the supervisor of a wrapper.
//!
//! The wrapper shuts its program down, and keeps sending heartbeats meanwhile, so the instance is
//! watched as at any other time. `exit.rs` then exempts the restart from the limit and the delay.

use super::health::{Health, PendingRestart};
use super::{Effect, EventContext, Machine, State};
use crate::policy::Recovery;
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::next_id;
use crate::signal::Pid;
use crate::supervisor::log_event::{LogKind, RestartOutcome};
use crate::time::MonotonicTime;
use crate::wrapper::RestartRequest;

/// What sam-restart has to know in order to follow its request.
#[derive(Debug, Clone, Copy, Hash, Default)]
pub struct RestartRequests {
    pub count: u64,
    /// The id of the first instance whose program is started after the latest request, if any.
    pub instance: Option<u32>,
}

impl Machine {
    /// Returns `true` if the rules allow a restart on request.
    pub fn takes_restart_requests(&self) -> bool {
        let has_signal = self.rules.settings.restart_signal().is_some();
        has_signal && self.rules.policy.recovery == Recovery::Restart
    }

    /// Returns when the wrapper kills a program that is shutting down for a restart, if ever.
    pub fn restart_kill_deadline(&self) -> Option<MonotonicTime> {
        Some(self.watch.pending_restart?.at + self.rules.settings.wrapper?.stop_timeout?)
    }

    pub(super) fn handle_restart_request(&mut self, sender: Option<Pid>, cx: &mut EventContext) {
        let outcome = self.restart_outcome(cx.view);
        self.log(LogKind::RestartRequested { sender, outcome }, cx);

        self.restart_requests.count += 1;
        self.restart_requests.instance = match outcome {
            RestartOutcome::ShutsDown | RestartOutcome::FollowsExit | RestartOutcome::Joins => {
                Some(next_id(self.id))
            }
            RestartOutcome::EndsDelay | RestartOutcome::NotStartedYet => Some(self.id),
            RestartOutcome::Stopping | RestartOutcome::NeverRestarts => None,
        };

        match outcome {
            RestartOutcome::ShutsDown | RestartOutcome::FollowsExit => {
                self.watch.pending_restart = Some(PendingRestart { at: cx.now, sender });
                if self.state == State::Watching {
                    self.pass_request_on(cx);
                }
            }
            RestartOutcome::EndsDelay => {
                self.restart_pacer.reset();
                self.launch(cx);
            }
            _ => {}
        }
    }

    /// Decides what a request does at this moment.
    fn restart_outcome(&self, view: &View) -> RestartOutcome {
        if !self.takes_restart_requests() {
            return RestartOutcome::NeverRestarts;
        }
        if self.end_is_final() {
            return RestartOutcome::Stopping;
        }

        match self.state {
            State::Closing(_) | State::Finished => RestartOutcome::Stopping,
            State::Launching => RestartOutcome::NotStartedYet,
            State::Pausing | State::AwaitingWorkers(_) => RestartOutcome::EndsDelay,
            State::Watching | State::Searching(_) => self.restart_outcome_for_instance(view),
        }
    }

    fn restart_outcome_for_instance(&self, view: &View) -> RestartOutcome {
        let phase = self.watch.phase(view);
        if matches!(phase, Phase::Stopped | Phase::Finalized) {
            // Only the wrapper sees Ctrl-C, and knows which exit codes are final.
            RestartOutcome::Stopping
        } else if self.watch.pending_restart.is_some() {
            RestartOutcome::Joins
        } else if phase == Phase::Waiting {
            RestartOutcome::NotStartedYet
        } else if view.exit_report.precedes_restart_request {
            RestartOutcome::FollowsExit
        } else {
            RestartOutcome::ShutsDown
        }
    }

    fn pass_request_on(&mut self, cx: &mut EventContext) {
        self.catch_up(cx);

        let request = if self.watch.health == Health::Healthy {
            // A warning may be due before the wrapper can excuse the silence, and would send the
            // stop signal a second time.
            self.watch.not_before = self.one_interval_after(cx.now);
            RestartRequest::Unwarned
        } else {
            RestartRequest::AfterWarning
        };
        cx.effects.push(Effect::RequestRestart(request));
    }

    /// Logs that the pending request, if there is one, does not lead to a restart after all.
    pub(super) fn log_cancelled_restart(&self, cx: &mut EventContext) {
        if let Some(PendingRestart { sender, .. }) = self.watch.pending_restart {
            let outcome = RestartOutcome::Stopping;
            self.log(LogKind::RestartRequested { sender, outcome }, cx);
        }
    }
}
