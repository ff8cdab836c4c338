//! Timestamps on the monotonic clock, and growing pauses between attempts.

use std::ops::{Add, RangeInclusive};
use std::time::Duration;

/// A timestamp on `CLOCK_MONOTONIC`, in nanoseconds. This clock stops while the host is suspended,
/// and is not affected by changes to the time of day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MonotonicTime(u64);

impl MonotonicTime {
    /// Creates a timestamp from a reading of `CLOCK_MONOTONIC` in nanoseconds.
    pub const fn from_ns(ns: u64) -> MonotonicTime {
        MonotonicTime(ns)
    }

    /// Decodes a timestamp from a word of shared memory, where 0 means that there is none.
    pub fn from_word(ns: u64) -> Option<MonotonicTime> {
        (ns != 0).then_some(MonotonicTime(ns))
    }

    /// Returns the timestamp in nanoseconds.
    pub const fn as_ns(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is in fact later.
    pub const fn saturating_since(self, earlier: MonotonicTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the time `duration` earlier, or the origin of the clock if that is later.
    pub fn saturating_sub(self, duration: Duration) -> MonotonicTime {
        MonotonicTime(self.0.saturating_sub(ns(duration)))
    }
}

impl Add<Duration> for MonotonicTime {
    type Output = MonotonicTime;

    /// Adds `duration`, saturating at `u64::MAX` nanoseconds.
    fn add(self, duration: Duration) -> MonotonicTime {
        MonotonicTime(self.0.saturating_add(ns(duration)))
    }
}

/// Converts a duration to nanoseconds, saturating at `u64::MAX` (about 584 years).
pub fn ns(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Exponential backoff between repeated attempts, for example to fork.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub struct Backoff {
    /// The pause that was returned last, or zero before the first.
    last_pause: Duration,
}

impl Backoff {
    /// Returns the next pause, which is twice the previous one but within `limits`.
    pub fn advance(&mut self, limits: RangeInclusive<Duration>) -> Duration {
        let (shortest, longest) = limits.into_inner();
        self.last_pause = (self.last_pause * 2).max(shortest).min(longest);
        self.last_pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addition_saturates_at_the_latest_time() {
        let time = MonotonicTime::from_ns(10);

        assert_eq!(time + Duration::from_nanos(5), MonotonicTime::from_ns(15));
        assert_eq!(time + Duration::MAX, MonotonicTime::from_ns(u64::MAX));
    }

    #[test]
    fn difference_saturates_at_zero() {
        let earlier = MonotonicTime::from_ns(10);
        let later = earlier + Duration::from_secs(2);

        assert_eq!(later.saturating_since(earlier), Duration::from_secs(2));
        assert_eq!(earlier.saturating_since(later), Duration::ZERO);
    }
}
