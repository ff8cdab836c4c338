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

    /// Publishes the phase of the instance in cmap, and answers any of its calls that are waiting
    /// for the supervisor.
    pub(super) fn answer_instance(&mut self, cx: &mut EventContext) {
        self.review_end(cx);

        let phase = self.watch.phase(cx.view);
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
            _ => Some(last_activity),
        }
    }
}
