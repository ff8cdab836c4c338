//! Finding out that a terminal has hung up, without /proc and without opening it.

use std::os::fd::BorrowedFd;

use super::{large_file, wake};

/// Returns `true` if standard input, output or error is a terminal that has hung up.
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
