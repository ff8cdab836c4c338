//! The supervisor's handle on the cluster helper, the process that talks to corosync. Starts the helper, and replaces
//! one that has ended or that corosync blocks. While it supervises, the supervisor never waits for the helper.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use super::backoff::Backoff;
use super::log_event::LogKind;
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::cluster::{Channels, Doorbell, SupervisorInfo, helper};
use crate::error::{Error, Result};
use crate::settings::Rules;
use crate::signal::{Pid, Signal};
use crate::sys::clock;
use crate::sys::corosync::{LIBCMAP, LIBQUORUM, Refusal};
use crate::sys::process::{self, ChildSignal};
use crate::sys::signals::{self, Blocked};
use crate::time::MonotonicTime;

/// The longest time that `sam_initialize` and `sam_register` wait for corosync. corosync answers within two seconds
/// even while its membership changes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest time that a failed `sam_register` waits until the keys of the program are gone from cmap.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest silence of a cluster helper, after which the supervisor kills and replaces it. It is several times what
/// a change of corosync's membership takes.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pauses before the supervisor starts another cluster helper. They grow if the helpers keep ending.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HelperState {
    /// The cluster helper runs. At `check_at` the supervisor checks whether it has given a sign of life.
    Running { pid: Pid, check_at: MonotonicTime },
    /// The supervisor has killed the cluster helper, which has not ended yet.
    Killed { pid: Pid },
    /// The cluster helper has ended. The supervisor starts the next one at `until`.
    Pausing { until: MonotonicTime },
}

/// The supervisor's handle on the cluster helper: the state of that process, and the memory that both share.
#[derive(Debug)]
pub struct ClusterHelper {
    channels: Channels,
    info: SupervisorInfo,
    state: HelperState,
    backoff: Backoff,
    corosync_was_lost: bool,
}

/// Checks whether corosync's quorum service can be reached. A process of its own does this, as corosync may block it.
///
/// # Errors
/// The quorum service cannot be reached, or the library for it is not installed. New processes are in another PID
/// namespace. The kernel refused memory, descriptors or the process.
pub fn probe() -> Result<()> {
    /// `CS_ERR_TIMEOUT`, corosync's error code for an answer that did not come in time.
    const TIMEOUT: i32 = 5;
    refuse_new_namespace()?;
    let channels = Channels::new()?;
    let _blocked = Blocked::all();
    let _child_signal = ChildSignal::reset_to_default()?;
    let child = fork(&channels, |channels, _| helper::probe(channels))?;
    let result = channels.mailbox.supervisor_side().wait_for_connection(CONNECT_TIMEOUT);
    end(child);
    match result {
        Some(Ok(())) => Ok(()),
        Some(Err(Refusal::Code(code))) => Err(Error::Corosync(code)),
        Some(Err(Refusal::Missing)) => Err(Error::NotInstalled(LIBQUORUM)),
        None => Err(Error::Corosync(TIMEOUT)),
    }
}

/// Fails if new processes are in another PID namespace. A cluster helper there would not notice the end of its
/// supervisor. As process 1 of the namespace, it would take every instance with it when it ends.
fn refuse_new_namespace() -> Result<()> {
    if process::children_are_apart() { Err(Error::NewNamespace("PID")) } else { Ok(()) }
}

/// Runs `body` in a new process, which has no descriptors of the application. Passes the pid of the caller to `body`.
fn fork(channels: &Channels, body: impl FnOnce(&Channels, Pid)) -> nix::Result<Pid> {
    channels.mailbox.record_sign_of_life();
    let supervisor = process::own_pid();
    let kept = [channels.supervisor_waker.number(), channels.helper_waker.number()];
    process::fork_helper(c"sam-corosync", kept, || body(channels, supervisor))
}

fn end(pid: Pid) {
    // If another thread of the application has reaped the child, the pid may be another process's by now.
    if process::is_alive(pid) {
        let _ = signals::kill(pid, Signal::KILL);
    }
    process::reap(pid);
}

