//! The children of the supervisor that run the program: the instance, and the spare that may become the next one.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::errno::Errno;

use super::machine::{DaemonizedChild, Event, ExitedInstance};
use super::orphans;
use crate::shared::control_page::{self, InstanceSide, Phase, SupervisorSide, View};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::sys::process::{self, ChildSignal, OomScore, ProcessHandle, Subreaper};
use crate::sys::robust_futex::RobustList;
use crate::sys::shared_page::SharedPage;
use crate::sys::wait::{self, ChildChange};
use crate::sys::{clock, proc, signals};

/// The longest wait until a spare, a process forked in advance, has become the instance. That usually takes about 50 µs.
/// After this time the supervisor kills the spare, and forks a new instance.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest time that an exiting supervisor waits for the spare that it has killed. That takes a
/// few milliseconds, unless the kernel holds the spare.
const SPARE_END_TIMEOUT: Duration = Duration::from_millis(100);

/// The time that the child of daemon(3) has to leave the session after its parent has exited.
const SETSID_TIMEOUT: Duration = Duration::from_secs(1);

pub enum ForkResult {
    Parent(Pid),
    Child(InstanceSide),
}

/// A child of the supervisor that runs the program: the instance, or the spare that may become the next one.
pub struct Child {
    pub process: ProcessHandle,
    pub control_page: SupervisorSide,
    /// The start of the instance, as the time since boot. The clock is read shortly before the start.
    pub born: Duration,
    /// The real user id of the process and the time of its exit since boot. `None` while the process lives.
    exited: Option<(u32, Duration)>,
    /// `true` once the pidfd was readable.
    is_zombie: bool,
    /// The exit status of a process that had claimed the place of this one, and failed before it was adopted.
    heir_failure: Option<ExitStatus>,
}

impl Child {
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
    /// The duration of the last fork, until the state machine has it.
    pub fork_time: Option<Duration>,
    /// The processor time of the supervisor up to the last fork.
    processor_time: Duration,
    /// `true` if the instances run in another PID namespace. Their orphans do not become children of the supervisor.
    pub are_apart: bool,
    /// `true` if the program had children before `sam_register`. Without /proc, `left_alone` lacks them.
    had_children: bool,
    /// `true` if process 1 of that namespace was an instance and has exited, so that no other one can follow.
    pub namespace_has_ended: bool,
    pub oom_score: OomScore,
    robust_list: RobustList,
    _reaping: (ChildSignal, Subreaper),
}

