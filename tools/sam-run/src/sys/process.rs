//! Waiting for processes, and what the kernel tells about them without /proc.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use libsam::engine::process::{ChildChange, ExitStatus, die_of, exists, exit_now, has_children};
use libsam::engine::wrapper::KILL_TIMEOUT;
use libsam::engine::{orphans, reap, time};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::time::TimeSpec;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, getpid, getsid, setpgid};

/// Returns `true` if the process that `pidfd` refers to has exited.
pub fn has_exited(pidfd: &OwnedFd) -> bool {
    wait_for_input([pidfd.as_fd()], Some(Duration::ZERO))
}

/// Returns `true` as soon as one of the descriptors is readable, and `false` after the timeout.
pub fn wait_for_input<'a>(
    fds: impl IntoIterator<Item = BorrowedFd<'a>>,
    timeout: Option<Duration>,
) -> bool {
    let mut fds: Vec<PollFd> = fds
        .into_iter()
        .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
        .collect();

    let ready = ppoll(&mut fds, timeout.map(TimeSpec::from_duration), None);
    ready.is_ok_and(|count| count > 0)
}

/// Opens a non-blocking signalfd for `signals`, which the caller must have blocked.
pub fn open_signalfd(signals: &SigSet) -> nix::Result<SignalFd> {
    SignalFd::with_flags(signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
}

/// Moves the calling process into a new process group.
pub fn create_group() -> nix::Result<()> {
    join_group(getpid())
}

/// Moves the calling process into the process group `group`.
pub fn join_group(group: Pid) -> nix::Result<()> {
    setpgid(getpid(), group)
}

/// Sends a signal to the process group `group`, and to no other process.
///
/// # Errors
/// The errors of killpg(3), and `ESRCH` for a group of 1 or less. To that function, 1 means every
/// process, and 0 means the caller's group.
pub fn signal_group(group: Pid, signal: Signal) -> nix::Result<()> {
    if group.as_raw() <= 1 {
        return Err(Errno::ESRCH);
    }
    killpg(group, signal)
}

/// Sends a signal to the caller's process group, whatever its id.
pub fn signal_own_group(signal: Signal) {
    // The caller is a member, so only a seccomp filter can make this fail.
    let _ = killpg(Pid::from_raw(0), signal);
}

/// Returns `true` if `pid` is a child of this process that has not been reaped.
pub fn is_child(pid: Pid) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    pid.as_raw() > 0 && waitid(Id::Pid(pid), flags) != Err(Errno::ECHILD)
}

/// Returns `true` if the process has exited and been reaped.
pub fn is_gone(pid: Pid) -> bool {
    // Pid 0 stands for a process outside this PID namespace, which may well be alive.
    pid.as_raw() > 0 && !exists(pid)
}

/// Returns `true` if the process is in a different session from the caller, as after daemon(3).
pub fn has_left_session(pid: Pid) -> bool {
    getsid(Some(pid)).is_ok_and(|session| Ok(session) != getsid(None))
}

/// Kills all descendants of this process, which must be a subreaper, and waits for them for two
/// seconds at most. Returns those that survive.
pub fn kill_descendants() -> Vec<Pid> {
    let mut survivors = Vec::new();
    reap_all();
    if !has_children() {
        return survivors;
    }

    orphans::kill_all_children(&mut survivors);
    if survivors.is_empty() {
        // Without /proc no child can be found, but the caller has killed their process group.
        time::poll_until(KILL_TIMEOUT, || {
            reap_all();
            !has_children()
        });
    }
    survivors
}

/// Reaps all children that have exited.
pub fn reap_all() {
    reap::changes().for_each(drop);
}

/// Reaps children that have exited until it finds `child`, and returns its exit status. Returns
/// `None` if `child` has not exited.
pub fn reap(child: Pid) -> Option<ExitStatus> {
    for (pid, _, change) in reap::changes() {
        match change {
            ChildChange::Exited(status) if pid == child => return Some(status),
            _ => {}
        }
    }
    None
}

/// Terminates this process with the same exit code or signal as `status`, without running exit
/// handlers.
pub fn exit_as(status: ExitStatus) -> ! {
    match status {
        ExitStatus::Exited(code) => exit_now(code),
        ExitStatus::Killed { signal, .. } => {
            die_of(signal);
            // The signal was not fatal, so report it as a shell would.
            exit_now(128 + signal.number())
        }
        ExitStatus::Unknown => exit_now(1),
    }
}
