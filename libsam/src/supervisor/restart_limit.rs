//! The limit on the number of restarts (SAM_RESTART_LIMIT).

use std::collections::{TryReserveError, VecDeque};

use crate::settings::RestartLimit;
use crate::time::MonotonicTime;

/// Counts the restarts within a sliding window.
#[derive(Debug, Clone, Hash, Default)]
pub struct RestartLimiter {
    limit: Option<RestartLimit>,
    /// The times of the latest restarts, as many as the limit allows. Empty if there is no limit.
    recent_restarts: VecDeque<MonotonicTime>,
}

impl RestartLimiter {
    pub fn new(limit: Option<RestartLimit>) -> RestartLimiter {
        RestartLimiter {
            limit,
            recent_restarts: VecDeque::new(),
        }
    }

    /// Reserves memory for as many restarts as the limit allows, because an allocation may fail
    /// later.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn reserve(&mut self) -> Result<(), TryReserveError> {
        self.recent_restarts
            .try_reserve_exact(self.limit.map_or(0, |limit| limit.restarts))
    }

    /// Records a restart.
    ///
    /// # Errors
    /// Returns the limit if this restart would exceed it.
    pub fn count(&mut self, now: MonotonicTime) -> Result<(), RestartLimit> {
        let Some(limit) = self.limit else {
            return Ok(());
        };

        let has_expired = |&at: &MonotonicTime| now.saturating_since(at) >= limit.window;
        while self.recent_restarts.front().is_some_and(has_expired) {
            self.recent_restarts.pop_front();
        }
        if self.recent_restarts.len() >= limit.restarts {
            return Err(limit);
        }

        self.recent_restarts.push_back(now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::from_ns(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn restarts_without_a_limit_are_always_allowed() {
        let mut limiter = RestartLimiter::new(None);

        for _ in 0..10_000 {
            assert_eq!(limiter.count(at(0)), Ok(()));
        }
    }

    #[test]
    fn restart_beyond_the_limit_within_the_window_is_refused() {
        let limit = RestartLimit {
            restarts: 3,
            window: Duration::from_secs(10),
        };
        let mut limiter = RestartLimiter::new(Some(limit));

        // A supervisor would exit at the first refusal. Going on shows that the window slides.
        let mut refused = vec![];
        for second in [
            100, 105, 109, 110, 114, 115, 118, 119, 120, 124, 1000, 1000, 1000, 1000,
        ] {
            if limiter.count(at(second)) == Err(limit) {
                refused.push(second);
            }
        }

        // Each of these has three allowed restarts less than ten seconds before it: 114 has 105,
        // 109 and 110, for example. After the long gap, only the fourth restart at 1000 is refused.
        assert_eq!(refused, [114, 118, 124, 1000]);
    }
}
