//! A wrapped program that survives SIGKILL, usually because its storage does not answer.
//!
//! Its wrapper has died, but a restart would add another copy of the program each time. So the
//! *survivor* takes the wrapper's place as the instance, and the restart waits for its exit.
//!
//! If leftovers are kept, every main process that outlives a killed wrapper is treated in this way,
//! and gets its SIGKILL as the instance.

use super::health::Health;
use super::{Effect, EventContext, Machine, State};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::wrapper::{KILL_TIMEOUT, LeftoverPolicy};

impl Machine {
    /// Watches `pid` in the place of the instance. Under a wrapper, it can only be a survivor.
    pub(super) fn handle_replacement(&mut self, pid: Pid, cx: &mut EventContext) {
        self.watch.pid = Some(pid);
        match self.rules.settings.leftover_policy() {
            None => {}
            Some(LeftoverPolicy::Keep) if !cx.view.exit_report.has_cleaned_up => {
                cx.effects.push(Effect::Send(Signal::KILL));
                let retry_at = Some(cx.now + KILL_TIMEOUT);
                self.watch.health = Health::Killed { retry_at };
                self.wake = retry_at;
            }
            Some(_) => self.watch.health = Health::Killed { retry_at: None },
        }
    }

    /// Ends the wait for a survivor once no restart can follow, as after a request to stop.
    pub(super) fn abandon_survivor_if_last(&mut self, cx: &mut EventContext) {
        let has_had_time_to_die = match (self.rules.settings.leftover_policy(), self.watch.health) {
            (Some(LeftoverPolicy::Terminate), Health::Killed { .. }) => true,
            (Some(LeftoverPolicy::Keep), Health::Killed { retry_at }) => retry_at.is_none(),
            _ => false,
        };
        let watches_survivor = self.state == State::Watching
            && has_had_time_to_die
            && self.watch.pid == cx.view.program.map(Pid::from_raw);
        if watches_survivor && !self.would_restart(ExitStatus::SIGKILL, cx) {
            self.handle_exit(ExitStatus::SIGKILL, cx);
        }
    }
}
