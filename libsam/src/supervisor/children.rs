//! The children of the supervisor that run the program: the instance, and the spare that may become
//! the next one.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::errno::Errno;

use super::finalize_socket::FinalizeSocket;
use super::machine::{DaemonizedChild, Event, ExitedInstance};
use super::orphans;
use crate::shared::control_page::{self, InstanceSide, Phase, SupervisorSide, View};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::sys::proc::ChildInfo;
use crate::sys::process::{self, ChildSignal, OomScore, ProcessHandle, Subreaper};
use crate::sys::robust_futex::RobustList;
use crate::sys::shared_page::SharedPage;
use crate::sys::wait::{self, ChildChange};
use crate::sys::{clock, proc, signals};
use crate::wrapper::DAEMON_GRACE;

/// The longest wait for a spare to become the instance, which usually takes about 50 µs. After this
/// time the supervisor kills the spare and forks a new instance.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for a killed spare to exit. That takes a few milliseconds, unless the spare is
/// stuck in the kernel.
const SPARE_EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The two ways in which a fork returns.
pub enum ForkResult {
    /// In the supervisor, with the pid of the new process.
    Parent(Pid),
    /// In the new process, with its control page.
    Child(InstanceSide),
}

/// What a forked process is for.
enum Role {
    Instance,
    Spare,
}

/// What the supervisor remembers about the exit of a process.
#[derive(Clone, Copy)]
struct ExitRecord {
    /// The real user ID of the process.
    user: u32,
    /// The time since boot.
    at: Duration,
}

/// A child of the supervisor that runs the program: the instance, or the spare that may become the
/// next one.
pub struct Child {
    pub process: ProcessHandle,
    pub control_page: SupervisorSide,
    /// When the instance was started, as a time since boot. The clock is read just before the
    /// start.
    pub born: Duration,
    /// `None` until the process has been reaped.
    exited: Option<ExitRecord>,
    /// `true` once the pidfd was readable.
    is_zombie: bool,
    /// The exit status of a process that had claimed the place of this one, and failed before it
    /// was adopted.
    heir_failure: Option<ExitStatus>,
}

impl Child {
    fn new(pid: Pid, control_page: SupervisorSide, born: Duration) -> Child {
        Child {
            process: ProcessHandle::open(pid),
            control_page,
            born,
            exited: None,
            is_zombie: false,
            heir_failure: None,
        }
    }

    /// Returns a descriptor that becomes readable when the process exits. `None` if it has already:
    /// a traced process cannot be reaped before its debugger lets go, so polling would spin.
    pub fn exit_notifier(&self) -> Option<BorrowedFd<'_>> {
        if self.is_zombie {
            return None;
        }
        self.process.pidfd.as_ref().map(AsFd::as_fd)
    }
}

pub struct Children {
    /// The latest instance, even if it has exited.
    pub instance: Option<Child>,
    pub spare: Option<Child>,
    killed_spare: Option<Pid>,
    /// The children that the program had before `sam_register`, and those that could not be killed.
    left_alone: Vec<Pid>,
    /// The control page for the next instance, made in advance because memory may be short later.
    next_control_page: Option<SupervisorSide>,
    /// The duration of the last fork, until the event loop passes it to the state machine.
    pub fork_time: Option<Duration>,
    /// The CPU time that the supervisor had used by the end of the last fork.
    cpu_time: Duration,
    /// `true` if the instances run in another PID namespace. Their orphans do not become children
    /// of the supervisor.
    pub in_other_pid_namespace: bool,
    /// `true` if the program had children before `sam_register`. Without /proc, `left_alone` lacks
    /// them.
    had_children: bool,
    /// `true` if an instance was PID 1 of that namespace and has exited, so that no process can be
    /// created there any more.
    pub namespace_init_has_exited: bool,
    pub oom_score: OomScore,
    robust_list: RobustList,
    // These two restore the application's settings when they are dropped.
    _child_signal: ChildSignal,
    _subreaper: Subreaper,
}

impl Children {
    pub fn new() -> nix::Result<Children> {
        let had_children = wait::has_children();
        Ok(Children {
            _child_signal: ChildSignal::reset_to_default()?,
            _subreaper: Subreaper::enable()?,
            instance: None,
            spare: None,
            killed_spare: None,
            had_children,
            left_alone: if had_children {
                proc::children()
            } else {
                Vec::new()
            },
            next_control_page: None,
            fork_time: None,
            cpu_time: clock::thread_cpu_time(),
            in_other_pid_namespace: process::children_have_another_pid_namespace(),
            namespace_init_has_exited: false,
            oom_score: OomScore::current(),
            robust_list: RobustList::current(),
        })
    }

