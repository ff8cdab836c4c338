//! The event loop of the supervisor. It turns what the kernel reports, such as signals and ended children, into events
//! for the state machine, and carries out the effects that the state machine returns, such as the fork of an instance.

use std::collections::VecDeque;
use std::iter;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::SigSet;

use super::children::{Child, Children, ForkResult};
use super::cluster_helper::ClusterHelper;
use super::log_event::{LogEvent, LogKind};
use super::machine::{self, DaemonizedChild, Effect, Event, EventContext, Machine};
use super::reporter::Reporter;
use super::startup::{InstanceStartupData, RegisterOutcome};
use super::{forwarding, orphans, upgrade};
use crate::error::{Error, Result};
use crate::settings::Rules;
use crate::shared::control_page::{InstanceSide, Phase};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::sys::signals::{self, SignalQueue};
use crate::sys::wait::{self, ChildChange};
use crate::sys::wake::SocketWaker;
use crate::sys::{clock, heap, listeners, proc, process, thread};
use crate::time::MonotonicTime;

/// The most signals or ended children that the supervisor takes from one of the kernel's queues before it checks its
/// deadlines again. An instance may cause them faster than the supervisor can handle them.
const BATCH: usize = 8;

/// The capacity of the event queue: a batch of each kind of signals, one of ended children, and the results of effects.
const MAX_EVENTS: usize = 3 * BATCH + machine::MAX_EFFECTS;

/// The longest sleep after the kernel has refused ppoll(2). Nothing else wakes the supervisor then.
const NO_POLL_PAUSE: Duration = Duration::from_millis(10);

/// The pause between two looks at an instance that has no pidfd, because the kernel refused one or another thread had already
/// reaped the instance. Such a thread can also take the SIGCHLD. Also used while a debugger holds the dead instance.
const NO_PIDFD_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Supervisor {
    pub(super) pid: Pid,
    pub(super) machine: Machine,
    signals: SignalQueue,
    pub(super) children: Children,
    pub(super) reporter: Reporter,
    pub(super) helper: Option<ClusterHelper>,
    pub(super) waker: Option<SocketWaker>,
    /// Becomes readable at `sam_finalize`. It is never read and wakes the supervisor only once, so a
    /// hostile instance gains nothing by writing to it.
    finalize_socket: Option<OwnedFd>,
    /// `true` if there may be more ended children to reap. The supervisor does not sleep then.
    is_behind: bool,
    was_woken_by_socket: bool,
}

impl Supervisor {
    #[inline(never)] // its frame would stay on the stack, whose pages each fork copies
    pub(super) fn new(
        mut rules: Rules,
        warn_signal: Option<Signal>,
        program_mask: &SigSet,
    ) -> Result<Supervisor> {
        if rules.settings.standby.is_none() && proc::memory_is_accounted_strictly() {
            // All private memory of a spare would count.
            rules.settings.standby = Some(false);
        }
        let refused = |errno: Errno| Error::System(errno as i32);
        let signals =
            SignalQueue::open(rules.settings.end_signals(), program_mask).map_err(refused)?;
        let children = Children::new().map_err(refused)?;

        let mut machine = Machine::new(rules, warn_signal);
        machine
            .restarts
            .reserve()
            .map_err(|_| refused(Errno::ENOMEM))?;
        let reporter = Reporter::open(&rules)?;
        let needs_helper = rules.policy.quorum || rules.policy.cmap;
        let helper = needs_helper
            .then(|| ClusterHelper::new(rules))
            .transpose()?;
        let (waker, finalize_socket) = SocketWaker::pair().ok().unzip();
        let pid = process::own_pid();
        Ok(Supervisor {
            pid,
            machine,
            signals,
            children,
            reporter,
            helper,
            waker,
            finalize_socket,
            is_behind: false,
            was_woken_by_socket: false,
        })
    }

    /// Runs the event loop until the program has ended. Returns in the supervisor and in each process that it forks.
    pub(super) fn run(&mut self, first: Pid, is_only_thread: bool) -> RegisterOutcome {
        // After the fork: an instance does not inherit timers (fork(2)), so these are for this process.
        signals::disarm_timers();
        let (Ok(events), Ok(mut effects)) = (
            heap::reserve(MAX_EVENTS),
            heap::reserve(machine::MAX_EFFECTS),
        ) else {
            return self.exit_outcome(ExitStatus::Unknown);
        };
        let mut events = VecDeque::from(events);
        events.push_back(Event::Launched(first));
        loop {
            while let Some(event) = events.pop_front() {
                if let Some(took) = self.children.fork_time.take() {
                    self.machine.note_fork(took);
                }
                // The clock after the page, see SupervisorSide::view.
                let view = self.children.view();
                self.machine.handle(
                    event,
                    EventContext {
                        now: clock::now(),
                        view: &view,
                        effects: &mut effects,
                    },
                );
                if let Some(outcome) = effects
                    .drain(..)
                    .find_map(|effect| self.apply(effect, &mut events))
                {
                    return outcome;
                }
            }
            self.reporter.report(&self.machine, &self.children);
            self.children.prepare_control_page();
            // Another thread of the application can take a SIGCHLD, so that the end of a child wakes nobody.
            if self.wait() || self.is_behind || !is_only_thread {
                self.collect(&mut events);
            }
            self.check_helper(&mut events);
            events.push_back(Event::Tick);
        }
    }

