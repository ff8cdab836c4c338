//! The time limits of an instance: the start timeout before its first `sam_start`, the interval
//! while health checking is active, and the time between a warning and the kill.

use std::time::Duration;

use super::Machine;
use crate::shared::control_page::{Phase, View};
use crate::time::MonotonicTime;
use crate::wrapper::DEFAULT_WARNING_GRACE;

/// How long before a warning the supervisor checks in /proc whether the instance has crashed. A
/// check at the deadline would delay the warning, and a later one could find the instance dying of
/// the warning itself.
pub(super) const INSPECTION_LEAD: Duration = Duration::from_millis(1);

/// Returns when to inspect an instance that may be silent for `limit` after `last_activity`.
pub(super) fn inspection_time(last_activity: MonotonicTime, limit: Duration) -> MonotonicTime {
    // With a very short limit, the lead must remain a small part of it.
    let lead = INSPECTION_LEAD.min(limit / 10);
    last_activity + (limit - lead)
}

/// Returns when to look at such an instance next. It is inspected shortly before `limit` is
/// reached, and checked once it is.
fn next_check(last_activity: MonotonicTime, limit: Duration, now: MonotonicTime) -> MonotonicTime {
    let inspection = inspection_time(last_activity, limit);
    if inspection > now {
        inspection
    } else {
        last_activity + limit
    }
}

impl Machine {
    /// Returns `true` if the instance has yet to call `sam_start`, and has a limited time for that.
    pub(super) fn awaits_start(&self, view: &View) -> bool {
        view.phase == Phase::Registered && self.rules.settings.start_timeout.is_some()
    }

    /// Returns how long the instance may go without a sign of life in its present phase.
    pub(super) fn silence_limit(&self, view: &View) -> Option<Duration> {
        match view.phase {
            Phase::Registered => self.rules.settings.start_timeout,
            Phase::Started => self.rules.interval,
            Phase::Waiting | Phase::Stopped | Phase::Finalized => None,
        }
    }

    /// Returns the time between a warning and the kill.
    pub(super) fn warning_grace(&self) -> Duration {
        self.rules.interval.unwrap_or(DEFAULT_WARNING_GRACE)
    }

    /// Returns when to look at a healthy instance next, if at all.
    pub(super) fn next_check(&self, view: &View, now: MonotonicTime) -> Option<MonotonicTime> {
        let interval_start = self.interval_start(view, now);
        let for_interval = self
            .rules
            .interval
            .map(|interval| next_check(interval_start, interval, now));
        let silence_start = self.silence_start(self.watch.last_activity, view);
        let for_silence = self
            .silence_limit(view)
            .map(|limit| next_check(silence_start, limit, now));

        for_interval.into_iter().chain(for_silence).min()
    }

    /// Returns the beginning of the interval at whose end the supervisor reads the control page.
    ///
    /// `sam_start` does not wake the supervisor, so it reads the page once per interval even while
    /// health checking is off.
    pub(super) fn interval_start(&self, view: &View, now: MonotonicTime) -> MonotonicTime {
        if view.phase == Phase::Started {
            self.silence_start(self.watch.last_activity, view)
        } else {
            now
        }
    }
}