impl Children {
    pub fn new() -> nix::Result<Children> {
        let had_children = wait::has_children();
        Ok(Children {
            _reaping: (ChildSignal::reset_to_default()?, Subreaper::become_one()?),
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
            processor_time: clock::processor_time(),
            are_apart: process::children_are_apart(),
            namespace_has_ended: false,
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

    pub fn view(&self) -> View {
        self.instance
            .as_ref()
            .map_or(View::NO_INSTANCE, |instance| instance.control_page.view())
    }

    pub fn prepare_control_page(&mut self) {
        self.next_control_page = self.take_control_page().ok();
    }

    /// Returns an unused page: a memory file that sam-status can read, or anonymous memory if the kernel refuses a file.
    fn take_control_page(&mut self) -> nix::Result<SupervisorSide> {
        if let Some(page) = self.next_control_page.take() {
            return Ok(page);
        }

        let page = SharedPage::in_file(control_page::FILE).or_else(|_| SharedPage::new())?;
        Ok(SupervisorSide::on(page))
    }

    /// Starts the instance `id`: releases the spare if there is one, and forks otherwise.
    pub fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<ForkResult> {
        let warn_number = warn_signal.map_or(0, Signal::number);
        if let Some(last) = &self.instance {
            self.namespace_has_ended |= last.control_page.is_of_process_1();
        }
        if let Some(pid) = self.release_spare(id, warn_number) {
            return Ok(ForkResult::Parent(pid));
        }

        self.kill_spare();
        let control_page = self.take_control_page()?;
        control_page.prepare(warn_number);

        // Before the fork, so that the instance notices a supervisor that is killed right after it.
        control_page.mark_at_exit(&self.robust_list);
        self.fork(control_page, false)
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
        self.fork(control_page, true)
    }

    fn fork(
        &mut self,
        mut control_page: SupervisorSide,
        is_spare: bool,
    ) -> nix::Result<ForkResult> {
        let began = clock::now();
        let born = clock::since_boot();
        self.oom_score.restore();
        // SAFETY: the child takes no lock of another thread before it returns from sam_register: it uses the allocator,
        // which fork(3) keeps usable, and the session, whose lock this thread holds. All signals are blocked.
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

        let took = clock::now().saturating_since(began);
        // The new process may wait for this processor, and the rest of the work here is less urgent.
        std::thread::yield_now();
        // On a busy machine, the supervisor may have waited for a processor for most of that time.
        let used_before = std::mem::replace(&mut self.processor_time, clock::processor_time());
        self.fork_time = Some(took.min(self.processor_time.saturating_sub(used_before)));
        // An instance can free the memory that it has inherited, and the supervisor then has more than the instance.
        self.oom_score.lower();

        let place = if is_spare {
            &mut self.spare
        } else {
            &mut self.instance
        };
        // Keep later instances from writing to it. If the kernel refuses, they inherit a page that they never use.
        let _ = control_page.0.keep_to_this_process();
        *place = Some(Child {
            process: ProcessHandle::open(pid),
            control_page,
            born,
            exited: None,
            is_zombie: false,
            heir_failure: None,
        });

        // A fork handler that locks a robust mutex undoes this.
        if let Some(instance) = &self.instance {
            instance.control_page.mark_at_exit(&self.robust_list);
        }
        Ok(ForkResult::Parent(pid))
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
            process::reap_until(pid, clock::now() + SPARE_END_TIMEOUT);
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

    /// Notes a change that waitid(2) has reported. Returns an event if it is one of the instance.
    pub fn changed(&mut self, pid: Pid, user: u32, change: ChildChange) -> Option<Event> {
        if let (Some(instance), ChildChange::Ended(status)) = (&mut self.instance, change) {
            let is_heir = instance.control_page.heir() == Some(pid.as_raw());
            if is_heir && instance.exited.is_some() && status != ExitStatus::Exited(0) {
                instance.heir_failure = Some(status);
            }
        }

        let instance = self
            .instance
            .as_mut()
            .filter(|instance| instance.process.pid == pid);
        match change {
            ChildChange::Stopped(signal) => instance.map(|_| Event::Stopped(signal)),
            ChildChange::Ended(status) => {
                self.left_alone.retain(|&other| other != pid);
                self.killed_spare.take_if(|spare| *spare == pid);
                instance?.exited = Some((user, clock::since_boot()));
                Some(Event::Died(status))
            }
        }
    }

    /// Returns events for a spare that is gone, and for an instance that another thread of the application has reaped.
    pub fn vanished(&mut self) -> impl Iterator<Item = Event> {
        let died = match self.living().map(|instance| instance.process.pid) {
            Some(pid) if wait::is_reaped_by_another(pid) => {
                self.changed(pid, 0, ChildChange::Ended(ExitStatus::Unknown))
            }
            _ => None,
        };
        let spare = self
            .spare
            .take_if(|spare| wait::is_reaped_by_another(spare.process.pid));
        died.into_iter().chain(spare.map(|_| Event::SpareLost))
    }

    /// Looks among the orphans for the process that continues after daemon(3). `others` are the children that are not orphans.
    pub fn find_daemonized_child(&self, others: &[Pid]) -> DaemonizedChild {
        let Some(Child {
            control_page,
            born,
            exited: Some((user, ended)),
            heir_failure,
            ..
        }) = &self.instance
        else {
            return DaemonizedChild::None;
        };
        if let Some(status) = heir_failure {
            return DaemonizedChild::Failed(*status);
        }
        if self.are_apart && !control_page.is_of_process_1() {
            return DaemonizedChild::OutOfReach;
        }
        if !wait::has_children() {
            return DaemonizedChild::None;
        }

        // After sam_stop, a worker that has merely sent heartbeats is probably about to exit.
        let is_stopped = control_page.view().phase == Phase::Stopped;
        let claimant = if is_stopped {
            control_page.heir()
        } else {
            control_page.claimant()
        };
        let exited = ExitedInstance {
            user: *user,
            ended: *ended,
            claimant: claimant.map(Pid::from_raw),
        };
        let Some(mut orphans) = orphans::list(control_page, *born, others) else {
            return self.choose_without_proc(exited, others);
        };

        // Nor does the supervisor wait long for a worker, which may in turn be waiting for getppid() to return 1.
        if is_stopped && clock::since_boot() > *ended + SETSID_TIMEOUT {
            let may_be_daemon =
                |pid| Some(pid) == exited.claimant || !process::shares_session_with(pid);
            orphans.retain(|orphan| orphan.is_none_or(|orphan| may_be_daemon(orphan.pid)));
        }
        exited.choose(&orphans)
    }

    /// Accepts the claimant after chroot(2), if it must descend from an instance, and if the supervisor has no
    /// privileges that the instance lacked. Otherwise an instance could have it signal a foreign process.
    fn choose_without_proc(&self, exited: ExitedInstance, others: &[Pid]) -> DaemonizedChild {
        let is_trusted =
            !self.had_children && (exited.user == 0 || process::runs_only_as(exited.user));
        if !is_trusted {
            return DaemonizedChild::OutOfReach;
        }

        match exited.claimant {
            Some(pid) if !others.contains(&pid) && wait::is_alive(pid) => {
                DaemonizedChild::Caller(pid)
            }
            // Some child exists, and it is none of ours.
            _ if others.is_empty() => DaemonizedChild::Silent(None),
            _ => DaemonizedChild::OutOfReach,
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
    pub fn others(&self) -> impl Iterator<Item = Pid> {
        let spare = self
            .spare
            .iter()
            .map(|spare| spare.process.pid)
            .chain(self.killed_spare);
        spare.chain(self.left_alone.iter().copied())
    }

    pub fn leave_alone(&mut self, children: &[Pid]) {
        if self.left_alone.try_reserve(children.len()).is_ok() {
            self.left_alone.extend(children);
        }
    }
}
