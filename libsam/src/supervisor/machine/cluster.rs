//! The exchange with the cluster helper: its reports, and the state that cmap shows.

use super::{Effect, EventContext, Health, Machine, State};
use crate::cluster::mailbox::ClusterReport;
use crate::cluster::record::{CmapRecord, CmapState};
use crate::shared::control_page::Phase;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::time::MonotonicTime;

impl Machine {
    /// Handles a report of the cluster helper about quorum and cmap. A supervisor that was only
    /// waiting for cmap to show the program's final state exits now.
    pub(super) fn handle_cluster_report(&mut self, report: ClusterReport, cx: &mut EventContext) {
        self.cmap.published = report.published;
        if let State::Closing(status) = self.state {
            if self.cmap.is_done() {
                self.finish(status, cx);
            }
            return;
        }

        let lacked_quorum = self.lacks_quorum();
        self.quorum = report.quorum;
        let kind = match (lacked_quorum, self.lacks_quorum()) {
            (false, true) => LogKind::QuorumLost,
            (true, false) => LogKind::QuorumBack,
            _ => return,
        };

        cx.effects.push(Effect::Log(LogEvent::of_no_instance(kind)));
        if self.state == State::Watching {
            self.evaluate(cx);
        }
    }

    /// Asks the cluster helper to write `current` to cmap. Returns `false` if there is nothing new
    /// to write, or if the policy does not include CMAP.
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

    /// Publishes `phase`, which is that of the running instance, and its last heartbeat.
    pub(super) fn publish_phase(&mut self, phase: Phase, cx: &mut EventContext) {
        let state = match phase {
            Phase::Started => CmapState::Running,
            Phase::Waiting => CmapState::Waiting,
            Phase::Registered | Phase::Stopped | Phase::Finalized => CmapState::Stopped,
        };
        let record = CmapRecord {
            state,
            last_updated: self.last_updated(cx),
        };
        self.publish(record, cx);
    }

    /// Returns the time that cmap should show as the last heartbeat, or `None` if corosync's
    /// watchdog service should ignore its age.
    fn last_updated(&self, cx: &EventContext) -> Option<MonotonicTime> {
        let watch = &self.watch;
        if watch.traced || watch.dying.is_some() {
            return None;
        }
        if watch.kill_decided_at.is_some() {
            // Heartbeats after the decision to kill the instance do not count.
            return Some(watch.last_activity);
        }

        let last_activity = watch.last_activity_in(cx);
        match watch.health {
            // The watchdog service fails a program after one and a half intervals of silence, but
            // an instance may recover later than that. So the warning counts as a heartbeat.
            Health::Warned { at, .. } | Health::QuorumLost { at } => Some(last_activity.max(at)),
            // Nor must a silent shutdown reset the node.
            Health::Healthy => {
                Some(last_activity).max(self.excused_until(cx.view).min(Some(cx.now)))
            }
            _ => Some(last_activity),
        }
    }
}