    /// Returns the instance, unless it has exited.
    pub fn living(&self) -> Option<&Child> {
        self.instance
            .as_ref()
            .filter(|instance| instance.exited.is_none())
    }

    /// Reads the control page of the latest instance, even if it has exited.
    pub fn view(&self) -> View {
        self.instance
            .as_ref()
            .map_or(View::NO_INSTANCE, |instance| instance.control_page.view())
    }

    /// Allocates the next control page in advance, unless that has been done.
    pub fn prepare_control_page(&mut self) {
        self.next_control_page = self.take_control_page().ok();
    }

    /// Returns an unused control page. It is a memfd that sam-status can read, or anonymous memory
    /// if the kernel refuses a memfd.
    fn take_control_page(&mut self) -> nix::Result<SupervisorSide> {
        if let Some(page) = self.next_control_page.take() {
            return Ok(page);
        }

        let page = SharedPage::in_memfd(control_page::FILE).or_else(|_| SharedPage::new())?;
        Ok(SupervisorSide::new(page))
    }

    /// Starts the instance `id`: releases the spare if there is one, and forks otherwise.
    pub fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<ForkResult> {
        let warn_number = warn_signal.map_or(0, Signal::number);
        if let Some(last) = &self.instance {
            self.namespace_init_has_exited |= last.control_page.instance_is_pid_1();
        }
        if let Some(pid) = self.release_spare(id, warn_number) {
            return Ok(ForkResult::Parent(pid));
        }

        self.kill_spare();
        let control_page = self.take_control_page()?;
        control_page.prepare(warn_number);

        // This precedes the fork, so that the instance notices even a supervisor that is killed
        // right after it.
        control_page.mark_at_exit(&self.robust_list);
        self.fork(control_page, Role::Instance)
    }

    /// Makes the spare the instance `id`. Returns `None` if there is none, or it does not respond.
    fn release_spare(&mut self, id: u32, warn_number: i32) -> Option<Pid> {
        let spare = self.spare.as_mut()?;
        let pid = spare.process.pid;
        if !wait::is_alive(pid) {
            return None;
        }

        spare.born = clock::since_boot();
        spare.control_page.prepare(warn_number);
        spare.control_page.mark_at_exit(&self.robust_list);
        spare.control_page.release(id);
        if !spare.control_page.wait_for_takeover(TAKEOVER_TIMEOUT) {
            return None;
        }

        self.instance = self.spare.take();
        Some(pid)
    }

    pub fn fork_spare(&mut self) -> nix::Result<ForkResult> {
        let control_page = self.take_control_page()?;
        self.fork(control_page, Role::Spare)
    }

    /// Forks a process that uses `control_page`, and records it as the instance or the spare.
    fn fork(&mut self, mut control_page: SupervisorSide, role: Role) -> nix::Result<ForkResult> {
        let began = clock::now();
        let born = clock::since_boot();

        // The child must inherit the application's own OOM score.
        self.oom_score.restore();
        // SAFETY: the child takes no lock of another thread before it returns from sam_register: it
        // uses the allocator, which fork(3) keeps usable, and the session, whose lock this thread
        // holds. All signals are blocked.
        #[allow(unsafe_code)]
        let forked = unsafe { process::fork() };
        let pid = match forked {
            Ok(Some(pid)) => pid,
            Ok(None) => return Ok(ForkResult::Child(control_page.into_instance_side())),
            Err(errno) => {
                self.oom_score.lower();
                return Err(errno);
            }
        };
        let elapsed = clock::now().saturating_since(began);

        // The new process may be waiting for this CPU, and the remaining work here is less urgent.
        std::thread::yield_now();
        self.record_fork_time(elapsed);

        // An instance may free the memory that it has inherited, which would make the supervisor
        // the larger target for the OOM killer.
        self.oom_score.lower();

        // Keep later instances from writing to this page. If the kernel refuses, they inherit a
        // page that they never use.
        // SAFETY: a new instance or spare leaves the event loop at once, and only drops `Children`.
        // The helpers never use it.
        #[allow(unsafe_code)]
        let _ = unsafe { control_page.0.exclude_from_forks() };
        let child = Child::new(pid, control_page, born);
        match role {
            Role::Instance => self.instance = Some(child),
            Role::Spare => self.spare = Some(child),
        }

        // Renew the robust futex, which a fork handler displaces if it locks a robust mutex.
        if let Some(instance) = &self.instance {
            instance.control_page.mark_at_exit(&self.robust_list);
        }
        Ok(ForkResult::Parent(pid))
    }

