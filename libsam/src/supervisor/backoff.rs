//! Exponential backoff between repeated attempts, for example to fork.

use std::ops::RangeInclusive;
use std::time::Duration;

#[derive(Debug, Clone, Copy, Default, Hash)]
pub struct Backoff {
    /// The pause that was returned last, or zero before the first.
    last_pause: Duration,
}

impl Backoff {
    /// Returns the next pause, which is twice the previous one but within `limits`.
    pub fn advance(&mut self, limits: RangeInclusive<Duration>) -> Duration {
        let (shortest, longest) = limits.into_inner();
        self.last_pause = (self.last_pause * 2).max(shortest).min(longest);
        self.last_pause
    }
}