impl ClusterHelper {
    /// Starts the cluster helper. With the policy CMAP, waits until cmap has the keys of this program.
    ///
    /// # Errors
    /// The kernel refused memory, descriptors or the process, or new processes are in another PID namespace. With CMAP
    /// also: corosync cannot be reached, or the library for it is not installed.
    pub fn new(rules: Rules) -> Result<ClusterHelper> {
        refuse_new_namespace()?;
        let Rules { policy, interval, .. } = rules;
        let cmap = policy.cmap;
        let info = SupervisorInfo { policy, interval, pid: process::own_pid() };
        let channels = Channels::new()?;
        if cmap {
            let first = CmapRecord { state: CmapState::Stopped, last_updated: None };
            channels.mailbox.supervisor_side().request(first);
        }
        let pid = fork(&channels, |channels, supervisor| helper::serve(channels, supervisor, info))?;
        let state = HelperState::Running { pid, check_at: clock::now() + STALL_TIMEOUT };
        let handle =
            ClusterHelper { channels, info, state, backoff: RESTART_BACKOFF, corosync_was_lost: false };
        if !cmap {
            return Ok(handle);
        }
        let mailbox = handle.channels.mailbox.supervisor_side();
        let refused = match mailbox.wait_for_connection(CONNECT_TIMEOUT) {
            Some(Ok(())) => return Ok(handle),
            Some(Err(Refusal::Missing)) => Error::NotInstalled(LIBCMAP),
            _ => Error::Unreachable,
        };
        handle.end_helper();
        Err(refused)
    }

    /// Kills the cluster helper at the end of the supervisor. If cmap does not show yet how the program has ended, lets
    /// the helper run until it has written that.
    pub fn close(self) {
        if !self.channels.mailbox.owes_final_state() {
            self.end_helper();
        }
    }

    /// Removes the keys of the program from cmap, and kills the cluster helper. To be called if `sam_register` fails.
    pub fn withdraw(self) {
        if self.info.policy.cmap {
            self.publish(CmapRecord { state: CmapState::Gone, last_updated: None });
            clock::poll_until(WITHDRAW_TIMEOUT, || !self.channels.mailbox.owes_final_state());
        }
        self.end_helper();
    }

    fn end_helper(self) {
        if let Some(pid) = self.pid() {
            end(pid);
        }
    }

    /// Returns the counter by which an instance wakes the cluster helper, and closes everything else.
    pub fn into_doorbell(self) -> Doorbell {
        self.channels.doorbell
    }

    /// Returns a descriptor that is readable when the cluster helper has a new report.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.channels.supervisor_waker.as_fd()
    }

    pub fn publish(&self, record: CmapRecord) {
        self.channels.mailbox.supervisor_side().request(record);
        self.channels.helper_waker.wake();
    }

    pub fn report(&self) -> ClusterReport {
        self.channels.supervisor_waker.drain();
        self.channels.mailbox.report()
    }

    /// Plans another cluster helper if `pid` is that of the present one. To be called for each child that has ended.
    pub fn ended(&mut self, pid: Pid) {
        if self.pid() == Some(pid) {
            self.state = HelperState::Pausing { until: clock::now() + self.backoff.advance() };
        }
    }

    pub fn pid(&self) -> Option<Pid> {
        match self.state {
            HelperState::Running { pid, .. } | HelperState::Killed { pid } => Some(pid),
            HelperState::Pausing { .. } => None,
        }
    }

    /// Returns the time at which the supervisor has to call [`check`](ClusterHelper::check), at the latest.
    pub fn wake_at(&self) -> Option<MonotonicTime> {
        match self.state {
            HelperState::Running { check_at, .. } => Some(check_at),
            HelperState::Killed { .. } => None,
            HelperState::Pausing { until } => Some(until),
        }
    }

    /// Kills the cluster helper if corosync blocks it, and starts the next one if it has ended. Returns the event to
    /// log, such as a lost connection to corosync, if there is one.
    pub fn check(&mut self) -> Option<LogKind> {
        let now = clock::now();
        match self.state {
            HelperState::Running { pid, check_at } if now >= check_at => {
                let last_sign = self.channels.mailbox.supervisor_side().last_sign_of_life();
                if now >= last_sign + STALL_TIMEOUT {
                    let _ = signals::kill(pid, Signal::KILL);
                    self.state = HelperState::Killed { pid };
                    let silent = now.saturating_since(last_sign);
                    return Some(LogKind::CorosyncStalled { silent });
                }
                self.backoff.reset();
                self.state = HelperState::Running { pid, check_at: last_sign.min(now) + STALL_TIMEOUT };
            }
            HelperState::Pausing { until } if now >= until => {
                let info = self.info;
                let serve = |channels: &_, supervisor| helper::serve(channels, supervisor, info);
                self.state = match fork(&self.channels, serve) {
                    Ok(pid) => HelperState::Running { pid, check_at: now + STALL_TIMEOUT },
                    Err(_) => HelperState::Pausing { until: now + self.backoff.pause() },
                };
            }
            _ => {}
        }
        let ClusterReport { quorum, lost, .. } = self.channels.mailbox.report();
        let loses_quorum = quorum == QuorumState::Gone;
        let kind = if lost { LogKind::CorosyncLost { loses_quorum } } else { LogKind::CorosyncBack };
        (std::mem::replace(&mut self.corosync_was_lost, lost) != lost).then_some(kind)
    }
}
