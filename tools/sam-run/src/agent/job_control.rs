//! Job control. A shell waits for the supervisor, so the supervisor has to stop and continue
//! together with the program.

use libsam::engine::signal::Signal;
use nix::sys::signal::{SIGCONT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU, kill, killpg};
use nix::unistd::{getpgid, getpgrp, getppid};
use sam_run::state::Event;

use super::Agent;

/// Continues the program's process group, of which the agent is a member.
pub fn continue_group() {
    let _ = killpg(getpgrp(), SIGCONT);
}

impl Agent {
    /// Handles SIGCONT: a shell continues the job, perhaps in the foreground.
    pub(super) fn job_continued(&mut self) {
        self.setup.terminal.take();
        continue_group();

        if getpgid(Some(self.main.pid())) != Ok(getpgrp()) {
            self.handle(Event::Signal(Signal::CONT));
        }
    }

    /// Handles a main process that was stopped by `signal`.
    pub(super) fn main_stopped(&self, signal: Signal) {
        let signal = match signal {
            Signal::TSTP => SIGTSTP,
            Signal::TTIN => SIGTTIN,
            Signal::TTOU => SIGTTOU,
            _ => return,
        };
        let terminal = &self.setup.terminal;
        let wants_terminal = signal != SIGTSTP;

        // The shell tells nobody when it brings a running job to the foreground.
        if wants_terminal && terminal.take() {
            continue_group();
        } else if terminal.stop_job(signal) {
            // If the guard has died, the parent is a process that is not ours to stop.
            if getppid() == self.link.guard {
                let _ = kill(self.link.guard, SIGSTOP);
            }
        } else if !wants_terminal {
            // The kernel, too, ignores SIGTSTP in a group that nobody could continue.
            continue_group();
        }
    }
}
