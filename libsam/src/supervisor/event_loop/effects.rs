//! Carries out the effects that the state machine requests.

use std::collections::VecDeque;

use nix::errno::Errno;

use super::{BATCH, Supervisor};
use crate::cluster::record::CmapRecord;
use crate::shared::control_page::{Phase, SupervisorSide};
use crate::signal::{Pid, Received, Signal};
use crate::supervisor::children::ForkResult;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::supervisor::machine::{DaemonizedChild, Effect, Event, SignOfLife};
use crate::supervisor::orphans;
use crate::supervisor::outcome::RegisterOutcome;
use crate::sys::tie::Tie;
use crate::sys::{clock, listeners, proc, process, signals, terminal, thread, wait};
use crate::wrapper::LeftoverPolicy;

impl Supervisor {
    /// Carries out an effect. Its result, such as the pid of a new instance, becomes the next
    /// event.
    ///
    /// Returns an outcome if this process has to leave the event loop: in a newly forked process,
    /// and when the supervisor exits.
    pub(super) fn apply(
        &mut self,
        effect: Effect,
        events: &mut VecDeque<Event>,
    ) -> Option<RegisterOutcome> {
        match effect {
            Effect::Launch { id, warn_signal } => match self.launch(id, warn_signal) {
                Ok(ForkResult::Child(page)) => return Some(self.child_outcome(Some(id), page)),
                Ok(ForkResult::Parent(pid)) => {
                    self.finalize_socket.note_launch();
                    events.push_front(Event::Launched(pid));
                }
                Err(errno) => events.push_front(self.launch_failure(errno)),
            },
            Effect::MakeSpare => match self.fork_spare() {
                Ok(ForkResult::Child(page)) => return Some(self.child_outcome(None, page)),
                Ok(ForkResult::Parent(_)) => events.push_front(Event::SpareMade),
                Err(_) => events.push_front(Event::SpareLost),
            },
            Effect::DropSpare => self.children.kill_spare(),
            Effect::ReleaseListeners => self.release_listeners(),
            Effect::ReleaseAll => self.release_all(),
            Effect::FindDaemonizedChild(sign) => {
                let had_spare = self.children.spare.is_some();
                let found = self.find_daemonized_child(sign);
                events.push_front(Event::Searched(found));
                if had_spare && self.children.spare.is_none() {
                    events.push_front(Event::SpareLost);
                }
            }
            Effect::FindWorkers => events.push_front(Event::FoundWorkers(self.has_workers())),
            Effect::Adopt(pid) => self.children.adopt(pid),
            Effect::Send(signal) => self.send(signal, events),
            Effect::Forward(received) => self.forward(received, events),
            Effect::Inspect => self.inspect(events),
            Effect::CleanUp(id) => {
                self.make_room_for_wrapped_program();
                self.clean_up(id);
                self.leave_socket_to_workers();
            }
            Effect::GrantStart(since) => self.control_page()?.grant_start(since),
            Effect::RefuseStart(since) => self.control_page()?.refuse_start(since),
            Effect::Acknowledge(since) => self.control_page()?.acknowledge(since),
            Effect::AllowShutdown(until) => self.control_page()?.allow_shutdown_until(until),
            Effect::Tie(pid, signal) => self.tie(pid, signal),
            Effect::Untie => self.tie = None,
            Effect::NoteStopSignal(note) => self.notify_wrapper(|page| page.note_stop_signal(note)),
            Effect::RequestRestart(request) => {
                self.notify_wrapper(|page| page.request_restart(request))
            }
            Effect::Suspend(signal) => signals::stop_self(signal),
            Effect::Publish(record) => self.publish(record, events),
            Effect::Log(event) => {
                if event.exit_status().is_some() {
                    self.log_last_refusal(event, events);
                }
                self.log(event);
            }
            Effect::Finish(status) => {
                self.finish();
                return Some(self.exit_outcome(status));
            }
        }
        None
    }

