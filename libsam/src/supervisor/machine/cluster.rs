//! The decisions that depend on corosync: on quorum, and on the state that cmap shows.

use super::{Effect, EventContext, Health, Machine, State};
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::shared::control_page::Phase;
use crate::supervisor::log_event::{LogEvent, LogKind};

impl Machine {
    /// Returns `true` if no instance may run now, because the policy includes QUORUM and there is no quorum.
    pub(super) fn lacks_quorum(&self) -> bool {
        self.rules.policy.quorum && matches!(self.quorum, QuorumState::No | QuorumState::Gone)
    }

    /// Handles a report of the cluster helper about quorum and cmap. Ends a supervisor that has only waited until cmap
    /// shows the end of the program.
    pub(super) fn take_report(&mut self, report: ClusterReport, cx: &mut EventContext) {
        self.cmap.published = report.published;
        if let State::Closing(status) = self.state {
            if self.cmap.is_done() {
                self.finish(status, cx);
            }
            return;
        }
        let lacked = self.lacks_quorum();
        self.quorum = report.quorum;
        if self.lacks_quorum() == lacked {
            return;
        }
        let kind = if lacked {
            LogKind::QuorumBack
        } else {
            LogKind::QuorumLost
        };
        cx.effects.push(Effect::Log(LogEvent::of_no_instance(kind)));
        if self.state == State::Watching {
            self.evaluate(cx);
        }
    }

    /// Has the cluster helper write a state and the time of the last sign of life to cmap. Returns `false` if there is
    /// nothing new to write, or if the policy does not include CMAP.
    pub(super) fn publish(&mut self, current: CmapRecord, cx: &mut EventContext) -> bool {
        let record = self
            .rules
            .policy
            .cmap
            .then(|| self.cmap.publish(cx.now, current))
            .flatten();
        cx.effects.extend(record.map(Effect::Publish));
        record.is_some()
    }

    /// Publishes the phase of the instance in cmap, and answers its calls that wait for cmap or for quorum.
    pub(super) fn answer_instance(&mut self, cx: &mut EventContext) {
        self.review_end(cx);

        let (view, watch) = (cx.view, &self.watch);
        let state = match watch.phase(view) {
            Phase::Started => CmapState::Running,
            Phase::Waiting => CmapState::Waiting,
            Phase::Registered | Phase::Stopped | Phase::Finalized => CmapState::Stopped,
        };
        let last_updated = match watch.health {
            // While a debugger holds the instance, or the kernel writes its core file, the watchdog is not to look at the
            // age of its heartbeat.
            _ if watch.traced || watch.dying.is_some() => None,
            // Heartbeats after the decision to end the instance do not count.
            _ if watch.end_decided_at.is_some() => Some(watch.last_activity),
            // A warning is published as if it were a heartbeat, once per silence. corosync's watchdog service takes one and a
            // half intervals of silence for a failure, and an instance may recover later than that.
            Health::Warned { at, .. } | Health::QuorumLost { at } => {
                Some(watch.last_activity_in(cx).max(at))
            }
            _ => Some(watch.last_activity_in(cx)),
        };
        let is_over = watch.phase(view) == Phase::Finalized;
        self.publish(
            CmapRecord {
                state,
                last_updated,
            },
            cx,
        );
        if is_over && !self.has_finalized {
            self.has_finalized = true;
            self.release_listeners(cx);
            cx.effects.push(Effect::ReleaseAll);
        }
        let is_done = if self.rules.policy.cmap {
            self.cmap.is_done()
        } else {
            is_over || matches!(self.watch.health, Health::ShuttingDown { .. })
        };
        if is_done && self.acknowledged != view.since {
            self.acknowledged = view.since;
            cx.effects.push(Effect::AckPublished(view.since));
        }
        let may_start = state == CmapState::Waiting && self.quorum == QuorumState::Yes;
        if may_start && self.granted != view.since {
            self.granted = view.since;
            // This ends a warning for the loss of quorum. At the next look the instance may have started again.
            self.catch_up(cx);
            cx.effects.push(Effect::GrantStart(view.since));
        }
    }
}
