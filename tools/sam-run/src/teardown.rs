//! The last step of an instance, which kills whatever must not outlive it.
//!
//! The guard takes this step, or the agent if the guard was killed.

use std::ffi::CStr;

use libsam::engine::process::{ProcessHandle, has_children};
use libsam::engine::procfs::{children, shows_our_pids};
use libsam::engine::signal::Signal;
use libsam::engine::time;
use libsam::engine::wrapper::KILL_TIMEOUT;
use nix::sys::signal::{SIGCONT, kill};
use nix::unistd::Pid;

use crate::log::Log;
use crate::named::{Named, ProcessList};
use crate::setup::Setup;
use crate::sys::{process, procfs};
use crate::{check, pid_file};

/// The process name of the agent, and of a helper that it has only just forked.
pub const AGENT_NAME: &CStr = c"sam-agent";

/// Kills all descendants of the caller.
pub fn kill_all(setup: &Setup) {
    let survivors = process::kill_descendants();
    if !survivors.is_empty() {
        log_survivors(&mut setup.log(), &survivors);
    }
}

/// Kills only the `main` process, if it is still running, and logs which processes are kept.
///
/// Also waits for `helpers`, which are children of the caller that have been told to exit.
pub fn keep_leftovers(log: &mut Log, main: Option<&ProcessHandle>, helpers: Vec<Pid>) {
    for &helper in &helpers {
        // A stopped check could not kill its command.
        let _ = kill(helper, SIGCONT);
    }
    let mut dying = helpers;
    if let Some(main) = main.filter(|main| !main.has_exited()) {
        // If the signal is refused, the process is logged as a survivor.
        let _ = main.send(Signal::KILL);
        dying.push(main.pid);
    }

    time::poll_until(KILL_TIMEOUT, || {
        dying.retain(|&pid| !procfs::has_exited(pid));
        dying.is_empty()
    });
    process::reap_all();

    if !dying.is_empty() {
        log_survivors(log, &dying);
    }
    log_kept(log, &dying);
}

/// Returns the helpers that the caller has inherited from a dead agent. Their parent-death signal
/// has told them to exit.
pub fn orphaned_helpers() -> Vec<Pid> {
    let names = [check::PROCESS_NAME, pid_file::READER_NAME, AGENT_NAME].map(CStr::to_bytes);
    let is_helper =
        |&pid: &Pid| procfs::name_of(pid).is_some_and(|name| names.contains(&name.as_bytes()));
    children().into_iter().filter(is_helper).collect()
}

fn log_survivors(log: &mut Log, survivors: &[Pid]) {
    let pids: Vec<String> = survivors.iter().map(Pid::to_string).collect();
    log.warn(format_args!(
        "could not kill pid {}: it belongs to another user, is in uninterruptible sleep, or its \
         memory is still being freed",
        pids.join(", ")
    ));
}

fn log_kept(log: &mut Log, survivors: &[Pid]) {
    const KEEPING: &str = "keeping what the program left behind";

    if !has_children() {
        return;
    }
    if !shows_our_pids() {
        log.warn(KEEPING);
        return;
    }

    let kept: Vec<_> = procfs::descendants(&[])
        .into_iter()
        .filter(|pid| !survivors.contains(pid))
        .map(Named::new)
        .collect();
    if !kept.is_empty() {
        log.warn(format_args!("{KEEPING}: {}", ProcessList(&kept)));
    }
}
