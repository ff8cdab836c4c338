//! Gives an instance more time if the supervisor has stalled, because whatever stalled the
//! supervisor may have stalled the instance too. Examples are `docker pause`, a snapshot of a
//! virtual machine, and an exhausted CPU quota.
//!
//! The supervisor notices a stall only by waking up late, in one of two ways:
//!
//! - The cgroup freezer interrupts ppoll(2), which later resumes with the rest of its timeout. The
//!   next wake-up is late by the whole stall, wherever in the interval it was planned.
//! - In other stalls the timeout keeps running, so a stall that ends before the next wake-up goes
//!   unnoticed. That is why the supervisor also wakes up halfway through the interval.

use std::time::Duration;

use super::{EventContext, Machine};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::time::MonotonicTime;

/// The shortest interval in which the supervisor also wakes up halfway. This limits the cost to a
/// few more wake-ups per second.
const MIN_INTERVAL_FOR_HALFWAY_CHECK: Duration = Duration::from_millis(200);

impl Machine {
    /// Requests a tick at `at` or earlier while an instance runs, for example for the diagnosis.
    /// The state machine has to know of such a wake-up in order to see how late it is.
    pub fn wake_by(&mut self, at: MonotonicTime) {
        self.wake = self.wake.map(|wake| wake.min(at));
    }

    /// Requests a tick within half an interval of `last_activity`, and of any later heartbeat.
    ///
    /// A stall endangers an instance with four heartbeats per interval only if it lasts at least
    /// from the first quarter of a silence to the last. It then delays this tick by a quarter.
    pub(super) fn schedule_halfway_check(
        &mut self,
        last_activity: MonotonicTime,
        now: MonotonicTime,
    ) {
        let interval = self.rules.interval.unwrap_or_default();
        if interval < MIN_INTERVAL_FOR_HALFWAY_CHECK {
            return;
        }

        let half = interval / 2;
        let is_past_halfway = now >= last_activity + half;
        let start = if is_past_halfway { now } else { last_activity };
        self.wake_by(start + half);
    }

    /// Postpones the warning if a tick that comes before it is late. The instance may have too
    /// little time left after the stall.
    pub(super) fn allow_for_stall_before_deadline(&mut self, cx: &EventContext) {
        let Some(warning) = self.pending_warning(cx.view, cx.now) else {
            return;
        };

        // A heartbeat after the planned time of the tick shows that the instance has outlived the
        // stall, or was not affected. If it has hung since, its warning must not be late.
        let last_activity = self.watch.last_activity_in(cx);
        let has_outlived_stall = Some(last_activity) > self.wake;
        if cx.now < warning.due && !has_outlived_stall {
            self.watch.note_activity(last_activity);
            self.allow_for_stall(warning.due, cx.now);
        }
    }

    /// Postpones `deadline` if the supervisor has woken up more than a quarter of the interval
    /// late. Each deadline is postponed only once, and to an interval from now at most.
    pub(super) fn allow_for_stall(&mut self, deadline: MonotonicTime, now: MonotonicTime) {
        let (Some(interval), Some(planned)) = (self.rules.interval, self.wake) else {
            return;
        };

        let lateness = now.saturating_since(planned);
        let has_stalled = lateness > interval / HEARTBEATS_PER_INTERVAL;
        if !has_stalled || self.watch.extension_used {
            return;
        }

        // The instance keeps the time that it had left. The stall may have begun long before the
        // planned time, so it gets at least as much as the supervisor is known to have lost.
        let time_left = deadline.saturating_since(planned);
        self.watch.extension_used = true;
        self.watch.not_before = Some(now + time_left.max(lateness).min(interval));
    }
}
