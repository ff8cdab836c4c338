//! The cluster helper: the process that calls corosync's libraries. They may block it indefinitely,
//! so no other process waits for it.
//!
//! The helper exits after its supervisor has. With CMAP, it first publishes the program's final
//! state, if corosync is still there. It cannot notice the supervisor's exit while it is blocked.

use std::os::fd::AsFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::keys::CmapKeys;
use crate::cluster::mailbox::{Mailbox, QuorumState};
use crate::settings::Rules;
use crate::signal::{Pid, Signal};
use crate::sys::corosync::{Cmap, Quorum, Refusal, TRY_AGAIN};
use crate::sys::{priority, process};

/// The longest sleep of the cluster helper, in ms. After each sleep the helper stores a sign of life. The supervisor
/// kills a helper that has given none for five seconds.
const SIGN_OF_LIFE_PERIOD_MS: u16 = 1000;

/// The pause, in ms, before the cluster helper tries again to reach a corosync that was busy or not running.
const RETRY_PAUSE_MS: u16 = 100;

/// Connects to corosync's quorum service once, and stores the result in the mailbox. Runs in a process of its own,
/// because corosync may block the call.
pub fn probe(mailbox: &Mailbox) {
    process::signal_on_death_of_parent(Some(Signal::KILL));
    mailbox.set_connection_result(Quorum::connect().map(drop));
}

/// Runs the cluster helper, and exits when the supervisor has. The process exits at once with code 1
/// if the helper panics or cannot start its second thread.
pub fn serve(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    thread::scope(|scope| {
        let listener = thread::Builder::new().spawn_scoped(scope, || listen(mailbox));
        // If the supervisor has raised our priority meanwhile, it may have missed the new thread.
        if let Some(raised) = priority::raised() {
            priority::set_all_threads(process::own_pid(), raised);
        }

        let talk = || talk(mailbox, supervisor, rules);
        let succeeded = listener.is_ok() && catch_unwind(AssertUnwindSafe(talk)).is_ok();

        // Leaving the scope would wait for the listener, which never returns.
        process::exit_now(if succeeded { 0 } else { 1 });
    });
}

/// Wakes the supervisor when an instance has incremented the counter that all instances share. Even a hostile instance
/// can wake the supervisor only a thousand times per second.
fn listen(mailbox: &Mailbox) {
    loop {
        let seen = mailbox.doorbell.rings().count();
        mailbox.supervisor_waker.wake();
        thread::sleep(Duration::from_millis(1));
        mailbox.doorbell.rings().wait(seen, None);
    }
}

/// Stores the state of quorum in the mailbox, and writes to cmap what the supervisor requests in the mailbox. Returns
/// after the supervisor has exited.
fn talk(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    let mut quorum = None;
    let mut cmap = None;
    let mut keys = CmapKeys::new(rules, supervisor, mailbox);

    loop {
        mailbox.record_sign_of_life();
        let mut must_retry = false;
        if rules.policy.quorum {
            must_retry |= !update_quorum(&mut quorum, mailbox);
        }

        let mut can_publish = false;
        if rules.policy.cmap {
            let connection = connected(&mut cmap, Cmap::connect);
            // If corosync refuses us, nobody can read cmap, so the final state is not worth a wait.
            can_publish = matches!(connection, Ok(_) | Err(TRY_AGAIN));

            let result = connection.and_then(|cmap| keys.publish(cmap, mailbox));
            if result != Err(TRY_AGAIN) {
                mailbox.set_connection_result(result);
                if result.is_err() {
                    disconnect(&mut cmap, &mut keys, mailbox);
                }
            }
            must_retry |= result.is_err();
        }

        let lacks_quorum_service = rules.policy.quorum && quorum.is_none();
        let lacks_cmap_service = rules.policy.cmap && cmap.is_none();
        mailbox.set_lost(lacks_quorum_service || lacks_cmap_service);

        let is_orphan = process::parent() != Some(supervisor);
        if is_orphan && !(can_publish && mailbox.owes_final_state()) {
            return;
        }

        let timeout_ms = if must_retry {
            RETRY_PAUSE_MS
        } else {
            SIGN_OF_LIFE_PERIOD_MS
        };
        if sleep(mailbox, quorum.as_ref(), cmap.as_ref(), timeout_ms) == Wakeup::CmapHungUp {
            disconnect(&mut cmap, &mut keys, mailbox);
        }
    }
}

/// Returns the connection in `connection`. If there is none, makes one by `connect` and keeps it there.
fn connected<C>(
    connection: &mut Option<C>,
    connect: fn() -> Result<C, Refusal>,
) -> Result<&C, Refusal> {
    match connection {
        Some(connection) => Ok(connection),
        None => Ok(connection.insert(connect()?)),
    }
}

/// Stores in the mailbox whether the cluster partition is quorate. Returns `false` if corosync has to be asked again
/// soon, because it was busy or could not be reached.
fn update_quorum(connection: &mut Option<Quorum>, mailbox: &Mailbox) -> bool {
    let quorum = match connected(connection, Quorum::connect).and_then(Quorum::is_quorate) {
        Ok(Some(true)) => QuorumState::Yes,
        Ok(Some(false)) => QuorumState::No,
        Ok(None) => return true,
        Err(TRY_AGAIN) => return false,
        Err(_) => {
            *connection = None;
            QuorumState::Gone
        }
    };
    mailbox.set_quorum(quorum);
    connection.is_some()
}

/// Drops a failed connection to cmap. The keys are gone too, because they do not outlive corosync.
fn disconnect(cmap: &mut Option<Cmap>, keys: &mut CmapKeys, mailbox: &Mailbox) {
    *cmap = None;
    keys.written = None;
    mailbox.set_published(None);
}

#[derive(PartialEq, Eq)]
enum Wakeup {
    CmapHungUp,
    Other,
}

/// Sleeps until the supervisor or corosync has news, or the timeout expires.
fn sleep(
    mailbox: &Mailbox,
    quorum: Option<&Quorum>,
    cmap: Option<&Cmap>,
    timeout_ms: u16,
) -> Wakeup {
    let mut fds = vec![PollFd::new(
        mailbox.helper_waker.0.as_fd(),
        PollFlags::POLLIN,
    )];
    if let Some(quorum) = quorum {
        fds.push(PollFd::new(quorum.0.as_fd(), PollFlags::POLLIN));
    }
    if let Some(cmap) = cmap {
        // cmap sends nothing, so only a hang-up is of interest.
        fds.push(PollFd::new(cmap.0.as_fd(), PollFlags::empty()));
    }

    // After an error, the caller simply does another round.
    let _ = poll(&mut fds, PollTimeout::from(timeout_ms));
    mailbox.helper_waker.drain();

    if cmap.is_some() && fds.last().and_then(PollFd::any) == Some(true) {
        Wakeup::CmapHungUp
    } else {
        Wakeup::Other
    }
}