    /// Records the duration of a fork, but no more than the CPU time used since the previous one.
    /// On a busy host, the supervisor may have spent most of `elapsed` waiting for a CPU.
    fn record_fork_time(&mut self, elapsed: Duration) {
        let cpu_time = clock::thread_cpu_time();
        let used = cpu_time.saturating_sub(self.cpu_time);
        self.cpu_time = cpu_time;
        self.fork_time = Some(elapsed.min(used));
    }

    pub fn kill_spare(&mut self) {
        let Some(spare) = self.spare.take() else {
            return;
        };

        // If another thread of the application has reaped the spare, its pid may have been reused.
        if wait::is_alive(spare.process.pid) {
            let _ = spare.process.send(Signal::KILL);
            self.killed_spare = Some(spare.process.pid);
        }
    }

    pub fn reap_killed_spare(&mut self) {
        if let Some(pid) = self.killed_spare.take() {
            process::reap_until(pid, clock::now() + SPARE_EXIT_TIMEOUT);
        }
    }

    /// Sends a signal to the instance, with its value. An instance that has exited is not an error.
    pub fn forward(&self, received: Received) -> nix::Result<()> {
        let Some(instance) = self.living() else {
            return Ok(());
        };

        let result = match received.value {
            Some(value) => signals::queue(instance.process.pid, received.signal, value),
            None => instance.process.send(received.signal),
        };
        match result {
            Err(Errno::ESRCH) => Ok(()),
            result => result,
        }
    }

    /// Notes that the pidfd of the instance is readable.
    pub fn note_zombie(&mut self) {
        if let Some(instance) = &mut self.instance {
            instance.is_zombie = true;
        }
    }

    /// Records a change that waitid(2) has reported. Returns an event if it concerns the instance.
    pub fn note_change(&mut self, pid: Pid, user: u32, change: ChildChange) -> Option<Event> {
        match change {
            ChildChange::Stopped(signal) => {
                let is_instance = self.instance.as_ref()?.process.pid == pid;
                is_instance.then_some(Event::Stopped(signal))
            }
            ChildChange::Exited(status) => self.note_exit(pid, user, status),
        }
    }

    /// Records the exit of the child `pid`. Returns an event if that child was the instance.
    fn note_exit(&mut self, pid: Pid, user: u32, status: ExitStatus) -> Option<Event> {
        self.left_alone.retain(|&other| other != pid);
        if self.killed_spare == Some(pid) {
            self.killed_spare = None;
        }

        // The heir is a process that has claimed the place of the instance, as after daemon(3).
        let instance = self.instance.as_mut()?;
        let is_heir = instance.control_page.heir() == Some(pid.as_raw());
        if is_heir && instance.exited.is_some() && status != ExitStatus::Exited(0) {
            instance.heir_failure = Some(status);
        }

        if instance.process.pid != pid {
            return None;
        }
        let at = clock::since_boot();
        instance.exited = Some(ExitRecord { user, at });
        Some(Event::Died(status))
    }

    /// Returns events for an instance that another thread of the application has reaped, and for a
    /// spare that has been reaped by anyone.
    pub fn reaped_by_others(&mut self) -> impl Iterator<Item = Event> {
        let instance_event = match self.living().map(|instance| instance.process.pid) {
            Some(pid) if wait::is_reaped_by_another(pid) => {
                // Only the search after an exit with 0 needs the user ID, which is not known here.
                let unknown_user = 0;
                self.note_exit(pid, unknown_user, ExitStatus::Unknown)
            }
            _ => None,
        };

        let is_reaped = |spare: &mut Child| wait::is_reaped_by_another(spare.process.pid);
        let lost_spare = self.spare.take_if(is_reaped);
        let spare_event = lost_spare.map(|_| Event::SpareLost);

        instance_event.into_iter().chain(spare_event)
    }

