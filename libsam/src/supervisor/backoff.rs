//! The pauses between repeated attempts, which grow from attempt to attempt.

use std::time::Duration;

/// The pauses between repeated attempts, such as to fork. Each is twice as long as the one before, up to a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Backoff {
    pause: Duration,
    first: Duration,
    last: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, last: Duration) -> Backoff {
        Backoff { pause: first, first, last }
    }

    /// Returns the pause before the next attempt, without doubling it.
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// Returns the pause before the next attempt, and doubles the one after it.
    pub fn advance(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(self.last);
        pause
    }

    /// Begins again with the first pause. To be called when an attempt has succeeded.
    pub fn reset(&mut self) {
        self.pause = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_up_to_the_longest_and_begins_again_after_a_success() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(10), ms(50));
        assert_eq!([0; 5].map(|_| backoff.advance()), [10, 20, 40, 50, 50].map(ms));
        backoff.reset();
        assert_eq!((backoff.pause(), backoff.advance(), backoff.pause()), (ms(10), ms(10), ms(20)));
    }
}
