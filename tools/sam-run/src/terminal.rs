//! The terminal of the job that the supervisor belongs to. The program has a process group of its own, so that its
//! signals to its group do not reach the supervisor. As a shell does, the agent puts that group in the foreground.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;

use nix::sys::signal::{Signal, killpg};
use nix::sys::termios::{SetArg, tcgetattr, tcsetattr};
use nix::unistd::{Pid, getpgrp, getsid, tcgetpgrp, tcsetpgrp};

/// A terminal, and the process group of the supervisor. All signals are blocked while it is used, because the kernel would
/// stop a process of the background that changes the foreground.
#[derive(Debug)]
pub struct Terminal {
    file: Option<File>,
    job: Pid,
    /// The modes at the first start, such as whether lines can be edited. `None` if the job was in the background: a shell
    /// has modes of its own then.
    modes: Option<libc::termios>,
}

impl Terminal {
    /// Opens the terminal of this process, if it has one. To be called in the supervisor.
    pub fn open() -> Terminal {
        let flags = libc::O_NOCTTY | libc::O_CLOEXEC;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(flags)
            .open("/dev/tty");
        let terminal = Terminal {
            file: file.ok(),
            job: getpgrp(),
            modes: None,
        };
        let foreground = terminal
            .foreground()
            .filter(|(_, front)| *front == terminal.job);
        let modes = foreground
            .and_then(|(file, _)| tcgetattr(file).ok())
            .map(libc::termios::from);
        Terminal { modes, ..terminal }
    }

    /// Puts the group of the calling process in the foreground, if the job is there. Returns `true` if it has done so.
    pub fn take(&self) -> bool {
        let Some((file, front)) = self.foreground() else {
            return false;
        };
        (front == self.job || is_empty(front)) && tcsetpgrp(file, getpgrp()).is_ok()
    }

    /// Puts the group of the calling process in the foreground for the start of a program, with the modes of the first
    /// start. An earlier instance may have left others.
    pub fn begin(&self) {
        if let (true, Some(file), Some(modes)) = (self.take(), &self.file, self.modes) {
            let _ = tcsetattr(file, SetArg::TCSANOW, &modes.into());
        }
    }

    /// Puts the job in the foreground, if the group of the calling process is there, or a group that no longer exists.
    pub fn give_back(&self) {
        if let Some((file, front)) = self.foreground() {
            if front == getpgrp() || is_empty(front) {
                let _ = tcsetpgrp(file, self.job);
            }
        }
    }

    /// Stops the job as the terminal has stopped the program. Returns `false` if nobody could continue it, because its
    /// group has the leader of the session, or if there is no terminal.
    pub fn stop_job(&self, signal: Signal) -> bool {
        self.file.is_some() && getsid(None) != Ok(self.job) && killpg(self.job, signal).is_ok()
    }

    fn foreground(&self) -> Option<(&File, Pid)> {
        let file = self.file.as_ref()?;
        Some((file, tcgetpgrp(file).ok()?))
    }
}

fn is_empty(group: Pid) -> bool {
    killpg(group, None).is_err()
}
