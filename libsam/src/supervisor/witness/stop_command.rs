//! Makes one request of the two signals that a unit with `ExecStop=/bin/kill $MAINPID` gets.
//!
//! systemd sends its own SIGTERM as soon as that command has exited. If the supervisor forwarded the
//! first signal, systemd's would be the program's second. So it holds the first one for a moment.
//!
//! Any other command, such as killall(1), may have signalled the program too. Its signal is never
//! held, because two copies of a signal merge only while the first is pending.

use std::time::Duration;

use super::observation::Observation;
use super::{POLL_PERIOD, SIGNAL_TIMEOUT, Witness};
use crate::signal::{Pid, Received, Signal};
use crate::supervisor::priority;
use crate::sys::signals::SignalQueue;
use crate::sys::{clock, proc, process, wait};

/// How long to hold the signal of a sender that is gone. If that was the stop command, systemd has
/// reaped it, and is about to send its own signal.
const HOLD_AFTER_EXIT: Duration = Duration::from_millis(10);

/// The process that has sent SIGTERM to the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    KillFromSystemd,
    Gone,
    /// Any other process, or one that /proc hides.
    Other,
}

impl Sender {
    /// Identifies the process `pid`. Its cgroup would not help, because a process that is exiting
    /// shows the root of cgroup v1.
    fn of(pid: Pid, systemd: Pid) -> Sender {
        if proc::read(pid, "comm") == "kill\n" && proc::parent_of(pid) == Some(systemd) {
            Sender::KillFromSystemd
        } else if process::exists(pid) {
            Sender::Other
        } else {
            Sender::Gone
        }
    }

    /// Returns how long the sender's signal may wait for systemd's own.
    fn time_to_hold(self) -> Option<Duration> {
        match self {
            Sender::KillFromSystemd => Some(SIGNAL_TIMEOUT),
            Sender::Gone => Some(HOLD_AFTER_EXIT),
            Sender::Other => None,
        }
    }
}

impl Witness {
    /// Returns the signal that counts in place of `received`. That is systemd's SIGTERM if it
    /// follows a first one from a stop command, and otherwise `received` itself.
    pub fn merge_with_systemd(&self, received: Received, signals: &SignalQueue) -> Received {
        let (Some(witness), Some(systemd)) = (self.pid(), self.systemd) else {
            return received;
        };
        let is_first_sigterm = received.signal == Signal::TERM
            && received.ends_program
            && !self.spent.contains(Signal::TERM);
        if !is_first_sigterm || !wait::is_alive(witness) {
            return received;
        }
        let sender = received.sender.map(|pid| Sender::of(pid, systemd));
        let Some(timeout) = sender.and_then(Sender::time_to_hold) else {
            return received;
        };
        // A real-time program could otherwise keep the witness off the CPU.
        priority::share_with(witness);

        let began = clock::now();
        loop {
            // systemd signals the supervisor before the witness, so look in the opposite order.
            let waited = clock::now().saturating_since(began);
            let observation = Observation::of(witness);
            if let Some(second) = signals.take(Signal::TERM) {
                return second;
            }
            if observation.has_kept(Signal::TERM) {
                // The kernel has merged systemd's signal into the first one.
                let sender = Some(systemd);
                return Received { sender, ..received };
            }

            // A witness that is busy has a signal, and needs a CPU to check who has sent it.
            if waited >= SIGNAL_TIMEOUT || (waited >= timeout && !observation.is_busy()) {
                return received;
            }
            std::thread::sleep(POLL_PERIOD);
        }
    }
}
