//! The system calls of the Rust interface.

use std::ffi::c_int;
use std::fs;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, ppoll};

use super::ffi_buf::HealthCheck;
use super::{clock, proc};

pub fn epoll_descriptor() -> Option<RawFd> {
    proc::descriptors().into_iter().find(|fd| {
        fs::read_link(format!("/proc/self/fd/{fd}"))
            .is_ok_and(|file| file.as_os_str() == "anon_inode:[eventpoll]")
    })
}

pub fn health_check(check: extern "C-unwind" fn() -> c_int) -> HealthCheck {
    // SAFETY: a safe function without arguments can be called from any thread, at any time.
    unsafe { HealthCheck::new(check) }
}

pub fn set_nonblocking(fd: BorrowedFd<'_>) -> nix::Result<()> {
    let flags = OFlag::from_bits_retain(fcntl(fd, FcntlArg::F_GETFL)?);
    fcntl(fd, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK)).map(drop)
}

/// Waits until a read would not block. Returns `false` after `timeout`, or when a signal arrives.
pub fn wait_readable(fd: BorrowedFd<'_>, timeout: Duration) -> nix::Result<bool> {
    match ppoll(
        &mut [PollFd::new(fd, PollFlags::POLLIN)],
        Some(clock::time_spec(timeout)),
        None,
    ) {
        Err(Errno::EINTR) => Ok(false),
        ready => Ok(ready? > 0),
    }
}
