//! The event loop of the supervisor. It turns what the kernel reports, such as signals and ended children, into events
//! for the state machine, and carries out the effects that the state machine returns, such as the fork of an instance.

#![deny(unsafe_code)]

use std::collections::VecDeque;
use std::fmt::Display;
use std::iter;
use std::os::fd::{AsFd, OwnedFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};

use super::helper_handle::HelperHandle;
use super::left_behind::{self, Exited};
use super::log_event::{self, Kind, LogEvent};
use super::machine::{self, Context, Effect, Event, Heir, Machine};
use super::service_manager::{News, Progress, ServiceManager};
use super::status_writer::StatusWriter;
use super::summary::Summary;
use super::upgrade;
use crate::cluster::Doorbell;
use crate::error::{Error, Result};
use crate::log::{self, Log, Priority};
use crate::settings::Rules;
use crate::shared::control_page::{ControlPage, InstanceSide, Phase, SupervisorSide, View};
use crate::shared::status_page::{Activity, Status};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::sys::process::{self, ChildChange, ChildSignal, OomScore, Subreaper};
use crate::sys::robust_futex::RobustList;
use crate::sys::signals::{self, Arrivals};
use crate::sys::{clock, heap, listeners, priority, proc, program};
use crate::time::{self, MonotonicTime};

/// The most signals or ended children that the supervisor takes from one of the kernel's queues before it checks its
/// deadlines again. An instance may cause them faster than the supervisor can handle them.
const BATCH: usize = 32;

/// The capacity of the event queue: a batch of each kind of signals, one of ended children, and the results of effects.
const MAX_EVENTS: usize = 3 * BATCH + machine::MAX_EFFECTS;

/// The most log lines that wait while the supervisor has more urgent work. If there are more, it writes them at once.
const MAX_PENDING_LOG: usize = 8;

/// The longest wait until a spare, a process forked in advance, has become the instance. That usually takes some 50 us.
/// After this time the supervisor kills the spare, and forks a new instance.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest sleep after the kernel has refused ppoll(2). Nothing else wakes the supervisor then.
const NO_POLL_PAUSE: Duration = Duration::from_millis(10);

/// The pause between two looks at an instance that has no pidfd, because the kernel refused one or another thread had already
/// reaped the instance. Such a thread can also take the SIGCHLD.
const NO_PIDFD_PAUSE: Duration = Duration::from_millis(250);

/// The longest time that a supervisor at its end waits for the spare, which it has killed. The spare ends within some
/// ms, unless the kernel holds it.
const SPARE_END_TIMEOUT: Duration = Duration::from_millis(100);

/// The role in which a process returns from [`supervise`]: as a new instance, or as the supervisor at its end.
#[derive(Debug)]
pub enum Role {
    /// A process that the supervisor has forked: the next instance, or a spare, which waits until it is needed.
    Child(Forked),
    /// The supervisor, after its program has ended. The caller has to end this process with the same status.
    Supervisor(ExitStatus),
}

/// Forks the first instance, and supervises the program until it has ended. Returns in each forked process, and at the
/// end in the supervisor. Calls `become_supervisor` in the supervisor once the first instance exists. The caller has
/// blocked all signals.
///
/// # Errors
/// The first instance could not be made, and the process is as it was. In a forked process: `Internal` after a panic.
pub fn supervise(rules: Rules, warn_signal: Option<Signal>, become_supervisor: &dyn Fn()) -> Result<Role> {
    let mut supervisor = Supervisor::new(rules, warn_signal)?;
    upgrade::end_needless_supervisor();
    let robust_futex = RobustList::current();
    // A thread may end as soon as the instance runs.
    let threads = proc::threads().len();
    // Before the fork: with the same priority, the instance could keep the supervisor from ever running again.
    let program = priority::remember();
    let refused = (program > 0).then(|| priority::raise_above(program, Pid::from_raw(0)).err()).flatten();
    let first = match supervisor.launch(1, warn_signal) {
        Ok(Side::Child(child)) => return Ok(Role::Child(child)),
        Ok(Side::Parent(pid)) => pid,
        Err(errno) => {
            robust_futex.restore();
            priority::restore();
            supervisor.oom_score.restore();
            if let Some(helper) = supervisor.helper.take() {
                helper.withdraw();
            }
            return Err(Error::System(errno as i32));
        }
    };
    become_supervisor();
    if let Some(errno) = refused {
        supervisor.log.write(&log_event::below_program(program, errno as i32));
    }
    let own_pid = process::own_pid();
    let role = catch_unwind(AssertUnwindSafe(|| supervisor.run(first, threads)));
    role.or_else(|panic| {
        if process::own_pid() != own_pid {
            return Err(Error::Internal);
        }
        // No error may reach the caller in the supervisor: the application must not go on in this process.
        let _ = supervisor.child.as_ref().map(|child| child.send(Signal::KILL));
        let text = format_args!("supervisor failed, program killed: {}", log::text_of_panic(&*panic));
        supervisor.log.say(Priority::Error, log::LogId::Internal, &text);
        supervisor.log.finish();
        Ok(Role::Supervisor(ExitStatus::Killed { signal: Signal::ABRT, core: false }))
    })
}

