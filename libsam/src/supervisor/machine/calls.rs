//! Answers the calls of the instance that wait for the supervisor, such as `sam_finalize`.

use super::{Effect, EventContext, Health, Machine};
use crate::shared::control_page::Phase;

impl Machine {
    /// Publishes the phase of the instance in cmap, and answers any of its calls that are waiting
    /// for the supervisor.
    pub(super) fn answer_instance(&mut self, cx: &mut EventContext) {
        self.review_end(cx);

        let phase = self.watch.phase(cx.view);
        self.publish_phase(phase, cx);

        if phase == Phase::Finalized && !self.has_finalized {
            self.has_finalized = true;
            self.release_listeners(cx);
            cx.effects.push(Effect::ReleaseAll);
        }

        self.acknowledge_phase(phase, cx);
        if phase == Phase::Waiting {
            self.answer_start(cx);
        }
    }

    /// Lets the call that entered `phase` return, once cmap shows the phase. Without CMAP, only
    /// `sam_finalize` and `Instance::end` wait for this.
    fn acknowledge_phase(&mut self, phase: Phase, cx: &mut EventContext) {
        let may_return = if self.rules.policy.cmap {
            self.cmap.is_done()
        } else {
            phase == Phase::Finalized || matches!(self.watch.health, Health::ShuttingDown { .. })
        };

        // The time at which a phase began identifies it, so that it is acknowledged only once.
        let since = cx.view.since;
        if may_return && self.acknowledged != since {
            self.acknowledged = since;
            cx.effects.push(Effect::Acknowledge(since));
        }
    }
}
