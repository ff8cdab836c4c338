//! The main process of the program, which is the one whose exit counts.
//!
//! At first it is the agent's child. MAINPID= names another one, and daemon(3) leaves one behind.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use libsam::engine::process::{ExitStatus, ProcessHandle, is_alive};
use libsam::engine::procfs;
use libsam::engine::settings::Settings;
use libsam::engine::signal::Signal;
use nix::unistd::{Pid, getpid};

use crate::cli::options::NotifyAccess;
use crate::state::Hold;
use crate::sys::datagram::Sender;
use crate::sys::process;

pub struct MainProcess {
    handle: ProcessHandle,
    /// `None` until the process has exited.
    pub status: Option<ExitStatus>,
    /// The time at which the process was first seen to be dying.
    dying_since: Option<Instant>,
}

impl MainProcess {
    pub fn new(handle: ProcessHandle) -> MainProcess {
        MainProcess {
            handle,
            status: None,
            dying_since: None,
        }
    }

    pub fn pid(&self) -> Pid {
        self.handle.pid
    }

    /// Returns a descriptor that becomes readable when the process exits. Returns `None` once the
    /// agent has handled the exit.
    pub fn pidfd(&self) -> Option<BorrowedFd<'_>> {
        if self.status.is_some() {
            return None;
        }
        self.handle.pidfd.as_ref().map(AsFd::as_fd)
    }

    /// Returns `true` if the process has exited and the agent has not handled that yet.
    pub fn has_unhandled_exit(&self) -> bool {
        self.pidfd()
            .is_some_and(|pidfd| process::wait_for_input([pidfd], Some(Duration::ZERO)))
    }

    pub fn send(&self, signal: Signal) {
        // After the exit, the pid may belong to another process.
        if self.status.is_none() {
            let _ = self.handle.send(signal);
        }
    }

    /// Returns what keeps the process from running, if anything.
    pub fn hold(&mut self, settings: &Settings) -> Option<Hold> {
        if self.status.is_some() {
            return None;
        }

        let inspection = procfs::inspect(self.pid());
        if settings.debug_hold && inspection.traced {
            return Some(Hold::Debugger);
        }

        // Otherwise only a dying process is held, and only for SAM_CORE_GRACE.
        inspection.dying?;
        let dying_since = self.dying_since.get_or_insert_with(Instant::now);
        if dying_since.elapsed() >= settings.core_grace() {
            None
        } else if inspection.is_dumping {
            Some(Hold::CoreDump)
        } else {
            Some(Hold::Exiting)
        }
    }

    /// Checks that `sender` may send notifications. `is_secret` is `true` if only the program knows
    /// the name of the socket.
    ///
    /// A worker that has dropped its privileges must not speak for a privileged main process. If
    /// the sender has already exited, as systemd-notify(1) does at once, only its uid is checked.
    ///
    /// # Errors
    /// The reason for ignoring the notification.
    pub fn check_sender(
        &self,
        sender: Sender,
        access: NotifyAccess,
        is_secret: bool,
    ) -> Result<(), &'static str> {
        let pid = Pid::from_raw(sender.pid);
        let accepts_all = access == NotifyAccess::All;
        if pid == self.pid() || (accepts_all && is_secret) {
            return Ok(());
        }

        let is_descendant = process::descends_from(pid, getpid());
        let may_belong_to_program = is_descendant || process::is_gone(pid);
        if !may_belong_to_program {
            return Err("the sender is not part of the supervised program");
        }

        let is_same_user = process::real_uid(self.pid()) == Some(sender.uid);
        if is_same_user || (accepts_all && is_descendant) {
            return Ok(());
        }
        Err(
            "its sender runs as another user than the main process. --notify-access all \
             accepts such messages",
        )
    }
}

/// Returns the living children of the agent that have this name.
pub fn children_named(name: &str) -> Vec<Pid> {
    let mut children = procfs::children();
    children.retain(|&pid| is_alive(pid) && process::name_of(pid).as_deref() == Some(name));
    children
}
