//! The main process of the program, which is the one whose exit counts.
//!
//! At first it is the agent's child. MAINPID= or the pid file names another one, and daemon(3)
//! leaves one behind.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use libsam::engine::process::{ExitStatus, ProcessHandle, is_alive};
use libsam::engine::procfs::{children, inspect};
use libsam::engine::settings::Settings;
use libsam::engine::signal::{Signal, SignalSet};
use nix::errno::Errno;
use nix::unistd::{Pid, getpgid, getpgrp, getpid, getuid};

use crate::cli::options::NotifyAccess;
use crate::log::Log;
use crate::named::Named;
use crate::state::{self, Hold, Time};
use crate::sys::datagram::Sender;
use crate::sys::process;
use crate::sys::procfs::{self, Origin, Status};

/// How often the agent looks for an exit that neither a pidfd nor SIGCHLD announces.
const EXIT_POLL: Duration = Duration::from_millis(100);

/// The reason for which a notification is ignored.
#[derive(Debug, Clone, Copy)]
pub enum Rejection {
    /// `--notify-access main-only` excludes the sender, as the user has asked.
    NotMain,
    /// Something is wrong with the message or its sender, which this text explains.
    Invalid(&'static str),
}

/// The reason for which another process becomes the main process.
#[derive(Debug, Clone, Copy)]
pub enum Succession<'a> {
    /// MAINPID= has named it. `other_sender` is `None` if the previous main process has sent that.
    MainPid {
        other_sender: Option<&'a Named>,
    },
    PidFile,
    Guess,
}

impl Succession<'_> {
    /// Returns the end of the log line about the new main process.
    pub fn remark(self) -> &'static str {
        match self {
            Succession::MainPid { .. } => "",
            Succession::PidFile => ", as the pid file says",
            Succession::Guess => {
                ", which is a guess. Use --pid-file, or keep the program in the foreground"
            }
        }
    }
}

pub struct MainProcess {
    handle: ProcessHandle,
    /// `None` until the process has exited.
    pub status: Option<ExitStatus>,
    /// The real user id of the process, once the agent has reaped it.
    pub last_uid: Option<u32>,
    /// `true` if the agent has reaped the process, and it was in another session.
    pub had_left_session: bool,
    /// `true` if the process has taken over from the one that sam-run has started.
    is_successor: bool,
    /// The time at which the process was first seen to be dying.
    dying_since: Option<Instant>,
    /// The signals of which the log already says that the kernel has refused to send them.
    logged_refusals: SignalSet,
}

impl MainProcess {
    pub fn new(handle: ProcessHandle) -> MainProcess {
        MainProcess {
            handle,
            status: None,
            last_uid: None,
            had_left_session: false,
            is_successor: false,
            dying_since: None,
            logged_refusals: SignalSet::default(),
        }
    }

    /// Watches `pid`, provided that it is a living descendant of the agent.
    pub fn open_descendant(pid: Pid) -> Option<MainProcess> {
        let main = MainProcess {
            is_successor: true,
            ..MainProcess::new(ProcessHandle::open(pid))
        };

        // Check for an exit last. If the process is still alive then, its pid cannot have been
        // reused while /proc was being read.
        let is_usable = procfs::is_descendant(pid) && !main.has_unhandled_exit();
        is_usable.then_some(main)
    }

    pub fn pid(&self) -> Pid {
        self.handle.pid
    }

    /// Returns the handle, or `None` once the agent has handled the exit.
    pub fn living_handle(&self) -> Option<&ProcessHandle> {
        self.status.is_none().then_some(&self.handle)
    }

    /// Returns the pid, or `None` once the agent has handled the exit.
    pub fn living_pid(&self) -> Option<Pid> {
        self.status.is_none().then_some(self.pid())
    }

    /// Returns `true` if the process is running outside the process group that sam-run has created
    /// for the program.
    pub fn has_left_group(&self) -> bool {
        self.status.is_none() && getpgid(Some(self.pid())).is_ok_and(|group| group != getpgrp())
    }

    /// Returns `true` if the process is a running successor that ignores SIGINT, as one does that a
    /// start script has run with `&`.
    pub fn is_successor_deaf_to_sigint(&self) -> bool {
        let status = self.living_pid().and_then(Status::of);
        self.is_successor && status.is_some_and(|status| status.ignores(Signal::INT))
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
        if self.status.is_some() {
            return false;
        }
        match &self.handle.pidfd {
            Some(pidfd) => process::has_exited(pidfd),
            None => procfs::has_exited(self.pid()),
        }
    }

