//! Detects a crash loop, and chooses the delay before each restart (SAM_RESTART_DELAY).

use std::time::Duration;

use crate::settings::{RestartDelay, RestartLimit};
use crate::time::Backoff;

/// An instance that fails within this time after its start counts towards a crash loop.
const LOOP_TIME: Duration = Duration::from_secs(1);

/// The number of such failures that are restarted without delay. One more makes a crash loop.
const LOOP_LENGTH: u32 = 10;

/// The time for which an instance must have run for its exit with status 0 to count as a completed
/// job. runit, s6 and supervisord draw the line at one second, too.
pub const SHORTEST_JOB: Duration = Duration::from_secs(1);

/// How the last instance ran.
#[derive(Debug, Clone, Copy)]
pub struct Run {
    pub healthy_for: Duration,
    pub has_failed: bool,
}

/// Chooses the delay before a restart from how the previous instances ran.
#[derive(Debug, Clone, Hash, Default)]
pub struct RestartPacer {
    delay: RestartDelay,
    backoff: Backoff,
    /// The number of instances that have failed within [`LOOP_TIME`], up to [`LOOP_LENGTH`]. It is
    /// reset when the program has been healthy for `RestartDelay::reset`.
    quick_failures: u32,
    /// The total running time of the instances that have exited with 0 since the last failure.
    successful_time: Duration,
    /// `true` once sam-run has restarted its program.
    has_restarted: bool,
}

impl RestartPacer {
    pub fn new(delay: RestartDelay) -> RestartPacer {
        RestartPacer {
            delay,
            ..RestartPacer::default()
        }
    }

    /// Forgets how the previous instances ran.
    pub fn reset(&mut self) {
        *self = RestartPacer::new(self.delay);
    }

    /// Records `run`, and returns the delay before the next instance.
    pub fn delay_after(&mut self, run: Run) -> Duration {
        let delay = self.delay;
        // A success is no part of a crash loop, but its time counts towards resetting one.
        if delay.only_loops && !run.has_failed {
            self.successful_time += run.healthy_for;
            return Duration::ZERO;
        }

        let healthy_for = self.successful_time + run.healthy_for;
        self.successful_time = Duration::ZERO;
        if healthy_for >= delay.reset {
            self.backoff = Backoff::default();
            self.quick_failures = 0;
        }

        let is_crash_loop = self.quick_failures >= LOOP_LENGTH;
        if delay.only_loops && !is_crash_loop {
            if run.healthy_for < LOOP_TIME {
                self.quick_failures += 1;
            }
            return Duration::ZERO;
        }
        self.backoff.advance(delay.first..=delay.last)
    }

    /// Like [`delay_after`](Self::delay_after), for sam-run, where a completed job resets the
    /// delay.
    ///
    /// With the default delay, the first restart is immediate, and a program that keeps exiting
    /// with 0 at once is still started every second.
    pub fn delay_under_wrapper(&mut self, run: Run, is_default_delay: bool) -> Duration {
        let has_completed_job = !run.has_failed && run.healthy_for >= SHORTEST_JOB;
        let is_first_of_series =
            !self.has_restarted || has_completed_job || run.healthy_for >= self.delay.reset;
        self.has_restarted = true;

        if is_first_of_series {
            self.backoff = Backoff::default();
            if is_default_delay {
                return Duration::ZERO;
            }
        }

        let delay = self.backoff.advance(self.delay.first..=self.delay.last);
        if run.has_failed || !is_default_delay {
            delay
        } else {
            // The program has exited with 0, and is started again a second after its last start at
            // the latest.
            delay.min(SHORTEST_JOB.saturating_sub(run.healthy_for))
        }
    }
}

