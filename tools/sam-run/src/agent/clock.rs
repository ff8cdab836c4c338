//! The agent's clock, which leaves out the time in which the program could not run.

use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use sam_run::state::Time;

use crate::process;

/// The longest sleep while a timer is set. If a sleep overruns by more than this, the agent was
/// suspended: by a signal, by the freezer of its control group, or with the whole machine.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

pub struct Clock {
    started: Instant,
    /// The time that does not count.
    lost: Duration,
}

/// A sleep that is over.
#[derive(Debug, Clone, Copy)]
pub struct Sleep {
    duration: Duration,
    /// The time by which it has exceeded its timeout.
    overrun: Duration,
}

impl Clock {
    pub fn start() -> Clock {
        Clock {
            started: Instant::now(),
            lost: Duration::ZERO,
        }
    }

    pub fn now(&self) -> Time {
        self.started.elapsed().saturating_sub(self.lost)
    }

    /// Sleeps until one of the descriptors is readable, or at most until `timer`.
    pub fn sleep(&self, fds: Vec<BorrowedFd<'_>>, timer: Option<Time>) -> Sleep {
        let timeout = timer.map(|timer| timer.saturating_sub(self.now()).min(LONGEST_SLEEP));
        let began = Instant::now();
        process::wait_for_input(fds, timeout);

        let duration = began.elapsed();
        Sleep {
            duration,
            overrun: duration.saturating_sub(timeout.unwrap_or(duration)),
        }
    }

    /// Takes the part of `sleep` off the clock in which the program `was_held` or was suspended
    /// together with the agent.
    pub fn account(&mut self, sleep: Sleep, was_held: bool) {
        if was_held {
            self.lost += sleep.duration;
        } else if sleep.overrun > LONGEST_SLEEP {
            self.lost += sleep.overrun;
        }
    }
}