    pub fn is_running(&self) -> bool {
        self.status.is_none() && !self.has_unhandled_exit()
    }

    /// Returns the time at which to call [`Self::has_unhandled_exit`], if nothing would wake the
    /// agent when the process exits.
    pub fn next_poll(&self, now: Time) -> Option<Time> {
        let is_unwatched =
            self.status.is_none() && self.handle.pidfd.is_none() && !process::is_child(self.pid());
        is_unwatched.then_some(now + EXIT_POLL)
    }

    /// Sends a signal, and logs the first refusal of each. The supervisor cannot do that, because
    /// it signals only the guard.
    pub fn send(&mut self, signal: Signal, log: &mut Log) {
        // After the exit, the pid may belong to another process.
        let Some(pid) = self.living_pid() else {
            return;
        };

        let result = self.handle.send(signal);
        if result == Err(Errno::EPERM) && !self.logged_refusals.contains(signal) {
            self.logged_refusals.insert(signal);
            log.warn(format_args!(
                "program (pid {pid}) cannot be sent {signal}: Operation not permitted (sam-run \
                 needs CAP_KILL to signal another user), the signal is lost"
            ));
        }
    }

    /// Lets the next refusal of `signal` be logged again.
    pub fn forget_refusal(&mut self, signal: Signal) {
        self.logged_refusals.remove(signal);
    }

    /// Lets the next refusal of each signal be logged again.
    pub fn forget_refusals(&mut self) {
        self.logged_refusals = SignalSet::default();
    }

    /// Returns what keeps the process from running, if anything.
    pub fn hold(&mut self, settings: &Settings) -> Option<Hold> {
        if self.status.is_some() {
            return None;
        }

        let inspection = inspect(self.pid());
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

    /// Returns `true` if a message of `sender` is the process's own.
    pub fn is_sender(&self, sender: Sender) -> bool {
        let pid = Pid::from_raw(sender.pid);
        // systemd-notify(1) sends in the name of its parent if it has the privilege to do so.
        pid == self.pid() || pid == getpid()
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
    ) -> Result<(), Rejection> {
        let pid = Pid::from_raw(sender.pid);
        let accepts_all = access == NotifyAccess::All;
        if self.is_sender(sender) || (accepts_all && is_secret) {
            return Ok(());
        }
        if access == NotifyAccess::MainOnly {
            return Err(Rejection::NotMain);
        }

        let is_descendant = procfs::is_descendant(pid);
        let may_belong_to_program = is_descendant || process::is_gone(pid);
        if !may_belong_to_program {
            return Err(Rejection::Invalid(
                "the sender is not part of the supervised program",
            ));
        }

        let is_same_user = self.real_uid() == sender.uid;
        if is_same_user || (accepts_all && is_descendant) {
            return Ok(());
        }
        Err(Rejection::Invalid(
            "its sender runs as another user than the main process. --notify-access all \
             accepts such messages",
        ))
    }

    /// Returns the real user id of the process. If /proc hides that, returns the id of sam-run,
    /// whose user could just as well signal the supervisor.
    fn real_uid(&self) -> u32 {
        let uid = match self.status {
            Some(_) => self.last_uid,
            None => Status::of(self.pid()).and_then(|status| status.real_uid()),
        };
        uid.unwrap_or_else(|| getuid().as_raw())
    }
}

/// Returns the children of the agent that may be the daemon of a main process called `name`, which
/// has exited at `exited_at`.
pub fn possible_daemons(name: &str, exited_at: Time) -> Vec<Pid> {
    let is_candidate = |&pid: &Pid| {
        let is_namesake = is_alive(pid) && procfs::name_of(pid).as_deref() == Some(name);
        // A process whose origin is unknown is in the middle of execve(2).
        is_namesake && Origin::of(pid).is_none_or(|origin| state::may_be_daemon(origin, exited_at))
    };
    children().into_iter().filter(is_candidate).collect()
}

/// Returns `true` if there are [`possible_daemons`].
///
/// Looks twice, because the middle process of a double fork may exit after it has been listed. Its
/// child appears only in the next list.
pub fn has_possible_daemon(name: &str, exited_at: Time) -> bool {
    (0..2).any(|_| !possible_daemons(name, exited_at).is_empty())
}
