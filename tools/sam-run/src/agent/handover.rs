//! Following the program to the process that `--pid-file` names.

use std::time::Duration;

use libsam::engine::process::{ExitStatus, has_children};
use libsam::engine::procfs::{children, shows_our_pids};
use nix::unistd::Pid;

use super::Agent;
use super::main_process::MainProcess;
use super::stage::{HANDOVER_POLL, Stage};
use crate::check::Check;
use crate::pid_file::Problem;
use crate::state::{Event, Time};
use crate::sys::procfs;

/// How often the pid file is read while the process that sam-run has started is still running.
const START_POLL: Duration = Duration::from_millis(250);

impl Agent {
    pub(super) fn begin_handover(&mut self) {
        // What an earlier read has found says nothing about a successor.
        if let Some(pid_file) = &mut self.pid_file {
            pid_file.problem = Problem::NoAnswer;
        }
        self.stage = Stage::Handover;
        self.handle(Event::Handover);
    }

    /// Returns the time at which the pid file has to be read next.
    pub(super) fn next_pid_file_read(&self, now: Time) -> Option<Time> {
        let period = match self.stage {
            Stage::Handover => HANDOVER_POLL,
            Stage::Running if self.state.awaits_first_pid(now) => START_POLL,
            _ => return None,
        };
        self.pid_file.as_ref()?.due(period)
    }

    pub(super) fn read_pid_file_if_due(&mut self) {
        let now = self.clock.now();
        let is_due = self.next_pid_file_read(now).is_some_and(|due| now >= due);
        if !is_due {
            return;
        }

        if let Some(pid_file) = &mut self.pid_file {
            pid_file.start_read(now);
        }
    }

    /// Handles the exit of the process that has read the pid file.
    pub(super) fn pid_file_read(&mut self, status: ExitStatus) {
        let Some(pid_file) = &mut self.pid_file else {
            return;
        };
        let pid = match pid_file.reader_exited(status) {
            Ok(pid) => pid,
            Err(problem) => {
                pid_file.problem = problem;
                return;
            }
        };
        pid_file.problem = Problem::Stale(pid);

        match self.stage {
            Stage::Running if pid == self.main.pid() => self.handle(Event::MainNamed),
            Stage::Handover => {
                if let Some(successor) = self.open_successor(pid) {
                    self.adopt(successor, ", as the pid file says");
                }
            }
            _ => {}
        }
    }

    /// Watches `pid`, provided that it is a living process of the program. In a container, where
    /// pids repeat with every start, a stale file may well name a process of the check.
    fn open_successor(&self, pid: Pid) -> Option<MainProcess> {
        let check = self.check.as_ref().and_then(Check::pid);
        if procfs::lineage(pid).any(|ancestor| Some(ancestor) == check) {
            return None;
        }
        MainProcess::open_descendant(pid)
    }

    /// Ends a handover that can no longer succeed, and treats the exit like any other.
    pub(super) fn end_handover_if_failed(&mut self, status: ExitStatus) {
        let has_candidates = self.has_program_processes();
        if has_candidates && self.state.awaits_successor(self.clock.now()) {
            return;
        }

        if has_candidates && !self.state.is_expected_to_exit() {
            self.log_missing_successor();
        }
        self.clean_up(status);
    }

    fn log_missing_successor(&mut self) {
        let Some(pid_file) = &self.pid_file else {
            return;
        };
        self.log.warn(format_args!(
            "no process takes over from pid {}: the pid file {} {}",
            self.main.pid(),
            pid_file.path.display(),
            pid_file.problem
        ));
    }

    /// Returns `true` if the agent has children other than its own helpers. Without /proc, the
    /// helpers count too while they run.
    pub(super) fn has_program_processes(&self) -> bool {
        if !shows_our_pids() {
            return has_children();
        }

        let helpers = self.helpers();
        children().iter().any(|pid| !helpers.contains(pid))
    }
}
