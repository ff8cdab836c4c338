//! The rule for quorum: an instance starts only with it, and is warned at once when it is lost.
//!
//! The instance is then killed after [`Machine::warning_grace`], even if it sends heartbeats.

use super::health::Health;
use super::{Effect, EventContext, Machine};
use crate::cluster::mailbox::QuorumState;
use crate::supervisor::log_event::{LogKind, WarnReason};
use crate::time::MonotonicTime;

impl Machine {
    /// Returns `true` if no instance may run now, because the policy includes QUORUM and there is
    /// no quorum.
    pub(super) fn lacks_quorum(&self) -> bool {
        self.rules.policy.quorum && matches!(self.quorum, QuorumState::No | QuorumState::Gone)
    }

    /// Warns the instance of the loss of quorum. [`Health::QuorumLost`] then leads to its kill.
    pub(super) fn warn_for_quorum(&mut self, cx: &mut EventContext) {
        self.update_warn_signal(cx.view);
        self.watch
            .warn(Health::QuorumLost { at: cx.now }, WarnReason::NoQuorum);

        let kind = LogKind::QuorumWarning {
            signal: self.warn_signal,
            after: self.warning_grace(),
        };
        self.log(kind, cx);
        cx.effects.extend(self.warn_signal.map(Effect::Send));
    }

    /// Shortens the time for a core dump or the hang signal, so that they do not outlast quorum.
    pub(super) fn shorten_grace_for_quorum(&mut self, now: MonotonicTime) {
        let latest = now + self.warning_grace();
        if let Health::HangSignalSent { until } | Health::Dying { until } = &mut self.watch.health {
            *until = latest.min(*until);
        }
    }

    /// Ends the wait of a `sam_start` call once there is quorum, or once the program is to stop.
    ///
    /// A signal handler does not interrupt the wait, so a program whose handler only sets a flag
    /// could not obey otherwise. SIGQUIT does not count, because a program may survive it.
    pub(super) fn answer_start(&mut self, cx: &mut EventContext) {
        let since = cx.view.since;
        let is_already_answered = self.answered_start == since;
        if is_already_answered {
            return;
        }

        if self.quorum == QuorumState::Yes {
            self.answered_start = since;
            self.grant_start(since, cx);
        } else if self.end_is_final() {
            self.answered_start = since;
            self.has_refused_start = true;
            cx.effects.push(Effect::RefuseStart(since));
        }
    }

    fn grant_start(&mut self, since: MonotonicTime, cx: &mut EventContext) {
        // Withdraw a warning for the loss of quorum now, because by the next check the instance may
        // have started again.
        self.catch_up(cx);

        // The wait was not a silence, so the instance's first interval begins now.
        self.watch.note_activity(cx.now);
        cx.effects.push(Effect::GrantStart(since));
    }
}
