//! The processes that an instance leaves behind when it exits. One of them may continue as the
//! instance, as after daemon(3). With SAM_KILL_GROUP=1, the supervisor kills them.
//!
//! The supervisor is a subreaper (see prctl(2)), so these orphans become its children. So do the
//! orphans of any child that the program had before `sam_register`. The two kinds can be told apart
//! because only descendants of the instance map its control page, at least until they execute
//! another program.

mod kill;

use std::time::Duration;

pub use self::kill::kill_all_children;
use super::machine::Orphan;
use crate::shared::control_page::SupervisorSide;
use crate::signal::Pid;
use crate::sys::proc::{self, ChildInfo};
use crate::sys::wake::SocketWaker;
use crate::sys::{heap, process, wait};

/// Describes the children of the supervisor except `known_children`, with `None` for each that has
/// just exited. Returns `None` if /proc does not list them.
///
/// `page` and `born` belong to the last instance. Only its descendants count as forks of the
/// program. `waker` is the descriptor that they have inherited from the library.
pub fn list(
    page: &SupervisorSide,
    born: Duration,
    waker: Option<SocketWaker>,
    known_children: &[Pid],
) -> Option<Vec<Option<Orphan>>> {
    let children = proc::children();
    if children.is_empty() && wait::has_children() {
        return None;
    }

    let orphans = children
        .into_iter()
        .filter(|pid| !known_children.contains(pid));
    Some(heap::gather(
        orphans.map(|pid| inspect(pid, page, born, waker)),
    ))
}

/// Describes the child `pid`. It counts as a fork of the program only if it is younger than the
/// instance, which was started at `born`, and maps the instance's control `page`.
fn inspect(
    pid: Pid,
    page: &SupervisorSide,
    born: Duration,
    waker: Option<SocketWaker>,
) -> Option<Orphan> {
    let info = ChildInfo::of(pid)?;
    // /proc rounds the start time down to a clock tick.
    let is_younger = info.started + proc::tick() > born;

    // In a container, the supervisor may not see the mappings of a process that has dropped its
    // privileges. Such a process is assumed to map the page.
    let is_fork = info.has_not_execed && is_younger && page.0.is_shared_with(pid).unwrap_or(true);

    let may_be_detached = is_fork && info.leads_session && !has_last_caller_in_session(pid, page);
    let is_detached = match waker {
        Some(waker) if may_be_detached => waker.is_closed_in(pid),
        _ => Some(false),
    };

    Some(Orphan {
        pid,
        is_fork,
        leads_session: info.leads_session,
        is_detached,
        started: info.started,
        users: info.users,
    })
}

/// Returns `true` if /proc does not show whether one of the `orphans` has closed the library's
/// descriptor. That is the case once the program has dropped root, unless the supervisor has
/// CAP_SYS_PTRACE.
pub fn hide_descriptors(orphans: &[Option<Orphan>]) -> bool {
    orphans
        .iter()
        .flatten()
        .any(|orphan| orphan.is_detached.is_none())
}

/// Fills in what /proc does not show. `is_closed_everywhere` says whether any process at all still
/// has the library's descriptor. If one does, that is evidence about an only fork, and no other.
pub fn infer_descriptors(orphans: &mut [Option<Orphan>], is_closed_everywhere: bool) {
    let forks = orphans.iter().flatten().filter(|orphan| orphan.is_fork);
    if !is_closed_everywhere && forks.count() > 1 {
        return;
    }

    for orphan in orphans.iter_mut().flatten() {
        orphan.is_detached.get_or_insert(is_closed_everywhere);
    }
}

/// Returns `true` if the last fork to call the library is `leader` or a member of its session. The
/// page names only that one, so the heartbeats of a daemon's workers can hide the daemon's own.
fn has_last_caller_in_session(leader: Pid, page: &SupervisorSide) -> bool {
    page.claimant()
        .is_some_and(|caller| process::is_in_session_of(Pid::from_raw(caller), leader))
}
