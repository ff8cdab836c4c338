//! The pauses between repeated attempts, which grow from attempt to attempt.

use std::time::Duration;

/// The latest pause between repeated attempts, such as to fork. The default is that before the first attempt.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub struct Backoff(Duration);

impl Backoff {
    /// Returns the next pause: `first`, or twice the one before, up to `last`.
    pub fn advance(&mut self, [first, last]: [Duration; 2]) -> Duration {
        self.0 = (self.0 * 2).max(first).min(last);
        self.0
    }
}
