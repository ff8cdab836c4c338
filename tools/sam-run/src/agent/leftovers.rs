//! The processes that the program leaves behind when its main process exits.
//!
//! One of them may be the real server, started by a shell or by `npm start`, with data to save.
//! Another may be a filter such as tee(1), with the program's last lines still to write. So they
//! get SIGTERM and a moment before SIGKILL, and a filter gets its SIGTERM only after half that
//! time, by when it has usually exited by itself.

use std::collections::HashMap;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::{fmt, fs};

use libsam::engine::signal::Signal;
use libsam::engine::{orphans, procfs};
use nix::sys::signal::{SIGCONT, SIGKILL, SIGTERM, killpg};
use nix::unistd::{Pid, getpgrp, getpid};

use crate::log::Log;
use crate::state::Time;
use crate::sys::process;

/// The most processes that a log line names.
const MAX_NAMED: usize = 5;

const DAEMON_HINT: &str = ". A program that continues in another process has to name it by \
                           MAINPID=, or to stay in the foreground";

/// The termination of the leftovers, from the first SIGTERM until SIGKILL.
#[derive(Debug)]
pub struct Leftovers {
    /// The time at which filters get SIGTERM. `None` once they have.
    filter_deadline: Option<Time>,
    kill_deadline: Time,
    terminated: Vec<Pid>,
    /// The process of an aborted check, which cleans up after itself.
    check: Option<Pid>,
}

impl Leftovers {
    /// Sends SIGTERM to all descendants of the agent except filters. `may_be_daemon` is `true` if
    /// the program may have meant to keep running in one of them.
    pub fn terminate(
        now: Time,
        kill_deadline: Time,
        check: Option<Pid>,
        may_be_daemon: bool,
        log: &mut Log,
    ) -> Leftovers {
        // Filters get SIGTERM halfway to the kill.
        let mut leftovers = Leftovers {
            filter_deadline: Some(now + kill_deadline.saturating_sub(now) / 2),
            kill_deadline,
            terminated: Vec::new(),
            check,
        };

        if procfs::shows_our_pids() {
            let mut non_filters = descendants(check);
            non_filters.retain(|&pid| !is_filter(pid));
            let hint = if may_be_daemon { DAEMON_HINT } else { "" };
            leftovers.send_sigterm(non_filters, hint, log);
        } else {
            // Without /proc, only the program's process group can be reached. The agent is a member
            // of that group, but has blocked both signals.
            let _ = killpg(getpgrp(), SIGTERM);
            let _ = killpg(getpgrp(), SIGCONT);
        }
        leftovers
    }

    /// Returns the time of the next step: terminating the filters, or killing everything.
    pub fn due(&self) -> Time {
        self.filter_deadline.unwrap_or(self.kill_deadline)
    }

    /// Returns `true` once it is time for [`kill`].
    pub fn is_kill_due(&self, now: Time) -> bool {
        now >= self.kill_deadline
    }

    /// Logs the processes that [`kill`] is about to kill.
    pub fn log_survivors(&self, log: &mut Log) {
        let survivors = descendants(self.check);
        if !survivors.is_empty() {
            log.warn(format_args!(
                "killing what the program left behind, which has not exited in time: {}",
                ProcessList(&survivors)
            ));
        }
    }

    /// Sends SIGTERM to the filters once their deadline has passed. Later calls do nothing.
    pub fn terminate_filters_if_due(&mut self, now: Time, log: &mut Log) {
        let is_due = self.filter_deadline.is_some_and(|deadline| now >= deadline);
        if !is_due {
            return;
        }
        self.filter_deadline = None;

        let mut filters = descendants(self.check);
        filters.retain(|&pid| is_filter(pid) && !self.terminated.contains(&pid));
        self.send_sigterm(filters, "", log);
    }

    /// Sends SIGTERM to `pids`, and SIGCONT in case they are stopped. `hint` is appended to the
    /// log line.
    fn send_sigterm(&mut self, pids: Vec<Pid>, hint: &str, log: &mut Log) {
        if pids.is_empty() {
            return;
        }
        let names = ProcessList(&pids).to_string();

        for &pid in &pids {
            // The process may have been reaped since the scan, and its pid reused.
            if let Ok(process) = process::open_descendant(pid) {
                let _ = process.send(Signal::TERM);
                let _ = process.send(Signal::CONT);
            }
        }
        self.terminated.extend(pids);
        log.warn(format_args!(
            "sent SIGTERM to what the program left behind: {names}{hint}"
        ));
    }
}

/// Kills all descendants of the agent, whose parent is `guard`.
pub fn kill(guard: Pid) {
    // Without /proc, only the program's process group can be reached. The agent has to leave that
    // group first, or it would kill itself.
    let group = getpgrp();
    if group != guard {
        let has_left_group = process::join_group(guard).is_ok();
        if has_left_group {
            let _ = killpg(group, SIGKILL);
        }
    }

    orphans::kill_all_children(&mut Vec::new());
}

/// Returns the living descendants of this process, parents first. Leaves out `except` and its
/// descendants.
fn descendants(except: Option<Pid>) -> Vec<Pid> {
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for pid in all_processes() {
        if let Some(parent) = procfs::parent_of(pid) {
            children.entry(parent).or_default().push(pid);
        }
    }

    let mut found = Vec::new();
    let mut unvisited = vec![getpid()];
    while let Some(parent) = unvisited.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            if Some(child) != except {
                unvisited.push(child);
                found.push(child);
            }
        }
    }
    found.retain(|&pid| !is_zombie(pid));
    found
}

fn all_processes() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .map(Pid::from_raw)
}

/// Returns `true` if the whole process has exited. The state in /proc is only that of the main
/// thread, which may have exited before the others.
fn is_zombie(pid: Pid) -> bool {
    let status = procfs::read(pid, "status");
    procfs::values_of(&status, "State").any(|state| state.starts_with('Z'))
        && procfs::values_of(&status, "Threads").any(|count| count == "1")
}

/// Returns `true` if the standard input of the process is a pipe other than sam-run's own.
fn is_filter(pid: Pid) -> bool {
    let Ok(input) = fs::metadata(format!("/proc/{pid}/fd/0")) else {
        return false;
    };
    let is_inherited = fs::metadata("/proc/self/fd/0")
        .is_ok_and(|own| (own.dev(), own.ino()) == (input.dev(), input.ino()));
    input.file_type().is_fifo() && !is_inherited
}

/// A list of processes for the log, such as `node (pid 12), sleep (pid 14)`.
struct ProcessList<'a>(&'a [Pid]);

impl fmt::Display for ProcessList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, &pid) in self.0.iter().take(MAX_NAMED).enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            let name = process::name_of(pid).unwrap_or_else(|| "?".to_owned());
            write!(f, "{separator}{name} (pid {pid})")?;
        }
        if self.0.len() > MAX_NAMED {
            write!(f, " and {} more", self.0.len() - MAX_NAMED)?;
        }
        Ok(())
    }
}
