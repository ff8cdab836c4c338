//! Waits that send heartbeats.

use std::fmt::Debug;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::Result;
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::sys::application;

/// The time between heartbeats if there is no interval. Their only purpose then is to notice that
/// supervision is over.
const PERIOD_WITHOUT_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time between two checks of a shutdown flag. Setting an atomic wakes nobody.
const FLAG_PERIOD: Duration = Duration::from_millis(100);

/// A sender of heartbeats: the instance or a worker.
pub(super) trait Heartbeat: Debug + Sync {
    fn send(&self) -> Result<()>;
    fn interval(&self) -> Option<Duration>;
}

/// The reason why a wait has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Ready,
    TimedOut,
    ShutDown,
}

/// A wait that keeps sending `heartbeat`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait<'a> {
    heartbeat: &'a dyn Heartbeat,
    shutdown: Option<&'a AtomicBool>,
}

impl<'a> Wait<'a> {
    pub(super) fn new(heartbeat: &'a dyn Heartbeat) -> Self {
        Wait {
            heartbeat,
            shutdown: None,
        }
    }

    /// Makes the wait return early once `shutdown` is set.
    pub(super) fn unless(self, shutdown: &'a AtomicBool) -> Self {
        Wait {
            shutdown: Some(shutdown),
            ..self
        }
    }

    pub(super) fn readable(self, fd: BorrowedFd<'_>, timeout: Duration) -> Result<Outcome> {
        self.until(timeout, |step| Ok(application::wait_readable(fd, step)?))
    }

    pub(super) fn sleep(self, time: Duration) -> Result<Outcome> {
        self.until(time, |step| {
            // Nothing ever becomes ready, so only the timeout or a shutdown ends the wait.
            thread::sleep(step);
            Ok(false)
        })
    }

    /// Alternates between heartbeats and calls of `poll`, until `poll` returns `true`, `timeout`
    /// expires or the shutdown flag is set. The argument of `poll` is how long it may block.
    pub(super) fn until(
        self,
        timeout: Duration,
        poll: impl Fn(Duration) -> io::Result<bool>,
    ) -> Result<Outcome> {
        let began = Instant::now();
        self.heartbeat.send()?;

        while !self.is_shut_down() {
            let remaining = timeout.saturating_sub(began.elapsed());
            let is_ready = poll(self.period().min(remaining))?;
            self.heartbeat.send()?;

            // A shutdown that was requested during `poll` takes precedence over its result.
            if self.is_shut_down() {
                break;
            }
            if is_ready {
                return Ok(Outcome::Ready);
            }
            if began.elapsed() >= timeout {
                return Ok(Outcome::TimedOut);
            }
        }
        Ok(Outcome::ShutDown)
    }

    fn is_shut_down(self) -> bool {
        self.shutdown
            .is_some_and(|flag| flag.load(Ordering::Acquire))
    }

    /// Returns the longest time for which one step of the wait may block.
    fn period(self) -> Duration {
        let period = match self.heartbeat.interval() {
            Some(interval) => interval / HEARTBEATS_PER_INTERVAL,
            None => PERIOD_WITHOUT_INTERVAL,
        };

        match self.shutdown {
            Some(_) => period.min(FLAG_PERIOD),
            None => period,
        }
    }
}
