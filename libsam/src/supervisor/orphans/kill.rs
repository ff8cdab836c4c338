//! Kills the descendants of a subreaper.
//!
//! A parent is always killed before its children. Otherwise a shell would run its next command, and
//! a master would replace its workers.

use crate::signal::{Pid, Signal};
use crate::sys::process::ProcessHandle;
use crate::sys::{clock, heap, proc, process, signals, wait};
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
    // The survivors that have got SIGKILL.
    let mut dying = Vec::new();

    // The children of a killed process are reparented to this one, and are found in the next round.
    // Usually there is no child at all, which is known without reading /proc.
    while wait::has_children() {
        let descendants = kill_descendants_of(&dying);

        let mut victims = proc::children();
        victims.retain(|pid| !exempt.contains(pid));
        if victims.is_empty() {
            if descendants.signalled == 0 || clock::now() >= deadline {
                return (killed + descendants.zombies, survived);
            }

            wait_for_descendants_of(&dying, deadline);
            continue;
        }

        // Signal all of them before waiting for any.
        let send_kill = |&pid: &Pid| signals::kill(pid, Signal::KILL).is_ok();
        let signalled = heap::gather(victims.iter().map(send_kill));

        for (pid, was_signalled) in victims.into_iter().zip(signalled) {
            if was_signalled && process::reap_until(pid, deadline) {
                killed += 1;
                continue;
            }

            survived += 1;
            if exempt.try_reserve(1).is_err() {
                return (killed, survived);
            }
            exempt.push(pid);
            if was_signalled && dying.try_reserve(1).is_ok() {
                dying.push(pid);
            }
        }

        if !dying.is_empty() {
            deadline = last_deadline;
        }
    }
    (killed, survived)
}

/// Waits until the descendants of `children` have exited, and kills any that turn up meanwhile. It
/// has to poll, because only the parent of a process is told of its exit.
fn wait_for_descendants_of(children: &[Pid], deadline: MonotonicTime) {
    clock::poll_until(deadline.saturating_since(clock::now()), || {
        let descendants = kill_descendants_of(children);
        descendants.signalled == 0
    });
}

/// What [`kill_descendants_of`] has found.
#[derive(Default)]
struct Descendants {
    /// The number of those that had not exited, and were sent SIGKILL.
    signalled: usize,
    /// The number of those that have exited, but whose parent cannot reap them any more.
    zombies: usize,
}

/// Sends SIGKILL to the descendants of `children`, which have got that signal themselves.
///
/// The kernel reparents the children of a process only at the end of its exit, after it has freed
/// the memory. That can take many seconds, and never happens if the process is stuck.
fn kill_descendants_of(children: &[Pid]) -> Descendants {
    let mut found = Descendants::default();

    // Another thread may have reaped a child, whose pid could then be reused.
    let mut parents = heap::gather(children.iter().copied().filter(|&pid| wait::is_alive(pid)));
    while let Some(parent) = parents.pop() {
        for pid in proc::children_of(parent) {
            // If the pid is reused after the check, the handle still refers to the old process.
            let process = ProcessHandle::open(pid);
            let status = proc::read(pid, "status");
            if has_other_parent(&status, parent) {
                continue;
            }
            if is_zombie(&status) {
                found.zombies += 1;
                continue;
            }

            let result = process.send(Signal::KILL);
            if result.is_ok() && parents.try_reserve(1).is_ok() {
                found.signalled += 1;
                parents.push(pid);
            }
        }
    }
    found
}

/// Returns `true` if `status` shows that its process is not a child of `parent`.
fn has_other_parent(status: &str, parent: Pid) -> bool {
    proc::values_of(status, "PPid").any(|pid| pid.parse() != Ok(parent.as_raw()))
}

/// Returns `true` if `status` shows that its process has exited. The state is only that of the main
/// thread, which may have exited before the others.
fn is_zombie(status: &str) -> bool {
    proc::values_of(status, "State").any(|state| state.starts_with('Z'))
        && proc::values_of(status, "Threads").any(|count| count == "1")
}