    /// Carries out an effect of the state machine. A result, such as the pid of a new instance, becomes the next event.
    /// Returns an outcome in a new process, and at the end of the supervisor.
    fn apply(&mut self, effect: Effect, events: &mut VecDeque<Event>) -> Option<RegisterOutcome> {
        match (effect, &self.children.instance) {
            (Effect::Launch { id, warn_signal }, _) => {
                events.push_front(match self.launch(id, warn_signal) {
                    Ok(ForkResult::Child(control_page)) => {
                        return Some(self.child_outcome(Some(id), control_page));
                    }
                    Ok(ForkResult::Parent(pid)) => Event::Launched(pid),
                    Err(Errno::ENOMEM) if self.children.namespace_has_ended => {
                        Event::LaunchImpossible
                    }
                    Err(errno) => Event::LaunchFailed(errno as i32),
                })
            }
            (Effect::MakeSpare, _) => events.push_front(match self.children.fork_spare() {
                Ok(ForkResult::Child(control_page)) => {
                    return Some(self.child_outcome(None, control_page));
                }
                Ok(ForkResult::Parent(_)) => Event::SpareMade,
                Err(_) => Event::SpareLost,
            }),
            (Effect::DropSpare, _) => self.children.kill_spare(),
            (Effect::ReleaseListeners, _) => self.release_listeners(),
            (Effect::ReleaseAll, _) => self.release_all(),
            (Effect::FindDaemonizedChild, _) => {
                events.push_front(Event::Searched(self.find_daemonized_child()));
            }
            (Effect::Adopt(pid), _) => self.children.adopt(pid),
            (Effect::Send(signal), _) => {
                if let Err(errno) = self.children.forward(Received::by_supervisor(signal)) {
                    events.push_front(Event::Refused(signal, errno as i32));
                }
            }
            (Effect::Forward(received), _) => match self.children.forward(received) {
                Ok(()) => self.reporter.note_signal(received),
                Err(errno) => events.push_front(Event::Refused(received.signal, errno as i32)),
            },
            (Effect::Inspect, Some(instance)) => {
                let found = proc::inspect(instance.process.pid);
                events.push_front(Event::Inspected {
                    traced: found.traced,
                    dying: found.dying,
                });
            }
            (Effect::CleanUp(id), Some(instance)) => {
                instance.control_page.close();
                if self.machine.rules.settings.kill_group {
                    self.kill_orphans(id);
                }
            }
            (Effect::GrantStart(since), Some(instance)) => instance.control_page.grant_start(since),
            (Effect::AckPublished(since), Some(instance)) => {
                instance.control_page.ack_published(since)
            }
            (Effect::NoteDelivered(signal), Some(instance)) => {
                instance.control_page.note_delivered(signal);
                let _ = self.children.forward(Received::by_supervisor(Signal::CHLD));
            }
            (Effect::Suspend(signal), _) => signals::stop_self(signal),
            (Effect::Publish(record), _) => {
                if let Some(helper) = &self.helper {
                    helper.mailbox.request(record);
                    // If cmap shows the record already, the helper does not wake the supervisor.
                    events.push_back(Event::Corosync(helper.report()));
                }
            }
            (Effect::Log(event), _) => self.log(event),
            (Effect::Finish(status), _) => {
                self.finish();
                return Some(self.exit_outcome(status));
            }
            // The loop begins after the fork of the first instance.
            (_, None) => {}
        }
        None
    }

    /// Starts the next instance. If the limit of processes prevents the fork, ends the process that writes log lines to
    /// standard error, and tries again.
    fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<ForkResult> {
        match self.children.launch(id, warn_signal) {
            Err(Errno::EAGAIN) if self.reporter.log.writer.pid.is_some() => {
                self.reporter.log.writer.make_room();
                self.children.launch(id, warn_signal)
            }
            launched => launched,
        }
    }

