//! Waking another thread or process: one that waits for a counter, or one that sleeps in poll(2).

use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::sys::eventfd::{EfdFlags, EventFd};

use super::atomic::{AtomicU32, Ordering};
use super::{clock, futex};
use crate::time::MonotonicTime;

/// A counter of events, in a word that other processes may share.
///
/// Read the count, then check your condition, then wait until the count has changed. So no event is missed between
/// check and wait.
#[derive(Debug, Clone, Copy)]
pub struct EventCount<'a>(pub &'a AtomicU32);

impl EventCount<'_> {
    pub fn notify(self) {
        self.0.fetch_add(1, Ordering::Release);
        futex::wake_all(self.0);
    }

    pub fn count(self) -> u32 {
        self.0.load(Ordering::Acquire)
    }

    /// Sleeps until the count is no longer `seen`. Returns `false` if it still is at `deadline`.
    pub fn wait(self, seen: u32, deadline: Option<MonotonicTime>) -> bool {
        while self.count() == seen {
            let left = deadline.map(|deadline| deadline.saturating_since(clock::now()));
            if left == Some(Duration::ZERO) {
                return false;
            }
            futex::wait(self.0, seen, left);
        }
        true
    }
}

/// A descriptor by which one process wakes another one that sleeps in poll(2), see eventfd(2).
#[derive(Debug)]
pub struct EventFdWaker(pub OwnedFd);

impl EventFdWaker {
    pub fn new() -> nix::Result<EventFdWaker> {
        let fd = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        super::above_standard(fd.into()).map(EventFdWaker)
    }

    pub fn wake(&self) {
        // Fails only if the kernel's counter would exceed 2^64 - 2. The descriptor is readable then.
        let _ = nix::unistd::write(&self.0, &1_u64.to_ne_bytes());
    }

    pub fn drain(&self) {
        let _ = nix::unistd::read(&self.0, &mut [0; 8]);
    }
}
