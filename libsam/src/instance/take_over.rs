//! The first steps of a forked process, until it is an instance.

use crate::settings::Settings;
use crate::signal::Signal;
use crate::supervisor::outcome::InstanceStartupData;
use crate::sys::{process, signals, thread};

/// Turns a process that the supervisor has just forked into the instance, and returns its id.
///
/// A spare blocks here until the supervisor needs it.
pub fn take_over(forked: &InstanceStartupData, settings: &Settings) -> u32 {
    let id = match forked.id {
        Some(id) => id,
        None => wait_as_spare(forked),
    };

    if settings.process_group {
        process::create_process_group();
    }

    process::set_parent_death_signal(Some(Signal::TERM));
    // If the supervisor exited before that call, the kernel has sent no signal.
    if supervisor_has_exited(forked) {
        signals::send_to_self(Signal::TERM);
    }

    // Only a fork handler can have started a thread by now. The handlers are the same for every
    // instance, so only the first one checks.
    if id == 1 && !thread::is_single_threaded() {
        forked.control_page.report_fork_started_threads();
    }

    let pid = process::own_pid().as_raw();
    let was_spare = forked.id.is_none();
    if was_spare {
        forked.control_page.confirm_takeover(pid);
    } else {
        forked.control_page.record_takeover(pid);
    }
    id
}

/// Blocks until the supervisor releases this spare, and returns its instance id.
fn wait_as_spare(forked: &InstanceStartupData) -> u32 {
    // A spare must not outlive the supervisor, which may already have exited.
    process::set_parent_death_signal(Some(Signal::KILL));
    if process::parent().is_some_and(|parent| parent != forked.supervisor) {
        process::exit_now(0);
    }

    let id = forked.control_page.wait_for_release();

    // Any pending signals were sent to the supervisor's process group, and meant for an earlier
    // instance. The supervisor forwards none before `confirm_takeover`.
    signals::discard_pending();
    id
}

fn supervisor_has_exited(forked: &InstanceStartupData) -> bool {
    match process::parent() {
        Some(parent) => parent != forked.supervisor,
        // The parent is in another PID namespace, so ask the robust futex. The kernel marks it
        // before it sends parent-death signals, so either this check or the signal catches the
        // exit.
        None => forked.control_page.supervisor_is_gone(),
    }
}
