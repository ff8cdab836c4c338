//! Support for programs that call `sam_finalize` and then execute themselves again, as daemons do
//! to upgrade.
//!
//! The new version registers again, and so becomes a supervisor under the old one. The *outer*
//! supervisor is idle from then on, but has to stay, because the service manager knows its pid. A
//! further upgrade would leave a second idle supervisor in the *middle*. To keep the chain from
//! growing, the new supervisor kills the middle one, and the outer one adopts the new one.
//!
//! If the outer supervisor failed to recognise its new child, it would mistake the kill for the
//! exit of the program. So in case of doubt the middle supervisor stays, as it does with corosync's
//! libsam.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::shared::control_page::{self, Phase, View};
use crate::shared::status_page::{self, Status};
use crate::signal::{Pid, Signal};
use crate::sys::proc::{self, is_memfd};
use crate::sys::{clock, process, signals};

/// The longest wait for the outer supervisor to adopt this process.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The two idle supervisors above this process.
struct IdleSupervisors {
    /// The parent of `middle`.
    outer: Pid,
    /// The parent of this process.
    middle: Pid,
}

/// Kills the parent of this new supervisor, if both the parent and the grandparent are idle
/// supervisors.
///
/// This must be called before the first instance is forked, which may soon upgrade again.
pub fn remove_middle_supervisor() {
    let Some(IdleSupervisors { outer, middle }) = idle_supervisors() else {
        return;
    };

    // The death of our parent must not terminate us this time.
    process::set_parent_death_signal(None);
    if signals::kill(middle, Signal::KILL).is_ok() {
        let is_adopted = || status_if_finalized(outer, process::own_pid()).is_some();
        clock::poll_until(ADOPTION_TIMEOUT, is_adopted);
    }
    process::set_parent_death_signal(Some(Signal::TERM));

    // The outer supervisor may have died while the parent-death signal was off.
    let parent = process::parent();
    let has_supervisor = parent == Some(outer) || parent == Some(middle);
    if !has_supervisor {
        signals::send_to_self(Signal::TERM);
    }
}

/// Returns the parent and the grandparent of this process if both are idle supervisors, the parent
/// has nothing to clean up, and the grandparent is able to adopt this process.
fn idle_supervisors() -> Option<IdleSupervisors> {
    let middle = process::parent()?;
    if !is_supervisor(middle) {
        return None;
    }
    let outer = proc::parent_of(middle)?;

    // Nobody else would remove the middle supervisor's keys from cmap.
    let middle_status = status_if_finalized(middle, process::own_pid())?;
    if middle_status.policy?.contains("cmap") {
        return None;
    }

    let outer_status = status_if_finalized(outer, middle)?;
    let can_adopt = outer_status.takes_successor? && is_visible_to(outer);
    can_adopt.then_some(IdleSupervisors { outer, middle })
}

/// Returns `true` if `observer` is certain to be allowed to read the mappings of this process, by
/// which [`find_successor`] recognises it. See "Ptrace access mode checking" in ptrace(2).
fn is_visible_to(observer: Pid) -> bool {
    let own = proc::read(process::own_pid(), "status");
    let theirs = proc::read(observer, "status");
    let is_same = |name| {
        let value = proc::values_of(&own, name).next();
        value.is_some() && value == proc::values_of(&theirs, name).next()
    };

    process::is_dumpable() && ["Uid", "Gid", "CapPrm", "CapEff"].into_iter().all(is_same)
}

/// Returns the new supervisor that has killed the instance, and has thereby become a child of this
/// one. `known_children` are those that are not orphans of an instance, such as the spare.
pub fn find_successor(known_children: &[Pid]) -> Option<Pid> {
    proc::children()
        .into_iter()
        .find(|pid| !known_children.contains(pid) && is_supervisor(*pid))
}

/// Returns `true` if `process` is a child of `supervisor`, or is linked to it by a chain of later
/// supervisors.
pub fn is_supervised_by(mut process: Pid, supervisor: Pid) -> bool {
    /// The supervisor must not spend unlimited time on one signal.
    const MAX_DEPTH: usize = 32;

    for _ in 0..MAX_DEPTH {
        let Some(parent) = proc::parent_of(process) else {
            return false;
        };
        if !is_supervisor(parent) {
            return false;
        }
        if parent == supervisor {
            return true;
        }
        process = parent;
    }
    false
}

fn is_supervisor(process: Pid) -> bool {
    proc::has_mapped_memfd(process, status_page::FILE)
}

/// Returns the status page of `supervisor`, provided that `instance` is its instance and has called
/// `sam_finalize`.
fn status_if_finalized(supervisor: Pid, instance: Pid) -> Option<Status<String>> {
    let descriptors = PathBuf::from(format!("/proc/{supervisor}/fd"));
    let status = read_status_page(&descriptors)?;
    if status.pid != Some(instance.as_raw()) {
        return None;
    }

    let link = descriptors.join(status.control_page_fd?.to_string());
    if !is_memfd(&link, control_page::FILE) {
        return None;
    }
    let file = File::open(&link).ok()?;
    let view = View::read(&file)?;

    (view.phase == Phase::Finalized).then_some(status)
}

/// Finds and reads the status page among `descriptors`, a directory /proc/PID/fd.
fn read_status_page(descriptors: &Path) -> Option<Status<String>> {
    let link = fs::read_dir(descriptors)
        .ok()?
        .flatten()
        .map(|entry| entry.path())
        .find(|link| is_memfd(link, status_page::FILE))?;
    let contents = fs::read(link).ok()?;
    Some(Status::read(&contents))
}