    pub(super) fn child_outcome(
        &mut self,
        id: Option<u32>,
        control_page: InstanceSide,
    ) -> RegisterOutcome {
        let doorbell = self.helper.take().map(|helper| helper.mailbox.doorbell);
        RegisterOutcome::Child(InstanceStartupData {
            supervisor: self.pid,
            id,
            control_page,
            doorbell,
            waker: self.waker,
        })
    }

    pub(super) fn exit_outcome(&self, status: ExitStatus) -> RegisterOutcome {
        RegisterOutcome::Supervisor {
            status,
            runs_exit_handlers: self.machine.runs_exit_handlers(clock::now()),
        }
    }

    fn find_daemonized_child(&mut self) -> DaemonizedChild {
        let has_own_children =
            self.reporter.log.writer.pid.is_some() || self.children.spare.is_some();
        if has_own_children && proc::children().is_empty() {
            // Without /proc the supervisor sees only that it has some child, which must not be one of its own.
            self.reporter.log.writer.make_room();
            self.children.kill_spare();
            self.children.reap_killed_spare();
        }
        self.children.find_daemonized_child(&self.other_children())
    }

    fn release_listeners(&mut self) {
        self.children.kill_spare();
        if thread::is_alone() {
            listeners::release();
        }
    }

    /// Prepares for the return of `sam_finalize`, after which the program may bind its addresses
    /// again and execute its next version.
    fn release_all(&mut self) {
        listeners::release();
        listeners::release_udp_ports();

        // The next version reads the status page. The spare and a new log writer have the sockets, too.
        self.reporter.report(&self.machine, &self.children);
        self.children.reap_killed_spare();
        self.reporter.log.finish();
    }

    /// Completes an event by what only the control page tells, and hands it to the reporter.
    fn log(&mut self, mut event: LogEvent) {
        event.worker = self
            .children
            .living()
            .and_then(|instance| instance.control_page.silent_worker());

        let event = match self.machine.rules.settings.wrapper {
            Some(wrapper) => event.for_wrapped_program(wrapper, &self.children.view()),
            None => Some(event),
        };
        if let Some(event) = event {
            self.reporter.note(event);
        }
    }

    fn kill_orphans(&mut self, id: u32) {
        let mut others = self.other_children();
        let (ended, left) = orphans::kill_all_children(&mut others);
        self.children
            .leave_alone(&others[others.len().saturating_sub(left)..]);
        if (ended, left) != (0, 0) {
            self.log(LogEvent::of(id, None, LogKind::GroupEnded { ended, left }));
        }
    }

    /// Returns the children that no instance has left behind, such as the spare and the cluster helper.
    fn other_children(&self) -> Vec<Pid> {
        let helper = self.helper.as_ref().and_then(|helper| helper.pid);
        heap::gather(
            self.children
                .others()
                .chain(helper)
                .chain(self.reporter.log.writer.pid),
        )
    }

    fn finish(&mut self) {
        // The instance may have exited before the supervisor read its own copy of the same signal.
        for queue in [&self.signals.urgent, &self.signals.others] {
            for received in self.signals.read(queue).take(BATCH) {
                self.machine.note_fatal_signal(received, clock::now());
            }
        }
        // So that the exit handlers of the application do not receive them.
        signals::discard_pending();
        self.children.kill_spare();
        // In another PID namespace, process 1 cannot end before the spare is reaped (pid_namespaces(7)).
        self.children.reap_killed_spare();
        self.reporter.report(&self.machine, &self.children);
        self.reporter.log.finish();
        if let Some(helper) = self.helper.take() {
            helper.close();
        }
    }

    fn takes_signals_from(&self) -> Option<MonotonicTime> {
        self.machine
            .takes_signals_from(&self.children.living()?.control_page.view())
    }

    /// Returns the time until the next deadline, or `None` if there is none.
    fn timeout(
        &self,
        now: MonotonicTime,
        takes_signals_from: Option<MonotonicTime>,
    ) -> Option<Duration> {
        if self.is_behind {
            return Some(Duration::ZERO);
        }

        let lacks_pidfd = self
            .children
            .living()
            .is_some_and(|instance| instance.exit_notifier().is_none());
        let deadlines = [
            self.machine.wake_at(),
            self.helper.as_ref().and_then(|helper| helper.wake_at),
            self.reporter.due(now),
            lacks_pidfd.then_some(now + NO_PIDFD_PAUSE),
            takes_signals_from.filter(|&from| from > now),
        ];
        let earliest = deadlines.into_iter().flatten().min()?;
        Some(earliest.saturating_since(now))
    }

