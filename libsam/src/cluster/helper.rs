//! The cluster helper: the process that calls corosync's libraries. They may block it indefinitely,
//! so no other process waits for it.
//!
//! The helper exits when it finds that its supervisor is exiting or gone, which it cannot do while
//! it is blocked. With CMAP, it first publishes the program's final state, if corosync is still
//! running.

use std::os::fd::AsFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::keys::CmapKeys;
use super::outage::Outage;
use super::record::CmapState;
use crate::cluster::mailbox::{Link, Mailbox, QuorumState};
use crate::settings::Rules;
use crate::signal::{Pid, Signal};
use crate::sys::corosync::{Cmap, CorosyncError, Quorum, TRY_AGAIN};
use crate::sys::{clock, priority, process};

/// The longest time that the helper sleeps before it records that it is still responsive. The
/// supervisor kills a helper that has not done so for five seconds.
const SIGN_OF_LIFE_PERIOD: Duration = Duration::from_secs(1);

/// The exit code of a helper that cannot start its second thread.
pub const EXIT_WITHOUT_THREAD: i32 = 2;

/// Connects to corosync's quorum service once, and stores the result in the mailbox. Runs in a
/// process of its own, because corosync may block the call.
pub fn probe(mailbox: &Mailbox) {
    process::set_parent_death_signal(Some(Signal::KILL));
    mailbox.set_connection_result(Quorum::connect().map(drop));
}

/// Runs the cluster helper until the supervisor exits, and then exits the process. The exit code is
/// 1 if the helper panics, or [`EXIT_WITHOUT_THREAD`].
pub fn serve(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    thread::scope(|scope| {
        let relay = thread::Builder::new().spawn_scoped(scope, || relay_doorbell(mailbox));
        if relay.is_err() {
            process::exit_now(EXIT_WITHOUT_THREAD);
        }

        // If the supervisor has raised our priority meanwhile, it may have missed the new thread.
        if let Some(raised) = priority::raised() {
            priority::set_all_threads(process::own_pid(), raised);
        }

        let run = AssertUnwindSafe(|| main_loop(mailbox, supervisor, rules));
        let succeeded = catch_unwind(run).is_ok();

        // Leaving the scope would wait for the relay thread, which never returns.
        process::exit_now(if succeeded { 0 } else { 1 });
    });
}

/// Wakes the supervisor whenever an instance rings the doorbell. The sleep limits a hostile
/// instance to a thousand wake-ups per second.
fn relay_doorbell(mailbox: &Mailbox) {
    loop {
        let seen = mailbox.doorbell.rings().count();
        mailbox.supervisor_waker.wake();
        thread::sleep(Duration::from_millis(1));
        mailbox.doorbell.rings().wait(seen, None);
    }
}

/// Reports quorum through the mailbox, and publishes the supervisor's requests in cmap. Returns
/// once the supervisor is exiting or gone.
fn main_loop(mailbox: &Mailbox, supervisor: Pid, rules: Rules) {
    let mut quorum = None;
    let mut cmap = None;
    let mut keys = CmapKeys::new(rules, supervisor, mailbox);
    let mut outage = None;

    loop {
        mailbox.mark_responsive();
        let state = mailbox.requested_state();
        let was_exiting = mailbox.is_supervisor_exiting();
        let mut failure = None;
        if rules.policy.quorum {
            failure = update_quorum(&mut quorum, mailbox).err();
        }

        let mut can_publish = false;
        if rules.policy.cmap {
            let connection = get_or_connect(&mut cmap, Cmap::connect);
            // If corosync refuses us, nobody can read cmap, so the final state is not worth a wait.
            can_publish = matches!(connection, Ok(_) | Err(TRY_AGAIN));

            // If corosync is merely busy, keep the connection. After any other error, reconnect.
            let result = connection.and_then(|cmap| keys.publish(cmap, mailbox));
            if result != Err(TRY_AGAIN) {
                mailbox.set_connection_result(result);
                if result.is_err() {
                    disconnect(&mut cmap, &mut keys, mailbox);
                }
            }
            failure = failure.or(result.err());
        }

        let now = clock::now();
        outage = failure.map(|error| Outage::after(outage, error, now));
        let lacks_quorum_service = rules.policy.quorum && quorum.is_none();
        let lacks_cmap_service = rules.policy.cmap && cmap.is_none();
        if lacks_quorum_service || lacks_cmap_service {
            mailbox.set_link(Link::Down(outage.and_then(|outage| outage.cause(now))));
        } else {
            mailbox.set_link(Link::Up);
        }

        // Exit with the supervisor, but first publish the program's final state if possible.
        let supervisor_has_exited = process::parent() != Some(supervisor);
        if supervisor_has_exited || mailbox.is_supervisor_exiting() {
            let has_work_left = can_publish && mailbox.owes_final_state();
            if !has_work_left {
                return;
            }
        }

        let timeout = outage.map_or(SIGN_OF_LIFE_PERIOD, |outage| outage.pause(now));
        if quorum.is_none() && cmap.is_none() {
            sleep_until_retry(mailbox, state, was_exiting, timeout);
            continue;
        }

        let wakeup = sleep(mailbox, quorum.as_ref(), cmap.as_ref(), timeout);
        if wakeup == Wakeup::CmapHungUp {
            disconnect(&mut cmap, &mut keys, mailbox);
        }
    }
}

