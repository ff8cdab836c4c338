//! The controlling terminal.

use std::os::fd::{AsRawFd, BorrowedFd};

use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, getpgid};

use super::{large_file, wait, wake};

/// Returns `true` if standard input, output or error is a terminal that has hung up. This needs no
/// /proc, and does not open the terminal.
pub fn standard_stream_has_hung_up() -> bool {
    (libc::STDIN_FILENO..=libc::STDERR_FILENO).any(|number| {
        // io::stdin() is not used, because it allocates a buffer.
        // SAFETY: the number is not -1. If it is closed, the calls fail with EBADF.
        is_hung_up_terminal(unsafe { BorrowedFd::borrow_raw(number) })
    })
}

fn is_hung_up_terminal(fd: BorrowedFd<'_>) -> bool {
    // isatty(3) fails for a terminal that has hung up, so any character device counts.
    let is_device =
        large_file::stat(&fd).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFCHR);
    is_device && wake::has_hung_up(fd)
}

/// Makes the caller's process group the foreground group of the terminal, if that is the group of
/// `process` now. The caller must have blocked SIGTTOU, see tcsetpgrp(3).
pub fn take_foreground_from(process: Pid) {
    if let Ok(group) = getpgid(Some(process)) {
        take_foreground_if(|foreground| foreground == group);
    }
}

/// Like [`take_foreground_from`], for the group of any child of the caller.
pub fn take_foreground_from_children() {
    take_foreground_if(wait::has_child_in_group);
}

fn take_foreground_if(must_yield: impl FnOnce(Pid) -> bool) {
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    let Ok(terminal) = open("/dev/tty", flags, Mode::empty()) else {
        return;
    };

    // SAFETY: the descriptor is open, and none of these calls takes a pointer.
    unsafe {
        if must_yield(Pid::from_raw(libc::tcgetpgrp(terminal.as_raw_fd()))) {
            // This fails only if the terminal has just hung up.
            libc::tcsetpgrp(terminal.as_raw_fd(), libc::getpgrp());
        }
    }
}
