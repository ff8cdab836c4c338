//! Ways to wake another thread or process, whether it waits on a counter or sleeps in poll(2).

use std::os::fd::{AsFd, BorrowedFd, IntoRawFd, OwnedFd, RawFd};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockType};

use super::atomic::{AtomicU32, Ordering};
use super::{clock, futex, large_file, proc};
use crate::signal::Pid;
use crate::time::MonotonicTime;

/// An event counter in a word that may be shared between processes.
///
/// To wait for a condition, read the count, check the condition, and then wait for the count to
/// change. That way, an event between the check and the wait is not missed.
#[derive(Debug, Clone, Copy)]
pub struct EventCount<'a>(pub &'a AtomicU32);

impl EventCount<'_> {
    /// Increments the count and wakes all waiters.
    pub fn notify(self) {
        self.0.fetch_add(1, Ordering::Release);
        futex::wake_all(self.0);
    }

    pub fn count(self) -> u32 {
        self.0.load(Ordering::Acquire)
    }

    /// Sleeps until the count differs from `seen`. Returns `false` if `deadline` passes first.
    pub fn wait(self, seen: u32, deadline: Option<MonotonicTime>) -> bool {
        while self.count() == seen {
            let remaining = deadline.map(|deadline| deadline.saturating_since(clock::now()));
            if remaining == Some(Duration::ZERO) {
                return false;
            }
            futex::wait(self.0, seen, remaining);
        }
        true
    }
}

/// An eventfd(2) through which one process wakes another that sleeps in poll(2).
#[derive(Debug)]
pub struct EventFdWaker(pub OwnedFd);

impl EventFdWaker {
    pub fn new() -> nix::Result<EventFdWaker> {
        let fd = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        super::above_standard(fd.into()).map(EventFdWaker)
    }

    pub fn wake(&self) {
        // This fails only if the counter would overflow, and then the descriptor is already
        // readable.
        let _ = nix::unistd::write(&self.0, &1_u64.to_ne_bytes());
    }

    /// Consumes all pending wake-ups.
    pub fn drain(&self) {
        let _ = nix::unistd::read(&self.0, &mut [0; 8]);
    }
}

/// The sending end of a socket pair, which wakes the process that polls the other end.
///
/// This end lives in the application, which may close it and reuse its number. It is therefore
/// verified before each use, and not closed on drop. An eventfd could not be verified, because all
/// eventfds share one inode.
#[derive(Debug, Clone, Copy)]
pub struct SocketWaker {
    fd: RawFd,
    /// The device and inode number of the socket.
    identity: (u64, u64),
}

impl SocketWaker {
    /// Returns the waker, and the descriptor that it makes readable.
    pub fn pair() -> nix::Result<(SocketWaker, OwnedFd)> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let (sender, receiver) =
            socket::socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags)?;
        let sender = super::above_standard(sender)?;
        let receiver = super::above_standard(receiver)?;

        let stat = large_file::stat(&sender)?;
        let waker = SocketWaker {
            fd: sender.into_raw_fd(),
            identity: (stat.st_dev, stat.st_ino),
        };
        Ok((waker, receiver))
    }

    /// Wakes the other process. Returns `false` if that fails, for example because the application
    /// has closed the socket.
    pub fn wake(self) -> bool {
        let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
        self.is_open() && socket::send(self.fd, &[0], flags).is_ok()
    }

    /// Closes the socket in this process.
    pub fn close(self) {
        if self.is_open() {
            let _ = nix::unistd::close(self.fd);
        }
    }

    /// Returns whether `process`, which has inherited the socket, has closed it, or `None` if /proc
    /// does not show that.
    pub fn is_closed_in(self, process: Pid) -> Option<bool> {
        let (_, inode) = self.identity;
        proc::has_closed_socket(process, self.fd, inode)
    }

    /// Returns `true` if the descriptor still refers to our socket.
    fn is_open(self) -> bool {
        // SAFETY: the number is not -1. If it is closed, fstat(2) fails with EBADF.
        let fd = unsafe { BorrowedFd::borrow_raw(self.fd) };
        large_file::stat(&fd).is_ok_and(|stat| (stat.st_dev, stat.st_ino) == self.identity)
    }
}

/// Returns `true` if the other end of `receiver` is gone. For the socket of a [`SocketWaker`], that
/// means that every process has closed the waker.
pub fn has_hung_up(receiver: impl AsFd) -> bool {
    // poll(2) reports POLLHUP without being asked.
    let mut fds = [PollFd::new(receiver.as_fd(), PollFlags::empty())];
    let is_ready = poll(&mut fds, PollTimeout::ZERO) == Ok(1);
    is_ready
        && fds[0]
            .revents()
            .is_some_and(|events| events.contains(PollFlags::POLLHUP))
}
