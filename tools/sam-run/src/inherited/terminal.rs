//! The controlling terminal of the job that the supervisor belongs to.
//!
//! The program has a process group of its own, so that the signals that it sends to its group do
//! not reach the supervisor. Like a shell, the agent puts that group in the foreground.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;

use libsam::engine::signal::Received;
use libsam::engine::terminal::ControllingTerminal;
use nix::sys::signal::{Signal, killpg};
use nix::sys::termios::{SetArg, tcgetattr, tcsetattr};
use nix::unistd::{Pid, getpgrp, getsid, tcgetpgrp, tcsetpgrp};

use crate::sys::process;

/// The controlling terminal, if there is one.
///
/// Callers that change the terminal must have blocked all signals. The kernel would otherwise stop
/// a background process with SIGTTOU, see tcsetpgrp(3).
#[derive(Debug)]
pub struct Terminal {
    file: Option<File>,
    controlling: ControllingTerminal,
    /// The process group of the supervisor, which the shell knows as the job.
    job: Pid,
    /// The terminal attributes at the first start, such as line editing. `None` if the job was in
    /// the background, because the attributes were the shell's own then.
    attributes: Option<libc::termios>,
}

impl Terminal {
    /// Opens the controlling terminal. Must be called in the supervisor.
    pub fn open() -> Terminal {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(libc::O_NOCTTY | libc::O_CLOEXEC)
            .open("/dev/tty")
            .ok();
        let job = getpgrp();

        let attributes = match &file {
            Some(file) if tcgetpgrp(file) == Ok(job) => tcgetattr(file).ok(),
            _ => None,
        };

        Terminal {
            file,
            controlling: ControllingTerminal::current(),
            job,
            attributes: attributes.map(libc::termios::from),
        }
    }

    /// Puts the caller's process group in the foreground, if the job or a group that no longer
    /// exists is there. Returns `true` if it has done so.
    pub fn take_foreground(&self) -> bool {
        let Some((file, foreground)) = self.foreground() else {
            return false;
        };
        if foreground != self.job && !is_empty(foreground) {
            return false;
        }

        tcsetpgrp(file, getpgrp()).is_ok()
    }

    /// Takes the foreground for a new instance of the program, and restores the attributes of the
    /// first start, which an earlier instance may have changed.
    pub fn prepare_for_start(&self) {
        let is_in_foreground = self.take_foreground();
        if !is_in_foreground {
            return;
        }

        if let (Some(file), Some(attributes)) = (&self.file, self.attributes) {
            let _ = tcsetattr(file, SetArg::TCSANOW, &attributes.into());
        }
    }

    /// Puts the job back in the foreground, if the caller's process group or a group that no longer
    /// exists is there.
    pub fn return_foreground(&self) {
        self.return_foreground_from(getpgrp());
    }

    /// Like [`Self::return_foreground`], for `group` instead of the caller's process group.
    pub fn return_foreground_from(&self, group: Pid) {
        let Some((file, foreground)) = self.foreground() else {
            return;
        };

        if foreground == group || is_empty(foreground) {
            let _ = tcsetpgrp(file, self.job);
        }
    }

    /// Stops the job with the signal that has stopped the program. Returns `true` if it has done
    /// so.
    pub fn stop_job(&self, signal: Signal) -> bool {
        // No shell could continue a job that has no terminal, or that contains the session leader.
        if self.file.is_none() || getsid(None) == Ok(self.job) {
            return false;
        }

        // This fails for group 1, which no signal can reach from outside by its id.
        process::signal_group(self.job, signal).is_ok()
    }

    /// Returns `true` if `received` reports that the terminal has hung up.
    pub fn is_hang_up(&self, received: Received) -> bool {
        self.controlling.is_hang_up(received)
    }

    /// Returns the terminal and its foreground process group.
    fn foreground(&self) -> Option<(&File, Pid)> {
        let file = self.file.as_ref()?;
        Some((file, tcgetpgrp(file).ok()?))
    }
}

fn is_empty(group: Pid) -> bool {
    killpg(group, None).is_err()
}
