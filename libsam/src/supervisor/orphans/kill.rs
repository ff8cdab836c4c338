//! Kills the descendants of a subreaper.
//!
//! A parent is always killed before its children. Otherwise a shell would run its next command, and
//! a master would replace its workers.

use crate::signal::{Pid, Signal};
use crate::sys::proc::is_zombie;
use crate::sys::process::ProcessHandle;
use crate::sys::{clock, heap, proc, process, reap, signals, wait};
use crate::time::MonotonicTime;
use crate::wrapper::KILL_TIMEOUT;

/// Kills all children of this process except those in `exempt`, and their descendants.
///
/// Waits for a second. If a child has got SIGKILL but has not exited by then, its descendants get
/// another second. A child that cannot be sent the signal keeps its descendants.
///
/// Returns how many processes have exited, and how many children have survived. The survivors are
/// appended to `exempt`, so that they are left alone from now on.
pub fn kill_all_children(exempt: &mut Vec<Pid>) -> (usize, usize) {
    let mut deadline = clock::now() + KILL_TIMEOUT;
    let last_deadline = deadline + KILL_TIMEOUT;
    let mut killed = 0;
    let mut survived = 0;
    let mut dying = Dying::default();

    // The children of a killed process are reparented to this one, and are found in the next round.
    // Usually there is no child at all, which is known without reading /proc.
    while wait::has_children() {
        let has_descendants = dying.kill_descendants();

        let mut victims = proc::children();
        victims.retain(|pid| !exempt.contains(pid));
        if victims.is_empty() {
            if !has_descendants || clock::now() >= deadline {
                break;
            }
            dying.wait_for_descendants(deadline);
            continue;
        }

        // Signal all of them before waiting for any.
        let send_kill = |&pid: &Pid| signals::kill(pid, Signal::KILL).is_ok();
        let signalled = heap::gather(victims.iter().map(send_kill));

        for (pid, was_signalled) in victims.into_iter().zip(signalled) {
            if was_signalled && reap::wait_until(pid, deadline) {
                killed += 1;
                dying.descendants.retain(|&other| other != pid);
                continue;
            }

            survived += 1;
            if exempt.try_reserve(1).is_err() {
                return (killed, survived);
            }
            exempt.push(pid);
            if was_signalled {
                try_push(&mut dying.children, pid);
            }
        }

        if !dying.children.is_empty() {
            deadline = last_deadline;
        }
    }
    (killed + dying.count_exited_descendants(), survived)
}

/// The children that have got SIGKILL and outlasted the wait, and their descendants.
///
/// The kernel reparents the children of a process only at the end of its exit, after it has freed
/// the memory. That can take many seconds, and never happens if the process is stuck.
#[derive(Default)]
struct Dying {
    children: Vec<Pid>,
    /// The descendants that have been sent SIGKILL, until this process reaps them. They are listed
    /// only to be counted.
    descendants: Vec<Pid>,
}

impl Dying {
    /// Sends SIGKILL to the descendants that have not exited. Returns `true` if there were any.
    ///
    /// Finds none on a kernel without CONFIG_PROC_CHILDREN.
    fn kill_descendants(&mut self) -> bool {
        let mut has_signalled = false;

        // Another thread may have reaped a child, whose pid could then be reused.
        let children = self.children.iter().copied();
        let mut parents = heap::gather(children.filter(|&pid| wait::is_alive(pid)));
        while let Some(parent) = parents.pop() {
            for pid in proc::children_of(parent) {
                let was_signalled = kill_child_of(parent, pid);
                if !was_signalled {
                    continue;
                }

                has_signalled = true;
                try_push(&mut parents, pid);
                if !self.descendants.contains(&pid) {
                    try_push(&mut self.descendants, pid);
                }
            }
        }
        has_signalled
    }

    /// Waits until the descendants have exited, and kills any that turn up meanwhile. It has to
    /// poll, because only the parent of a process is told of its exit.
    fn wait_for_descendants(&mut self, deadline: MonotonicTime) {
        clock::poll_until(deadline.saturating_since(clock::now()), || {
            let has_signalled = self.kill_descendants();
            !has_signalled
        });
    }

    fn count_exited_descendants(&self) -> usize {
        let has_exited = |pid| !process::exists(pid) || is_zombie(&proc::read(pid, "status"));
        let descendants = self.descendants.iter();
        descendants.filter(|&&pid| has_exited(pid)).count()
    }
}

/// Sends SIGKILL to `pid` unless it has exited, or is no longer a child of `parent`. Returns `true`
/// if it has sent the signal.
fn kill_child_of(parent: Pid, pid: Pid) -> bool {
    // If the pid is reused after the check, the handle still refers to the old process.
    let process = ProcessHandle::open(pid);
    let status = proc::read(pid, "status");
    if has_other_parent(&status, parent) || is_zombie(&status) {
        return false;
    }
    process.send(Signal::KILL).is_ok()
}

/// Appends `pid` to `list`, unless memory is short.
fn try_push(list: &mut Vec<Pid>, pid: Pid) {
    if list.try_reserve(1).is_ok() {
        list.push(pid);
    }
}

/// Returns `true` if `status` shows that its process is not a child of `parent`.
fn has_other_parent(status: &str, parent: Pid) -> bool {
    proc::values_of(status, "PPid").any(|pid| pid.parse() != Ok(parent.as_raw()))
}