    /// Returns the control page of the latest instance. There always is one, because the event loop
    /// starts after the first fork.
    fn control_page(&self) -> Option<&SupervisorSide> {
        Some(&self.children.instance.as_ref()?.control_page)
    }

    /// Starts the next instance. If the process limit prevents the fork, kills the log writer and
    /// then the witness to make room, and tries again.
    fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<ForkResult> {
        match self.children.launch(id, warn_signal) {
            Err(Errno::EAGAIN) if self.reporter.log.writer.pid.is_some() => {
                self.reporter.log.writer.kill();
                self.launch(id, warn_signal)
            }
            Err(Errno::EAGAIN) if self.witness.pid().is_some() => {
                self.witness.kill();
                self.launch(id, warn_signal)
            }
            result => result,
        }
    }

    /// Frees the task of the witness if a wrapper has exited without starting its program. The cause
    /// may be a limit on tasks, which the supervisor's own fork has not reached.
    fn make_room_for_wrapped_program(&mut self) {
        if self.machine.rules.settings.wrapper.is_some() && self.children.view().program.is_none() {
            self.witness.give_way();
        }
    }

    fn launch_failure(&self, errno: Errno) -> Event {
        // fork(2) fails with ENOMEM in a PID namespace whose init process has exited.
        if errno == Errno::ENOMEM && self.children.namespace_init_has_exited {
            Event::LaunchImpossible
        } else {
            Event::LaunchFailed(errno as i32)
        }
    }

    /// Sends the instance a signal of the supervisor's own, such as the warning.
    fn send(&mut self, signal: Signal, events: &mut VecDeque<Event>) {
        if signal == Signal::KILL && self.machine.rules.settings.wrapper.is_some() {
            self.leave_unrelated_orphans_alone();
        }
        if let Err(errno) = self.children.forward(Received::by_supervisor(signal)) {
            events.push_front(Event::Refused(signal, errno as i32));
        }
    }

    fn forward(&mut self, received: Received, events: &mut VecDeque<Event>) {
        // One hang-up can bring two signals, from the shell and from the kernel. The second may
        // arrive when the first has killed the instance, whose session is then unknown.
        if self.terminal.is_hang_up(received) {
            self.children.note_session();
        }

        match self.children.forward(received) {
            Ok(()) => self.reporter.note_signal(received),
            Err(errno) => events.push_front(Event::Refused(received.signal, errno as i32)),
        }
    }

    /// Has the kernel send `signal` to the instance `pid` if the supervisor dies, or logs why it cannot.
    fn tie(&mut self, pid: Pid, signal: Signal) {
        match Tie::new(pid, signal) {
            Ok(tie) => self.tie = Some(tie),
            Err(errno) => {
                let errno = errno as i32;
                let kind = LogKind::TieFailed { errno };
                self.log(LogEvent::of(self.machine.id, Some(pid), kind));
            }
        }
    }

    /// Logs a refusal that the state machine will not see, because the same signal has made it give
    /// up a survivor. `exit` is the event that says so.
    fn log_last_refusal(&mut self, exit: LogEvent, events: &VecDeque<Event>) {
        if let Some(&Event::Refused(signal, errno)) = events.front() {
            let kind = LogKind::SignalRefused { signal, errno };
            self.log(LogEvent { kind, ..exit });
        }
    }

    /// Lets `write` put a message on the wrapper's control page, and wakes the wrapper with SIGCHLD.
    fn notify_wrapper(&self, write: impl FnOnce(&SupervisorSide)) {
        if let Some(page) = self.control_page() {
            write(page);
            let _ = self.children.forward(Received::by_supervisor(Signal::CHLD));
        }
    }

    fn inspect(&self, events: &mut VecDeque<Event>) {
        let Some(instance) = &self.children.instance else {
            return;
        };

        let found = proc::inspect(instance.process.pid);
        events.push_front(Event::Inspected {
            traced: found.traced,
            dying: found.dying,
        });
    }

