//! Watches the processes of the program, and ends those that it leaves behind.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;
use std::{io, iter, mem};

use libsam::engine;
use libsam::engine::process::{
    ChildChange, ExitStatus, ProcessHandle, exit_now, next_change, pidfd,
};
use libsam::engine::procfs::parent_of;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::kill;
use nix::unistd::{Pid, getpid, getsid};

/// The longest line of descent that is followed.
const MAX_DEPTH: usize = 64;

/// The longest wait for processes that were killed. One that takes longer is held by the kernel, such as by a disk that
/// does not answer.
const END_TIMEOUT: Duration = Duration::from_secs(1);

pub fn has_ended(pidfd: &OwnedFd) -> bool {
    wait_for_input([pidfd.as_fd()], PollTimeout::ZERO)
}

/// Returns `true` as soon as one of the descriptors is readable, and `false` after the timeout.
pub fn wait_for_input<'a>(
    fds: impl IntoIterator<Item = BorrowedFd<'a>>,
    timeout: PollTimeout,
) -> bool {
    let mut fds: Vec<PollFd> = fds
        .into_iter()
        .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
        .collect();
    poll(&mut fds, timeout).is_ok_and(|count| count > 0)
}

/// Opens a descendant of this process.
///
/// # Errors
/// The reason why the process cannot be watched.
pub fn open_descendant(pid: Pid) -> Result<ProcessHandle, String> {
    let pidfd = pidfd(pid).map_err(|error| format!("it cannot be watched: {error}"))?;
    // After the descriptor was opened: the process that is looked at now has not ended, so it is the one behind it.
    if !descends_from(pid.as_raw(), getpid()) || has_ended(&pidfd) {
        return Err("it is no process of the program, or /proc cannot be read".to_owned());
    }
    Ok(ProcessHandle {
        pid,
        pidfd: Some(pidfd),
    })
}

/// Returns `true` if `process` descends from `ancestor`. Orphans among the descendants are children of the agent,
/// because it is their subreaper.
pub fn descends_from(process: i32, ancestor: Pid) -> bool {
    let line = iter::successors(Some(Pid::from_raw(process)), |pid| parent_of(*pid));
    line.skip(1).take(MAX_DEPTH).any(|pid| pid == ancestor)
}

/// Returns `true` if there was such a process, and it has ended and is reaped.
pub fn is_gone(pid: i32) -> bool {
    // 0 is a process that this PID namespace does not show.
    pid > 0 && kill(Pid::from_raw(pid), None) == Err(Errno::ESRCH)
}

/// Returns the real user of a process, as the kernel tells it of the sender of a message.
pub fn user_of(pid: Pid) -> Option<u32> {
    engine::procfs::values_of(&engine::procfs::read(pid, "status"), "Uid")
        .next()?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

/// Returns the name of a process, also of one that has ended and is not reaped.
pub fn name_of(pid: Pid) -> Option<String> {
    Some(engine::procfs::read(pid, "comm")).filter(|name| !name.is_empty())
}

/// Returns `true` if the process has left the session of this one, as daemon(3) makes it.
pub fn has_left_session(pid: Pid) -> bool {
    getsid(Some(pid)).is_ok_and(|session| Ok(session) != getsid(None))
}

/// Kills all descendants of this process, and waits a second at most until they have ended. Orphans among them become
/// children of this process, which is their subreaper. Returns those that live on.
pub fn end_children() -> Vec<Pid> {
    let all_have_ended = || {
        while next_change().is_some() {}
        !engine::process::has_children()
    };
    let mut left = Vec::new();
    if !all_have_ended() {
        engine::orphans::kill_all_children(&mut left);
        // Without /proc none was found, but the caller has killed their group.
        engine::time::poll_until(END_TIMEOUT, || !left.is_empty() || all_have_ended());
    }
    left
}

/// Reaps the children that have ended. Returns the exit status of `child` if it is among them.
pub fn reap(child: Pid) -> Option<ExitStatus> {
    iter::from_fn(next_change).find_map(|(pid, _, change)| match change {
        ChildChange::Ended(status) if pid == child => Some(status),
        _ => None,
    })
}

/// Ends the calling process as another one has ended, without exit handlers, which belong to the supervisor.
pub fn exit_as(status: ExitStatus) -> ! {
    match status {
        ExitStatus::Exited(code) => exit_now(code),
        ExitStatus::Killed { signal, .. } => {
            engine::process::die_of(signal);
            exit_now(128 + signal.number())
        }
        ExitStatus::Unknown => exit_now(1),
    }
}

/// Fills the places of standard descriptors that are closed, so that no other descriptor of sam-run gets these numbers.
/// The program finds them closed, because they are close-on-exec.
pub fn occupy_standard_descriptors() -> io::Result<()> {
    // A new descriptor has the lowest free number.
    loop {
        let file = engine::fd::open_dev_null()?;
        if file.as_raw_fd() > 2 {
            return Ok(());
        }
        mem::forget(file);
    }
}