/// The facts and the memory that a newly forked process needs to become an instance.
#[derive(Debug)]
pub struct Forked {
    pub supervisor: Pid,
    /// The id of the instance. `None` for a spare, which gets its id when it becomes the instance.
    pub id: Option<u32>,
    pub control_page: InstanceSide,
    pub doorbell: Option<Doorbell>,
}

/// The result of a launch or a fork: `Parent` in the supervisor, and `Child` in the new process.
enum Side {
    Parent(Pid),
    Child(Forked),
}

/// A child of the supervisor that runs the program: the instance, or the spare that may become the next one.
struct Child {
    pid: Pid,
    control_page: SupervisorSide,
    /// A descriptor that is readable once the process has ended. `None` if there is none: see [`NO_PIDFD_PAUSE`].
    pidfd: Option<OwnedFd>,
    /// The start of the instance, as the time since boot. The clock is read shortly before the start.
    born: Duration,
    /// The real user id of the process and the time of its end since boot. `None` while the process lives.
    exited: Option<(u32, Duration)>,
}

impl Child {
    fn new(pid: Pid, control_page: SupervisorSide, born: Duration) -> Child {
        Child { pid, control_page, pidfd: process::pidfd(pid).ok(), born, exited: None }
    }

    /// Sends a signal to this process. Uses the pidfd if possible, because the pid may belong to another process.
    fn send(&self, signal: Signal) -> nix::Result<()> {
        match &self.pidfd {
            Some(pidfd) => signals::kill_through(pidfd.as_fd(), self.pid, signal),
            None => signals::kill(self.pid, signal),
        }
    }
}

struct Supervisor {
    rules: Rules,
    machine: Machine,
    arrivals: Arrivals,
    _child_signal: ChildSignal,
    _subreaper: Subreaper,
    oom_score: OomScore,
    log: Log,
    pending_log: Vec<LogEvent>,
    summary: Summary,
    status_writer: StatusWriter,
    service_manager: Option<ServiceManager>,
    /// The instance. After its end it stays here until there is a new one.
    child: Option<Child>,
    spare: Option<Child>,
    /// The children that the supervisor leaves alone: those that the program had before `sam_register`, and those that
    /// could not be killed.
    earlier_children: Vec<Pid>,
    /// `true` if the instances run in another PID namespace than the supervisor. The processes that they leave behind do
    /// not become children of the supervisor.
    instances_are_apart: bool,
    /// `true` if process 1 of the instances' PID namespace was an instance and has ended, so that no other one can follow.
    namespace_has_ended: bool,
    /// The control page for the next instance, made in advance because memory may be short later.
    next_control_page: Option<ControlPage>,
    helper: Option<HelperHandle>,
    /// `true` if there may be more ended children to reap. The supervisor does not sleep then.
    is_behind: bool,
}

