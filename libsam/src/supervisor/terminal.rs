//! Recognises the SIGHUP that a program gets when its terminal hangs up, for example because an ssh
//! connection has dropped. A program that dies of it is not restarted.

use crate::signal::{Pid, Received, Signal};
use crate::sys::{proc, process, signals, terminal};

/// What a process knew about its controlling terminal when supervision began.
///
/// It holds no descriptor, which would keep the terminal open after the program has let go of it.
#[derive(Debug, Clone, Copy)]
pub struct ControllingTerminal {
    /// `None` if /proc did not show whether there was a terminal.
    existed: Option<bool>,
    /// `true` if SIGHUP was ignored, as under nohup(1). The user then wants the program to outlive
    /// the terminal, even one that restores the default action, as Node.js does.
    was_ignored: bool,
    /// The process that started the program, such as a shell or sudo(8).
    parent: Option<Pid>,
}

impl ControllingTerminal {
    /// Records the terminal and the parent of the calling process.
    pub fn current() -> ControllingTerminal {
        ControllingTerminal {
            existed: proc::has_terminal(),
            was_ignored: signals::is_ignored(Signal::HUP),
            parent: process::parent(),
        }
    }

    /// Returns `true` if the program depends on a terminal, and the caller's session has lost it.
    pub fn is_gone(&self) -> bool {
        if self.was_ignored || self.existed == Some(false) {
            return false;
        }

        match (self.existed, proc::has_terminal()) {
            (Some(_), Some(has_terminal)) => !has_terminal,
            // There is no /proc, as after chroot(2).
            _ => terminal::standard_stream_has_hung_up(),
        }
    }

    /// Returns `true` if `received` reports that the terminal has hung up.
    ///
    /// The kernel signals the session leader, and the foreground process group when that leader
    /// exits. A shell also passes the signal on to its jobs.
    pub fn is_hang_up(&self, received: Received) -> bool {
        if received.signal != Signal::HUP || !self.is_gone() {
            return false;
        }

        received.by_kernel
            || received.is_from(self.parent)
            || received.is_from(process::session_leader())
    }
}
