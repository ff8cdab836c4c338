//! What happens between the exit of the main process and the exit of the agent: looking for a
//! daemon to supervise instead, and terminating leftover processes.

use std::mem;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use libsam::engine::process::{ChildChange, ExitStatus, exit_now, has_children, is_alive};
use libsam::engine::wrapper::{DAEMON_GRACE, LeftoverPolicy};
use libsam::engine::{reap, time};
use nix::unistd::Pid;

use super::Agent;
use super::leftovers::{self, Leftovers};
use super::main_process::{MainProcess, Succession, has_possible_daemon, possible_daemons};
use super::stage::Stage;
use crate::channel::protocol::Request;
use crate::cli::exit_code;
use crate::named::Named;
use crate::pid_file::PidFile;
use crate::state::{Effect, Event, Hold, Time};
use crate::sys::{process, procfs};
use crate::teardown;

/// The time in which a server finds out that its address is in use. Some retry for seconds.
const BIND_FAILURE_TIME: Duration = Duration::from_secs(10);

/// The longest wait for the exit of a supervisor that may have been killed.
const SUPERVISOR_EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest wait for a tracer to pass on an exit status. A debugger that waits for its user
/// never does.
const TRACER_TIMEOUT: Duration = Duration::from_millis(500);
const TRACER_POLL: Duration = Duration::from_millis(5);

const LISTEN_HINT: &str = "program failed at its start. If its address is in use: --listen has \
                           opened the port, and the program must take the socket from descriptor \
                           3, see LISTEN_FDS in sam-run(1)";

const NOTHING_KEPT: &str = "keeping nothing, because the pid file has not named the main process";

impl Agent {
    /// Reaps the children that have exited, and notices the exit of the main process.
    pub(super) fn reap(&mut self) {
        // The main process may have sent MAINPID= just before it exited.
        if self.main.has_unhandled_exit() {
            self.read_notifications();
        }

        let has_exited = self.main.has_unhandled_exit();
        if has_exited {
            self.wait_for_tracer();
        }

        // The kernel forgets the name and the session of a process when it is reaped.
        let name = procfs::name_of(self.main.pid());
        let has_left_session = process::has_left_session(self.main.pid());

        // WATCHDOG_USEC may have changed since the last reap.
        if let Some(interval) = self.state.shortest_interval() {
            reap::limit_pause(interval);
        }

        let mut changes = reap::changes();
        if has_exited && changes.may_pause() {
            self.hold_off_supervisor();
        }

        let mut main_status = None;
        while let Some((pid, uid, change)) = changes.next() {
            let is_main = pid == self.main.pid() && self.main.status.is_none();
            match change {
                ChildChange::Exited(status) if is_main => {
                    main_status = Some(status);
                    self.main.last_uid = Some(uid);
                    self.main.had_left_session = has_left_session;
                }
                ChildChange::Exited(status) => self.other_child_exited(pid, status),
                ChildChange::Stopped(signal) if is_main => self.main_stopped(signal),
                ChildChange::Stopped(_) => {}
            }

            // During the pause for another child, the main process may have sent a heartbeat that
            // is now due, or MAINPID= before its own exit.
            if changes.has_just_paused && !has_exited && main_status.is_none() {
                self.read_notifications();
            }
        }

        if let Some(status) = main_status {
            // The terminal's signal that has killed the process may have arrived just now.
            let has_child_changed = self.read_signals();
            self.main_exited(status, name);
            if has_child_changed {
                self.reap();
            }
        } else if has_exited {
            self.log.warn(format_args!(
                "pid {} exited, but it is not a child of sam-run and its status is unknown; \
                 assuming failure",
                self.main.pid()
            ));
            self.main_exited(ExitStatus::Exited(1), None);
        }
    }

    /// Waits a moment if the main process, which must have exited, is a child that cannot be reaped
    /// yet. The status of a traced process goes to its tracer first, see ptrace(2).
    fn wait_for_tracer(&mut self) {
        let deadline = Instant::now() + TRACER_TIMEOUT;
        while is_alive(self.main.pid()) && Instant::now() < deadline {
            self.hold_off_supervisor();
            process::wait_for_input([], Some(TRACER_POLL));
        }
    }

    /// Keeps a wait for the status of the main process from leading to a warning or, after one, to
    /// the kill of the guard.
    fn hold_off_supervisor(&mut self) {
        self.handle(Event::Held(Some(Hold::Exiting)));
        self.carry_out(Effect::Postpone);
    }

