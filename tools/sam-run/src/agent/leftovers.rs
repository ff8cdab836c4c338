//! The processes that the program leaves behind when its main process exits.
//!
//! One of them may be the real server, started by a shell or by `npm start`, with data to save.
//! Another may be a filter such as tee(1), with the program's last lines still to write. So they
//! get SIGTERM and some time before SIGKILL. A filter gets its SIGTERM only some time after the
//! other processes have exited, by when it has usually exited by itself. Last come the *stragglers*,
//! which are new or have stopped being filters, such as the next worker of a shell loop.

use std::io;
use std::time::Duration;

use libsam::engine::orphans;
use libsam::engine::process::{ProcessHandle, exists, is_alive};
use libsam::engine::procfs::{children, shows_our_pids};
use libsam::engine::signal::Signal;
use nix::sys::signal::{SIGCONT, SIGKILL, SIGTERM};
use nix::unistd::{Pid, getpgrp, getpid};

use super::clock::Clock;
use super::idle_filters::IdleFilters;
use crate::log::Log;
use crate::named::{Named, ProcessList};
use crate::state::{Cleanup, Time};
use crate::sys::process;
use crate::sys::procfs::{self, Status, descendants};

/// The longest time that a filter gets to exit by itself, and again to act on SIGTERM. It gets less
/// if that is more than half of the time until the kill.
const MAX_FILTER_GRACE: Duration = Duration::from_millis(2500);

/// How often the agent looks at the leftovers. Only its own children announce their exit.
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// The time after which the log says which processes the agent is waiting for.
const EXPLANATION_DELAY: Duration = Duration::from_secs(5);

const DAEMON_HINT: &str = ". A program that continues in another process needs --pid-file or \
                           MAINPID=, or has to stay in the foreground";

const STOP_TIMEOUT_HINT: &str = ". Use --stop-timeout to allow more time";

/// The termination of the leftovers, from the first SIGTERM until SIGKILL.
#[derive(Debug)]
pub struct Leftovers {
    pub cleanup: Cleanup,
    began: Time,
    has_explained_wait: bool,
    /// The last time at which a process that has got SIGTERM was still running, and may have been
    /// writing to a filter. `None` once the filters have got SIGTERM too.
    last_writer: Option<Time>,
    terminated: Vec<Pid>,
    /// The time since which all of `terminated` are known to be gone.
    terminated_gone_since: Option<Time>,
    idle_filters: IdleFilters,
    /// `true` if /proc hides one of the leftovers, whose children are then unknown.
    has_hidden: bool,
    /// The agent's own helpers, such as an aborted check, which cleans up after itself.
    helpers: Vec<Pid>,
}

impl Leftovers {
    /// Sends SIGTERM to all descendants of the agent except filters. `may_be_daemon` is `true` if
    /// the program may have meant to keep running in one of them.
    pub fn terminate(
        now: Time,
        cleanup: Cleanup,
        helpers: Vec<Pid>,
        may_be_daemon: bool,
        log: &mut Log,
    ) -> Leftovers {
        let mut leftovers = Leftovers {
            cleanup,
            began: now,
            has_explained_wait: false,
            last_writer: Some(now),
            terminated: Vec::new(),
            terminated_gone_since: None,
            idle_filters: IdleFilters::default(),
            has_hidden: false,
            helpers,
        };

        if shows_our_pids() {
            let all = descendants(&leftovers.helpers);
            leftovers.has_hidden = all.iter().any(|&pid| is_hidden(pid));
            let hint = if may_be_daemon { DAEMON_HINT } else { "" };
            leftovers.send_sigterm(&all, |pid| !is_filter(pid), hint, log);
            leftovers.idle_filters = IdleFilters::new(now, all, &leftovers.terminated);
        } else {
            // Without /proc, only the program's process group can be reached. The agent is a member
            // of that group, but has blocked both signals.
            process::signal_own_group(SIGTERM);
            process::signal_own_group(SIGCONT);
        }
        leftovers
    }

    /// Returns the time at which to call [`Self::advance`], or to kill the leftovers.
    pub fn due(&self, now: Time) -> Time {
        self.cleanup.until.min(now + POLL_PERIOD)
    }

    /// Returns `true` if it is time to [`kill`] the leftovers.
    pub fn is_time_up(&self, now: Time) -> bool {
        now >= self.cleanup.until || (now >= self.cleanup.until_if_dead && self.are_all_dead())
    }