    fn publish(&self, record: CmapRecord, events: &mut VecDeque<Event>) {
        let Some(helper) = &self.helper else { return };
        helper.mailbox.request(record);

        // If cmap already shows the record, the helper will not wake the supervisor. The notifier is
        // not reset here, because it may also announce a call of `sam_mark_failed`.
        events.push_back(Event::Corosync(helper.mailbox.report()));
    }

    /// Closes the control page of the exited instance `id`. With SAM_KILL_GROUP=1, kills its
    /// orphans. Those that a wrapper keeps lose only the terminal.
    fn clean_up(&mut self, id: u32) {
        let Some(page) = self.control_page() else {
            return;
        };
        page.close();

        let settings = &self.machine.rules.settings;
        let wrapper_has_cleaned_up =
            settings.wrapper.is_some() && page.view().exit_report.has_cleaned_up;
        if settings.leftover_policy() == Some(LeftoverPolicy::Keep) {
            terminal::take_foreground_from_children();
        } else if settings.kill_group && !wrapper_has_cleaned_up {
            self.kill_orphans(id);
        }
    }

    /// Looks among the orphans for the process that continues after daemon(3).
    fn find_daemonized_child(&mut self, sign: SignOfLife) -> DaemonizedChild {
        let has_own_children = self.reporter.log.writer.pid.is_some()
            || self.children.spare.is_some()
            || self.witness.pid().is_some();
        let is_stopped = self.children.view().phase == Phase::Stopped;

        // Without /proc, the supervisor can only find out whether it has any child at all, so it
        // has to get rid of its own. It does not after sam_stop, because that would delay every
        // clean exit.
        let lacks_proc = || proc::children().is_empty();
        if has_own_children && !is_stopped && lacks_proc() {
            self.reporter.log.writer.kill_when_idle();
            self.witness.kill();
            self.children.kill_spare();
            self.children.reap_killed_spare();
        }

        let known_children = self.known_children();
        self.children
            .find_daemonized_child(&mut self.finalize_socket, &known_children, sign)
    }

    fn release_listeners(&mut self) {
        if let Some(page) = self.control_page() {
            page.rule_out_restart();
        }
        self.children.kill_spare();
        self.witness.release_sockets();

        // Another thread of the application may still be accepting clients. A wrapper has none.
        let is_only_thread =
            self.machine.rules.settings.wrapper.is_some() || thread::is_single_threaded();
        if is_only_thread {
            // SAFETY: no code of the application runs here any more, except its fork handlers and
            // exit handlers, for which the replacements stay open.
            #[allow(unsafe_code)]
            unsafe {
                listeners::release();
            }
        }
    }

    /// Prepares for the return of `sam_finalize`, after which the program may bind its addresses
    /// again and execute its next version.
    fn release_all(&mut self) {
        // SAFETY: the program has called `sam_finalize`, and the contract of `Session::register`
        // requires any threads that it has left here to tolerate this.
        #[allow(unsafe_code)]
        unsafe {
            listeners::release();
            listeners::release_udp_ports();
        }

        // The next version reads the status page, so bring it up to date. Then wait for the spare,
        // and for a newly forked log writer or witness, which also hold the sockets.
        self.reporter.report(&self.machine, &self.children);
        self.children.reap_killed_spare();
        // A new witness also holds the log writer's socket, so that the writer could not exit.
        self.witness.release_sockets();
        self.reporter.log.finish();
    }

    /// Exempts the supervisor's current orphans from SAM_KILL_GROUP, before the wrapper is killed.
    ///
    /// A running wrapper is the subreaper of its program, so these orphans belong to somebody else.
    /// Examples are the background jobs of `docker exec` when sam-run is PID 1.
    fn leave_unrelated_orphans_alone(&mut self) {
        let mut orphans = proc::children();
        let Some(wrapper) = self.children.living().map(|instance| instance.process.pid) else {
            return;
        };

        if wait::is_alive(wrapper) {
            let known = self.known_children();
            orphans.retain(|pid| *pid != wrapper && !known.contains(pid));
            self.children.leave_alone(&orphans);
        }
    }

