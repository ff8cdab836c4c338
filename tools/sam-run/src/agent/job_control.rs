//! Job control. A shell waits for the supervisor, so the supervisor has to stop and continue
//! together with the program.

use libsam::engine::signal::{Signal, kill};
use nix::sys::signal::{SIGCONT, SIGTSTP, SIGTTIN, SIGTTOU};
use nix::unistd::getppid;

use crate::state::Event;
use crate::sys::process;

use super::Agent;

/// Continues the program's process group, of which the agent is a member.
pub fn continue_group() {
    process::signal_own_group(SIGCONT);
}

impl Agent {
    /// Handles SIGCONT: a shell continues the job, perhaps in the foreground.
    pub(super) fn job_continued(&mut self) {
        self.setup.terminal.take_foreground();
        continue_group();

        // A main process that has left the group needs a SIGCONT of its own.
        if self.main.has_left_group() {
            self.handle(Event::Signal(Signal::CONT));
        }
    }

    /// Handles a signal that the terminal has sent to the program's process group.
    ///
    /// A daemon has left that group, so the agent forwards Ctrl-C and Ctrl-\ to it. It forwards no
    /// other signal, because daemons give those their own meaning: SIGWINCH stops Apache.
    pub(super) fn terminal_signalled(&mut self, signal: Signal) {
        let is_from_stop_key = signal == Signal::INT || signal == Signal::QUIT;
        if is_from_stop_key && self.main.has_left_group() {
            self.handle(Event::Signal(self.signal_for_daemon(signal)));
        } else {
            self.handle(Event::Delivered(signal));
        }
    }

    /// Returns the signal to forward in the place of the terminal's `signal`.
    ///
    /// Ctrl-C ends supervision, so a daemon that ignores SIGINT gets the stop signal instead. That
    /// does not apply once it has been asked to stop, because many ignore SIGINT while they clean up.
    fn signal_for_daemon(&self, signal: Signal) -> Signal {
        let is_stop_request =
            signal == Signal::INT && !self.setup.signals.ignored.contains(&signal);
        let is_first_request = is_stop_request && !self.state.is_told_to_exit();

        if is_first_request && self.main.is_successor_deaf_to_sigint() {
            Signal::TERM
        } else {
            signal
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
        // SIGTTIN and SIGTTOU stop a process that uses the terminal from the background.
        let wants_terminal = signal != SIGTSTP;

        // A shell sends no signal when it brings a running job to the foreground, so the job may
        // already own the terminal that the program needs.
        if wants_terminal {
            let is_in_foreground = terminal.take_foreground();
            if is_in_foreground {
                continue_group();
                return;
            }
        }

        let has_stopped_job = terminal.stop_job(signal);
        if has_stopped_job {
            self.stop_guard();
        } else if !wants_terminal {
            // No shell could continue the job, so undo the SIGTSTP. The kernel, too, ignores that
            // signal in such a process group.
            continue_group();
        }
    }

    fn stop_guard(&self) {
        // If the guard has died, its pid may belong to an unrelated process.
        if getppid() == self.link.guard {
            let _ = kill(self.link.guard, Signal::STOP);
        }
    }
}
