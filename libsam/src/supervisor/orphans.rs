//! The processes that an instance leaves behind when it exits. One of them may continue as the instance, as after
//! daemon(3). With SAM_KILL_GROUP=1, the supervisor kills them.
//!
//! The supervisor is the subreaper of its instances (prctl(2)), so the processes that an instance leaves behind become
//! children of the supervisor. So do those that a child from before `sam_register` leaves behind. Only the descendants of the
//! instance have its control page, until they execute another program.

use std::time::Duration;

use crate::shared::control_page::SupervisorSide;
use crate::signal::{Pid, Signal};
use crate::sys::proc::{self, ChildInfo};
use crate::sys::{clock, heap, process, signals, wait};

/// The longest wait for killed processes to exit. The kernel may hold one indefinitely, for example
/// if a disk does not respond.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the children of the supervisor except `others`, with `None` for each that has just exited. Returns `None` if
/// /proc does not list them. `page` and `born` are those of the last instance: only its descendants count as forked.
pub fn list(
    page: &SupervisorSide,
    born: Duration,
    others: &[Pid],
) -> Option<Vec<Option<ChildInfo>>> {
    let children = proc::children();
    if children.is_empty() && wait::has_children() {
        return None;
    }

    let orphans = children.into_iter().filter(|pid| !others.contains(pid));
    Some(heap::gather(orphans.map(|pid| inspect(pid, page, born))))
}

fn inspect(pid: Pid, page: &SupervisorSide, born: Duration) -> Option<ChildInfo> {
    let mut info = ChildInfo::of(pid)?;
    let is_younger = info.started + proc::tick() > born;

    // In a container, the supervisor may not see the mappings of a process that has dropped its privileges.
    info.is_as_forked =
        info.is_as_forked && is_younger && page.0.is_shared_with(pid).unwrap_or(true);
    Some(info)
}

/// Kills all children of the supervisor except `others`. Returns how many have exited within a second, and how many have
/// not. Adds the latter to `others`, so that they are left alone from now on.
pub fn kill_all_children(others: &mut Vec<Pid>) -> (usize, usize) {
    let deadline = clock::now() + END_TIMEOUT;
    let mut ended = 0;
    let mut left = 0;

    // The children of a process that has exited become children of the supervisor, and are found in the next round.
    // Usually there is no child at all, which is known without reading /proc.
    while wait::has_children() {
        let mut found = proc::children();
        found.retain(|pid| !others.contains(pid));
        if found.is_empty() {
            return (ended, left);
        }
        let killed = heap::gather(
            found
                .iter()
                .map(|&pid| signals::kill(pid, Signal::KILL).is_ok()),
        );
        for (pid, killed) in found.into_iter().zip(killed) {
            if killed && process::reap_until(pid, deadline) {
                ended += 1;
            } else {
                left += 1;
                if others.try_reserve(1).is_err() {
                    return (ended, left);
                }
                others.push(pid);
            }
        }
    }
    (ended, left)
}
