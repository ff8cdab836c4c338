//! The decisions that depend on corosync: on quorum, and on the state that cmap shows.

use super::{Effect, EventContext, Health, Machine, State};
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::shared::control_page::Phase;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::time::MonotonicTime;

impl Machine {
    /// Returns `true` if no instance may run now, because the policy includes QUORUM and there is no quorum.
    pub(super) fn lacks_quorum(&self) -> bool {
        self.rules.policy.quorum && matches!(self.quorum, QuorumState::No | QuorumState::Gone)
    }

    /// Handles a report of the cluster helper about quorum and cmap. A supervisor that was only waiting for
    /// cmap to show the program's final state exits now.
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
        if !self.rules.policy.cmap {
            return false;
        }
        let Some(record) = self.cmap.publish(cx.now, current) else {
            return false;
        };

        cx.effects.push(Effect::Publish(record));
        true
    }

    /// Publishes the phase of the instance in cmap, and answers its calls that wait for cmap or for quorum.
    pub(super) fn answer_instance(&mut self, cx: &mut EventContext) {
        self.review_end(cx);

        let view = cx.view;
        let phase = self.watch.phase(view);
        let state = match phase {
            Phase::Started => CmapState::Running,
            Phase::Waiting => CmapState::Waiting,
            Phase::Registered | Phase::Stopped | Phase::Finalized => CmapState::Stopped,
        };
        let last_updated = self.last_updated(cx);
        self.publish(
            CmapRecord {
                state,
                last_updated,
            },
            cx,
        );

        let is_finalized = phase == Phase::Finalized;
        if is_finalized && !self.has_finalized {
            self.has_finalized = true;
            self.release_listeners(cx);
            cx.effects.push(Effect::ReleaseAll);
        }

        let is_done = if self.rules.policy.cmap {
            self.cmap.is_done()
        } else {
            is_finalized || matches!(self.watch.health, Health::ShuttingDown { .. })
        };
        if is_done && self.acknowledged != view.since {
            self.acknowledged = view.since;
            cx.effects.push(Effect::AckPublished(view.since));
        }

        let may_start = state == CmapState::Waiting && self.quorum == QuorumState::Yes;
        if may_start && self.granted != view.since {
            self.granted = view.since;
            // Withdraw a warning for the loss of quorum now, because by the next check the instance
            // may have started again.
            self.catch_up(cx);
            cx.effects.push(Effect::GrantStart(view.since));
        }
    }

    /// Returns the time that cmap should show as the last heartbeat, or `None` if corosync's
    /// watchdog service should ignore its age.
    fn last_updated(&self, cx: &EventContext) -> Option<MonotonicTime> {
        let watch = &self.watch;
        if watch.traced || watch.dying.is_some() {
            return None;
        }
        if watch.end_decided_at.is_some() {
            // Heartbeats after the decision to kill the instance do not count.
            return Some(watch.last_activity);
        }

        let last_activity = watch.last_activity_in(cx);
        match watch.health {
            // The watchdog service fails a program after one and a half intervals of silence, but
            // an instance may recover later than that. So the warning counts as a heartbeat.
            Health::Warned { at, .. } | Health::QuorumLost { at } => Some(last_activity.max(at)),
            _ => Some(last_activity),
        }
    }
}
