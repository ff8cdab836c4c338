//! The first steps of a forked process, until it is an instance.

use crate::signal::Signal;
use crate::supervisor::outcome::InstanceStartupData;
use crate::sys::{process, signals, thread};

/// Makes the calling process, which the supervisor has just forked, the instance. Returns the instance id. A spare,
/// which was forked in advance, waits here until the supervisor needs it.
pub fn take_over(forked: &InstanceStartupData) -> u32 {
    let InstanceStartupData {
        supervisor,
        id,
        control_page,
        ..
    } = forked;
    let id = id.unwrap_or_else(|| {
        // The kernel kills the spare when the supervisor exits. The supervisor may have exited before this line.
        process::signal_on_death_of_parent(Some(Signal::KILL));
        if process::parent().is_some_and(|parent| parent != *supervisor) {
            process::exit_now(0);
        }
        let id = control_page.wait_for_release();
        // Signals that are pending here were meant for an earlier instance, in whose process group the spare waits.
        // The supervisor forwards none before `confirm_takeover`.
        signals::discard_pending();
        id
    });
    process::signal_on_death_of_parent(Some(Signal::TERM));
    // The supervisor may have exited before the line above, and then there was no signal. In another PID namespace
    // the robust futex tells: when a process exits, the kernel marks it before it sends parent-death signals, so this
    // check or the signal notices the exit.
    if process::parent().map_or_else(
        || control_page.supervisor_is_gone(),
        |parent| parent != *supervisor,
    ) {
        signals::send_to_self(Signal::TERM);
    }
    if id == 1 && !thread::is_alone() {
        control_page.report_fork_started_threads();
    }
    control_page.confirm_takeover(process::own_pid().as_raw());
    id
}
