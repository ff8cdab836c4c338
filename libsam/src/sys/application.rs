//! The system calls that only the Rust API needs.

use std::ffi::c_int;
use std::fs;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::socket::{Backlog, listen};

use super::ffi_buf::HealthCheck;
use super::{clock, proc, thread};

/// Returns the number of threads in this process. Without /proc, a result of 2 means "at least 2".
///
/// # Errors
/// Fails if the C library cannot rule out other threads, /proc is unreadable, and a seccomp filter
/// forbids unshare(2).
pub fn thread_count() -> nix::Result<usize> {
    // Ask the C library first, because the kernel's count includes the threads of an emulator such
    // as qemu-user.
    thread::look_up_symbols();
    if thread::was_always_single_threaded() {
        return Ok(1);
    }

    if let Some(count) = thread_count_in_proc() {
        return Ok(count);
    }

    // SAFETY: CLONE_THREAD has no effect in a single-threaded process, and is refused in any
    // other (unshare(2)).
    match Errno::result(unsafe { libc::unshare(libc::CLONE_THREAD) }) {
        Ok(_) => Ok(1),
        // Refused, so there is at least one other thread.
        Err(Errno::EINVAL) => Ok(2),
        Err(errno) => Err(errno),
    }
}

/// Reads the kernel's thread count. Listing /proc/self/task would be unreliable, because it can
/// skip a running thread while another one exits.
fn thread_count_in_proc() -> Option<usize> {
    // The name of the process, which is in the same file, need not be UTF-8.
    let status = fs::read("/proc/self/status").ok()?;
    let status = String::from_utf8_lossy(&status);
    proc::values_of(&status, "Threads").next()?.parse().ok()
}

/// Returns the names of all threads but the calling one, as far as /proc shows them.
pub fn other_thread_names() -> Vec<String> {
    let own = nix::unistd::gettid();
    proc::threads()
        .into_iter()
        .filter(|&tid| tid != own)
        .filter_map(|tid| fs::read(format!("/proc/self/task/{tid}/comm")).ok())
        .map(|name| String::from_utf8_lossy(name.trim_ascii_end()).into_owned())
        .collect()
}

/// Returns an epoll descriptor of this process, if /proc shows one.
pub fn epoll_descriptor() -> Option<RawFd> {
    proc::descriptors().into_iter().find(|fd| {
        fs::read_link(format!("/proc/self/fd/{fd}"))
            .is_ok_and(|file| file.as_os_str() == "anon_inode:[eventpoll]")
    })
}

/// Wraps a safe function as a health check callback.
pub fn health_check(check: extern "C-unwind" fn() -> c_int) -> HealthCheck {
    // SAFETY: a safe function without arguments can be called from any thread, at any time.
    unsafe { HealthCheck::new(check) }
}

/// Raises the backlog of a listening socket to `net.core.somaxconn`.
pub fn maximize_backlog(listener: BorrowedFd<'_>) -> nix::Result<()> {
    listen(&listener, Backlog::MAXALLOWABLE)
}

pub fn set_nonblocking(fd: BorrowedFd<'_>) -> nix::Result<()> {
    let flags = OFlag::from_bits_retain(fcntl(fd, FcntlArg::F_GETFL)?);
    fcntl(fd, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK)).map(drop)
}

/// Waits until a read would not block. Returns `false` after `timeout`, or when a signal arrives.
pub fn wait_readable(fd: BorrowedFd<'_>, timeout: Duration) -> nix::Result<bool> {
    let mut fds = [PollFd::new(fd, PollFlags::POLLIN)];
    match ppoll(&mut fds, Some(clock::time_spec(timeout)), None) {
        Err(Errno::EINTR) => Ok(false),
        Err(errno) => Err(errno),
        Ok(ready) => Ok(ready > 0),
    }
}
