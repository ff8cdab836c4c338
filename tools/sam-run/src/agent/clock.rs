//! The agent's clock, which leaves out the time in which the program could not run.

use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use crate::state::Time;
use crate::sys::process;

/// The longest sleep while a timer is set. If a sleep overruns by more than this, the agent was
/// suspended: by a signal, by the freezer of its control group, or with the whole machine.
const MAX_SLEEP: Duration = Duration::from_secs(1);

pub struct Clock {
    started: Instant,
    /// The total time in which the program could not run.
    paused: Duration,
}

/// A completed sleep.
#[derive(Debug, Clone, Copy)]
pub struct Sleep {
    duration: Duration,
    /// The time by which the sleep exceeded its timeout.
    overrun: Duration,
}

impl Clock {
    pub fn start() -> Clock {
        Clock {
            started: Instant::now(),
            paused: Duration::ZERO,
        }
    }

    pub fn now(&self) -> Time {
        self.started.elapsed().saturating_sub(self.paused)
    }

    /// Sleeps until one of the descriptors is readable, or at most until `timer`.
    pub fn sleep(&self, fds: Vec<BorrowedFd<'_>>, timer: Option<Time>) -> Sleep {
        let timeout = timer.map(|timer| timer.saturating_sub(self.now()).min(MAX_SLEEP));
        let began = Instant::now();
        process::wait_for_input(fds, timeout);

        let duration = began.elapsed();
        Sleep {
            duration,
            overrun: duration.saturating_sub(timeout.unwrap_or(duration)),
        }
    }

    /// Subtracts all of `sleep` from the clock, because the program was held.
    pub fn discount_hold(&mut self, sleep: Sleep) {
        self.paused += sleep.duration;
    }

    /// Subtracts the part of `sleep` in which the agent, and so the program, was suspended.
    pub fn discount_suspension(&mut self, sleep: Sleep) {
        if sleep.overrun > MAX_SLEEP {
            self.paused += sleep.overrun;
        }
    }
}
