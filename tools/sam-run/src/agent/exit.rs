//! From the exit of the main process to the exit of the agent.

use std::os::fd::AsFd;
use std::time::Duration;

use libsam::engine::process::{ChildChange, ExitStatus, exit_now, has_children, next_change};
use nix::unistd::Pid;
use sam_run::protocol::Request;
use sam_run::state::{Event, Time};

use super::Agent;
use crate::check::Check;
use crate::leftovers::{self, Leftovers};
use crate::main_process::{self, MainProcess};
use crate::{exit_code, process};

/// The time in which a process that the program leaves behind may turn out to be a daemon. daemon(3)
/// needs about 100 µs from the exit of the parent to the new session.
const DAEMONIZE_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two looks for that daemon.
const DAEMONIZE_POLL: Duration = Duration::from_millis(5);

/// The time in which a server finds out that its address is in use. Some retry for seconds.
const BIND_FAILURE_TIME: Duration = Duration::from_secs(10);

/// The longest wait for the exit of a supervisor that may have been killed.
const SUPERVISOR_EXIT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub enum Stage {
    Running,
    /// The main process has exited with 0, and may continue in another process of this name.
    Daemonizing {
        name: String,
        until: Time,
    },
    CleaningUp(Leftovers),
}

impl Stage {
    /// Returns the time at which to call [`Agent::advance_exit`].
    pub fn due(&self, now: Time) -> Option<Time> {
        match self {
            Stage::Running => None,
            Stage::Daemonizing { .. } => Some(now + DAEMONIZE_POLL),
            Stage::CleaningUp(leftovers) => Some(leftovers.due()),
        }
    }
}

impl Agent {
    /// Reaps the children that have exited, and notices the exit of the main process.
    pub(super) fn reap(&mut self) {
        // Its last message may have arrived since the agent looked, and may name a successor.
        if self.main.has_just_exited() {
            self.read_notifications();
        }

        // The kernel forgets the name of a process when it is reaped.
        let has_exited = self.main.has_just_exited();
        let name = if has_exited {
            process::name_of(self.main.pid())
        } else {
            None
        };

        let mut main_status = None;
        while let Some((pid, _, change)) = next_change() {
            let is_main = pid == self.main.pid() && self.main.status.is_none();
            match change {
                ChildChange::Ended(status) if is_main => main_status = Some(status),
                ChildChange::Ended(status) => self.other_child_exited(pid, status),
                ChildChange::Stopped(signal) if is_main => self.main_stopped(signal),
                ChildChange::Stopped(_) => {}
            }
        }

        if let Some(status) = main_status {
            self.main_exited(status, name);
        } else if has_exited {
            self.log.warn(format_args!(
                "pid {} exited, but it is not a child of sam-run and its status is unknown; assuming failure",
                self.main.pid()
            ));
            self.main_exited(ExitStatus::Exited(1), None);
        }
    }

    fn other_child_exited(&mut self, pid: Pid, status: ExitStatus) {
        if let Some(outcome) = self
            .check
            .as_mut()
            .and_then(|check| check.exited(pid, status))
        {
            self.check_finished(&outcome);
        }
    }

    fn main_exited(&mut self, status: ExitStatus, name: Option<String>) {
        self.main.status = Some(status);

        let may_be_daemon =
            status == ExitStatus::Exited(0) && !self.state.is_expected_to_exit() && has_children();
        match name {
            Some(name) if may_be_daemon && !main_process::namesakes(&name).is_empty() => {
                let until = self.clock.now() + DAEMONIZE_TIMEOUT;
                self.stage = Stage::Daemonizing { name, until };
            }
            _ => self.clean_up(status),
        }
    }

    /// Makes `pid` the main process of the program.
    pub(super) fn follow(&mut self, pid: Pid) {
        if pid == self.main.pid() || matches!(self.stage, Stage::CleaningUp(_)) {
            return;
        }
        let handle = match process::open_descendant(pid) {
            Ok(handle) => handle,
            Err(reason) => {
                return self
                    .log
                    .warn(format_args!("ignored MAINPID={pid}: {reason}"));
            }
        };

        self.main = MainProcess::new(handle);
        self.stage = Stage::Running;
        self.link.channel.send(Request::SetProgram(pid.as_raw()));
        self.log.warn(format_args!(
            "pid {pid} is the main process of the program now"
        ));

        if self.state.is_stop_requested() {
            // The signal went to the previous main process.
            self.main.send(self.setup.wrapper.stop_signal);
        }
    }

    /// Takes the next step after the exit of the main process, if one is due.
    pub(super) fn advance_exit(&mut self) {
        let Some(status) = self.main.status else {
            return;
        };
        let now = self.clock.now();

        match &mut self.stage {
            Stage::Running => {}
            Stage::Daemonizing { name, until } => {
                let mut namesakes = main_process::namesakes(name).into_iter();
                if now >= *until || !has_children() {
                    self.clean_up(status);
                } else if let Some(daemon) = namesakes.find(|&pid| process::has_left_session(pid)) {
                    self.follow(daemon);
                }
            }
            Stage::CleaningUp(leftovers) => {
                if !has_children() {
                    process::exit_as(status);
                }
                if leftovers.run_due(now, &mut self.log) {
                    // The guard does the same, but it may be killed before it can.
                    leftovers::kill(self.link.guard);
                    process::exit_as(status);
                }
            }
        }
    }

    /// Handles the exit of the program. Exits at once unless it has left processes behind.
    fn clean_up(&mut self, status: ExitStatus) {
        let now = self.clock.now();
        let is_unexpected = !self.state.is_expected_to_exit();

        let has_failed_early =
            matches!(status, ExitStatus::Exited(1..)) && self.is_first && now < BIND_FAILURE_TIME;
        if is_unexpected && has_failed_early && !self.setup.sockets.own().is_empty() {
            self.log.warn(
                "program failed at its start. If its address is in use: --listen has opened the port, and the \
                 program must take the socket from descriptor 3, see LISTEN_FDS in sam-run(1)",
            );
        }

        self.handle(Event::Exited(status));
        if !has_children() {
            process::exit_as(status);
        }

        let check = self.check.as_ref().and_then(Check::pid);
        if let Some(check) = &mut self.check {
            check.abort();
        }
        let deadline = self.state.cleanup_deadline().unwrap_or(now);
        let may_be_daemon = is_unexpected && status == ExitStatus::Exited(0);
        let leftovers = Leftovers::terminate(now, deadline, check, may_be_daemon, &mut self.log);
        self.stage = Stage::CleaningUp(leftovers);
    }

    /// Kills the program and exits, because the guard was killed. If the supervisor is alive, it
    /// has done that, and will restart the program.
    pub(super) fn exit_without_guard(&self) -> ! {
        process::kill_descendants();

        if let Some(supervisor) = &self.setup.supervisor_pidfd {
            // A supervisor that was killed together with the guard may not have exited yet. One
            // that is alive cuts the wait short by killing the agent.
            process::wait_for_input([supervisor.as_fd()], Some(SUPERVISOR_EXIT_TIMEOUT));
        }
        self.setup.remove_files_if_orphaned();
        exit_now(exit_code::FAILED)
    }
}