/// Sleeps for `pause`, or until the supervisor requests another state than `state`, for which a
/// call of the program may be waiting, or announces its exit. A new heartbeat is not worth an attempt
/// to connect.
fn sleep_until_retry(
    mailbox: &Mailbox,
    state: Option<CmapState>,
    was_exiting: bool,
    pause: Duration,
) {
    let retry_at = clock::now() + pause;
    let has_news =
        || mailbox.requested_state() != state || mailbox.is_supervisor_exiting() != was_exiting;
    while !has_news() && clock::now() < retry_at {
        sleep(mailbox, None, None, retry_at.saturating_since(clock::now()));
    }
}

/// Returns the existing connection, or opens one with `connect` and keeps it in `connection`.
fn get_or_connect<C>(
    connection: &mut Option<C>,
    connect: fn() -> Result<C, CorosyncError>,
) -> Result<&C, CorosyncError> {
    match connection {
        Some(connection) => Ok(connection),
        None => Ok(connection.insert(connect()?)),
    }
}

/// Reports through the mailbox whether the cluster partition is quorate.
///
/// # Errors
/// corosync was busy or unreachable, so that the caller should try again.
fn update_quorum(connection: &mut Option<Quorum>, mailbox: &Mailbox) -> Result<(), CorosyncError> {
    let is_quorate = get_or_connect(connection, Quorum::connect).and_then(Quorum::is_quorate);
    match is_quorate {
        Ok(Some(true)) => mailbox.set_quorum(QuorumState::Yes),
        Ok(Some(false)) => mailbox.set_quorum(QuorumState::No),
        // corosync has not reported yet. Its first notification will wake the helper.
        Ok(None) => {}
        Err(TRY_AGAIN) => {}
        Err(_) => {
            *connection = None;
            mailbox.set_quorum(QuorumState::Gone);
        }
    }
    is_quorate.map(drop)
}

/// Drops a failed connection to cmap. The keys are gone too, because they do not outlive corosync.
fn disconnect(cmap: &mut Option<Cmap>, keys: &mut CmapKeys, mailbox: &Mailbox) {
    *cmap = None;
    keys.note_disconnection();
    mailbox.set_published(None);
}

#[derive(PartialEq, Eq)]
enum Wakeup {
    CmapHungUp,
    Other,
}

/// Sleeps until the supervisor or corosync wakes the helper, or the timeout expires.
fn sleep(
    mailbox: &Mailbox,
    quorum: Option<&Quorum>,
    cmap: Option<&Cmap>,
    timeout: Duration,
) -> Wakeup {
    let waker = mailbox.helper_waker.0.as_fd();
    let mut fds = vec![PollFd::new(waker, PollFlags::POLLIN)];
    if let Some(quorum) = quorum {
        fds.push(PollFd::new(quorum.0.as_fd(), PollFlags::POLLIN));
    }
    if let Some(cmap) = cmap {
        // cmap sends nothing, so only a hang-up is of interest.
        fds.push(PollFd::new(cmap.0.as_fd(), PollFlags::empty()));
    }

    // Round up, or the last millisecond before a retry would be a busy loop.
    let timeout_ms = u16::try_from(timeout.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);

    let result = poll(&mut fds, PollTimeout::from(timeout_ms));
    if result.is_err() {
        // This happens if RLIMIT_NOFILE is below the number of descriptors.
        thread::sleep(timeout);
    }
    mailbox.helper_waker.drain();

    // If there is a connection to cmap, its descriptor is the last one.
    if cmap.is_some() && fds.last().and_then(PollFd::any) == Some(true) {
        Wakeup::CmapHungUp
    } else {
        Wakeup::Other
    }
}
