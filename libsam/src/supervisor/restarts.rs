//! The limit on the number of restarts (SAM_RESTART_LIMIT), and the delay before each (SAM_RESTART_DELAY).

use std::collections::{TryReserveError, VecDeque};
use std::time::Duration;

use super::backoff::Backoff;
use crate::settings::{RestartDelay, RestartLimit};
use crate::time::MonotonicTime;

/// An instance that fails within this time after its start counts towards a crash loop.
const LOOP_TIME: Duration = Duration::from_secs(1);

/// The number of such instances that are replaced at once. If one more fails, it is a crash loop.
const LOOP_LENGTH: u32 = 10;

/// The time for which an instance must have run for its exit with status 0 to count as a completed
/// job. runit, s6 and supervisord draw the line at one second, too.
pub const SHORTEST_JOB: Duration = Duration::from_secs(1);

/// The past restarts of the program, which decide whether another one is allowed and how long it is delayed.
#[derive(Debug, Clone, Hash, Default)]
pub struct RestartLimiter {
    limit: Option<RestartLimit>,
    delay: RestartDelay,
    backoff: Backoff,
    /// The number of instances that failed within [`LOOP_TIME`], up to [`LOOP_LENGTH`], since the program was last healthy for
    /// the time of `RestartDelay::reset`.
    in_loop: u32,
    /// The total running time of the instances that have exited with 0 since the last failure.
    succeeded: Duration,
    /// The times of the latest restarts, as many as the limit allows. Empty if there is no limit.
    latest: VecDeque<MonotonicTime>,
}

impl RestartLimiter {
    pub fn new(limit: Option<RestartLimit>, delay: RestartDelay) -> RestartLimiter {
        RestartLimiter {
            limit,
            delay,
            ..RestartLimiter::default()
        }
    }

    /// Reserves memory for as many restarts as the limit allows, because an allocation may fail later.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn reserve(&mut self) -> Result<(), TryReserveError> {
        self.latest
            .try_reserve_exact(self.limit.map_or(0, |limit| limit.restarts))
    }

    /// Records a restart.
    ///
    /// # Errors
    /// The limit, if this restart would exceed it.
    pub fn count(&mut self, now: MonotonicTime) -> Result<(), RestartLimit> {
        let Some(limit) = self.limit else {
            return Ok(());
        };

        let has_expired = |&at: &MonotonicTime| now.saturating_since(at) >= limit.window;
        while self.latest.front().is_some_and(has_expired) {
            self.latest.pop_front();
        }
        if self.latest.len() >= limit.restarts {
            return Err(limit);
        }

        self.latest.push_back(now);
        Ok(())
    }

    /// Returns the delay before the next instance. `ran` is the time for which the last one was healthy.
    pub fn delay_after(&mut self, ran: Duration, has_failed: bool) -> Duration {
        let RestartDelay {
            first,
            last,
            reset,
            only_loops,
        } = self.delay;
        if only_loops && !has_failed {
            self.succeeded += ran;
            return Duration::ZERO;
        }

        let healthy_for = self.succeeded + ran;
        self.succeeded = Duration::ZERO;
        if healthy_for >= reset {
            self.backoff = Backoff::default();
            self.in_loop = 0;
        }

        if only_loops && self.in_loop < LOOP_LENGTH {
            if ran < LOOP_TIME {
                self.in_loop += 1;
            }
            return Duration::ZERO;
        }
        self.backoff.advance([first, last])
    }

    /// Returns the delay before the next instance under sam-run, where a completed job resets it.
    ///
    /// Unless the user has chosen the delay, the first restart is immediate, and a program that
    /// keeps exiting with 0 at once is still started every second.
    pub fn delay_of_wrapper(
        &mut self,
        ran: Duration,
        has_failed: bool,
        is_default: bool,
    ) -> Duration {
        if !has_failed && ran >= SHORTEST_JOB {
            self.backoff = Backoff::default();
        }
        let delay = self.delay_after(ran, has_failed);

        if !is_default {
            delay
        } else if delay == self.delay.first {
            Duration::ZERO
        } else if has_failed {
            delay
        } else {
            delay.min(SHORTEST_JOB.saturating_sub(ran))
        }
    }
}

