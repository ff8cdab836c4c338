//! The supervisor's side of the cluster helper, which is the process that talks to corosync.
//!
//! This module starts the helper, and replaces one that has exited or is blocked by corosync. While
//! the program is supervised, the supervisor never waits for the helper.

mod outage_log;

use std::ops::RangeInclusive;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

use self::outage_log::OutageLog;
use super::log_event::LogKind;
use super::priority;
use crate::cluster::mailbox::{ClusterReport, Link, Mailbox, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::cluster::{grace, helper};
use crate::error::ErrorCode::{CS_ERR_BAD_HANDLE, CS_ERR_TIMEOUT};
use crate::error::{Error, Obstacle, Result};
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::signal::{ExitStatus, Pid, Signal};
use crate::sys::clock;
use crate::sys::corosync::{CorosyncError, LIBCMAP, LIBQUORUM, MISSING, TIMEOUT};
use crate::sys::process::{self, ChildSignal, HelperNeeds};
use crate::sys::signals::{self, Blocked};
use crate::sys::{reap, wait};
use crate::time::{Backoff, MonotonicTime};

/// The longest time that `sam_initialize` and `sam_register` wait for corosync. A change of
/// membership can take longer, as with corosync-qdevice, so the calls may fail during one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for cmap to show the program's final state, after a failed `sam_register` or
/// the start of a last helper.
const FINAL_STATE_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for a stalled corosync after a clean stop. It fits into the 90 s that systemd
/// allows for a stop by default.
const LONGEST_EXIT_WAIT: Duration = Duration::from_secs(60);

/// A helper that is unresponsive for this long is killed and replaced.
///
/// With corosync-qdevice, a change of membership can block the helper for much longer, while the
/// watchdog service keeps checking. corosync still serves a new connection then, so the next helper
/// can publish the heartbeat. The interval of 10 s that "Watchdog" in docs/pacemaker.md recommends
/// therefore depends on this value.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The pauses before the supervisor replaces a cluster helper that corosync has blocked, or tries
/// again to fork one.
const RETRY_PAUSES: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(1);

/// The pauses before the supervisor replaces a cluster helper that has failed. They grow further,
/// because each crash may write a core file.
const FAILURE_PAUSES: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(5);

/// The state of the cluster helper process, and the memory that it shares with the supervisor.
#[derive(Debug)]
pub struct ClusterHelper {
    pub mailbox: Mailbox,
    rules: Rules,
    /// `None` between two helpers.
    pub pid: Option<Pid>,
    /// When [`check`](ClusterHelper::check) has to be called next. `None` while waiting for a
    /// killed helper to exit.
    pub wake_at: Option<MonotonicTime>,
    backoff: Backoff,
    outage_log: OutageLog,
    /// The end of the last grace period that the log has announced.
    logged_grace_end: Option<MonotonicTime>,
}

/// Checks whether corosync's quorum service can be reached. A child process does this, because
/// corosync may block the caller.
///
/// # Errors
/// Fails if the quorum service cannot be reached or its client library is not installed, if child
/// processes would be in another PID namespace, or if the kernel refuses memory, descriptors or the
/// process.
pub fn probe() -> Result<()> {
    let mailbox = new_mailbox()?;
    let _blocked = Blocked::all();
    let _child_signal = ChildSignal::reset_to_default()?;
    let child = start(&mailbox, Task::Probe)?;
    let result = mailbox.wait_for_connection(CONNECT_TIMEOUT);
    let early_exit = wait::exit_status(child);
    kill_and_reap(child);
    result.map_err(|refusal| match (refusal, early_exit) {
        (MISSING, _) => Error::NotInstalled(LIBQUORUM),
        (TIMEOUT, Some(status @ ExitStatus::Killed { .. })) => {
            Error::Unreachable(CS_ERR_TIMEOUT, Obstacle::Died(status))
        }
        (CorosyncError(code), _) => Error::Corosync(code),
    })
}

/// Returns why a helper has exited with `status` although its supervisor is still running.
fn obstacle_after(status: ExitStatus) -> Obstacle {
    match status {
        ExitStatus::Exited(helper::EXIT_WITHOUT_THREAD) => Obstacle::NoThread,
        _ => Obstacle::Died(status),
    }
}

/// Creates the mailbox for a cluster helper, unless child processes would be in another PID
/// namespace.
///
/// A helper there would not notice the exit of its supervisor. As PID 1 of the namespace, it would
/// also take every instance with it when it exits.
fn new_mailbox() -> Result<Mailbox> {
    if process::children_have_another_pid_namespace() {
        Err(Error::NewNamespace("PID"))
    } else {
        Ok(Mailbox::new()?)
    }
}

/// What a process that talks to corosync is for.
enum Task<'a> {
    Probe,
    Serve(&'a Rules),
}

/// Runs `task` in a new process that holds none of the application's descriptors.
fn start(mailbox: &Mailbox, task: Task<'_>) -> nix::Result<Pid> {
    let supervisor = process::own_pid();
    let body = || match task {
        Task::Probe => helper::probe(mailbox),
        Task::Serve(rules) => helper::serve(mailbox, supervisor, *rules),
    };
    let kept_fds =
        [&mailbox.supervisor_waker, &mailbox.helper_waker].map(|waker| waker.0.as_raw_fd());

    mailbox.mark_responsive();
    // SAFETY: both tasks use only the mailbox's descriptors, and connections that they open
    // themselves. libqb would also write to the program's log, so `sys::corosync` silences it
    // before the first call. Of the program's memory they use the C library, which `Everything`
    // covers, and corosync's client libraries and libqb if the program has loaded them. Those have
    // locks of their own, which another thread may have held at the fork. The helper would at worst
    // block or spin on such a lock, which looks like a corosync that does not answer.
    #[allow(unsafe_code)]
    unsafe {
        process::fork_helper(c"sam-corosync", HelperNeeds::Everything, kept_fds, body)
    }
}

fn kill_and_reap(pid: Pid) {
    // If another thread of the application has reaped the child, its pid may have been reused.
    if wait::is_alive(pid) {
        let _ = signals::kill(pid, Signal::KILL);
    }
    reap::wait_for(pid);
}

impl ClusterHelper {
    /// Starts the cluster helper. With the policy CMAP, waits until cmap has the keys of this
    /// program.
    ///
    /// # Errors
    /// Fails if the kernel refuses memory, descriptors or the process, or if child processes would
    /// be in another PID namespace. With CMAP, also fails if corosync cannot be reached or its
    /// client library is not installed.
    pub fn new(rules: Rules) -> Result<ClusterHelper> {
        let mailbox = new_mailbox()?;
        mailbox.request(CmapRecord {
            state: CmapState::Stopped,
            last_updated: None,
        });
        let pid = start(&mailbox, Task::Serve(&rules))?;
        let wake_at = Some(clock::now() + STALL_TIMEOUT);

        if rules.policy.cmap {
            if let Err(refusal) = mailbox.wait_for_connection(CONNECT_TIMEOUT) {
                let obstacle = wait::exit_status(pid).map_or(refusal.into(), obstacle_after);
                kill_and_reap(pid);
                return Err(match refusal {
                    MISSING => Error::NotInstalled(LIBCMAP),
                    _ => Error::Unreachable(CS_ERR_BAD_HANDLE, obstacle),
                });
            }
        }

        Ok(ClusterHelper {
            mailbox,
            rules,
            pid: Some(pid),
            wake_at,
            backoff: Backoff::default(),
            outage_log: OutageLog::default(),
            logged_grace_end: None,
        })
    }

    /// Kills the cluster helper when the supervisor exits, unless it still has to publish the
    /// program's final state. Calls `log` if it has to wait long for that.
    pub fn close(mut self, log: impl FnOnce(LogKind)) {
        let began = clock::now();
        let lacks_helper = self.pid.is_none() || self.is_being_killed();
        if lacks_helper && self.mailbox.owes_final_state() {
            self.start_last_helper();
        }

        if self.mailbox.owes_final_state() {
            self.mailbox.announce_exit();
            self.wait_to_protect_node(began, log);
        } else {
            self.kill();
        }
    }

    /// Waits for the helper after a clean stop under QUIT. A service manager may kill the helper as
    /// soon as the supervisor has exited, and a "running" that stays in cmap would reset the node.
    fn wait_to_protect_node(&self, began: MonotonicTime, log: impl FnOnce(LogKind)) {
        let is_clean_stop = self.mailbox.requested_state() == Some(CmapState::Gone);
        if self.rules.policy.recovery != Recovery::Quit || !is_clean_stop {
            return;
        }
        // Without an interval, the watchdog service ignores a stale state.
        let (Some(pid), Some(interval)) = (self.pid, self.rules.interval) else {
            return;
        };

        let deadline = began + interval.min(LONGEST_EXIT_WAIT);
        let time_left = || deadline.saturating_since(clock::now());
        let is_over = || !self.mailbox.owes_final_state() || !wait::is_alive(pid);

        clock::poll_until(time_left().min(FINAL_STATE_TIMEOUT), is_over);
        let limit = time_left();
        if !is_over() && !limit.is_zero() {
            log(LogKind::AwaitingFinalState { limit });
            clock::poll_until(time_left(), is_over);
        }
    }

    /// Starts a helper for the final state, without which cmap could show "running" for good.
    ///
    /// A new helper has the program's sockets open for a moment, and the program may be started
    /// again as soon as the supervisor has exited. So this waits for the helper.
    fn start_last_helper(&mut self) {
        let Ok(pid) = start(&self.mailbox, Task::Serve(&self.rules)) else {
            return;
        };
        self.pid = Some(pid);
        self.share_priority();
        self.wait_for_final_state();
    }

    fn wait_for_final_state(&self) {
        clock::poll_until(FINAL_STATE_TIMEOUT, || !self.mailbox.owes_final_state());
    }

    /// Removes the program's keys from cmap and kills the cluster helper, after `sam_register` has
    /// failed.
    pub fn withdraw(self) {
        if self.rules.policy.cmap {
            self.mailbox.request(CmapRecord {
                state: CmapState::Gone,
                last_updated: None,
            });
            self.wait_for_final_state();
        }
        self.kill();
    }

    fn kill(self) {
        if let Some(pid) = self.pid {
            kill_and_reap(pid);
        }
    }

    /// Raises the helper to the priority of the supervisor. A helper that is starved by a real-time
    /// program could not report the loss of quorum.
    pub fn share_priority(&self) {
        if let Some(pid) = self.pid {
            priority::share_with(pid);
        }
    }

    /// Returns a descriptor that becomes readable when the helper has a new report.
    pub fn notifier(&self) -> BorrowedFd<'_> {
        self.mailbox.supervisor_waker.0.as_fd()
    }

    /// Returns the helper's latest report, and resets the [`notifier`](Self::notifier).
    pub fn report(&self) -> ClusterReport {
        self.mailbox.supervisor_waker.drain();
        self.mailbox.report()
    }

    /// Returns `true` if [`check`](Self::check) has killed the helper, and has yet to learn of its
    /// exit.
    pub fn is_being_killed(&self) -> bool {
        self.wake_at.is_none()
    }

    /// Schedules a new cluster helper if `pid` is the current one. Call this for each child that
    /// exits.
    pub fn note_exit(&mut self, pid: Pid, status: ExitStatus) {
        if self.pid != Some(pid) {
            return;
        }

        let pauses = if self.is_being_killed() {
            RETRY_PAUSES
        } else {
            self.outage_log.note_helper_failure(obstacle_after(status));
            FAILURE_PAUSES
        };
        self.pid = None;
        self.wake_at = Some(clock::now() + self.backoff.advance(pauses));
    }

    /// Kills a cluster helper that corosync has blocked, or replaces one that has exited. Returns
    /// an event to log, such as a lost connection.
    pub fn check(&mut self) -> Option<LogKind> {
        let now = clock::now();
        let is_due = self.wake_at.is_some_and(|at| now >= at);
        if !is_due {
            return self.connection_change();
        }

        let last_responsive_at = self.mailbox.last_responsive_at();
        match self.pid {
            Some(pid) if now >= last_responsive_at + STALL_TIMEOUT => {
                let _ = signals::kill(pid, Signal::KILL);
                self.wake_at = None;
                self.mailbox.set_link(Link::Unknown);
                let silent = now.saturating_since(last_responsive_at);
                return self.outage_log.note_stall(silent);
            }
            Some(_) => {
                // The helper is responsive.
                self.backoff = Backoff::default();
                self.outage_log.note_helper_works();
                self.wake_at = Some(last_responsive_at.min(now) + STALL_TIMEOUT);
            }
            None => self.restart(now),
        }
        self.connection_change()
    }

    /// Returns an event if a grace period has begun since the last call.
    pub fn new_grace_period(&mut self) -> Option<LogKind> {
        let end = self.mailbox.grace_end();
        if end == self.logged_grace_end {
            return None;
        }

        self.logged_grace_end = end;
        let length = grace::length(self.rules.interval);
        Some(LogKind::WatchdogGrace { length })
    }

    /// Like [`new_grace_period`](Self::new_grace_period), for a supervisor that is about to exit.
    /// A helper that has yet to publish a failure may begin the period later, and has no log.
    pub fn grace_period_at_exit(&mut self) -> Option<LogKind> {
        let may_begin_later = self.rules.policy.recovery == Recovery::Quit
            && self.mailbox.requested_state() == Some(CmapState::Failed)
            && self.mailbox.owes_final_state()
            && !grace::is_running(self.mailbox.grace_end(), clock::now());

        let new_period = self.new_grace_period();
        new_period.or(may_begin_later.then_some(LogKind::WatchdogGracePossible))
    }

    /// Starts a new helper, and schedules the next check, which retries if the fork has failed.
    fn restart(&mut self, now: MonotonicTime) {
        let pause = match start(&self.mailbox, Task::Serve(&self.rules)) {
            Ok(pid) => {
                self.pid = Some(pid);
                STALL_TIMEOUT
            }
            Err(errno) => {
                self.outage_log
                    .note_helper_failure(Obstacle::NoProcess(errno as i32));
                self.backoff.advance(RETRY_PAUSES)
            }
        };
        self.wake_at = Some(now + pause);
    }

    /// Returns an event if an outage has begun or ended since the last call, or has a new cause.
    fn connection_change(&mut self) -> Option<LogKind> {
        // The helper stores the link last, so it is read first.
        let link = self.mailbox.link();
        let loses_quorum = self.mailbox.report().quorum == QuorumState::Gone;
        self.outage_log.note_link(link, loses_quorum)
    }
}
