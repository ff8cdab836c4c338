//! Waits for a change. Supervisors do not know their readers, so the readers have to poll.

use std::ops::RangeInclusive;
use std::thread;
use std::time::{Duration, Instant};

/// Calls `look` until `is_done` accepts its result or `timeout` has passed, and returns the last
/// result.
///
/// Each pause is a tenth of the time so far, within the bounds of `pauses`.
///
/// # Errors
///
/// Returns the first error of `look`.
pub fn until<T, E>(
    timeout: Duration,
    pauses: RangeInclusive<Duration>,
    mut look: impl FnMut() -> Result<T, E>,
    is_done: impl Fn(&T) -> bool,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        let seen = look()?;
        let elapsed = began.elapsed();
        if is_done(&seen) || elapsed >= timeout {
            return Ok(seen);
        }
        thread::sleep((elapsed / 10).clamp(*pauses.start(), *pauses.end()));
    }
}
