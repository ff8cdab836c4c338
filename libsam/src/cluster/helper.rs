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
use super::{Channels, SupervisorInfo};
use crate::cluster::mailbox::{HelperSide, QuorumState};
use crate::signal::{Pid, Signal};
use crate::sys::corosync::{Cmap, Quorum, Refusal, TRY_AGAIN};
use crate::sys::process;

/// The longest sleep of the cluster helper, in ms. After each sleep the helper stores a sign of life. The supervisor
/// kills a helper that has given none for five seconds.
const SIGN_OF_LIFE_PERIOD_MS: u16 = 1000;

/// The pause, in ms, before the cluster helper tries again to reach a corosync that was busy or not running.
const RETRY_PAUSE_MS: u16 = 100;

/// Connects to corosync's quorum service once, and stores the result in the mailbox. Runs in a process of its own,
/// because corosync may block the call.
pub fn probe(channels: &Channels) {
    process::signal_on_death_of_parent(Some(Signal::KILL));
    channels.mailbox.helper_side().set_connection_result(Quorum::connect().map(drop));
}

/// Runs the cluster helper, and ends its process when the supervisor has ended. The process exits at once with code 1
/// if the helper panics or cannot start its second thread.
pub fn serve(channels: &Channels, supervisor: Pid, info: SupervisorInfo) {
    thread::scope(|scope| {
        let listener = thread::Builder::new().spawn_scoped(scope, || listen(channels));
        let talk = || talk(channels, supervisor, info);
        let done = listener.is_ok() && catch_unwind(AssertUnwindSafe(talk)).is_ok();
        // The end of the scope would wait for the listener, which has none.
        process::exit_now((!done).into());
    });
}

/// Wakes the supervisor when an instance has incremented the counter that all instances share. Even a hostile instance
/// can wake the supervisor only a thousand times per second.
fn listen(channels: &Channels) {
    loop {
        let seen = channels.doorbell.rings().count();
        channels.supervisor_waker.wake();
        thread::sleep(Duration::from_millis(1));
        channels.doorbell.rings().wait(seen, None);
    }
}

/// Stores the state of quorum in the mailbox, and writes to cmap what the supervisor requests in the mailbox. Returns
/// after the supervisor has ended.
fn talk(channels: &Channels, supervisor: Pid, info: SupervisorInfo) {
    let mailbox = &channels.mailbox;
    let mut quorum: Option<Quorum> = None;
    let mut cmap = CmapPublisher { connection: None, refused: false, keys: CmapKeys::new(info, mailbox) };
    loop {
        mailbox.record_sign_of_life();
        let was_lost = mailbox.report().lost;
        let quorum_is_done = !info.policy.quorum || update_quorum(&mut quorum, channels);
        let cmap_is_done = !info.policy.cmap || cmap.update(channels);
        let lost = info.policy.quorum && quorum.is_none() || info.policy.cmap && cmap.connection.is_none();
        if lost != was_lost {
            mailbox.helper_side().set_lost(lost);
            channels.supervisor_waker.wake();
        }
        let can_publish = info.policy.cmap && !cmap.refused;
        if process::parent() != Some(supervisor) && !(can_publish && mailbox.owes_final_state()) {
            return;
        }
        sleep(channels, &quorum, &mut cmap, quorum_is_done && cmap_is_done);
    }
}

/// Returns the connection in `connection`. If there is none, makes one by `connect` and keeps it there.
fn connected<C>(connection: &mut Option<C>, connect: fn() -> Result<C, Refusal>) -> Result<&C, Refusal> {
    match connection {
        Some(connection) => Ok(connection),
        None => Ok(connection.insert(connect()?)),
    }
}

/// Stores in the mailbox whether the cluster partition is quorate. Returns `false` if corosync has to be asked again
/// soon, because it was busy or could not be reached.
fn update_quorum(connection: &mut Option<Quorum>, channels: &Channels) -> bool {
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
    if channels.mailbox.report().quorum != quorum {
        channels.mailbox.helper_side().set_quorum(quorum);
        channels.supervisor_waker.wake();
    }
    connection.is_some()
}

/// The connection to cmap, the key-value store of corosync, and the keys that the helper has written there.
struct CmapPublisher {
    connection: Option<Cmap>,
    /// `true` if corosync refused the last attempt to connect. Then nobody can read cmap, so the helper does not wait
    /// to write the end of the program there.
    refused: bool,
    keys: CmapKeys,
}

impl CmapPublisher {
    /// Writes to cmap what the supervisor has requested. Returns `false` if the caller has to try again soon, because
    /// corosync was busy or the connection failed.
    fn update(&mut self, channels: &Channels) -> bool {
        let mailbox = channels.mailbox.helper_side();
        let connection = connected(&mut self.connection, Cmap::connect);
        self.refused = connection.as_ref().is_err_and(|refusal| *refusal != TRY_AGAIN);
        match connection.and_then(|cmap| self.keys.publish(cmap, &channels.mailbox)) {
            Ok(changed) => {
                mailbox.set_connection_result(Ok(()));
                if changed {
                    channels.supervisor_waker.wake();
                }
                true
            }
            Err(TRY_AGAIN) => false,
            Err(refusal) => {
                mailbox.set_connection_result(Err(refusal));
                self.lose(mailbox);
                false
            }
        }
    }

    /// Drops a connection that has failed, and notes that cmap has no keys: the keys end with corosync.
    fn lose(&mut self, mailbox: HelperSide<'_>) {
        self.connection = None;
        self.keys.forget();
        mailbox.set_published(None);
    }
}

/// Sleeps until the supervisor or corosync has news, for a second at most. If `done` is `false`, sleeps for 100 ms at
/// most, because corosync has to be asked again.
fn sleep(channels: &Channels, quorum: &Option<Quorum>, cmap: &mut CmapPublisher, done: bool) {
    let mut fds = vec![PollFd::new(channels.helper_waker.as_fd(), PollFlags::POLLIN)];
    fds.extend(quorum.as_ref().map(|quorum| PollFd::new(quorum.0.as_fd(), PollFlags::POLLIN)));
    // cmap sends nothing. The descriptor tells of the end of the connection alone.
    fds.extend(cmap.connection.as_ref().map(|cmap| PollFd::new(cmap.0.as_fd(), PollFlags::empty())));
    let _ = poll(&mut fds, PollTimeout::from(if done { SIGN_OF_LIFE_PERIOD_MS } else { RETRY_PAUSE_MS }));
    let hung_up = cmap.connection.is_some() && fds.last().and_then(PollFd::any).unwrap_or(false);
    channels.helper_waker.drain();
    if hung_up {
        cmap.lose(channels.mailbox.helper_side());
    }
}