    /// Kills what the dead `wrapper` has left behind, unless leftovers are kept. Returns the
    /// program's main process if that is still alive.
    pub(super) fn kill_wrapped_program(&mut self, wrapper: Pid) -> Option<Pid> {
        let view = self.children.view();
        let program = Pid::from_raw(view.program?);
        // Either a survivor has died at last, or the pid means nothing in this namespace.
        if program == wrapper || self.children.in_other_pid_namespace {
            return None;
        }

        let is_alive = if view.exit_report.has_cleaned_up {
            wait::is_alive(program)
        } else if self.machine.rules.settings.leftover_policy() == Some(LeftoverPolicy::Keep) {
            self.children.track_main_process();
            !self.children.main_process()?.has_exited()
        } else {
            self.kill_orphans(self.machine.id);
            wait::is_alive(program)
        };
        if !is_alive {
            return None;
        }

        // Ctrl-C would reach only the survivor, and could not end the wait for it.
        terminal::take_foreground_from(program);
        Some(program)
    }

    /// Returns `true` if there is a wrapper, and the main process of its program has not exited.
    pub(super) fn is_wrapped_program_alive(&self) -> bool {
        if self.machine.rules.settings.wrapper.is_none() || self.children.in_other_pid_namespace {
            return false;
        }
        let Some(program) = self.children.view().program.map(Pid::from_raw) else {
            return false;
        };
        if wait::is_alive(program) {
            return true;
        }
        if let Some(main) = self.children.main_process() {
            return !main.has_exited();
        }

        // The main process is not a child of the supervisor if its parent has survived too.
        let status = proc::read(program, "status");
        let is_zombie = wait::exit_status(program).is_some()
            || proc::values_of(&status, "State").any(|state| state.contains("zombie"));
        process::exists(program) && !is_zombie
    }

    fn kill_orphans(&mut self, id: u32) {
        let mut exempt = self.known_children();
        let (killed, survived) = orphans::kill_all_children(&mut exempt);

        // The survivors have been appended to `exempt`.
        let survivors = &exempt[exempt.len().saturating_sub(survived)..];
        self.children.leave_alone(survivors);

        if killed > 0 || survived > 0 {
            let kind = LogKind::GroupEnded { killed, survived };
            self.log(LogEvent::of(id, None, kind));
        }
    }

    /// Prepares for the exit of the supervisor.
    fn finish(&mut self) {
        self.witness.kill();
        self.children.kill_spare();
        // In another PID namespace, PID 1 cannot exit before the spare is reaped
        // (pid_namespaces(7)).
        self.children.reap_killed_spare();

        if let Some(helper) = &mut self.helper {
            let grace_period = helper.grace_period_at_exit();
            if let Some(kind) = grace_period {
                self.log(LogEvent::of_no_instance(kind));
            }
        }

        self.reporter.report(&self.machine, &self.children);
        self.reporter.log.finish();
        if let Some(helper) = self.helper.take() {
            let log = &mut self.reporter.log;
            helper.close(|kind| {
                log.write(&LogEvent::of_no_instance(kind).entry());
                log.finish();
            });
        }

        // Signals come last, because more can arrive while the steps above wait.
        self.drain_signals();
    }

    /// Takes the signals that are still pending, so that they do not disturb the supervisor's exit.
    fn drain_signals(&mut self) {
        // The instance may have exited before the supervisor read its own copy of the same signal.
        for queue in [&self.signals.urgent, &self.signals.deferred] {
            for received in self.signals.read(queue).take(BATCH) {
                self.machine.note_fatal_signal(received, clock::now());
            }
        }
        // The application's exit handlers must not receive any that are left.
        signals::discard_pending();
        // Nor may a late request for a restart kill the supervisor, and replace its exit status.
        if let Some(signal) = self.machine.rules.settings.restart_signal() {
            signals::ignore(signal);
        }
    }
}
