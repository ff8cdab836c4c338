//! What /proc shows about the witness, and what follows from that.

use crate::signal::{Pid, Signal};
use crate::sys::proc::{self, values_of};

pub struct Observation {
    /// `true` once the witness leads its own process group. It has closed its descriptors by then.
    pub is_ready: bool,
    /// The letter for the state of the process, see proc_pid_stat(5).
    state: Option<char>,
    /// The pending signals. The lowest bit stands for signal 1.
    pending: u128,
}

impl Observation {
    pub fn of(witness: Pid) -> Observation {
        Observation::parse(&proc::read(witness, "status"), witness)
    }

    fn parse(status: &str, witness: Pid) -> Observation {
        let value = |name| values_of(status, name).next().unwrap_or_default();
        Observation {
            is_ready: value("NSpgid").parse() == Ok(witness.as_raw()),
            state: value("State").chars().next(),
            pending: u128::from_str_radix(value("ShdPnd"), 16).unwrap_or(0),
        }
    }

    /// Returns `true` while the witness is running, or waits for a CPU or for a page of its memory.
    pub fn is_busy(&self) -> bool {
        matches!(self.state, Some('R' | 'D'))
    }

    /// Returns `true` if the witness has `signal` from systemd. Until it has gone back to sleep, a
    /// pending signal may be from any sender.
    pub fn has_kept(&self, signal: Signal) -> bool {
        let is_pending = self.pending & (1 << (signal.number() - 1)) != 0;
        is_pending && self.is_ready && self.state == Some('S')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITNESS: Pid = Pid::from_raw(42);

    fn with_sigterm(state: &str, group: i32) -> Observation {
        let status = format!("State:\t{state}\nNSpgid:\t{group}\nShdPnd:\t0000000000004000\n");
        Observation::parse(&status, WITNESS)
    }

    #[test]
    fn sleeping_witness_has_kept_only_the_pending_signal() {
        let observation = with_sigterm("S (sleeping)", 42);

        assert!(observation.has_kept(Signal::TERM));
        assert!(!observation.has_kept(Signal::QUIT));
    }

    #[test]
    fn signal_does_not_count_until_the_witness_has_checked_its_sender() {
        for (state, is_busy) in [
            ("R (running)", true),
            ("D (disk sleep)", true),
            ("T (stopped)", false),
            ("t (tracing stop)", false),
        ] {
            let observation = with_sigterm(state, 42);

            assert!(!observation.has_kept(Signal::TERM), "{state}");
            assert_eq!(observation.is_busy(), is_busy, "{state}");
        }
    }

    #[test]
    fn signal_does_not_count_in_the_process_group_of_the_supervisor() {
        assert!(!with_sigterm("S (sleeping)", 41).has_kept(Signal::TERM));
    }

    #[test]
    fn hidden_witness_has_no_signal_and_is_not_waited_for() {
        let observation = Observation::parse("", WITNESS);

        assert!(!observation.has_kept(Signal::TERM));
        assert!(!observation.is_busy());
    }
}