impl Supervisor {
    fn new(rules: Rules, warn_signal: Option<Signal>) -> Result<Supervisor> {
        let refused = |errno: Errno| Error::System(errno as i32);
        let arrivals = Arrivals::open().map_err(refused)?;
        let _child_signal = ChildSignal::reset_to_default().map_err(refused)?;
        let _subreaper = Subreaper::become_one().map_err(refused)?;
        let earlier_children = if process::has_children() { proc::children() } else { Vec::new() };
        let needs_helper = rules.policy.quorum || rules.policy.cmap;
        let helper = if needs_helper { Some(HelperHandle::new(rules)?) } else { None };
        let mut machine = Machine::new(rules, warn_signal);
        machine.reserve().map_err(|_| refused(Errno::ENOMEM))?;
        Ok(Supervisor {
            rules,
            machine,
            arrivals,
            _child_signal,
            _subreaper,
            oom_score: OomScore::current(),
            log: Log::open(rules.settings.log),
            pending_log: heap::reserve(MAX_PENDING_LOG)?,
            summary: Summary::default(),
            status_writer: StatusWriter::open(),
            service_manager: ServiceManager::open(
                rules.settings.notify,
                program::variable,
                process::own_pid(),
            ),
            child: None,
            spare: None,
            earlier_children,
            instances_are_apart: process::children_are_apart(),
            namespace_has_ended: false,
            next_control_page: None,
            helper,
            is_behind: false,
        })
    }

    /// Runs the event loop until the program has ended. Returns in the supervisor and in each process that it forks,
    /// with the role of that process. `threads` is the number of threads that the program had before the first fork.
    fn run(&mut self, first: Pid, threads: usize) -> Role {
        self.log.write(&log_event::started(&self.rules, first));
        if threads > 1 {
            self.log.write(&log_event::threads_left(threads - 1));
        }
        // After the fork: an instance does not inherit timers (fork(2)), so these are for this process.
        signals::disarm_timers();
        let (Ok(events), Ok(mut effects)) = (heap::reserve(MAX_EVENTS), heap::reserve(machine::MAX_EFFECTS))
        else {
            return Role::Supervisor(ExitStatus::Unknown);
        };
        let mut events = VecDeque::from(events);
        events.push_back(Event::Launched(first));
        loop {
            while let Some(event) = events.pop_front() {
                let view = self.child.as_ref().map_or(View::NO_INSTANCE, |child| child.control_page.view());
                // The clock after the page, see SupervisorSide::view.
                self.machine.handle(event, Context { now: clock::now(), view: &view, effects: &mut effects });
                for effect in effects.drain(..) {
                    if let Some(role) = self.apply(effect, &mut events) {
                        return role;
                    }
                }
            }
            self.write_log();
            if self.next_control_page.is_none() {
                self.next_control_page = self.status_writer.control_page().ok();
            }
            self.wait();
            self.collect(&mut events);
        }
    }

    /// Carries out an effect of the state machine. A result, such as the pid of a new instance, becomes the next event.
    /// Returns a role in a new process, and at the end of the supervisor.
    fn apply(&mut self, effect: Effect, events: &mut VecDeque<Event>) -> Option<Role> {
        let answer = match effect {
            Effect::Launch { id, warn_signal } => match self.launch_or_make_room(id, warn_signal) {
                Ok(Side::Child(child)) => return Some(Role::Child(child)),
                Ok(Side::Parent(pid)) => Event::Launched(pid),
                Err(Errno::ENOMEM) if self.namespace_has_ended => Event::LaunchImpossible,
                Err(errno) => Event::LaunchFailed(errno as i32),
            },
            Effect::MakeSpare => {
                match self.status_writer.control_page().and_then(|page| self.fork(None, page)) {
                    Ok(Side::Child(child)) => return Some(Role::Child(child)),
                    Ok(Side::Parent(_)) => Event::SpareMade,
                    Err(_) => Event::SpareLost,
                }
            }
            Effect::FindHeir => Event::Searched(self.find_heir()),
            Effect::Send(signal) => self.forward(Received::by_supervisor(signal))?,
            Effect::Forward(received) => match self.forward(received) {
                Some(refused) => refused,
                None => {
                    let service_manager = self.service_manager.as_mut()?;
                    service_manager.note_signal(clock::now(), received, process::parent());
                    return None;
                }
            },
            Effect::Inspect => {
                let found = self.child.as_ref().map(|child| proc::inspect(child.pid)).unwrap_or_default();
                Event::Inspected { traced: found.traced, dying: found.dying }
            }
            Effect::Publish(record) => {
                let helper = self.helper.as_ref()?;
                helper.publish(record);
                // If cmap shows the record already, the helper does not wake the supervisor.
                events.push_back(Event::Corosync(helper.report()));
                return None;
            }
            Effect::Finish(status) => {
                self.finish();
                return Some(Role::Supervisor(status));
            }
            effect => {
                self.apply_silently(effect);
                return None;
            }
        };
        events.push_front(answer);
        None
    }

