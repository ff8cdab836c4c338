//! Kills the instance after a process that it has forked has called `sam_mark_failed`.
//!
//! The call itself kills only its caller. If the instance is left alone here, cmap shows the
//! failure once it exits.

use super::{Effect, EventContext, Health, Machine};
use crate::shared::control_page::{Phase, View};
use crate::signal::Signal;
use crate::supervisor::log_event::LogKind;

impl Machine {
    /// Returns `true` if the instance is to be killed, provided that an inspection does not find it
    /// dumping core.
    pub(super) fn must_kill_for_mark(&self, view: &View) -> bool {
        // Without CMAP the call fails, so the mark would be a stray write.
        let is_marked = self.rules.policy.cmap && view.marked_failed;
        // The instance may be the program's next version by now. A job of the old version can
        // still change the phase on the page.
        let has_finalized = self.has_finalized || view.phase == Phase::Finalized;
        let is_ending = self.termination.is_some() || self.watch.health.is_beyond_recovery();

        is_marked && !has_finalized && !is_ending
    }

    pub(super) fn kill_for_mark(&mut self, cx: &mut EventContext) {
        self.watch.kill_decided_at = Some(cx.now);
        self.watch.health = Health::Killed { retry_at: None };

        self.log(LogKind::KilledForMark, cx);
        cx.effects.push(Effect::Send(Signal::KILL));
    }
}
