//! Forks instances and spares, and makes a spare the instance.

use std::time::Duration;

use super::{Child, Children, ForkResult};
use crate::shared::control_page::{self, SupervisorSide};
use crate::signal::{Pid, Signal};
use crate::sys::shared_page::SharedPage;
use crate::sys::{clock, process, wait};

/// The longest wait for a spare to become the instance, which usually takes about 50 µs. After this
/// time the supervisor kills the spare and forks a new instance.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(100);

/// What a forked process is for.
enum Role {
    Instance,
    Spare,
}

impl Children {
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
}
