//! The program's standard error, which the supervisor shares with the instance.
//!
//! It can be any kind of file, a socket, or closed. Its file status flags are shared with the
//! application, so the library must not set `O_NONBLOCK`.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::OnceLock;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::SIGTTOU;
use nix::sys::socket::{MsgFlags, recv};

use super::fork::HelperNeeds;
use super::{large_file, priority, process, signals};
use crate::signal::{Pid, Signal};

/// The device and inode number of standard error when the library was loaded, or `None` if the
/// program had none.
static IDENTITY_AT_LOAD: OnceLock<Option<(u64, u64)>> = OnceLock::new();

pub(super) fn remember() {
    IDENTITY_AT_LOAD.get_or_init(identity_if_inherited);
}

/// Like [`identity`], but returns `None` if descriptor 2 carries the program's own data.
fn identity_if_inherited() -> Option<(u64, u64)> {
    // execve(2) would have closed such a descriptor, so the program has opened it itself.
    let flags = fcntl(io::stderr(), FcntlArg::F_GETFD).ok()?;
    if FdFlag::from_bits_retain(flags).contains(FdFlag::FD_CLOEXEC) {
        return None;
    }

    // inetd(8) passes the client's connection as all three standard descriptors.
    let stat = large_file::stat(&io::stderr()).ok()?;
    let file = (stat.st_dev, stat.st_ino);
    let is_socket = stat.st_mode & libc::S_IFMT == libc::S_IFSOCK;
    // SAFETY: the number is not -1. If it is closed, fstat(2) fails with EBADF. io::stdin() would
    // allocate a buffer.
    let stdin = unsafe { BorrowedFd::borrow_raw(libc::STDIN_FILENO) };
    let is_connection = is_socket && identity_of(&stdin) == Some(file);
    (!is_connection).then_some(file)
}

/// Returns the device and inode number of standard error, or `None` if it is closed.
pub fn identity() -> Option<(u64, u64)> {
    identity_of(&io::stderr())
}

fn identity_of(file: &impl AsFd) -> Option<(u64, u64)> {
    let stat = large_file::stat(file).ok()?;
    Some((stat.st_dev, stat.st_ino))
}

/// Returns `true` if `file` identifies standard error. It has the form `device:inode`, like
/// `JOURNAL_STREAM` in systemd.exec(5).
pub fn matches_journal_stream(file: &[u8]) -> bool {
    identity().is_some_and(|(device, inode)| format!("{device}:{inode}").as_bytes() == file)
}

/// Returns `true` if standard error is still the file that it was when the library was loaded, and
/// `false` if the program has closed or replaced it, or had no standard error then.
pub fn is_unchanged_since_load() -> bool {
    identity().is_some_and(|file| IDENTITY_AT_LOAD.get() == Some(&Some(file)))
}

/// The maximum length of a log line, in bytes. Writes of up to this size to a pipe are atomic, see
/// `PIPE_BUF` in pipe(7).
const MAX_LINE_LENGTH: usize = 4096;

/// Forks the log writer, a process that runs [`write_lines`], so that the supervisor never waits
/// for standard error. The log writer exits with the supervisor.
///
/// # Errors
/// The errors of fork(2).
pub fn fork_writer(lines: &OwnedFd) -> nix::Result<Pid> {
    let supervisor = process::own_pid();
    let kept = [libc::STDERR_FILENO, lines.as_raw_fd()];

    let body = || {
        priority::restore();
        process::set_parent_death_signal(Some(Signal::KILL));

        // If the supervisor has already exited, the parent-death signal will never be sent.
        let supervisor_has_exited = process::parent().is_some_and(|parent| parent != supervisor);
        if !supervisor_has_exited {
            write_lines(lines, PollTimeout::NONE);
        }
    };

    // SAFETY: `body` makes only system calls, and uses only the descriptors in `kept`.
    unsafe { process::fork_helper(c"sam-log", HelperNeeds::SystemCalls, kept, body) }
}

/// Copies log lines from `lines` to standard error until the other end of `lines` is closed.
///
/// A line is dropped if standard error does not accept it within `timeout`. The next line is then
/// preceded by a notice about the gap.
pub fn write_lines(lines: &OwnedFd, timeout: PollTimeout) {
    const GAP_NOTICE: &[u8] = b"sam: lines are missing here, which could not be written\n";

    let mut line = [0; MAX_LINE_LENGTH];
    let mut has_gap = false;
    while let Ok(length @ 1..) = recv(lines.as_raw_fd(), &mut line, MsgFlags::MSG_PEEK) {
        let notice = if has_gap { GAP_NOTICE } else { &[] };
        let result = write(notice, timeout).and_then(|()| write(&line[..length], timeout));
        has_gap = result.is_err();

        // Only now remove the line, so that it stays queued if this process is killed first.
        if nix::unistd::read(lines, &mut line).is_err() {
            return;
        }
    }
}

/// Writes a line to standard error, and gives up if it accepts no data within `timeout`. The write
/// raises no signal, even if it fails.
///
/// # Errors
/// `EAGAIN` on a timeout, or the error of write(2). Part of the line may have been written.
pub fn write(line: &[u8], timeout: PollTimeout) -> io::Result<()> {
    // Under `stty tostop`, a background job is stopped when it writes to its terminal, unless it
    // blocks or ignores SIGTTOU.
    let _blocked = signals::Blocked::also(SIGTTOU.into()).ok();
    signals::without_write_signals(|| Ok(write_all(line, timeout)?))
}

fn write_all(mut line: &[u8], timeout: PollTimeout) -> nix::Result<()> {
    // SAFETY: the number is not -1. The application may have closed the descriptor, but the calls
    // below only pass the number to the kernel, and then fail with EBADF. std borrows descriptor 2
    // in the same way (AsFd for Stderr).
    let stderr = unsafe { BorrowedFd::borrow_raw(libc::STDERR_FILENO) };

    while !line.is_empty() {
        let ready = poll(&mut [PollFd::new(stderr, PollFlags::POLLOUT)], timeout)?;
        if ready == 0 {
            return Err(Errno::EAGAIN);
        }

        match nix::unistd::write(stderr, line) {
            Ok(written) => line = &line[written..],
            // The application has set O_NONBLOCK, and another writer has filled the buffer since
            // the poll.
            Err(Errno::EAGAIN) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}
