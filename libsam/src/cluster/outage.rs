//! Decides when the cluster helper tries again while corosync is unavailable, and when it reports
//! the cause.

use std::time::Duration;

use crate::sys::corosync::CorosyncError;
use crate::time::MonotonicTime;

const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// How long attempts must fail with the same error before it counts as the cause. corosync causes
/// various errors for a moment while it starts or shuts down.
const LASTING: Duration = Duration::from_secs(1);

/// A series of failed attempts to use corosync.
#[derive(Debug, Clone, Copy)]
pub struct Outage {
    began: MonotonicTime,
    error: CorosyncError,
    /// The time of the first of the attempts in a row that have failed with `error`.
    error_since: MonotonicTime,
}

impl Outage {
    /// Returns the outage after an attempt has failed with `error`. `earlier` is the outage that
    /// was already under way, if any.
    pub fn after(earlier: Option<Outage>, error: CorosyncError, now: MonotonicTime) -> Outage {
        match earlier {
            Some(outage) if outage.error == error => outage,
            _ => Outage {
                began: earlier.map_or(now, |outage| outage.began),
                error,
                error_since: now,
            },
        }
    }

    /// Returns the pause before the next attempt, which is a tenth of the outage so far. A restart
    /// of corosync is thus noticed promptly, and a long outage costs one attempt per second.
    pub fn pause(&self, now: MonotonicTime) -> Duration {
        (now.saturating_since(self.began) / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }

    /// Returns the error, once it has lasted.
    pub fn cause(&self, now: MonotonicTime) -> Option<CorosyncError> {
        (now >= self.error_since + LASTING).then_some(self.error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::corosync::{MISSING, TRY_AGAIN};

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    #[test]
    fn pause_grows_with_the_outage_whatever_the_errors() {
        let first = Outage::after(None, TRY_AGAIN, at(1000));

        for (now_ms, pause_ms) in [(1000, 100), (4000, 300), (11_000, 1000), (900_000, 1000)] {
            let outage = Outage::after(Some(first), MISSING, at(now_ms));

            assert_eq!(outage.pause(at(now_ms)), Duration::from_millis(pause_ms));
        }
    }

    #[test]
    fn error_is_the_cause_only_after_it_has_lasted() {
        let mut outage = None;

        for (now_ms, error, cause) in [
            (1000, TRY_AGAIN, None),
            (1900, TRY_AGAIN, None),
            (2000, MISSING, None),
            (2900, MISSING, None),
            (3000, MISSING, Some(MISSING)),
            (4000, TRY_AGAIN, None),
        ] {
            let current = Outage::after(outage, error, at(now_ms));
            outage = Some(current);

            assert_eq!(current.cause(at(now_ms)), cause, "at {now_ms} ms");
        }
    }
}