    /// Sleeps until a signal arrives, a child exits, another process has news, or a deadline is reached. Returns
    /// `false` in the last case.
    fn wait(&mut self) -> bool {
        let now = clock::now();
        let takes_signals_from = self.takes_signals_from();
        let timeout = self.timeout(now, takes_signals_from);

        let takes_signals = takes_signals_from.is_some_and(|from| from <= now);
        let finalize_socket = self.finalize_socket.as_ref().map(AsFd::as_fd);
        let sources = [
            takes_signals.then_some(self.signals.others.as_fd()),
            self.helper
                .as_ref()
                .map(|helper| helper.mailbox.supervisor_waker.0.as_fd()),
            self.children.living().and_then(Child::exit_notifier),
            finalize_socket.filter(|_| !self.was_woken_by_socket),
        ];

        // An absent descriptor is replaced by `urgent`, so that the array has a fixed size and needs no allocation.
        let urgent = self.signals.urgent.as_fd();
        let mut fds = [urgent; 5].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        for (slot, source) in fds.iter_mut().zip(sources) {
            *slot = PollFd::new(source.unwrap_or(urgent), PollFlags::POLLIN);
        }

        let ready = ppoll(&mut fds, timeout.map(clock::time_spec), None);
        if ready.is_err() {
            // The limit of descriptors (RLIMIT_NOFILE) was lowered below the number that poll(2) is given.
            std::thread::sleep(timeout.unwrap_or(NO_POLL_PAUSE).min(NO_POLL_PAUSE));
        }

        let [_, _, has_exited, was_woken] =
            std::array::from_fn(|index| sources[index].is_some() && fds[index].any() == Some(true));
        self.was_woken_by_socket |= was_woken;
        if has_exited {
            self.children.note_zombie();
        }
        ready != Ok(0)
    }

    /// Adds events for the signals that have arrived, and for the end of the instance.
    /// Termination signals come first: the state machine has to know of them before it learns of the end.
    fn collect(&mut self, events: &mut VecDeque<Event>) {
        for received in self.signals.read(&self.signals.urgent).take(BATCH) {
            let is_abort = self.reporter.is_abort(received);
            events.push_back(if is_abort {
                Event::Aborted
            } else {
                self.signal(received)
            });
        }
        self.collect_children(events);
        // The kernel keeps these signals for an instance that takes them.
        if self
            .takes_signals_from()
            .is_some_and(|from| from <= clock::now())
        {
            events.extend(
                self.signals
                    .read(&self.signals.others)
                    .take(BATCH)
                    .map(|it| self.signal(it)),
            );
        }
    }

    fn check_helper(&mut self, events: &mut VecDeque<Event>) {
        let Some(helper) = &mut self.helper else {
            return;
        };
        if let Some(pid) = helper.pid.filter(|&pid| wait::is_reaped_by_another(pid)) {
            helper.ended(pid);
        }
        events.push_back(Event::Corosync(helper.report()));

        let news = helper.check();
        helper.share_priority();
        if let Some(kind) = news {
            self.log(LogEvent::of_no_instance(kind));
        }
    }

    /// Reaps the children that have ended, and adds events for the instance and the spare. Also notices if another
    /// thread of the application has reaped one of these two.
    fn collect_children(&mut self, events: &mut VecDeque<Event>) {
        let mut count = 0;
        for (pid, user, change) in iter::from_fn(wait::next_change).take(BATCH) {
            count += 1;
            if let Some(successor) = self.successor(pid, change) {
                self.children.adopt(successor);
                events.push_back(Event::Replaced(successor));
            } else if let Some(event) = self.children.changed(pid, user, change) {
                events.push_back(event);
            } else if let (Some(helper), ChildChange::Ended(_)) = (&mut self.helper, change) {
                helper.ended(pid);
            }
        }
        self.is_behind = count == BATCH;
        events.extend(self.children.vanished());
    }

    /// Returns the supervisor that continues if the process `pid`, which has changed, was one that only waited, see
    /// [`upgrade`].
    fn successor(&self, pid: Pid, change: ChildChange) -> Option<Pid> {
        let killed = ChildChange::Ended(ExitStatus::Killed {
            signal: Signal::KILL,
            core: false,
        });
        let is_replaced = change == killed
            && self.children.view().phase == Phase::Finalized
            && self
                .children
                .living()
                .is_some_and(|child| child.process.pid == pid);
        is_replaced.then(|| upgrade::find_successor(&self.other_children()))?
    }

    fn signal(&self, received: Received) -> Event {
        let shared = self
            .children
            .living()
            .is_some_and(|instance| forwarding::is_duplicate(received, instance));
        Event::Signal { received, shared }
    }
}
