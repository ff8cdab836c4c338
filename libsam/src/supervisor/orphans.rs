//! The processes that an instance leaves behind when it ends. One of them may continue as the instance, as after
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

/// The longest wait for the end of processes that the supervisor has killed. The kernel may hold one for ever, for
/// example because of a disk that does not answer.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the children of the supervisor but `others`, with `None` for each one that has just ended. Returns `None` if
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
    Some(heap::gather(
        children
            .into_iter()
            .filter(|pid| !others.contains(pid))
            .map(|pid| {
                let info = ChildInfo::of(pid)?;
                // In a container the supervisor may not see the memory of a process that has dropped its privileges.
                let descends = || {
                    info.started + proc::tick() > born && page.0.is_shared_with(pid).unwrap_or(true)
                };
                Some(ChildInfo {
                    is_as_forked: info.is_as_forked && descends(),
                    ..info
                })
            }),
    ))
}

/// Kills all children of the supervisor except `others`. Returns how many have ended within a second, and how many have
/// not. Adds the latter to `others`, so that they are left alone from now on.
pub fn kill_all_children(others: &mut Vec<Pid>) -> (usize, usize) {
    let deadline = clock::now() + END_TIMEOUT;
    let (mut ended, mut left) = (0, 0);
    // The children of a process that has ended become children of the supervisor, and are found in the next round.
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
