//! Takes snapshots of a silent program just before its warning, while the evidence is still there.
//!
//! The observer only follows the state machine's deadline, and influences no decision.

use std::time::Duration;

use super::text::{self, Baseline};
use crate::signal::Pid;
use crate::supervisor::machine::{INSPECTION_LEAD, PendingWarning};
use crate::sys::clock;
use crate::sys::snapshot::{self, Snapshot};
use crate::time::{self, MonotonicTime};

/// The longest time for one snapshot.
const MAX_SNAPSHOT_TIME: Duration = Duration::from_millis(3);

/// The shortest and the longest time between the baseline and the warning. Over a shorter time, an
/// ordinary wait for the CPU would look like starvation.
const MIN_BASELINE_AGE: Duration = Duration::from_millis(100);
const MAX_BASELINE_AGE: Duration = Duration::from_secs(1);

/// Returns the time at which to take the baseline: an eighth of the interval before the warning,
/// but a second at most. Returns `None` if the interval is too short for a baseline.
pub fn baseline_due(warning: PendingWarning) -> Option<MonotonicTime> {
    let age = (warning.interval / 8).min(MAX_BASELINE_AGE);
    (age >= MIN_BASELINE_AGE).then(|| earlier(warning.due, age))
}

fn earlier(point: MonotonicTime, by: Duration) -> MonotonicTime {
    MonotonicTime::from_ns(point.as_ns().saturating_sub(time::ns(by)))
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
        let Some(last) = self.last else {
            return String::new();
        };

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

        // The supervisor wakes up for its inspection anyway, so a quick snapshot at that time does
        // not delay the warning.
        let last_due = earlier(warning.due, INSPECTION_LEAD);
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
            // Stay well below a quarter of the interval, from which the state machine would
            // consider itself late and extend the deadline.
            let deadline = clock::now() + MAX_SNAPSHOT_TIME.min(warning.interval / 8);
            let snapshot = snapshot::take(program, deadline);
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