    /// Returns `true` if all leftovers are known to be dead, and yet none of them can be reaped.
    fn are_all_dead(&self) -> bool {
        let is_held = |pid: &Pid| is_alive(*pid) && procfs::is_dead(*pid);
        let mut children = children();
        children.retain(|pid| !self.helpers.contains(pid));

        // The children come first, because the search for descendants reads all of /proc.
        shows_our_pids()
            && children.iter().all(is_held)
            && descendants(&self.helpers).into_iter().all(procfs::is_dead)
    }

    /// Returns `true` until [`Self::advance`] has sent SIGTERM to the filters, or has found none.
    pub fn owes_sigterm_to_filters(&self) -> bool {
        self.last_writer.is_some()
    }

    /// Sends SIGTERM to the filters that have no writer, even if other processes are still running.
    pub fn terminate_idle_filters(&mut self, now: Time, log: &mut Log) {
        let idle = self.idle_filters.take(now, MAX_FILTER_GRACE);
        if !idle.is_empty() {
            // One that has closed its input is probably finishing its work.
            let is_due = |pid| idle.contains(&pid) && is_filter(pid);
            self.send_sigterm(&descendants(&self.helpers), is_due, "", log);
        }
    }

    /// Looks at the processes that have got SIGTERM, and returns since when all are known to be gone.
    pub fn poll_terminated(&mut self, clock: &Clock) -> Option<Time> {
        // A pid that is free may go to another process, which has not had SIGTERM.
        self.terminated.retain(|&pid| exists(pid));

        if is_any_running(&self.terminated) {
            self.terminated_gone_since = None;
        } else {
            // The clock is read last, so that a stall cannot shorten the time of the stragglers.
            self.terminated_gone_since.get_or_insert(clock.now());
        }
        self.terminated_gone_since
    }

    /// Sends SIGTERM to all that are left.
    pub fn terminate_stragglers(&mut self, log: &mut Log) {
        self.send_sigterm(&descendants(&self.helpers), |_| true, "", log);

        // Even if none was found, the next search of /proc has to wait for its turn.
        self.terminated_gone_since = None;
    }

    /// Sends SIGTERM to the processes whose turn has come, and explains a long wait.
    pub fn advance(&mut self, now: Time, log: &mut Log) {
        if !self.has_explained_wait && now >= self.began + EXPLANATION_DELAY {
            self.has_explained_wait = true;
            self.log_wait(now, log);
        }

        // The children of a hidden process turn up when it exits and the agent inherits them.
        if self.has_hidden {
            let mut orphans = children();
            orphans.retain(|&pid| !self.helpers.contains(&pid) && !procfs::has_exited(pid));
            self.send_sigterm(&orphans, is_hidden, "", log);
        }

        let Some(last_writer) = &mut self.last_writer else {
            return;
        };
        if is_any_running(&self.terminated) {
            *last_writer = now;
        }
        if now >= filter_deadline(self.began, *last_writer, self.cleanup.until) {
            self.last_writer = None;
            self.send_sigterm(&descendants(&self.helpers), is_filter, "", log);
        }
    }

    fn remaining(&self) -> Vec<Named> {
        let pids = descendants(&self.helpers);
        pids.into_iter().map(Named::new).collect()
    }

    /// Logs which processes are left, and how long they have at most.
    fn log_wait(&self, now: Time, log: &mut Log) {
        let seconds = self
            .cleanup
            .until
            .saturating_sub(now)
            .as_millis()
            .div_ceil(1000);
        let setting = if self.cleanup.follows_stop_timeout {
            " (--stop-timeout)"
        } else {
            ""
        };
        // Without /proc, no process can be named.
        let remaining = self.remaining();
        let colon = if remaining.is_empty() { "" } else { ": " };

        log.warn(format_args!(
            "waiting up to {seconds} s more{setting} for what the program left behind{colon}{}",
            ProcessList(&remaining)
        ));
    }

    /// Logs the processes that [`kill`] is about to kill.
    /// Returns `true` if there are any.
    pub fn log_survivors(&self, log: &mut Log) -> bool {
        let survivors = self.remaining();
        if survivors.is_empty() {
            return false;
        }

        let hint = if self.cleanup.follows_stop_timeout {
            STOP_TIMEOUT_HINT
        } else {
            ""
        };
        log.warn(format_args!(
            "killing what the program left behind, which has not exited in time: {}{hint}",
            ProcessList(&survivors)
        ));
        true
    }

