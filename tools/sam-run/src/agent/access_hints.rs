//! The log's hints at `--notify-access main-only`. Nothing here affects supervision.
//!
//! A server or a container engine that the program starts inherits NOTIFY_SOCKET, and its messages
//! can end the program. The agent cannot tell it from a server behind a launcher, which needs those
//! messages. So a hint comes only when the program ends, and leaves the decision to the user.

use nix::unistd::Pid;

use super::main_process::{MainProcess, Succession};
use crate::named::Named;

const REMEDY: &str = "was only a helper of the program, use --notify-access main-only";

/// What processes other than the main one have sent.
#[derive(Default)]
pub struct AccessHints {
    /// The process that has announced the current shutdown, unless the main process has done so too.
    stopping_sender: Option<Named>,
    takeover: Option<Takeover>,
}

/// A change of the main process that goes back to the MAINPID= of another process.
struct Takeover {
    sender: Named,
    main: Named,
    /// The earliest and the latest main process that were displaced. Each holds a pidfd, and a
    /// program may run any number of containers, so those in between are dropped.
    displaced: Vec<MainProcess>,
}

impl AccessHints {
    /// Records STOPPING=1. `other_sender` is `None` if the main process has sent it.
    pub fn note_stopping(&mut self, other_sender: Option<&Named>, is_already_stopping: bool) {
        if other_sender.is_none() || !is_already_stopping {
            self.stopping_sender = other_sender.cloned();
        }
    }

    /// Records that `main` has replaced `previous`.
    pub fn note_new_main(&mut self, main: Named, previous: MainProcess, cause: Succession) {
        let (mut sender, mut displaced) = match self.takeover.take() {
            Some(earlier) => (Some(earlier.sender), earlier.displaced),
            None => (None, Vec::new()),
        };
        displaced.retain(MainProcess::is_running);

        let is_role_returned = displaced
            .first()
            .is_some_and(|first| first.pid() == main.pid);
        if is_role_returned {
            return;
        }

        if let Succession::MainPid {
            other_sender: Some(other),
        } = cause
        {
            sender = Some(other.clone());
            displaced.truncate(1);
            displaced.push(previous);
        }
        self.takeover = sender.map(|sender| Takeover {
            sender,
            main,
            displaced,
        });
    }

    /// Returns the hint for a kill of `main` after STOPPING=1, but only once.
    pub fn take_kill_hint(&mut self, main: Pid) -> Option<String> {
        let sender = self.stopping_sender.take()?;
        if sender.pid == main {
            return None;
        }

        Some(format!(
            "STOPPING=1 came from {sender}, not from the main process {}. If pid {} {REMEDY}",
            Named::new(main),
            sender.pid
        ))
    }

    /// Returns the hint for the exit of the main process, if a process that it has displaced is
    /// still running.
    pub fn exit_hint(&self) -> Option<String> {
        let Takeover {
            sender,
            main,
            displaced,
        } = self.takeover.as_ref()?;
        let running = displaced.iter().find(|process| process.is_running())?;

        let message = if sender.pid == main.pid {
            "its own MAINPID=".to_owned()
        } else {
            format!("MAINPID= from {sender}")
        };
        Some(format!(
            "{main} has exited, and {message} had made it the main process instead of {}, which \
             is still running. If pid {} {REMEDY}",
            Named::new(running.pid()),
            main.pid
        ))
    }
}
