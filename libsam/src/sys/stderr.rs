//! The standard error of the program, which the supervisor shares with the instance.
//!
//! Standard error may be any kind of file, a socket, or closed. Its flags belong to the application as well, so this
//! library cannot set `O_NONBLOCK`.

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::fork::HelperNeeds;
use super::{large_file, priority, process, signals};
use crate::signal::{Pid, Signal};

/// The device and the inode number of the file that was standard error when the library was loaded.
static AT_START: OnceLock<Option<(u64, u64)>> = OnceLock::new();

pub(super) fn remember() {
    AT_START.get_or_init(identity);
}

/// Returns the device and the inode number of standard error. `None` if it is closed.
pub fn identity() -> Option<(u64, u64)> {
    large_file::stat(&std::io::stderr())
        .ok()
        .map(|stat| (stat.st_dev, stat.st_ino))
}

/// Returns `true` if standard error is this file, in the form of `JOURNAL_STREAM` (systemd.exec(5)).
pub fn is(file: &[u8]) -> bool {
    identity().is_some_and(|(device, inode)| format!("{device}:{inode}").as_bytes() == file)
}

/// Returns `true` if standard error is the same file as when the library was loaded. Returns `false` if the program has
/// opened a file of its own in its place.
pub fn is_as_at_start() -> bool {
    identity().is_some_and(|file| AT_START.get() == Some(&Some(file)))
}

/// The length of the longest log line, in bytes. A pipe takes so many in one piece (`PIPE_BUF` in pipe(7)).
const LONGEST: usize = 4096;

/// Forks the log writer, a process that runs [`write_lines`], so that the supervisor never waits for standard error.
/// The log writer exits with the supervisor.
///
/// # Errors
/// The errors of fork(2).
pub fn fork_writer(lines: &OwnedFd) -> nix::Result<Pid> {
    let supervisor = process::own_pid();
    let kept = [libc::STDERR_FILENO, lines.as_raw_fd()];
    process::fork_helper(c"sam-log", HelperNeeds::SystemCalls, kept, || {
        priority::restore();
        process::signal_on_death_of_parent(Some(Signal::KILL));
        // The supervisor may have exited before the line above.
        if process::parent().is_none_or(|parent| parent == supervisor) {
            write_lines(lines, PollTimeout::NONE);
        }
    })
}

/// Writes the log lines that arrive on `lines` to standard error, until the other end of `lines` is closed. A line that
/// standard error does not take within `patience` is lost, and the next line is preceded by one that says so.
pub fn write_lines(lines: &OwnedFd, patience: PollTimeout) {
    let mut line = [0; LONGEST];
    let mut is_missing = false;
    while let Ok(length @ 1..) = nix::unistd::read(lines, &mut line) {
        is_missing = is_missing
            && write(
                b"sam: lines are missing here, which could not be written\n",
                patience,
            )
            .is_err();
        is_missing = is_missing || write(&line[..length], patience).is_err();
    }
}

/// Writes a line to standard error. Gives up if standard error takes no data for the time `patience`. The caller has
/// blocked all signals.
///
/// # Errors
/// `EAGAIN` if standard error takes no data, or the error of write(2). A part of the line may be written.
pub fn write(mut line: &[u8], patience: PollTimeout) -> nix::Result<()> {
    // SAFETY: the number is not -1. The application may have closed the descriptor, but the calls below only pass the
    // number to the kernel, and then fail with EBADF. std borrows descriptor 2 in the same way (AsFd for Stderr).
    let stderr = unsafe { BorrowedFd::borrow_raw(libc::STDERR_FILENO) };
    while !line.is_empty() {
        if poll(&mut [PollFd::new(stderr, PollFlags::POLLOUT)], patience)? == 0 {
            return Err(Errno::EAGAIN);
        }
        match nix::unistd::write(stderr, line) {
            Ok(written) => line = &line[written..],
            // The application has set O_NONBLOCK, and another process was faster.
            Err(Errno::EAGAIN) => {}
            Err(errno) => return Err(signals::forget_signal_of(errno)),
        }
    }
    Ok(())
}