    /// Sends SIGTERM to each process of `family` that `is_due` and has not had that signal yet, and
    /// SIGCONT in case it is stopped. `hint` is appended to the log line.
    fn send_sigterm(
        &mut self,
        family: &[Pid],
        is_due: impl Fn(Pid) -> bool,
        hint: &str,
        log: &mut Log,
    ) {
        // Look at all processes before the first one exits and takes others with it.
        let due = family.iter().copied();
        let due = due.filter(|&pid| !self.terminated.contains(&pid) && is_due(pid));
        let due: Vec<_> = due.map(Named::new).collect();

        let mut signalled = Vec::new();
        for named in due {
            let process = ProcessHandle::open(named.pid);
            if is_reused(named.pid, family) {
                continue;
            }

            self.terminated.push(named.pid);
            self.terminated_gone_since = None;
            let result = process.send(Signal::TERM);
            if result.is_ok() {
                let _ = process.send(Signal::CONT);
                signalled.push(named);
            }
        }

        if !signalled.is_empty() {
            log.warn(format_args!(
                "sent SIGTERM to what the program left behind: {}{hint}",
                ProcessList(&signalled)
            ));
        }
    }
}

/// Returns the time at which filters get SIGTERM. A server that loses its filter dies of SIGPIPE,
/// so that is as late as possible while any other process is still running.
fn filter_deadline(began: Time, last_writer: Time, kill_deadline: Time) -> Time {
    let grace = MAX_FILTER_GRACE.min(kill_deadline.saturating_sub(began) / 2);
    (last_writer + grace).min(kill_deadline - grace)
}

/// Returns `true` if `pid`, which was found as a member of `family`, belongs to an unrelated
/// process by now.
fn is_reused(pid: Pid, family: &[Pid]) -> bool {
    let parent = Status::of(pid).and_then(|status| status.parent());
    parent.is_some_and(|parent| parent != getpid() && !family.contains(&parent))
}

fn is_any_running(pids: &[Pid]) -> bool {
    pids.iter().any(|&pid| exists(pid) && !procfs::is_dead(pid))
}

fn is_hidden(pid: Pid) -> bool {
    Status::of(pid).is_none() && exists(pid)
}

/// Kills all descendants of the agent, whose parent is `guard`.
pub fn kill(guard: Pid) {
    // Without /proc, only the program's process group can be reached. The agent has to leave that
    // group first, or it would kill itself.
    let group = getpgrp();
    if group != guard {
        let has_left_group = process::join_group(guard).is_ok();
        if has_left_group {
            let _ = process::signal_group(group, SIGKILL);
        }
    }

    orphans::kill_all_children(&mut Vec::new());
}

/// Returns `true` if the standard input of the process is a pipe other than sam-run's own.
///
/// If that cannot be known, a process counts as a filter unless it handles SIGTERM. The signal
/// would just kill such a process, so sending it later loses nothing.
fn is_filter(pid: Pid) -> bool {
    let is_pipe = match procfs::input_of(pid) {
        Ok(input) if procfs::input_of(getpid()).is_ok_and(|own| own == input) => Some(false),
        Ok(input) => is_pipe(&input.to_string_lossy()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(false),
        Err(_) => None,
    };
    is_pipe.unwrap_or_else(|| Status::of(pid).is_some_and(|status| !status.handles(Signal::TERM)))
}

/// Returns whether a descriptor is a pipe, given its `link` in /proc/PID/fd. Returns `None` for a
/// path that may be that of a FIFO, which only its file system could tell.
fn is_pipe(link: &str) -> Option<bool> {
    if link.starts_with('/') && link != "/dev/null" {
        return None;
    }
    Some(link.starts_with("pipe:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_is_spared_while_a_writer_runs_but_gets_sigterm_before_the_kill() {
        let ms = Duration::from_millis;
        for (last_writer_ms, kill_ms, expected_ms) in [
            // With the default times, filters get SIGTERM halfway.
            (0, 1000, 500),
            (400, 1000, 500),
            (2000, 5000, 2500),
            // With a long --stop-timeout, they neither wait for half of it nor cut it short.
            (0, 60_000, 2500),
            (40_000, 60_000, 42_500),
            (57_000, 60_000, 57_500),
        ] {
            let deadline = filter_deadline(Time::ZERO, ms(last_writer_ms), ms(kill_ms));
            assert_eq!(deadline, ms(expected_ms), "{last_writer_ms}, {kill_ms}");
        }
    }
}
