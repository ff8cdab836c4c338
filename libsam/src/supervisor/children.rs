//! The children of the supervisor that run the program: the instance, and the spare that may become
//! the next one.

mod daemon_search;
mod exits;
mod launch;
mod main_process;

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::errno::Errno;

use crate::shared::control_page::{InstanceSide, SupervisorSide, View};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::sys::process::{self, ChildSignal, OomScore, ProcessHandle, Subreaper};
use crate::sys::robust_futex::RobustList;
use crate::sys::{clock, proc, reap, signals, wait};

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
    /// `true` once the process was seen outside the supervisor's session.
    has_left_session: bool,
    /// The exit status of a process that had claimed the place of this one, and failed before it
    /// was adopted.
    heir_failure: Option<ExitStatus>,
    /// The main process of a wrapped program whose leftovers are kept.
    main_process: Option<ProcessHandle>,
}

impl Child {
    fn new(pid: Pid, control_page: SupervisorSide, born: Duration) -> Child {
        Child {
            process: ProcessHandle::open(pid),
            control_page,
            born,
            exited: None,
            is_zombie: false,
            has_left_session: false,
            heir_failure: None,
            main_process: None,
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

    /// Returns `true` if the process is in the supervisor's session. The kernel forgets that when a
    /// process is reaped, so from then on it counts as a member unless it was seen to have left.
    pub fn is_in_session(&self) -> bool {
        match self.exited {
            None => process::shares_session_with(self.process.pid),
            Some(_) => !self.has_left_session,
        }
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
            reap::wait_until(pid, clock::now() + SPARE_EXIT_TIMEOUT);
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

    /// Remembers whether the instance has left the supervisor's session, for after its exit.
    pub fn note_session(&mut self) {
        if let Some(instance) = &mut self.instance {
            instance.has_left_session = !instance.is_in_session();
        }
    }

    /// Watches `pid` in the place of the instance.
    pub fn adopt(&mut self, pid: Pid) {
        if let Some(instance) = &mut self.instance {
            instance.control_page.set_adopted(pid.as_raw());
            instance.process = ProcessHandle::open(pid);
            instance.exited = None;
            instance.is_zombie = false;
            instance.has_left_session = false;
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