    /// Handles the exit of a child other than the main process.
    fn other_child_exited(&mut self, pid: Pid, status: ExitStatus) {
        if !self.helpers().contains(&pid) {
            self.orphan_exited(pid, status);
            return;
        }
        if self.pid_file.as_ref().and_then(PidFile::reader) == Some(pid) {
            self.pid_file_read(status);
            return;
        }

        let Some(check) = &mut self.check else {
            return;
        };
        if let Some(outcome) = check.exited(pid, status) {
            self.check_finished(&outcome);
        }
    }

    /// Handles the exit of the main process, whose name was `name`. After an unexpected exit with
    /// status 0, the program may continue in another process, so the agent waits for the pid file
    /// or for a child of the same name to become a daemon before it cleans up.
    fn main_exited(&mut self, status: ExitStatus, name: Option<String>) {
        self.main.status = Some(status);

        let exited_at = self.clock.now();
        if self.state.may_hand_over(exited_at, status) && self.has_left_processes(exited_at) {
            self.begin_handover();
            return;
        }

        let may_be_daemon = self.state.may_have_daemonized(exited_at, status) && has_children();
        match name {
            Some(name) if may_be_daemon && has_possible_daemon(&name, exited_at) => {
                self.stage = Stage::Daemonizing { name, exited_at };
            }
            _ => self.clean_up(status),
        }
    }

    /// Makes `pid` the main process of the program, as [`Self::adopt`] does.
    pub(super) fn set_main_process(&mut self, pid: Pid, cause: Succession) {
        if pid == self.main.pid() || matches!(self.stage, Stage::CleaningUp(_)) {
            return;
        }
        let Some(main) = MainProcess::open_descendant(pid) else {
            self.log.warn(format_args!(
                "ignored MAINPID={pid}: it is not part of the program, or /proc cannot be read"
            ));
            return;
        };
        self.adopt(main, cause);
    }

    /// Continues with `main` as the main process.
    pub(super) fn adopt(&mut self, main: MainProcess, cause: Succession) {
        let pid = main.pid();
        let previous = mem::replace(&mut self.main, main);
        self.stage = Stage::Running;
        self.link.channel.send(Request::SetProgram(pid.as_raw()));

        let named = Named::new(pid);
        self.log.warn(format_args!(
            "{} with pid {pid} is the main process of the program now{}",
            named.name,
            cause.remark()
        ));
        self.access_hints.note_new_main(named, previous, cause);
        self.handle(Event::MainNamed);

        // A hold belongs to one main process. A debugger that follows forks holds this one too.
        let hold = self.current_hold();
        self.handle(Event::Held(hold));

        if self.state.is_told_to_exit() || self.state.is_late_start() {
            // The stop signal went to the previous main process.
            let stop_signal = self.setup.wrapper.stop_signal;
            self.main.send(stop_signal, &mut self.log);
        }
    }

    /// Takes the next step after the exit of the main process, if one is due.
    pub(super) fn advance_exit(&mut self) {
        if self.main.status.is_none() && self.state.abandons_main_process() {
            self.main_exited(ExitStatus::SIGKILL, None);
        }
        let Some(status) = self.main.status else {
            return;
        };
        let now = self.clock.now();

        match &mut self.stage {
            Stage::Running => {}
            Stage::Daemonizing { name, exited_at } => {
                // The candidates come first, because the agent may have stalled past the deadline.
                let mut candidates = possible_daemons(name, *exited_at).into_iter();
                if let Some(daemon) = candidates.find(|&pid| process::has_left_session(pid)) {
                    self.set_main_process(daemon, Succession::Guess);
                } else if now >= *exited_at + DAEMON_GRACE || !has_children() {
                    self.clean_up(status);
                }
            }
            Stage::Handover => self.end_handover_if_failed(status),
            Stage::CleaningUp(leftovers) => {
                if !has_children() {
                    process::exit_as(status);
                }

                // The agent may have stalled past the time for the filters' SIGTERM.
                let owes_sigterm = leftovers.owes_sigterm_to_filters();
                if owes_sigterm {
                    self.state.allow_time_after_sigterm(now);
                }

                // A stop request or EXTEND_TIMEOUT_USEC may have moved the deadline.
                leftovers.cleanup = self.state.cleanup().unwrap_or(leftovers.cleanup);
                if leftovers.is_time_up(now) {
                    let has_survivors = leftovers.log_survivors(&mut self.log);
                    // The guard would kill them too, but it may be killed itself before then.
                    leftovers::kill(self.link.guard);
                    if has_survivors {
                        process::exit_as(self.state.status_after_killing_leftovers(status));
                    }
                    process::exit_as(status);
                }

                if self.state.has_default_cleanup_time(now) {
                    leftovers.terminate_idle_filters(now, &mut self.log);
                }
                leftovers.advance(now, &mut self.log);

                let gone_since = leftovers.poll_terminated(&self.clock);
                if gone_since.is_some_and(|since| self.state.are_stragglers_due(now, since)) {
                    leftovers.terminate_stragglers(&mut self.log);
                }
                if owes_sigterm {
                    // On a busy host, searching /proc for the filters can use up their time.
                    self.state.allow_time_after_sigterm(self.clock.now());
                }
            }
        }
    }

