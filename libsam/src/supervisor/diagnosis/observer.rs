//! Takes snapshots of a silent program just before its warning, while the evidence is still there.
//!
//! The observer only follows the state machine's deadline, and influences no decision.

use std::time::Duration;

use super::activity::Baseline;
use super::text;
use crate::signal::Pid;
use crate::supervisor::machine::PendingWarning;
use crate::sys::snapshot::{self, Snapshot};
use crate::time::MonotonicTime;

/// The longest time between the last snapshot and the warning. It is much longer than a snapshot
/// takes, so that a supervisor that has to wait for a CPU still finishes in time.
const MAX_LEAD: Duration = Duration::from_millis(20);

/// The shortest and the longest time between the baseline and the warning. Over a shorter time, an
/// ordinary wait for the CPU would look like starvation.
const MIN_BASELINE_AGE: Duration = Duration::from_millis(100);
const MAX_BASELINE_AGE: Duration = Duration::from_secs(1);

/// Returns the time of the first snapshot that is due after `now`, if any.
pub fn next_snapshot(warning: PendingWarning, now: MonotonicTime) -> Option<MonotonicTime> {
    let times = [baseline_due(warning), Some(last_due(warning))];
    times.into_iter().flatten().find(|&due| due > now)
}

/// Returns the time at which to take the baseline: an eighth of the interval before the warning,
/// but a second at most. Returns `None` if the interval is too short for a baseline.
fn baseline_due(warning: PendingWarning) -> Option<MonotonicTime> {
    let age = (warning.limit / 8).min(MAX_BASELINE_AGE);
    (age >= MIN_BASELINE_AGE).then(|| warning.due.saturating_sub(age))
}

/// Returns the time at which to take the last snapshot.
fn last_due(warning: PendingWarning) -> MonotonicTime {
    warning.due.saturating_sub(lead(warning))
}

fn lead(warning: PendingWarning) -> Duration {
    (warning.limit / 8).min(MAX_LEAD)
}

/// Returns the time at which a snapshot has to stop. The last quarter of the lead is left for the
/// state machine's inspection, so that the warning is sent on time.
fn snapshot_deadline(warning: PendingWarning) -> MonotonicTime {
    warning.due.saturating_sub(lead(warning) / 4)
}

#[derive(Debug)]
struct TimedSnapshot {
    snapshot: Snapshot,
    at: MonotonicTime,
}

/// The snapshots that have been taken ahead of one warning.
#[derive(Debug)]
struct Observations {
    warning: PendingWarning,
    baseline: Option<TimedSnapshot>,
    last: Option<TimedSnapshot>,
}

impl Observations {
    fn describe(self) -> String {
        let Some(mut last) = self.last else {
            return String::new();
        };
        if let Some(first) = &self.baseline {
            fill_in(&mut last.snapshot, &first.snapshot);
        }

        let baseline = self.baseline.map(|first| Baseline {
            snapshot: first.snapshot,
            age: last.at.saturating_since(first.at),
        });
        // A supervisor that was late may have taken both snapshots in quick succession. Some
        // lateness is normal, so accept a baseline that has half the intended age.
        let baseline = baseline.filter(|baseline| baseline.age >= MIN_BASELINE_AGE / 2);
        text::describe(&last.snapshot, baseline.as_ref())
    }
}

/// Adds the threads of the baseline that the last snapshot lacks, if a late supervisor has had to
/// cut that one short. The baseline shows the same silence.
fn fill_in(last: &mut Snapshot, baseline: &Snapshot) {
    let wanted = last.total.min(baseline.threads.len());
    if last.threads.len() >= wanted {
        return;
    }

    for thread in &baseline.threads {
        let is_missing = last.threads.iter().all(|known| known.id != thread.id);
        if is_missing && last.threads.len() < baseline.threads.len() {
            // Compared with itself, a running thread would appear to be starved.
            let mut thread = thread.clone();
            thread.cpu_time = None;
            last.threads.push(thread);
        }
    }
    last.total = last.total.max(baseline.total);
}

#[derive(Debug, Default)]
pub struct HangObserver {
    /// Boxed, because each fork copies the pages of the stack.
    seen: Option<Box<Observations>>,
    has_warned: bool,
}

impl HangObserver {
    /// Takes the snapshot of `program` that is due, if any. This is called before every tick.
    pub fn observe(&mut self, warning: PendingWarning, program: Pid, now: MonotonicTime) {
        let deadline_has_moved = self
            .seen
            .as_ref()
            .is_some_and(|seen| seen.warning != warning);
        if deadline_has_moved {
            // The snapshots belong to a silence that is over.
            self.seen = None;
        }

        let last_due = last_due(warning);
        if now < baseline_due(warning).unwrap_or(last_due) {
            return;
        }

        let seen = self.seen.get_or_insert_with(|| {
            Box::new(Observations {
                warning,
                baseline: None,
                last: None,
            })
        });
        let slot = if now >= last_due {
            &mut seen.last
        } else {
            &mut seen.baseline
        };

        if slot.is_none() {
            let snapshot = snapshot::take(program, snapshot_deadline(warning));
            *slot = snapshot.map(|snapshot| TimedSnapshot { snapshot, at: now });
        }
    }

    /// Notes that the warning is being sent.
    pub fn note_warning(&mut self) {
        self.has_warned = true;
    }

    /// Returns the description of the threads, once per warning. It is empty if nothing is known.
    pub fn take_description(&mut self) -> Option<String> {
        if !self.has_warned {
            return None;
        }
        self.has_warned = false;

        match self.seen.take() {
            Some(seen) => Some(seen.describe()),
            None => Some(String::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::snapshot::Thread;

    const DUE: MonotonicTime = MonotonicTime::from_ns(1 << 50);

    fn warning(interval_ms: u64) -> PendingWarning {
        PendingWarning {
            due: DUE,
            limit: Duration::from_millis(interval_ms),
        }
    }

    #[test]
    fn snapshot_stops_before_the_warning() {
        for interval_ms in [1, 10, 50, 200, 1000, 60_000] {
            let warning = warning(interval_ms);

            assert!(last_due(warning) < snapshot_deadline(warning));
            assert!(snapshot_deadline(warning) < DUE, "{warning:?}");
        }
    }

    /// Returns a snapshot of a program with `total` runnable threads, of which `examined` are known.
    fn runnable(examined: i32, total: usize, at: MonotonicTime) -> Option<TimedSnapshot> {
        let thread = |id| Thread {
            id,
            process: 1,
            name: "worker".to_owned(),
            state: 'R',
            cpu_time: Some(Duration::from_secs(1)),
            sleeps: Some(0),
            ..Thread::default()
        };
        let threads = (1..=examined).map(thread).collect();
        let snapshot = Snapshot { threads, total };
        Some(TimedSnapshot { snapshot, at })
    }

    #[test]
    fn baseline_completes_only_a_snapshot_that_was_cut_short() {
        let starved = "main thread runnable but starved of CPU";
        let completed = format!("{starved}; \"worker\" (2 threads) running");

        // With a total of 1, the other two threads have exited.
        for (total, expected) in [(3, completed.as_str()), (1, starved)] {
            let observations = Observations {
                warning: warning(1000),
                baseline: runnable(3, 3, DUE.saturating_sub(MIN_BASELINE_AGE)),
                last: runnable(1, total, DUE),
            };

            assert_eq!(observations.describe(), expected);
        }
    }
}