/// Returns `true` if a program that always fails at once exceeds the limit. With long delays it never does.
pub fn can_exceed(limit: RestartLimit, delay: RestartDelay) -> bool {
    let mut backoff = Backoff::default();
    (0..limit.restarts)
        .map(|_| backoff.advance([delay.first, delay.last]))
        .sum::<Duration>()
        < limit.window
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::from_ns(0) + Duration::from_secs(seconds)
    }

    /// Returns the delays in ms after instances that ran for these times in ms, and whether each of them failed.
    fn delays(
        restarts: &mut RestartLimiter,
        ends: impl IntoIterator<Item = (u64, bool)>,
    ) -> Vec<u128> {
        ends.into_iter()
            .map(|(ran, has_failed)| restarts.delay_after(ms(ran), has_failed).as_millis())
            .collect()
    }

    #[test]
    fn restarts_without_limit_and_delay_come_at_once_for_ever() {
        let mut restarts = RestartLimiter::new(None, RestartDelay::NONE);
        assert_eq!(delays(&mut restarts, [(0, true); 10_000]), [0; 10_000]);
        assert!((0..10_000).all(|_| restarts.count(at(0)).is_ok()));
    }

    #[test]
    fn crash_loop_is_delayed_by_default_until_an_instance_was_well_for_ten_seconds() {
        let mut restarts = RestartLimiter::new(None, RestartDelay::default());
        assert_eq!(delays(&mut restarts, [(999, true); 10]), [0; 10]);
        let pauses = [10, 20, 40, 80, 160, 320, 640, 1000, 1000];
        assert_eq!(delays(&mut restarts, [(0, true); 9]), pauses);
        assert_eq!(
            delays(&mut restarts, [(9999, true), (10_000, true)]),
            [1000, 0]
        );
        // The count of quick failures starts at zero again.
        assert_eq!(delays(&mut restarts, [(0, true); 12])[9..], [0, 10, 20]);
    }

    #[test]
    fn success_and_a_run_of_a_second_neither_make_nor_hide_a_crash_loop() {
        for (end, pauses) in [((0, false), [0, 10, 0]), ((1000, true), [10, 20, 40])] {
            let mut restarts = RestartLimiter::new(None, RestartDelay::default());
            assert_eq!(delays(&mut restarts, [end; 1000]), [0; 1000], "{end:?}");
            assert_eq!(
                delays(&mut restarts, [(0, true), end].repeat(11))[19..],
                pauses,
                "{end:?}"
            );
        }
    }

    #[test]
    fn jobs_that_succeed_for_ten_seconds_end_a_crash_loop() {
        let mut restarts = RestartLimiter::new(None, RestartDelay::default());
        assert_eq!(delays(&mut restarts, [(0, true); 12])[10..], [10, 20]);
        assert_eq!(delays(&mut restarts, [(500, false); 20]), [0; 20]);
        assert_eq!(delays(&mut restarts, [(0, true); 12])[9..], [0, 10, 20]);
    }

    #[test]
    fn restart_beyond_the_limit_within_the_window_is_refused() {
        let limit = RestartLimit {
            restarts: 3,
            window: Duration::from_secs(10),
        };
        let mut restarts = RestartLimiter::new(Some(limit), RestartDelay::NONE);
        // The supervisor gives up for good; the window itself slides on.
        let seconds = [
            100, 105, 109, 110, 114, 115, 118, 119, 120, 124, 1000, 1000, 1000, 1000,
        ];
        let refused = seconds
            .into_iter()
            .filter(|&second| restarts.count(at(second)) == Err(limit));
        assert_eq!(refused.collect::<Vec<_>>(), [114, 118, 124, 1000]);
    }

    fn delay(first: u64, last: u64) -> RestartDelay {
        RestartDelay::between(ms(first), ms(last))
    }

    #[test]
    fn delay_doubles_up_to_the_longest() {
        let mut restarts = RestartLimiter::new(None, delay(100, 500));
        assert_eq!(
            delays(&mut restarts, [(0, true); 6]),
            [100, 200, 400, 500, 500, 500]
        );
        assert_eq!(
            delays(
                &mut RestartLimiter::new(None, delay(70, 70)),
                [(0, true); 5]
            ),
            [70; 5]
        );
    }

    #[test]
    fn only_an_instance_that_ran_for_the_time_of_the_reset_brings_the_first_delay_back() {
        let mut restarts = RestartLimiter::new(None, delay(100, 1600));
        // Success makes no difference.
        let ends = [
            (0, true),
            (9999, true),
            (9999, false),
            (10, true),
            (10_000, true),
            (0, false),
        ];
        assert_eq!(delays(&mut restarts, ends), [100, 200, 400, 800, 100, 200]);
    }

    #[test]
    fn wrapper_slows_down_failures_and_instant_exits_but_not_jobs() {
        let delays = |is_default, exits: &[(u64, bool)]| -> Vec<u128> {
            let mut restarts = RestartLimiter::new(None, delay(1, 10_000));
            let next = |&(ran, has_failed): &(u64, bool)| {
                restarts
                    .delay_of_wrapper(ms(ran), has_failed, is_default)
                    .as_millis()
            };
            exits.iter().map(next).collect()
        };

        assert_eq!(delays(true, &[(0, true); 4]), [0, 2, 4, 8]);
        assert_eq!(delays(true, &[(0, true); 20])[19], 10_000);
        assert_eq!(delays(true, &[(1000, false); 20]), [0; 20]);
        assert_eq!(delays(true, &[(0, false); 20])[19], 1000);
        assert_eq!(delays(true, &[(300, false); 20])[19], 700);
        assert_eq!(delays(false, &[(1000, false); 3]), [1, 1, 1]);
        assert_eq!(delays(false, &[(0, false); 20])[19], 10_000);
    }

    #[test]
    fn limit_can_be_exceeded_unless_the_delays_take_longer_than_its_window() {
        let limit = |restarts, seconds| RestartLimit {
            restarts,
            window: Duration::from_secs(seconds),
        };
        assert!(can_exceed(limit(5, 60), delay(100, 5000)));
        // 100 + 200 + 400 ms
        assert!(can_exceed(limit(3, 1), delay(100, 5000)));
        assert!(!can_exceed(limit(4, 1), delay(100, 5000)));
        assert!(!can_exceed(limit(1, 1), delay(1000, 1000)));
    }
}
