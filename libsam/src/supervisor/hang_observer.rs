//! Looks at a silent program just before its warning, while the evidence is still there.
//!
//! The observer only watches the state machine's deadline. It has no say in any decision.

use std::time::Duration;

use super::diagnosis::{self, Baseline};
use super::machine::{INSPECTION_LEAD, PendingWarning};
use crate::signal::Pid;
use crate::sys::clock;
use crate::sys::snapshot::{self, Snapshot};
use crate::time::{self, MonotonicTime};

/// The longest time for one snapshot.
const MAX_SNAPSHOT_TIME: Duration = Duration::from_millis(3);

/// The shortest and the longest time between the baseline and the warning. Over a shorter time, an
/// ordinary wait for the CPU would look like starvation.
const MIN_BASELINE_AGE: Duration = Duration::from_millis(100);
const MAX_BASELINE_AGE: Duration = Duration::from_secs(1);

/// Returns the time at which to take the baseline, if the interval is long enough for one.
pub fn baseline_due(warning: PendingWarning) -> Option<MonotonicTime> {
    let age = (warning.interval / 8).min(MAX_BASELINE_AGE);
    (age >= MIN_BASELINE_AGE).then(|| earlier(warning.due, age))
}

fn earlier(point: MonotonicTime, by: Duration) -> MonotonicTime {
    MonotonicTime::from_ns(point.as_ns().saturating_sub(time::ns(by)))
}

/// What has been seen of one silence.
#[derive(Debug)]
struct Observations {
    warning: PendingWarning,
    baseline: Option<(Snapshot, MonotonicTime)>,
    last: Option<(Snapshot, MonotonicTime)>,
}

#[derive(Debug, Default)]
pub struct HangObserver {
    /// Boxed, because each fork copies the pages of the stack.
    seen: Option<Box<Observations>>,
    has_warned: bool,
}

impl HangObserver {
    /// Takes the snapshot of `program` that is due, if any. Called before every tick.
    pub fn observe(&mut self, warning: PendingWarning, program: Pid, now: MonotonicTime) {
        // The supervisor wakes up then anyway, so a small snapshot does not delay the warning.
        let last_due = earlier(warning.due, INSPECTION_LEAD);
        self.seen.take_if(|seen| seen.warning != warning);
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
            // The state machine would make up for a lateness of a quarter of the interval.
            let deadline = clock::now() + MAX_SNAPSHOT_TIME.min(warning.interval / 8);
            *slot = snapshot::take(program, deadline).map(|snapshot| (snapshot, now));
        }
    }

    /// Notes that the warning is being sent.
    pub fn note_warning(&mut self) {
        self.has_warned = true;
    }

    /// Returns the description of the threads, once per warning. It is empty if nothing is known.
    pub fn take_description(&mut self) -> Option<String> {
        if !std::mem::take(&mut self.has_warned) {
            return None;
        }
        let Some(Observations {
            baseline,
            last: Some((last, last_at)),
            ..
        }) = self.seen.take().map(|seen| *seen)
        else {
            return Some(String::new());
        };

        let baseline = baseline.map(|(snapshot, at)| Baseline {
            snapshot,
            age: last_at.saturating_since(at),
        });
        // A supervisor that was late may have taken both in quick succession.
        let baseline = baseline.filter(|baseline| baseline.age >= MIN_BASELINE_AGE / 2);
        Some(diagnosis::describe(&last, baseline.as_ref()))
    }
}
