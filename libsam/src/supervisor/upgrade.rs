//! Programs that call `sam_finalize` and then execute themselves again, as daemons do to run a new version.
//!
//! Such a program registers again, and becomes a supervisor itself. The first supervisor only waits for it to exit: it has the
//! pid that the service manager knows. With the next upgrade there is a second one that only waits, between the two. The new
//! supervisor kills it, and the first one goes on with the new supervisor, which is its child then.
//!
//! If the first supervisor failed to recognise its new child, it would take the kill for the exit of the program. So in
//! any doubt the supervisor in the middle stays, as it does with corosync's libsam.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use crate::shared::control_page::{self, Phase, View};
use crate::shared::status_page::{self, Status};
use crate::signal::{Pid, Signal};
use crate::sys::proc::{self, is_memory_file};
use crate::sys::{clock, process, signals};

/// The longest wait until the first supervisor goes on with this process.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Kills the parent of this process, a new supervisor, if the parent and its own parent are supervisors that only wait. Called
/// before the first instance exists, which may execute the next version soon.
pub fn remove_middle_supervisor() {
    let Some((first, between)) = waiting_supervisors() else {
        return;
    };

    // The exit of the parent is not that of the program.
    process::signal_on_death_of_parent(None);
    if signals::kill(between, Signal::KILL).is_ok() {
        clock::poll_until(TIMEOUT, || finalized(first, process::own_pid()).is_some());
    }

    // The first supervisor may have died while the signal was off.
    process::signal_on_death_of_parent(Some(Signal::TERM));
    if process::parent().is_none_or(|parent| ![first, between].contains(&parent)) {
        signals::send_to_self(Signal::TERM);
    }
}

/// Returns the supervisor of the supervisor of this process, and the supervisor of this process. `None` unless both only
/// wait, the one in the middle has nothing to clean up, and the first one can go on with this process.
fn waiting_supervisors() -> Option<(Pid, Pid)> {
    let between = process::parent().filter(|&parent| is_supervisor(parent))?;
    let first = proc::parent_of(between)?;

    // Only the supervisor in the middle would remove its keys from cmap.
    let policy = finalized(between, process::own_pid())?.policy?;
    if policy.contains("cmap") {
        return None;
    }

    let takes_successor = finalized(first, between)?.takes_successor?;
    (takes_successor && is_visible_to(first)).then_some((first, between))
}

/// Returns `true` if `observer` is certain to be allowed to read the mappings of this process, by which
/// [`find_successor`] recognises it. See "Ptrace access mode checking" in ptrace(2).
fn is_visible_to(observer: Pid) -> bool {
    let own = proc::read(process::own_pid(), "status");
    let theirs = proc::read(observer, "status");
    let is_same = |name| {
        let value = proc::values_of(&own, name).next();
        value.is_some() && value == proc::values_of(&theirs, name).next()
    };

    process::is_dumpable() && ["Uid", "Gid", "CapPrm", "CapEff"].into_iter().all(is_same)
}

/// Returns the child of this supervisor that is a supervisor itself and continues after the instance has exited. `others` are
/// the children that no instance has left behind.
pub fn find_successor(others: &[Pid]) -> Option<Pid> {
    proc::children()
        .into_iter()
        .find(|pid| !others.contains(pid) && is_supervisor(*pid))
}

/// Returns `true` if `process` is a child of `supervisor`, or of a later supervisor under it.
pub fn is_supervised_by(mut process: Pid, supervisor: Pid) -> bool {
    /// The supervisor must not spend unlimited time on one signal.
    const MAX_DEPTH: usize = 32;

    for _ in 0..MAX_DEPTH {
        match proc::parent_of(process) {
            Some(parent) if !is_supervisor(parent) => return false,
            Some(parent) if parent == supervisor => return true,
            Some(parent) => process = parent,
            None => return false,
        }
    }
    false
}

fn is_supervisor(process: Pid) -> bool {
    proc::has_mapped_memory_file(process, status_page::FILE)
}

/// Returns the status of `supervisor` if its instance is `instance`, and has called `sam_finalize`.
fn finalized(supervisor: Pid, instance: Pid) -> Option<Status<String>> {
    let directory = PathBuf::from(format!("/proc/{supervisor}/fd"));
    let page = fs::read_dir(&directory)
        .ok()?
        .flatten()
        .map(|entry| entry.path())
        .find(|path| is_memory_file(path, status_page::FILE))?;
    let status = Status::read(&fs::read(page).ok()?);
    if status.pid != Some(instance.as_raw()) {
        return None;
    }

    let link = directory.join(status.control_page_fd?.to_string());
    if !is_memory_file(&link, control_page::FILE) {
        return None;
    }
    let view = View::read(&File::open(&link).ok()?)?;
    (view.phase == Phase::Finalized).then_some(status)
}
