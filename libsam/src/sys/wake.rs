//! Waking another thread or process: one that waits for a counter, or one that sleeps in poll(2).

use std::os::fd::{BorrowedFd, IntoRawFd, OwnedFd, RawFd};
use std::time::Duration;

use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockType};

use super::atomic::{AtomicU32, Ordering};
use super::{clock, futex, large_file};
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

/// The sending end of a socket pair, which wakes the process that polls the other end.
///
/// This end lives in the application, which may close it and reuse its number. So it is verified
/// before each use, and never closed. All eventfds share one inode, and could not be verified.
#[derive(Debug, Clone, Copy)]
pub struct SocketWaker {
    fd: RawFd,
    identity: (u64, u64),
}

impl SocketWaker {
    /// Returns the waker, and the descriptor that it makes readable.
    pub fn pair() -> nix::Result<(SocketWaker, OwnedFd)> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let (sender, receiver) =
            socket::socketpair(AddressFamily::Unix, SockType::Datagram, None, flags)?;
        let sender = super::above_standard(sender)?;
        let receiver = super::above_standard(receiver)?;

        let stat = large_file::stat(&sender)?;
        let waker = SocketWaker {
            fd: sender.into_raw_fd(),
            identity: (stat.st_dev, stat.st_ino),
        };
        Ok((waker, receiver))
    }

    /// Returns `false` if the application has closed the socket.
    pub fn wake(self) -> bool {
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        self.is_open() && socket::send(self.fd, &[0], flags).is_ok()
    }

    /// Closes the socket, if no instance has come into being that needs it.
    pub fn close(self) {
        if self.is_open() {
            let _ = nix::unistd::close(self.fd);
        }
    }

    fn is_open(self) -> bool {
        // SAFETY: the number is not -1. If it is closed, fstat(2) fails with EBADF.
        let fd = unsafe { BorrowedFd::borrow_raw(self.fd) };
        large_file::stat(&fd).is_ok_and(|stat| (stat.st_dev, stat.st_ino) == self.identity)
    }
}