/// Returns `true` if a program that always fails at once would exceed `limit`. Long delays prevent
/// that.
pub fn can_exceed(limit: RestartLimit, delay: RestartDelay) -> bool {
    let mut backoff = Backoff::default();
    let mut total_delay = Duration::ZERO;
    for _ in 0..limit.restarts {
        total_delay += backoff.advance(delay.first..=delay.last);
    }
    total_delay < limit.window
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn failure(healthy_ms: u64) -> Run {
        Run {
            healthy_for: ms(healthy_ms),
            has_failed: true,
        }
    }

    fn success(healthy_ms: u64) -> Run {
        Run {
            healthy_for: ms(healthy_ms),
            has_failed: false,
        }
    }

    fn delay(first_ms: u64, last_ms: u64) -> RestartDelay {
        RestartDelay::between(ms(first_ms), ms(last_ms))
    }

    /// Returns the delay in milliseconds after each of the `runs`.
    fn delays(pacer: &mut RestartPacer, runs: &[Run]) -> Vec<u128> {
        runs.iter()
            .map(|&run| pacer.delay_after(run).as_millis())
            .collect()
    }

    #[test]
    fn restarts_without_a_delay_are_always_immediate() {
        let mut pacer = RestartPacer::new(RestartDelay::NONE);

        for _ in 0..10_000 {
            assert_eq!(pacer.delay_after(failure(0)), Duration::ZERO);
        }
    }

    #[test]
    fn crash_loop_is_delayed_by_default_until_an_instance_was_healthy_for_ten_seconds() {
        let mut pacer = RestartPacer::new(RestartDelay::default());

        // Ten failures, each just within a second, are restarted at once. Further ones are delayed.
        assert_eq!(delays(&mut pacer, &[failure(999); 10]), [0; 10]);
        let growing = [10, 20, 40, 80, 160, 320, 640, 1000, 1000];
        assert_eq!(delays(&mut pacer, &[failure(0); 9]), growing);

        // Only a run of ten full seconds ends the crash loop.
        assert_eq!(pacer.delay_after(failure(9999)), ms(1000));
        assert_eq!(pacer.delay_after(failure(10_000)), ms(0));

        // The count of quick failures starts at zero again: of the 10th, 11th and 12th, only the
        // last two are delayed.
        assert_eq!(delays(&mut pacer, &[failure(0); 12])[9..], [0, 10, 20]);
    }

    #[test]
    fn success_and_a_run_of_a_second_neither_make_nor_hide_a_crash_loop() {
        for (run, last_delays) in [(success(0), [0, 10, 0]), (failure(1000), [10, 20, 40])] {
            let mut pacer = RestartPacer::new(RestartDelay::default());

            // On its own, `run` is never delayed.
            assert_eq!(delays(&mut pacer, &[run; 1000]), [0; 1000], "{run:?}");

            // Between quick failures, it does not keep ten of them from making a crash loop. The
            // last three delays follow `run`, the eleventh quick failure, and `run` again.
            let alternating = [failure(0), run].repeat(11);
            let delays = delays(&mut pacer, &alternating);
            assert_eq!(delays[alternating.len() - 3..], last_delays, "{run:?}");
        }
    }

    #[test]
    fn jobs_that_succeed_for_ten_seconds_end_a_crash_loop() {
        let mut pacer = RestartPacer::new(RestartDelay::default());

        // The 11th and the 12th quick failure are delayed.
        assert_eq!(delays(&mut pacer, &[failure(0); 12])[10..], [10, 20]);

        // Twenty jobs of 500 ms add up to ten seconds.
        assert_eq!(delays(&mut pacer, &[success(500); 20]), [0; 20]);

        // Failures up to the 10th are restarted at once again, and the delay starts over.
        assert_eq!(delays(&mut pacer, &[failure(0); 12])[9..], [0, 10, 20]);
    }

    #[test]
    fn delay_doubles_up_to_the_longest() {
        let mut growing = RestartPacer::new(delay(100, 500));
        let expected = [100, 200, 400, 500, 500, 500];
        assert_eq!(delays(&mut growing, &[failure(0); 6]), expected);

        let mut constant = RestartPacer::new(delay(70, 70));
        assert_eq!(delays(&mut constant, &[failure(0); 5]), [70; 5]);
    }

    #[test]
    fn chosen_delay_is_reset_by_a_long_run_but_not_by_success() {
        let mut pacer = RestartPacer::new(delay(100, 1600));

        for (run, expected_ms) in [
            // The delay doubles after every run that is shorter than ten seconds.
            (failure(0), 100),
            (failure(9999), 200),
            (success(9999), 400),
            (failure(10), 800),
            // A run of ten seconds resets it.
            (failure(10_000), 100),
            (success(0), 200),
        ] {
            assert_eq!(pacer.delay_after(run), ms(expected_ms), "{run:?}");
        }
    }

    /// Returns the delays in milliseconds after twenty identical runs under sam-run, with a restart
    /// delay from 2 ms to 10 s.
    fn wrapper_delays(run: Run, is_default_delay: bool) -> [u128; 20] {
        let mut pacer = RestartPacer::new(delay(2, 10_000));
        [run; 20].map(|run| pacer.delay_under_wrapper(run, is_default_delay).as_millis())
    }

    #[test]
    fn wrapper_slows_down_failures_and_instant_exits_but_not_jobs() {
        let last = 19;

        // By default, the first failure is restarted at once, and the delay then doubles up to
        // 10 s.
        let with_default = |run| wrapper_delays(run, true);
        assert_eq!(with_default(failure(0))[..4], [0, 2, 4, 8]);
        assert_eq!(with_default(failure(0))[last], 10_000);

        // A long run begins a new series.
        assert_eq!(with_default(failure(10_000)), [0; 20]);

        // After a success, the default delay only fills up the rest of a second.
        assert_eq!(with_default(success(1000)), [0; 20]);
        assert_eq!(with_default(success(0))[last], 1000);
        assert_eq!(with_default(success(300))[last], 1000 - 300);

        // A chosen delay stays at its minimum after a job, and grows fully after instant exits.
        let with_chosen = |run| wrapper_delays(run, false);
        assert_eq!(with_chosen(success(1000)), [2; 20]);
        assert_eq!(with_chosen(success(0))[last], 10_000);
    }

    #[test]
    fn limit_can_be_exceeded_unless_the_delays_take_longer_than_its_window() {
        let limit = |restarts, seconds| RestartLimit {
            restarts,
            window: Duration::from_secs(seconds),
        };
        assert!(can_exceed(limit(5, 60), delay(100, 5000)));

        // Three delays take 100 + 200 + 400 ms. With a fourth, they take more than the window of
        // 1 s.
        assert!(can_exceed(limit(3, 1), delay(100, 5000)));
        assert!(!can_exceed(limit(4, 1), delay(100, 5000)));

        // A single delay fills the whole window.
        assert!(!can_exceed(limit(1, 1), delay(1000, 1000)));
    }
}