    fn apply_silently(&mut self, effect: Effect) {
        match (effect, &mut self.child) {
            (Effect::DropSpare, _) => self.drop_spare(),
            (Effect::LetGo, _) => self.let_go(),
            (Effect::Adopt(pid), Some(child)) => {
                child.control_page.set_adopted(pid.as_raw());
                (child.pid, child.pidfd, child.exited) = (pid, process::pidfd(pid).ok(), None);
            }
            (Effect::CleanUp(id), _) => self.clean_up(id),
            (Effect::Suspend, _) => signals::send_to_self(Signal::STOP),
            (Effect::GrantStart(since), Some(child)) => child.control_page.grant_start(since),
            (Effect::AckPublished(since), Some(child)) => child.control_page.ack_published(since),
            (Effect::Log(event), _) => self.log(event),
            _ => {}
        }
    }

    /// Starts the next instance. If the limit of processes prevents the fork, ends the process that writes log lines to
    /// standard error, and tries again.
    fn launch_or_make_room(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<Side> {
        match self.launch(id, warn_signal) {
            Err(Errno::EAGAIN) if self.log.writer().is_some() => {
                self.log.make_room();
                self.launch(id, warn_signal)
            }
            launched => launched,
        }
    }

    /// Starts the instance `id`: makes the spare the instance if there is one, and forks a new process otherwise.
    fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<Side> {
        let warn_number = warn_signal.map_or(0, Signal::number);
        self.namespace_has_ended |=
            self.child.as_ref().is_some_and(|last| last.control_page.is_of_process_1());
        if let Some(spare) = self.spare.take().filter(|spare| process::is_alive(spare.pid)) {
            let born = clock::since_boot();
            spare.control_page.hold_robust_futex();
            spare.control_page.release(id, warn_number);
            if spare.control_page.wait_for_takeover(TAKEOVER_TIMEOUT) {
                let pid = spare.pid;
                self.child = Some(Child { born, ..spare });
                return Ok(Side::Parent(pid));
            }
            let _ = spare.send(Signal::KILL);
        }
        let control_page =
            self.next_control_page.take().map_or_else(|| self.status_writer.control_page(), Ok)?;
        control_page.set_warn_signal(warn_number);
        // Before the fork, so that the instance notices a supervisor that is killed right after it.
        control_page.hold_robust_futex();
        self.fork(Some(id), control_page)
    }

    /// Forks the instance `id`, or a spare if `id` is `None`. Returns in both processes.
    fn fork(&mut self, id: Option<u32>, control_page: ControlPage) -> nix::Result<Side> {
        let supervisor = process::own_pid();
        let (began, born) = (clock::now(), clock::since_boot());
        self.oom_score.restore();
        // SAFETY: the child takes no lock of another thread before it returns from sam_register: it uses the allocator,
        // which fork(3) keeps usable, and the session, whose lock this thread holds. All signals are blocked.
        #[allow(unsafe_code)]
        let forked = unsafe { process::fork() };
        let Some(pid) = forked.inspect_err(|_| self.oom_score.lower())? else {
            let doorbell = self.helper.take().map(HelperHandle::into_doorbell);
            let control_page = control_page.into_instance_side();
            return Ok(Side::Child(Forked { supervisor, id, control_page, doorbell }));
        };
        let took = clock::now().saturating_since(began);
        // The new process may wait for this processor, and the rest of the work here is less urgent.
        std::thread::yield_now();
        self.machine.note_fork(took);
        // An instance can free the memory that it has inherited, and the supervisor then has more than the instance.
        self.oom_score.lower();
        let place = if id.is_some() { &mut self.child } else { &mut self.spare };
        *place = Some(Child::new(pid, control_page.into_supervisor_side(), born));
        Ok(Side::Parent(pid))
    }

    fn drop_spare(&mut self) {
        // If another thread of the application has reaped the spare, the pid may be another process's by now.
        if let Some(spare) = self.spare.take().filter(|spare| process::is_alive(spare.pid)) {
            let _ = spare.send(Signal::KILL);
        }
    }

    /// Ends what only a restart needs. After `sam_finalize`, also the process that writes log lines: the next one is that about
    /// the end of the program.
    fn let_go(&mut self) {
        self.drop_spare();
        listeners::let_go();
        if self.is_finalized() {
            self.log.finish();
        }
    }

    fn is_finalized(&self) -> bool {
        self.child.as_ref().is_some_and(|child| child.control_page.view().phase == Phase::Finalized)
    }

    /// Tells the processes left behind by instance `id` that supervision is over. With SAM_KILL_GROUP=1, kills them.
    fn clean_up(&mut self, id: u32) {
        if let Some(child) = &self.child {
            child.control_page.close();
        }
        if !self.rules.settings.kill_group {
            return;
        }
        let mut others = self.other_children();
        let known = others.len();
        let (ended, left) = left_behind::end_all(&mut others);
        if self.earlier_children.try_reserve(others.len() - known).is_ok() {
            self.earlier_children.extend(&others[known..]);
        }
        if (ended, left) != (0, 0) {
            self.log(LogEvent { id: Some(id), pid: None, kind: Kind::GroupEnded { ended, left } });
        }
    }

    /// Returns the children that do not count as left behind by an instance, such as the spare and the cluster helper.
    fn other_children(&self) -> Vec<Pid> {
        let spare = self.spare.as_ref().map(|spare| spare.pid);
        let helper = self.helper.as_ref().and_then(HelperHandle::pid);
        let own = [spare, helper, self.log.writer()].into_iter().flatten();
        heap::gather(own.chain(self.earlier_children.iter().copied()))
    }

    fn find_heir(&mut self) -> Heir {
        if self.log.writer().is_some() && proc::children().is_empty() {
            // Without /proc the supervisor sees only that it has a child, which must not be the writer.
            self.log.make_room();
        }
        let Some(child) = &self.child else { return Heir::None };
        let Some((user, ended)) = child.exited else { return Heir::None };
        let claimant = child.control_page.claimant().map(Pid::from_raw);
        let was_apart = self.instances_are_apart && !child.control_page.is_of_process_1();
        let exited = Exited { user, born: child.born, ended, claimant, was_apart };
        left_behind::find_heir(&exited, &child.control_page, &self.other_children())
    }

    fn finish(&mut self) {
        // So that the exit handlers of the application do not receive them.
        signals::discard_pending();
        if let Some(spare) = self.spare.take().filter(|spare| process::is_alive(spare.pid)) {
            let _ = spare.send(Signal::KILL);
            // In another PID namespace, process 1 cannot end before the spare is reaped (pid_namespaces(7)).
            process::reap_until(spare.pid, clock::now() + SPARE_END_TIMEOUT);
        }
        self.write_log();
        self.log.finish();
        if let Some(helper) = self.helper.take() {
            helper.close();
        }
    }

    fn log(&mut self, event: LogEvent) {
        if self.pending_log.len() == MAX_PENDING_LOG {
            self.write_log();
        }
        self.pending_log.push(event);
    }

    /// Writes the pending log lines, and brings the status page and the service manager up to date.
    fn write_log(&mut self) {
        for event in self.pending_log.drain(..) {
            self.log.write(&event.entry());
            let since_boot = clock::since_boot();
            self.summary.note(event, since_boot);
            self.status_writer.note(event, clock::now(), since_boot);
        }
        let (id, restarts, progress) = (self.machine.id(), self.machine.restarted(), self.progress());
        let last_heartbeat = self.last_heartbeat();
        let instance = self.instance().map(|instance| (id, instance.pid));
        if let Some(service_manager) = &mut self.service_manager {
            let status = self.summary.line(instance, restarts);
            if let Err(error) = service_manager.tell(clock::now(), &News { status, progress, last_heartbeat })
            {
                let errno = error.raw_os_error().unwrap_or(0);
                self.log.write(&LogEvent::of_no_instance(Kind::NotifyFailed { errno }).entry());
            }
        }
        self.update_status();
    }

    /// Returns the instance, or `None` if it has ended.
    fn instance(&self) -> Option<&Child> {
        self.child.as_ref().filter(|child| child.exited.is_none())
    }

    fn progress(&self) -> Progress {
        match (self.machine.activity(), self.instance()) {
            ((Activity::Over, _), _) => Progress::IsOver,
            (_, Some(instance)) => Progress::of(instance.control_page.view().phase),
            (_, None) => Progress::Prepares,
        }
    }

    /// Returns the time of the last heartbeat, or the present time if none is due.
    fn last_heartbeat(&self) -> Option<MonotonicTime> {
        let view = self.instance()?.control_page.view();
        let is_due = self.rules.interval.is_some() && view.phase == Phase::Started;
        if is_due { view.heartbeat } else { Some(clock::now()) }
    }

    fn update_status(&mut self) {
        let (activity, until) = self.machine.activity();
        let instance = self.instance();
        let control_page = instance.and_then(|instance| instance.control_page.file());
        let last = self.summary.last();
        let status = Status {
            activity: Some(activity),
            until_ns: until.map(MonotonicTime::as_ns),
            instance: Some(self.machine.id()),
            pid: instance.map(|instance| instance.pid.as_raw()),
            born_ns: instance.map(|instance| time::ns(instance.born)),
            control_page_fd: control_page.map(|(fd, _)| fd),
            control_page_inode: control_page.map(|(_, inode)| inode),
            end_is_final: Some(self.machine.end_is_final()),
            takes_successor: Some(true),
            restarts: Some(self.machine.restarted()),
            last_at_ns: last.map(|(_, since_boot)| time::ns(since_boot)),
            last: last.as_ref().map(|(event, _)| event as &dyn Display),
            ..Status::default()
        };
        self.status_writer.write(&self.rules, status);
    }

    /// Sends a signal to the instance, with its value. Returns [`Event::Refused`] if the kernel refuses to send it.
    fn forward(&self, received: Received) -> Option<Event> {
        let instance = self.instance()?;
        let sent = match received.value {
            Some(value) => signals::queue(instance.pid, received.signal, value),
            None => instance.send(received.signal),
        };
        // If another thread has reaped the instance, `collect` finds that it has ended.
        let errno = sent.err().filter(|errno| *errno != Errno::ESRCH)?;
        Some(Event::Refused(received.signal, errno as i32))
    }

    fn takes_signals_from(&self) -> Option<MonotonicTime> {
        self.machine.takes_signals_from(&self.instance()?.control_page.view())
    }

    /// Sleeps until a signal arrives, a child ends, the cluster helper has a report, or a deadline is reached.
    fn wait(&self) {
        let now = clock::now();
        let takes_signals_from = self.takes_signals_from();
        let helper = self.helper.as_ref().and_then(HelperHandle::wake_at);
        let service_manager = self.service_manager.as_ref().and_then(|manager| manager.due(now));
        let instance = self.instance();
        let pidfd = instance.and_then(|instance| instance.pidfd.as_ref());
        let look = (instance.is_some() && pidfd.is_none()).then_some(now + NO_PIDFD_PAUSE);
        let wake_at = self.machine.wake_at().into_iter().chain(helper).chain(service_manager).chain(look);
        let wake_at = wake_at.chain(takes_signals_from.filter(|from| *from > now)).min();
        let timeout =
            if self.is_behind { Some(Duration::ZERO) } else { wake_at.map(|at| at.saturating_since(now)) };

        let urgent = self.arrivals.urgent_fd();
        let others = takes_signals_from.filter(|from| *from <= now).map(|_| self.arrivals.others_fd());
        let ending = pidfd.map(AsFd::as_fd);
        let helper = self.helper.as_ref().map(HelperHandle::fd);
        let mut fds =
            [others, ending, helper, None].map(|fd| PollFd::new(fd.unwrap_or(urgent), PollFlags::POLLIN));
        if ppoll(&mut fds, timeout.map(clock::time_spec), None).is_err() {
            // The limit of descriptors (RLIMIT_NOFILE) was lowered below the number that poll(2) is given.
            std::thread::sleep(timeout.unwrap_or(NO_POLL_PAUSE).min(NO_POLL_PAUSE));
        }
    }

    /// Adds events for the signals that have arrived, for the end of the instance, and for the cluster helper's report.
    /// Termination signals come first: the state machine has to know of them before it learns of the end.
    fn collect(&mut self, events: &mut VecDeque<Event>) {
        for received in self.arrivals.urgent().take(BATCH) {
            let is_abort = |manager: &ServiceManager| manager.aborts_by(received, process::parent());
            let is_abort = self.service_manager.as_ref().is_some_and(is_abort);
            events.push_back(if is_abort { Event::Aborted } else { self.signal(received) });
        }
        self.collect_children(events);
        // The kernel keeps these signals for an instance that takes them.
        if self.takes_signals_from().is_some_and(|from| from <= clock::now()) {
            events.extend(self.arrivals.others().take(BATCH).map(|received| self.signal(received)));
        }
        if let Some(helper) = &mut self.helper {
            if let Some(pid) = helper.pid().filter(|&pid| process::is_reaped_by_another(pid)) {
                helper.ended(pid);
            }
            events.push_back(Event::Corosync(helper.report()));
            if let Some(event) = helper.check() {
                self.log(event);
            }
        }
        events.push_back(Event::Tick);
    }

    /// Reaps the children that have ended, and adds events for the instance and the spare. Also notices if another
    /// thread of the application has reaped one of these two.
    fn collect_children(&mut self, events: &mut VecDeque<Event>) {
        let mut count = 0;
        for (pid, user, change) in iter::from_fn(process::next_change).take(BATCH) {
            count += 1;
            if let Some(successor) = self.successor(pid, change) {
                self.apply_silently(Effect::Adopt(successor));
                events.push_back(Event::Replaced(successor));
                continue;
            }
            match (&mut self.child, change) {
                (Some(child), ChildChange::Stopped(signal)) if child.pid == pid => {
                    events.push_back(Event::Stopped(signal));
                }
                (_, ChildChange::Stopped(_)) => {}
                (Some(child), ChildChange::Ended(status)) if child.pid == pid => {
                    child.exited = Some((user, clock::since_boot()));
                    events.push_back(Event::Died(status));
                }
                _ => {
                    self.earlier_children.retain(|&earlier_child| earlier_child != pid);
                    if let Some(helper) = &mut self.helper {
                        helper.ended(pid);
                    }
                }
            }
        }
        self.is_behind = count == BATCH;
        if let Some(child) = &mut self.child {
            if child.exited.is_none() && process::is_reaped_by_another(child.pid) {
                child.exited = Some((0, clock::since_boot()));
                events.push_back(Event::Died(ExitStatus::Unknown));
            }
        }
        if self.spare.as_ref().is_some_and(|spare| process::is_reaped_by_another(spare.pid)) {
            self.spare = None;
            events.push_back(Event::SpareLost);
        }
    }

    /// Returns the supervisor that continues if the process `pid`, which has changed, was one that only waited, see
    /// [`upgrade`].
    fn successor(&self, pid: Pid, change: ChildChange) -> Option<Pid> {
        let killed = ChildChange::Ended(ExitStatus::Killed { signal: Signal::KILL, core: false });
        let is_replaced = change == killed
            && self.is_finalized()
            && self.child.as_ref().is_some_and(|child| child.pid == pid);
        is_replaced.then(|| upgrade::find_successor(&self.other_children()))?
    }

    fn signal(&self, received: Received) -> Event {
        let signal = received.signal;
        // When a terminal hangs up, these two go to the leader of its session alone (tty_io.c of Linux,
        // tty_signal_session_leader()).
        let is_for_leader = [Signal::HUP, Signal::CONT].contains(&signal) && process::leads_session();
        let is_of_terminals = [Signal::CONT, Signal::HUP, Signal::INT, Signal::QUIT, Signal::WINCH]
            .contains(&signal)
            || Signal::JOB_CONTROL.contains(&signal);
        let shared = received.by_kernel
            && is_of_terminals
            && !is_for_leader
            && self.instance().is_some_and(|instance| process::shares_group_with(instance.pid));
        Event::Signal { received, shared }
    }
}
