//! What /proc shows about the processes of the program.
//!
//! Nothing here may wait for a file system that the program uses, because that may have stopped
//! answering. So links are read but never followed, and `status` is preferred to `stat`, which
//! blocks while its process is stuck in execve(2).

use std::collections::{HashMap, HashSet};
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io, iter};

use libsam::engine::process::is_alive;
use libsam::engine::procfs::{
    children_of, has_execed, is_mid_exec, is_zombie, read, start_time, threads_of, values_of,
};
use libsam::engine::signal::Signal;
use libsam::engine::time::since_boot;
use nix::unistd::{Pid, getpid};

use super::process;

/// The number of ancestors after which [`lineage`] ends.
const MAX_DEPTH: usize = 64;

/// The contents of /proc/PID/status.
pub struct Status(String);

impl Status {
    /// Returns `None` if the process is gone, or if /proc hides it (`hidepid` in proc(5)).
    pub fn of(pid: Pid) -> Option<Status> {
        let text = read(pid, "status");
        (!text.is_empty()).then_some(Status(text))
    }

    fn value(&self, name: &str) -> Option<&str> {
        values_of(&self.0, name).next()
    }

    /// Returns `None` if the process has no parent in this PID namespace.
    pub fn parent(&self) -> Option<Pid> {
        let parent = self.value("PPid")?.parse().ok()?;
        (parent != 0).then_some(Pid::from_raw(parent))
    }

    /// Returns the real user id, which is what the kernel reports for the sender of a message.
    pub fn real_uid(&self) -> Option<u32> {
        self.value("Uid")?.split_whitespace().next()?.parse().ok()
    }

    /// Returns `true` if the process has a handler for `signal`, or blocks it as for sigwait(3).
    pub fn handles(&self, signal: Signal) -> bool {
        self.has_in_mask("SigCgt", signal) || self.has_in_mask("SigBlk", signal)
    }

    /// Returns `true` if `signal` can have no effect on the process.
    pub fn ignores(&self, signal: Signal) -> bool {
        self.has_in_mask("SigIgn", signal) && !self.has_in_mask("SigBlk", signal)
    }

    /// Returns `true` if the thread has exited. The status of a process describes its main thread.
    fn has_exited(&self) -> bool {
        self.value("State")
            .is_some_and(|state| state.starts_with('Z'))
    }

    fn has_in_mask(&self, name: &str, signal: Signal) -> bool {
        let mask = self.value(name).map(|mask| u128::from_str_radix(mask, 16));
        matches!(mask, Some(Ok(mask)) if mask & (1 << (signal.number() - 1)) != 0)
    }
}

/// Returns the name of a process, which may be a zombie.
pub fn name_of(pid: Pid) -> Option<String> {
    let name = read(pid, "comm");
    name.strip_suffix('\n').map(str::to_owned)
}

/// Returns `true` if the process is gone or a zombie. Use a pidfd instead if there is one, because
/// the pid may have been reused.
pub fn has_exited(pid: Pid) -> bool {
    if process::is_child(pid) {
        return !is_alive(pid);
    }
    process::is_gone(pid) || is_zombie(&read(pid, "status"))
}

/// Returns `true` if the process is known never to run again: it has been sent a fatal signal, or
/// all its threads have exited. A debugger or the kernel may still keep it from being reaped.
pub fn is_dead(pid: Pid) -> bool {
    let Some(status) = Status::of(pid) else {
        return false;
    };
    let has_thread_exited =
        |thread| Status(read(pid, &format!("task/{thread}/status"))).has_exited();

    // The kernel turns a fatal signal other than SIGKILL into a SIGKILL for each thread.
    status.has_in_mask("ShdPnd", Signal::KILL)
        || status.has_in_mask("SigPnd", Signal::KILL)
        || (status.has_exited() && threads_of(pid).into_iter().all(has_thread_exited))
}

/// Returns what the standard input of a process refers to, such as `/dev/null` or `pipe:[4711]`.
///
/// # Errors
/// `NotFound` if standard input is closed, and `PermissionDenied` without the right to trace the
/// process, which even root lacks in most containers if the process runs as another user.
pub fn input_of(pid: Pid) -> io::Result<PathBuf> {
    target_of(pid, libc::STDIN_FILENO)
}

/// Returns what standard output and standard error refer to, as far as /proc shows that.
pub fn outputs_of(pid: Pid) -> impl Iterator<Item = PathBuf> {
    let outputs = [libc::STDOUT_FILENO, libc::STDERR_FILENO].into_iter();
    outputs.filter_map(move |fd| target_of(pid, fd).ok())
}

fn target_of(pid: Pid, fd: RawFd) -> io::Result<PathBuf> {
    if is_mid_exec(&read(pid, "status")) {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    fs::read_link(format!("/proc/{pid}/fd/{fd}"))
}

/// How and when a process came about.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    /// `true` if the process has called execve(2) since it was forked.
    pub has_execed: bool,
    pub age: Duration,
}

impl Origin {
    pub fn of(pid: Pid) -> Option<Origin> {
        if is_mid_exec(&Status::of(pid)?.0) {
            return None;
        }
        let stat = read(pid, "stat");

        Some(Origin {
            has_execed: has_execed(&stat)?,
            age: since_boot().saturating_sub(start_time(&stat)?),
        })
    }
}

/// Returns `true` if `pid` is known to descend from this process. For the agent, that includes the
/// orphans of the program, because it is their subreaper.
pub fn is_descendant(pid: Pid) -> bool {
    lineage(pid).any(process::is_child)
}

/// Returns `pid`, its parent and so on, as far as /proc shows them.
pub fn lineage(pid: Pid) -> impl Iterator<Item = Pid> {
    iter::successors(Some(pid), |&pid| Status::of(pid)?.parent()).take(MAX_DEPTH)
}

/// Returns the living descendants of this process, parents first. Leaves out `except` and their
/// descendants.
///
/// A process that /proc hides is found only if its parent is this process or a visible one.
pub fn descendants(except: &[Pid]) -> Vec<Pid> {
    // Without CONFIG_PROC_CHILDREN, the only way to find a child is to ask it for its parent.
    let mut visible_children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for pid in visible_processes() {
        if let Some(parent) = Status::of(pid).and_then(|status| status.parent()) {
            visible_children.entry(parent).or_default().push(pid);
        }
    }

    let mut found = Vec::new();
    let mut seen = HashSet::new();
    let mut unvisited = vec![getpid()];
    while let Some(parent) = unvisited.pop() {
        let mut children = children_of(parent);
        children.extend(visible_children.remove(&parent).unwrap_or_default());

        for child in children {
            let is_new = seen.insert(child);
            if is_new && !except.contains(&child) {
                unvisited.push(child);
                found.push(child);
            }
        }
    }
    found.retain(|&pid| !has_exited(pid));
    found
}

/// Returns the processes that /proc shows.
fn visible_processes() -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .map(Pid::from_raw)
        .collect()
}
