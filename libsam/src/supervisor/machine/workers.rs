//! The wait for the workers of a failed instance, which precedes its restart.
//!
//! The workers of a prefork daemon notice the death of their master, finish their work and exit.
//! Until then, the next instance could not bind their port, and would miss what they still write.
//! corosync's libsam waits for them too, because they keep its pipe open.

use std::time::Duration;

use super::{Effect, EventContext, Machine, State};
use crate::supervisor::log_event::LogKind;
use crate::time::MonotonicTime;

/// The least time that workers get by default. After a hang, the two intervals are over already.
const MIN_WAIT: Duration = Duration::from_secs(1);

/// The pause after the last worker has closed the library's descriptor. Its exit may not have
/// released its listening socket yet, which only /proc would show.
const RELEASE_TIME: Duration = Duration::from_millis(20);

/// The progress of the wait, whose time limit is in `Machine::wake`.
#[derive(Debug, Clone, Copy, PartialEq, Hash)]
pub(super) struct WorkerWait {
    /// The restart delay, which runs during the wait.
    delay: Duration,
    has_found_workers: bool,
}

impl Machine {
    /// Launches the successor of a failed instance after the restart `delay`, and not before its
    /// workers have exited or had their time. `last_activity` is its last sign of life.
    pub(super) fn launch_after_workers(
        &mut self,
        delay: Duration,
        last_activity: MonotonicTime,
        cx: &mut EventContext,
    ) {
        let limit = self.worker_wait_limit(last_activity, cx.now);
        let may_have_workers = cx.view.has_forked && self.rules.settings.waits_for_workers();
        if !may_have_workers || limit <= delay {
            return self.launch_after(delay, cx);
        }

        let wait = WorkerWait {
            delay,
            has_found_workers: false,
        };
        self.enter(State::AwaitingWorkers(wait), Some(cx.now + limit));
        cx.effects.push(Effect::FindWorkers);
    }

    /// Returns the longest wait from `now`. By default, it ends when a hung instance would be killed.
    fn worker_wait_limit(&self, last_activity: MonotonicTime, now: MonotonicTime) -> Duration {
        let interval = self.rules.interval.unwrap_or_default();
        let time_left = (last_activity + 2 * interval).saturating_since(now);
        let default = time_left.max(MIN_WAIT);
        self.rules.settings.worker_wait.unwrap_or(default)
    }

    /// Handles a search that has found workers. The first one is logged.
    pub(super) fn keep_awaiting_workers(&mut self, mut wait: WorkerWait, cx: &mut EventContext) {
        if wait.has_found_workers {
            return;
        }

        wait.has_found_workers = true;
        self.state = State::AwaitingWorkers(wait);
        let limit = self.wake.unwrap_or(cx.now).saturating_since(cx.now);
        self.log(LogKind::AwaitingWorkers { limit }, cx);
    }

    /// Handles a search that has found no workers: launches the next instance when the restart
    /// delay is over.
    pub(super) fn stop_awaiting_workers(&mut self, wait: WorkerWait, cx: &mut EventContext) {
        if !wait.has_found_workers {
            return self.launch_after(wait.delay, cx);
        }

        let end_of_delay = self.lost_at.unwrap_or(cx.now) + wait.delay;
        let launch_at = end_of_delay.max(cx.now + RELEASE_TIME);
        self.enter(State::Pausing, self.wake.min(Some(launch_at)));
    }
}