    /// Handles the exit of the program. Exits at once unless there are leftovers to terminate.
    pub(super) fn clean_up(&mut self, status: ExitStatus) {
        let now = self.clock.now();
        let is_unexpected = !self.state.is_expected_to_exit();
        self.set_leftover_policy(self.state.leftover_policy_after_exit(now, status));

        if self.state.needs_pid_to_keep_leftovers() && self.has_program_processes() {
            self.log.warn(NOTHING_KEPT);
        }
        if is_unexpected && self.may_have_failed_to_bind(status, now) {
            self.log.warn(LISTEN_HINT);
        }

        let access_hint = self.access_hints.exit_hint();
        if let Some(hint) = &access_hint {
            if self.state.is_voluntary_exit(now, status) {
                self.log.warn(hint);
            }
        }

        // The steps above may have taken some of the time that the leftovers should get.
        let now = self.clock.now();
        let mut effects = self.state.handle(now, Event::Exited(status));
        if access_hint.is_some() {
            // With --restart on-failure, the exit of a helper would leave the program down.
            effects.retain(|&effect| effect != Effect::ExplainHowToStop);
        }
        for effect in effects {
            self.carry_out(effect);
        }

        if self.leftovers == LeftoverPolicy::Keep || !has_children() {
            process::exit_as(status);
        }

        let helpers = self.abort_helpers();
        let cleanup = self.state.cleanup().expect("the program has exited");
        let may_be_daemon = is_unexpected
            && status == ExitStatus::Exited(0)
            && self.pid_file.is_none()
            && access_hint.is_none();
        let leftovers = Leftovers::terminate(now, cleanup, helpers, may_be_daemon, &mut self.log);
        self.stage = Stage::CleaningUp(leftovers);
    }

    /// Tells the check and the reader of the pid file to exit, and returns their processes.
    fn abort_helpers(&mut self) -> Vec<Pid> {
        let helpers = self.helpers();
        if let Some(check) = &mut self.check {
            check.abort();
        }
        if let Some(pid_file) = &mut self.pid_file {
            pid_file.abort();
        }
        helpers
    }

    /// Returns `true` if the program may have tried to bind an address that `--listen` has taken.
    fn may_have_failed_to_bind(&self, status: ExitStatus, now: Time) -> bool {
        let has_failed = matches!(status, ExitStatus::Exited(1..));
        let is_early = self.is_first_instance && now < BIND_FAILURE_TIME;
        has_failed && is_early && !self.setup.sockets.own().is_empty()
    }

    /// Kills the program and exits, because the guard was killed. If the supervisor is alive, then
    /// it has killed the guard, and will restart the program.
    pub(super) fn exit_without_guard(&mut self) -> ! {
        if self.leftovers == LeftoverPolicy::Keep {
            self.setup.terminal.return_foreground();
            let helpers = self.abort_helpers();
            teardown::keep_leftovers(&mut self.log, self.main.living_handle(), helpers);
        } else {
            process::kill_descendants();
        }

        // A supervisor that was killed together with the guard may not have exited yet. A live
        // supervisor cuts the wait short by killing the agent, unless leftovers are kept.
        if let Some(pidfd) = &self.setup.supervisor_pidfd {
            process::wait_for_input([pidfd.as_fd()], Some(SUPERVISOR_EXIT_TIMEOUT));
            self.setup.remove_files_if_orphaned();
        } else if let Some(supervisor) = self.link.supervisor {
            time::poll_until(SUPERVISOR_EXIT_TIMEOUT, || procfs::has_exited(supervisor));
            if procfs::has_exited(supervisor) {
                self.setup.remove_files();
            }
        }
        exit_now(exit_code::FAILED)
    }
}
