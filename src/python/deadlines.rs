//! The open deadlines of `libsam_rs.deadline`, each identified by the time at which it is due.
//!
//! They are kept outside the interpreter, so that the library's thread can compare them with the
//! clock while other threads hold the GIL.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use libsam::engine::time;

const NEVER: u64 = u64::MAX;

/// Only callers that hold the GIL take this lock, so `os.fork` never copies it while it is held.
/// Without a GIL, `os.fork` waits until those callers have returned.
static OPEN: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());
/// The first element of [`OPEN`], for readers that must not wait.
static EARLIEST: AtomicU64 = AtomicU64::new(NEVER);

fn update<T>(change: impl FnOnce(&mut BTreeSet<u64>) -> T) -> T {
    let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
    let result = change(&mut open);
    EARLIEST.store(open.first().copied().unwrap_or(NEVER), Ordering::Relaxed);
    result
}

/// Opens a deadline, and returns the time at which it is due.
pub fn open(duration: Duration) -> u64 {
    update(|open| {
        let mut due_ns = (time::now() + duration).as_ns();
        while open.contains(&due_ns) {
            due_ns += 1;
        }
        open.insert(due_ns);
        due_ns
    })
}

/// Closes a deadline, and returns `true` if it was open and overdue.
pub fn close(due_ns: u64) -> bool {
    let was_open = update(|open| open.remove(&due_ns));
    was_open && is_past(due_ns)
}

pub fn clear() {
    update(BTreeSet::clear);
}

pub fn is_any_overdue() -> bool {
    let earliest_ns = EARLIEST.load(Ordering::Relaxed);
    earliest_ns != NEVER && is_past(earliest_ns)
}

fn is_past(time_ns: u64) -> bool {
    time_ns < time::now().as_ns()
}
