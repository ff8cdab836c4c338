//! What a program, its options and its environment have chosen, and the settings that follow.

use std::time::Duration;

use super::{HANG_GRACE, HangSignal, RestartDelay, Settings};
use crate::signal::Signal;

/// Settings that are still being collected. A later source overwrites the choices of an earlier one.
///
/// The restart delay and the hang signal each depend on several choices, which may come from
/// different sources. They are therefore combined only at the end, by [`Choices::settings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Choices {
    /// The settings that depend on one choice each. Its restart delay and hang signal are not used.
    pub simple: Settings,
    /// The shortest and the longest delay.
    pub restart_delay: Option<(Duration, Duration)>,
    pub restart_reset: Option<Duration>,
    pub hang_signal: Option<Signal>,
    pub hang_grace: Option<Duration>,
}

impl Choices {
    /// Returns the settings that follow from these choices.
    pub fn settings(&self) -> Settings {
        let mut restart_delay = match self.restart_delay {
            Some((first, last)) => RestartDelay::between(first, last),
            // The default delay would only postpone the moment at which the limit stops a crash
            // loop.
            None if self.simple.restart_limit.is_some() => RestartDelay::NONE,
            None => RestartDelay::default(),
        };
        if let Some(reset) = self.restart_reset {
            restart_delay.reset = reset.max(restart_delay.last);
        }

        let hang_signal = self.hang_signal.map(|signal| HangSignal {
            signal,
            timeout: self.hang_grace.unwrap_or(HANG_GRACE),
        });

        Settings {
            restart_delay,
            hang_signal,
            ..self.simple
        }
    }
}
