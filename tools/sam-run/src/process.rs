//! Watches the processes of the program, and ends those that it leaves behind.

use std::fs::{self, File};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{io, iter, mem};

use libsam::engine::{self, ExitStatus, Signal, exit_now, next_change, parent_of, pidfd};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::memfd::{MFdFlags, memfd_create};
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
pub fn wait_for_input<'a>(fds: impl IntoIterator<Item = BorrowedFd<'a>>, timeout: PollTimeout) -> bool {
    let mut fds: Vec<PollFd> = fds.into_iter().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    poll(&mut fds, timeout).is_ok_and(|count| count > 0)
}

/// A process that is watched and gets signals.
#[derive(Debug)]
pub struct Watched {
    pub pid: Pid,
    /// `None` if no descriptor was left, or the kernel has none. Then the process is a child of this one, so that its pid
    /// stays its own until it is reaped.
    pub pidfd: Option<OwnedFd>,
}

impl Watched {
    pub fn child(pid: Pid) -> Watched {
        Watched { pid, pidfd: pidfd(pid).ok() }
    }

    /// Watches a descendant of this process.
    ///
    /// # Errors
    /// The reason why the process cannot be watched.
    pub fn descendant(pid: Pid) -> Result<Watched, String> {
        let pidfd = pidfd(pid).map_err(|error| format!("it cannot be watched: {error}"))?;
        // After the descriptor was opened: the process that is looked at now has not ended, so it is the one behind it.
        if !descends_from(pid.as_raw(), getpid()) || has_ended(&pidfd) {
            return Err("it is no process of the program, or /proc cannot be read".to_owned());
        }
        Ok(Watched { pid, pidfd: Some(pidfd) })
    }

    /// Sends the process a signal. No other process can get it, also if the pid is in use again.
    pub fn send(&self, signal: Signal) {
        let _ = match &self.pidfd {
            Some(pidfd) => engine::kill_through(pidfd.as_fd(), self.pid, signal),
            None => engine::kill(self.pid, signal),
        };
    }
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
    engine::values(&engine::read(pid, "status"), "Uid").next()?.split_whitespace().next()?.parse().ok()
}

/// Returns the children of this process that live, if /proc shows them.
pub fn children() -> Vec<Pid> {
    let mut pids = engine::children();
    if pids.is_empty() && engine::has_children() {
        // The kernel was built without this list (CONFIG_PROC_CHILDREN).
        let names = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.file_name());
        pids.extend(names.filter_map(|name| name.to_str()?.parse().ok()).map(Pid::from_raw));
    }
    pids.retain(|&pid| engine::is_alive(pid));
    pids
}

/// Returns the name of a process, also of one that has ended and is not reaped.
pub fn name_of(pid: Pid) -> Option<String> {
    Some(engine::read(pid, "comm")).filter(|name| !name.is_empty())
}

/// Returns `true` if the process has left the session of this one, as daemon(3) makes it.
pub fn has_left_session(pid: Pid) -> bool {
    getsid(Some(pid)).is_ok_and(|session| Ok(session) != getsid(None))
}

/// Kills all descendants of this process, and waits a second at most until they have ended. Orphans among them become
/// children of this process, which is their subreaper. Returns those that live on.
pub fn end_children() -> Vec<Pid> {
    let deadline = Instant::now() + END_TIMEOUT;
    let mut pause = Duration::from_micros(100);
    loop {
        let left = children();
        // Only this process reaps its children, so each pid is still the child's.
        let killed = left.iter().filter(|&&pid| engine::kill(pid, Signal::KILL).is_ok()).count();
        while next_change().is_some() {}
        if !engine::has_children() {
            return Vec::new();
        }
        let is_another_users = killed == 0 && !left.is_empty();
        if is_another_users || Instant::now() >= deadline {
            return left;
        }
        sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(20));
    }
}

/// Ends the calling process as another one has ended, without exit handlers, which belong to the supervisor.
pub fn exit_as(status: ExitStatus) -> ! {
    match status {
        ExitStatus::Exited(code) => exit_now(code),
        ExitStatus::Killed { signal, .. } => {
            engine::die_of(signal);
            exit_now(128 + signal.number())
        }
        ExitStatus::Unknown => exit_now(1),
    }
}

/// Opens /dev/null, or, where there is none, a file in memory.
pub fn null() -> io::Result<File> {
    let null = File::options().read(true).write(true).open("/dev/null");
    null.or_else(|_| Ok(memfd_create(c"null", MFdFlags::MFD_CLOEXEC)?.into()))
}

/// Fills the places of standard descriptors that are closed, so that no other descriptor of sam-run gets these numbers.
/// The program finds them closed, because they are close-on-exec.
pub fn occupy_standard_descriptors() -> io::Result<()> {
    // A new descriptor has the lowest free number.
    loop {
        let file = null()?;
        if file.as_raw_fd() > 2 {
            return Ok(());
        }
        mem::forget(file);
    }
}
