//! Following the program to the process that `--pid-file` names.

use std::fmt::Display;
use std::time::Duration;

use libsam::engine::process::{ExitStatus, has_children};
use libsam::engine::procfs::{children, shows_our_pids};
use nix::unistd::Pid;

use super::Agent;
use super::main_process::{MainProcess, Succession};
use super::stage::{HANDOVER_POLL, Stage};
use crate::pid_file::PidFile;
use crate::state::{self, Event, Time};
use crate::sys::procfs;

/// How often the pid file is read once the time for the start is over. It may never be written.
const LATE_POLL: Duration = Duration::from_secs(5);

impl Agent {
    pub(super) fn begin_handover(&mut self) {
        // What an earlier read has found says nothing about a successor.
        if let Some(pid_file) = &mut self.pid_file {
            pid_file.forget_problem();
        }
        self.stage = Stage::Handover;
        self.handle(Event::Handover);
    }

    /// Handles the exit of a process of the program that had outlived its parent.
    pub(super) fn orphan_exited(&mut self, pid: Pid, status: ExitStatus) {
        let mut event = Event::OrphanExited;
        if let Some(pid_file) = &mut self.pid_file {
            if state::is_clean_end(status) {
                pid_file.note_finished(pid);
            } else if pid_file.last_named == Some(pid) {
                event = Event::NamedOrphanFailed;
            }
            if matches!(self.stage, Stage::Handover) {
                // The process may have written the file since the last read.
                pid_file.note_possible_write();
            }
        }
        self.handle(event);
    }

    /// Returns the time at which the pid file has to be read next.
    pub(super) fn next_pid_file_read(&self, now: Time) -> Option<Time> {
        let period = match self.stage {
            Stage::Handover if self.state.awaits_main_pid(now) => {
                HANDOVER_POLL.min(self.state.start_poll_period(now))
            }
            Stage::Handover => HANDOVER_POLL,
            Stage::Running if self.state.awaits_main_pid(now) => self.state.start_poll_period(now),
            Stage::Running if self.state.lacks_first_pid() => LATE_POLL,
            Stage::Running if self.state.needs_pid_to_keep_leftovers() => LATE_POLL,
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
        let Some(pid) = pid_file.reader_exited(status) else {
            return;
        };

        let is_main = pid == self.main.pid();
        let has_finished = pid_file.has_finished(pid);
        match self.stage {
            Stage::Running if is_main => self.handle(Event::MainNamed),
            Stage::Running if self.open_program_process(pid).is_some() => {
                self.handle(Event::OtherNamed);
            }
            Stage::Handover if is_main || has_finished => self.handle(Event::OtherNamed),
            Stage::Handover => {
                if let Some(successor) = self.open_program_process(pid) {
                    self.adopt(successor, Succession::PidFile);
                }
            }
            _ => {}
        }
    }

    /// Watches `pid`, provided that it is a living process of the program. In a container, where
    /// pids repeat with every start, a stale file may well name a process of the check.
    fn open_program_process(&self, pid: Pid) -> Option<MainProcess> {
        let helpers = self.helpers();
        if procfs::lineage(pid).any(|ancestor| helpers.contains(&ancestor)) {
            return None;
        }
        MainProcess::open_descendant(pid)
    }

    /// Ends a handover that can no longer succeed, and treats the exit like any other.
    pub(super) fn end_handover_if_failed(&mut self, status: ExitStatus) {
        let now = self.clock.now();
        // The start counts as failed only once the file has been read, because a short job may
        // have written its own pid.
        let needs_read = self.pid_file.as_ref().is_some_and(PidFile::needs_read);
        let awaits_read = self.state.has_lost_daemon(now) && needs_read;

        let is_undecided = self.has_program_processes() || awaits_read;
        if is_undecided && self.state.awaits_successor(now) {
            return;
        }

        if self.has_left_processes(now) && !self.state.is_expected_to_exit() {
            let main = self.main.pid();
            if self.has_program_processes() {
                self.log_problem(format_args!("no process takes over from pid {main}"));
            } else {
                self.log_problem(format_args!(
                    "the daemon of pid {main} exited during its start"
                ));
            }
        }
        self.clean_up(status);
    }

    pub(super) fn log_missing_first_pid(&mut self) {
        self.log_problem("program still counts as starting");
    }

    /// Logs `consequence`, and why the pid file names no process of the program.
    fn log_problem(&mut self, consequence: impl Display) {
        let Some(pid_file) = &self.pid_file else {
            return;
        };
        self.log.warn(format_args!(
            "{consequence}: the pid file {} {}",
            pid_file.path.display(),
            pid_file.problem
        ));
    }

    /// Returns `true` if the main process has left processes behind: living ones, or a daemon that
    /// has exited during the start.
    pub(super) fn has_left_processes(&self, now: Time) -> bool {
        self.state.has_lost_daemon(now) || self.has_program_processes()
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
