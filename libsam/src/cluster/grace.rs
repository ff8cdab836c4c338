//! The grace period after corosync has lost a program's keys, as it does when it is restarted.
//!
//! A restart of corosync makes healthy programs exit: it counts as a loss of quorum, and it breaks
//! their own connections to corosync. Under QUIT, reporting such an exit to the new corosync would
//! reset the node. So `last_updated` is 0 during the period, which makes the watchdog service ignore
//! the program, whatever its state.

use std::time::Duration;

use super::record::{CmapRecord, CmapState};
use crate::time::MonotonicTime;
use crate::wrapper::USUAL_STOP_TIMEOUT;

const BASE_LENGTH: Duration = Duration::from_secs(120);

// A Rust program that answers its warning with `Instance::end` may take that long to exit.
const _: () = assert!(BASE_LENGTH.as_secs() > USUAL_STOP_TIMEOUT.as_secs());

/// Returns the length of the period, which includes the time to warn and kill a silent instance.
pub fn length(interval: Option<Duration>) -> Duration {
    let two_intervals = interval.unwrap_or_default().saturating_mul(2);
    BASE_LENGTH.saturating_add(two_intervals)
}

/// Returns `true` during a period. `end` is the end of the latest one, if any.
pub fn is_running(end: Option<MonotonicTime>, now: MonotonicTime) -> bool {
    end.is_some_and(|end| now < end)
}

/// Returns what cmap should show for `requested`. `end` is the end of the latest period, if any.
pub fn apply(requested: CmapRecord, end: Option<MonotonicTime>, now: MonotonicTime) -> CmapRecord {
    if !is_running(end, now) || requested.state == CmapState::MarkedFailed {
        return requested;
    }

    CmapRecord {
        last_updated: None,
        ..requested
    }
}

#[cfg(test)]
mod tests {
    use super::CmapState::{Failed, MarkedFailed, Running};
    use super::*;

    const BEGIN: MonotonicTime = MonotonicTime::from_ns(1 << 40);

    #[test]
    fn time_is_withheld_for_two_minutes_and_two_intervals_except_after_mark_failed() {
        for (interval_ms, elapsed_ms, state, shows_time) in [
            (Some(5000), 0, Running, false),
            (Some(5000), 129_999, Running, false),
            (Some(5000), 130_000, Running, true),
            (Some(5000), 129_999, Failed, false),
            (Some(5000), 130_000, Failed, true),
            (None, 119_999, Failed, false),
            (None, 120_000, Failed, true),
            (Some(5000), 0, MarkedFailed, true),
        ] {
            let end = BEGIN + length(interval_ms.map(Duration::from_millis));
            let now = BEGIN + Duration::from_millis(elapsed_ms);
            let requested = CmapRecord {
                state,
                last_updated: Some(now),
            };

            let expected = CmapRecord {
                state,
                last_updated: shows_time.then_some(now),
            };
            assert_eq!(apply(requested, Some(end), now), expected, "{elapsed_ms}");
            assert_eq!(apply(requested, None, now), requested);
        }
    }
}
