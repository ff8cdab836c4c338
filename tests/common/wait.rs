//! Waiting for conditions.

use std::thread;
use std::time::{Duration, Instant};

/// The time limit for anything that must happen. It is long enough for a busy host.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two checks of a condition.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Calls `poll` until it returns a value. Returns `None` if [`TEST_TIMEOUT`] passes first.
pub fn wait_for<T>(mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let value = poll();
        if value.is_some() || Instant::now() > deadline {
            return value;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Calls `poll` until it returns a value. Fails the test if [`TEST_TIMEOUT`] passes first.
pub fn eventually<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    wait_for(poll).unwrap_or_else(|| panic!("waited {TEST_TIMEOUT:?} for {what}"))
}

/// Waits until `condition` is true. Fails the test if [`TEST_TIMEOUT`] passes first.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}

/// Returns the lines up to and including the first one that contains `text`. Fails the test if
/// there is no such line.
pub fn lines_until(lines: impl Iterator<Item = String>, text: &str) -> Vec<String> {
    let mut taken = Vec::new();
    for line in lines {
        let is_last = line.contains(text);
        taken.push(line);
        if is_last {
            return taken;
        }
    }
    panic!("no line contains {text:?}: {taken:#?}");
}
