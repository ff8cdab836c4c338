//! A wrapped program that survives SIGKILL, usually because its storage does not answer.
//!
//! Its wrapper has died, but a restart would add another copy of the program each time. So the
//! *survivor* takes the wrapper's place as the instance, and the restart waits for its exit.

use super::health::Health;
use super::{EventContext, Machine, State};
use crate::signal::{ExitStatus, Pid};

impl Machine {
    /// Watches `pid` in the place of the instance. Under a wrapper, it can only be a survivor.
    pub(super) fn handle_replacement(&mut self, pid: Pid) {
        self.watch.pid = Some(pid);
        if self.rules.settings.wrapper.is_some() {
            self.watch.health = Health::Killed { retry_at: None };
        }
    }

    /// Ends the wait for a survivor once no restart can follow, as after a request to stop.
    pub(super) fn abandon_survivor_if_last(&mut self, cx: &mut EventContext) {
        let watches_survivor = self.state == State::Watching
            && self.rules.settings.wrapper.is_some()
            && matches!(self.watch.health, Health::Killed { .. })
            && self.watch.pid == cx.view.program.map(Pid::from_raw);
        if watches_survivor && !self.would_restart(ExitStatus::SIGKILL, cx) {
            self.handle_exit(ExitStatus::SIGKILL, cx);
        }
    }
}
