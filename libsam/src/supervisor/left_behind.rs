//! The processes that an instance leaves behind when it ends. One of them may continue as the instance, as after
//! daemon(3). With SAM_KILL_GROUP=1, the supervisor kills them.
//!
//! The supervisor is the subreaper of its instances (prctl(2)), so the processes that an instance leaves behind become
//! children of the supervisor. So do those that a child from before `sam_register` leaves behind. Only the descendants of the
//! instance have its control page, until they execute another program.

#![forbid(unsafe_code)]

use std::time::Duration;

use super::machine::Heir;
use crate::shared::control_page::SupervisorSide;
use crate::signal::{Pid, Signal};
use crate::sys::proc::{self, ChildInfo};
use crate::sys::{clock, heap, process, signals};

/// The longest time between the fork of a daemon and the exit of the instance. daemon(3) exits right after its fork, so
/// a process that was forked earlier is probably a worker.
const FRESH: Duration = Duration::from_secs(2);

/// The longest wait for the end of processes that the supervisor has killed. The kernel may hold one for ever, for
/// example because of a disk that does not answer.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// An instance that exited with 0. These facts tell which process may continue in its place.
#[derive(Debug, Clone, Copy)]
pub struct Exited {
    /// The real user id of the instance. Only a process that this user may signal can take its place.
    pub user: u32,
    /// The start of the instance, as the time since boot. It may be slightly too early.
    pub born: Duration,
    /// The end of the instance, as the time since boot. It may be slightly too late.
    pub ended: Duration,
    /// The process that has asked to take the place of the instance. A hostile instance may name any process.
    pub claimant: Option<Pid>,
    /// `true` if the instance was in another PID namespace, where its children do not become those of the supervisor.
    pub was_apart: bool,
}

/// Looks for the process that continues in the place of an instance that exited with 0, as after daemon(3). `others`
/// are the children of the supervisor that no instance has left behind.
pub fn find_heir(exited: &Exited, control_page: &SupervisorSide, others: &[Pid]) -> Heir {
    let children = proc::children();
    if exited.was_apart || children.is_empty() && process::has_children() {
        // In the second case /proc cannot be read.
        return Heir::OutOfReach;
    }
    let left = heap::gather(children.into_iter().filter(|pid| !others.contains(pid)));
    let living = heap::gather(left.iter().copied().filter_map(|pid| {
        let info = ChildInfo::of(pid)?;
        // In a container the supervisor may not see the memory of a process that has dropped its privileges.
        let is_descendant = info.is_as_forked && control_page.is_shared_with(pid).unwrap_or(true);
        Some(Left { info, is_descendant })
    }));
    match choose(exited, &living) {
        // A child that ended a moment ago may have left children of its own, which the next look finds.
        Heir::None if living.len() < left.len() => Heir::Silent(None),
        heir => heir,
    }
}

/// A living child of the supervisor that was left behind, by an instance or by a process from before `sam_register`.
#[derive(Debug, Clone, Copy)]
struct Left {
    info: ChildInfo,
    /// `true` if the instance has forked it, or a child of the instance has, and it has executed no other program since.
    is_descendant: bool,
}

/// Chooses the child that continues in the place of the instance. Does not trust a child that asks for it: the child must
/// be a descendant of the instance that has executed no other program, and that the instance could signal.
fn choose(exited: &Exited, living: &[Left]) -> Heir {
    let may_call = |Left { info: child, is_descendant }: &&Left| {
        *is_descendant
            && child.started + proc::tick() > exited.born
            && (exited.user == 0 || child.users.contains(&exited.user))
    };
    let heirs = living.iter().filter(may_call).map(|left| left.info);
    if let Some(caller) = heirs.clone().find(|child| Some(child.pid) == exited.claimant) {
        return Heir::Caller(caller.pid);
    }
    // A worker that was forked long ago is not waited for.
    let is_like_a_daemon = |child: &ChildInfo| child.leads_session || child.started + FRESH >= exited.ended;
    let mut daemons = heirs.filter(is_like_a_daemon);
    match (daemons.next(), daemons.next()) {
        (None, _) => Heir::None,
        (Some(only), None) => Heir::Silent(Some(only.pid)),
        (Some(_), Some(_)) => Heir::Silent(None),
    }
}

/// Kills all children of the supervisor except `others`. Returns how many have ended within a second, and how many have
/// not. Adds the latter to `others`, so that they are left alone from now on.
pub fn end_all(others: &mut Vec<Pid>) -> (usize, usize) {
    let deadline = clock::now() + END_TIMEOUT;
    let (mut ended, mut left) = (0, 0);
    // The children of a process that has ended become children of the supervisor, and are found in the next round.
    loop {
        let mut found = proc::children();
        found.retain(|pid| !others.contains(pid));
        if found.is_empty() {
            return (ended, left);
        }
        let killed = heap::gather(found.iter().map(|&pid| signals::kill(pid, Signal::KILL).is_ok()));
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
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXITED: Exited = Exited {
        user: 0,
        born: Duration::from_secs(100),
        ended: Duration::from_secs(200),
        claimant: None,
        was_apart: false,
    };

    fn child(number: i32) -> ChildInfo {
        ChildInfo {
            pid: Pid::from_raw(number),
            is_as_forked: true,
            leads_session: false,
            started: Duration::from_secs(199),
            users: [7, 7],
        }
    }

    /// Chooses among children that the instance has forked.
    fn choose_of(exited: &Exited, children: &[ChildInfo]) -> Heir {
        let left: Vec<Left> = children.iter().map(|&info| Left { info, is_descendant: true }).collect();
        choose(exited, &left)
    }

    #[test]
    fn process_that_called_is_the_heir_unless_the_instance_could_not_have_forked_or_signalled_it() {
        let caller = Pid::from_raw(71);
        let claimed = Exited { claimant: Some(caller), ..EXITED };
        let old = ChildInfo { started: Duration::from_secs(150), ..child(71) };
        assert_eq!(choose_of(&claimed, &[child(70), old]), Heir::Caller(caller));
        let early = ChildInfo { started: Duration::from_secs(99), ..child(71) };
        assert_eq!(choose_of(&claimed, &[early]), Heir::None);
        let foreign = Left { info: child(71), is_descendant: false };
        assert_eq!([claimed, EXITED].map(|exited| choose(&exited, &[foreign])), [Heir::None; 2]);
        let of_user = Exited { user: 65534, ..claimed };
        assert_eq!(choose_of(&of_user, &[child(71)]), Heir::None);
        let signallable = ChildInfo { users: [1, 65534], ..child(71) };
        assert_eq!(choose_of(&of_user, &[signallable]), Heir::Caller(caller));
    }

    #[test]
    fn silent_processes_like_daemons_may_be_heirs_and_old_workers_are_not() {
        let only = |number| Heir::Silent(Some(Pid::from_raw(number)));
        let worker = ChildInfo { started: Duration::from_secs(150), ..child(70) };
        let leader = ChildInfo { leads_session: true, ..worker };
        assert_eq!(choose_of(&EXITED, &[worker]), Heir::None);
        assert_eq!(choose_of(&EXITED, &[worker, leader]), only(70));
        assert_eq!(choose_of(&EXITED, &[worker, child(71)]), only(71));
        assert_eq!(choose_of(&EXITED, &[leader, child(71)]), Heir::Silent(None));
    }
}
