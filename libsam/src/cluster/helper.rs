//! The cluster helper: the process that calls corosync's libraries, which may block it for any time. No other process
//! waits for the helper.
//!
//! The helper ends after its supervisor has ended. With CMAP, it first writes to cmap how the program ended, unless
//! corosync has ended, too. While corosync blocks a call, the helper does not notice the end of the supervisor.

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

/// Runs the cluster helper, and ends its process when the supervisor has ended. The process exits at once with code 1
/// if the helper panics or cannot start its second thread.
pub fn serve(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    thread::scope(|scope| {
        let listener = thread::Builder::new().spawn_scoped(scope, || listen(mailbox));
        // If the supervisor has raised our priority meanwhile, it may have missed the new thread.
        if let Some(raised) = priority::raised() {
            priority::set_all_threads(process::own_pid(), raised);
        }

        let talk = || talk(mailbox, supervisor, rules);
        let done = listener.is_ok() && catch_unwind(AssertUnwindSafe(talk)).is_ok();
        // The end of the scope would wait for the listener, which has none.
        process::exit_now((!done).into());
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
/// after the supervisor has ended.
fn talk(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    let (mut quorum, mut cmap, mut keys) = (None, None, CmapKeys::new(rules, supervisor, mailbox));
    loop {
        mailbox.record_sign_of_life();
        let mut is_done = !rules.policy.quorum || update_quorum(&mut quorum, mailbox);
        let mut can_publish = false;
        if rules.policy.cmap {
            let connection = connected(&mut cmap, Cmap::connect);
            // If corosync refuses, nobody can read cmap, so the helper does not wait to write the end of the program there.
            can_publish = matches!(connection, Ok(_) | Err(TRY_AGAIN));
            let result = connection.and_then(|cmap| keys.publish(cmap, mailbox));
            if result != Err(TRY_AGAIN) {
                mailbox.set_connection_result(result);
                if result.is_err() {
                    lose(&mut cmap, &mut keys, mailbox);
                }
            }
            is_done &= result.is_ok();
        }
        mailbox.set_lost(
            rules.policy.quorum && quorum.is_none() || rules.policy.cmap && cmap.is_none(),
        );
        if process::parent() != Some(supervisor) && !(can_publish && mailbox.owes_final_state()) {
            return;
        }
        if !sleep(mailbox, &quorum, &cmap, is_done) {
            lose(&mut cmap, &mut keys, mailbox);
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

/// Drops a connection that has failed, and notes that cmap has no keys: they end with corosync.
fn lose(cmap: &mut Option<Cmap>, keys: &mut CmapKeys, mailbox: &Mailbox) {
    (*cmap, keys.written) = (None, None);
    mailbox.set_published(None);
}

/// Sleeps until the supervisor or corosync has news, for a second at most. If `done` is `false`, sleeps for 100 ms at
/// most, because corosync has to be asked again. Returns `false` if cmap has hung up.
fn sleep(mailbox: &Mailbox, quorum: &Option<Quorum>, cmap: &Option<Cmap>, done: bool) -> bool {
    let mut fds = vec![PollFd::new(
        mailbox.helper_waker.0.as_fd(),
        PollFlags::POLLIN,
    )];
    fds.extend(
        quorum
            .as_ref()
            .map(|quorum| PollFd::new(quorum.0.as_fd(), PollFlags::POLLIN)),
    );
    // cmap sends nothing. The descriptor tells of the end of the connection alone.
    fds.extend(
        cmap.as_ref()
            .map(|cmap| PollFd::new(cmap.0.as_fd(), PollFlags::empty())),
    );
    let _ = poll(
        &mut fds,
        PollTimeout::from(if done {
            SIGN_OF_LIFE_PERIOD_MS
        } else {
            RETRY_PAUSE_MS
        }),
    );
    mailbox.helper_waker.drain();
    cmap.is_none() || fds.last().and_then(PollFd::any) != Some(true)
}