    /// Looks among the orphans for the process that continues after daemon(3). `known_children` are
    /// those that are not orphans, such as the spare.
    pub fn find_daemonized_child(
        &mut self,
        socket: &mut FinalizeSocket,
        known_children: &[Pid],
    ) -> DaemonizedChild {
        let Some(instance) = &self.instance else {
            return DaemonizedChild::None;
        };
        let Some(exit) = instance.exited else {
            return DaemonizedChild::None;
        };
        let page = &instance.control_page;

        if let Some(status) = instance.heir_failure {
            return DaemonizedChild::Failed(status);
        }
        if self.in_other_pid_namespace && !page.instance_is_pid_1() {
            return DaemonizedChild::OutOfReach;
        }
        if !wait::has_children() {
            return DaemonizedChild::None;
        }

        // After sam_stop, a process that has only sent heartbeats is probably a worker that is
        // about to exit, so only the stronger claim of an heir counts.
        let phase = page.view().phase;
        let is_stopped = phase == Phase::Stopped;
        let claimant = if is_stopped {
            page.heir()
        } else {
            page.claimant()
        };
        let is_grace_over = clock::since_boot() > exit.at + DAEMON_GRACE;
        let exited = ExitedInstance {
            user: exit.user,
            exited_at: exit.at,
            claimant: claimant.map(Pid::from_raw),
            expects_start: phase != Phase::Started && !is_grace_over,
        };
        let waker = socket.waker_of_instance();
        let Some(mut orphans) = orphans::list(page, instance.born, waker, known_children) else {
            return self.choose_without_proc(exited, known_children);
        };

        let has_caller = matches!(exited.choose(&orphans), DaemonizedChild::Caller(_));
        if !has_caller && orphans::hide_descriptors(&orphans) {
            self.ask_socket_about(&mut orphans, socket);
        }

        // Do not wait long for such a worker, which may itself be waiting for getppid() to return
        // 1. A daemon has left the session by now.
        if is_stopped && is_grace_over {
            let may_be_daemon =
                |pid| Some(pid) == exited.claimant || !process::shares_session_with(pid);
            orphans.retain(|orphan| orphan.is_none_or(|orphan| may_be_daemon(orphan.pid)));
        }
        exited.choose(&orphans)
    }

    /// Finds out from `socket` whether the `orphans` still have the library's descriptor. The spare
    /// has it too, so the answer has to wait until the spare is gone.
    fn ask_socket_about(&mut self, orphans: &mut [Option<ChildInfo>], socket: &mut FinalizeSocket) {
        let is_newly_retired = socket.retire();
        if is_newly_retired {
            self.kill_spare();
        }

        let is_closed_everywhere = socket.is_closed_everywhere();
        if is_closed_everywhere || self.killed_spare.is_none() {
            orphans::infer_descriptors(orphans, is_closed_everywhere);
        }
    }

    /// Chooses the daemonized child when /proc is unavailable, as after chroot(2). `known_children`
    /// are those that are not orphans, such as the spare.
    fn choose_without_proc(
        &self,
        exited: ExitedInstance,
        known_children: &[Pid],
    ) -> DaemonizedChild {
        // The instance may name any pid as the claimant. It must not be able to make the supervisor
        // signal a process that descends from a child from before `sam_register`, or one that the
        // instance had no permission to signal itself.
        let may_have_unrelated_orphans = self.had_children;
        let was_root = exited.user == 0;
        let had_same_privileges = was_root || process::runs_only_as(exited.user);
        if may_have_unrelated_orphans || !had_same_privileges {
            return DaemonizedChild::OutOfReach;
        }

        if let Some(pid) = exited.claimant {
            let is_living_orphan = !known_children.contains(&pid) && wait::is_alive(pid);
            if is_living_orphan {
                return DaemonizedChild::Caller(pid);
            }
        }

        if known_children.is_empty() {
            // The caller has found that there is a child, which can only be an orphan.
            DaemonizedChild::Silent(None)
        } else {
            DaemonizedChild::OutOfReach
        }
    }

    /// Watches `pid` in the place of the instance.
    pub fn adopt(&mut self, pid: Pid) {
        if let Some(instance) = &mut self.instance {
            instance.control_page.set_adopted(pid.as_raw());
            instance.process = ProcessHandle::open(pid);
            instance.exited = None;
            instance.is_zombie = false;
        }
    }

    /// Returns the spare, and the children that the supervisor leaves alone.
    pub fn spares_and_left_alone(&self) -> impl Iterator<Item = Pid> {
        let spare = self.spare.as_ref().map(|spare| spare.process.pid);
        let spares = spare.into_iter().chain(self.killed_spare);
        spares.chain(self.left_alone.iter().copied())
    }

    /// Exempts `children` from being adopted or killed as orphans, if there is memory to remember
    /// them.
    pub fn leave_alone(&mut self, children: &[Pid]) {
        if self.left_alone.try_reserve(children.len()).is_ok() {
            self.left_alone.extend(children);
        }
    }
}
