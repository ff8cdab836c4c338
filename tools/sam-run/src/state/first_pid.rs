//! The first pid that `--pid-file` names, which completes the start unless a check, `--ready` or
//! `--watchdog` does.
//!
//! A daemon that hangs before it forks looks just like a program in the foreground that never writes
//! the file. So a missing pid gets a running process stopped only if the user has set a time limit.

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::StartEvidence;

use super::{Effect, Phase, Rules, State, Time};

/// What the pid file has named since the program was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum FirstPid {
    Missing {
        /// The end of the time for the start. `None` once the agent has logged that it is over.
        deadline: Option<Time>,
        /// `true` once there has been an [`Event::OrphanExited`](super::Event::OrphanExited).
        has_lost_orphan: bool,
    },
    /// See [`Event::OtherNamed`](super::Event::OtherNamed).
    Other,
    /// That other process has failed before it could take over. Redis writes the file before it
    /// binds its port, and its parent may not have exited by then.
    Failed,
    /// See [`Event::MainNamed`](super::Event::MainNamed).
    Main,
    /// Like `Main`, after a handover.
    Successor,
}

impl FirstPid {
    pub(super) fn new(rules: &Rules) -> FirstPid {
        FirstPid::Missing {
            deadline: Some(rules.time_until_ready()),
            has_lost_orphan: false,
        }
    }

    fn is_missing(self) -> bool {
        matches!(self, FirstPid::Missing { .. })
    }

    pub(super) fn is_main(self) -> bool {
        matches!(self, FirstPid::Main | FirstPid::Successor)
    }

    pub(super) fn deadline(self) -> Option<Time> {
        match self {
            FirstPid::Missing { deadline, .. } => deadline,
            _ => None,
        }
    }

    /// Returns `true` if an orphan of the program has exited, and the file has named no process,
    /// or one that has failed.
    pub(super) fn has_lost_orphan(self) -> bool {
        match self {
            FirstPid::Missing {
                has_lost_orphan, ..
            } => has_lost_orphan,
            FirstPid::Failed => true,
            FirstPid::Other | FirstPid::Main | FirstPid::Successor => false,
        }
    }

    pub(super) fn note_other_named(&mut self) {
        if !self.is_main() {
            *self = FirstPid::Other;
        }
    }

    pub(super) fn note_named_orphan_failed(&mut self) {
        if *self == FirstPid::Other {
            *self = FirstPid::Failed;
        } else {
            self.note_orphan_exited();
        }
    }

    pub(super) fn note_orphan_exited(&mut self) {
        if let FirstPid::Missing {
            has_lost_orphan, ..
        } = self
        {
            *has_lost_orphan = true;
        }
    }

    /// Gives the program until `until` to write the file, unless its time is already up.
    pub(super) fn extend(&mut self, until: Time) {
        if let FirstPid::Missing { deadline, .. } = self {
            *deadline = deadline.map(|deadline| deadline.max(until));
        }
    }
}

/// Returns `true` if a process has exited with 0, or has obeyed a signal to stop. A shell or a JVM
/// reports such a signal as an exit code of 128 plus its number.
pub fn is_clean_end(status: ExitStatus) -> bool {
    let signal = match status {
        ExitStatus::Exited(0) => return true,
        ExitStatus::Exited(code) => Signal::from_number(code - 128),
        _ => status.signal(),
    };
    matches!(signal, Some(Signal::TERM | Signal::INT | Signal::HUP))
}

impl State {
    /// Returns `true` if the program counts as starting because the file has named no process yet.
    pub fn lacks_first_pid(&self) -> bool {
        let decides_start = self.rules.wrapper.start_evidence == Some(StartEvidence::PidFile);
        decides_start && self.first_pid.is_missing()
    }

    /// Returns the time by which the file has to name a process, if the process that sam-run has
    /// started is still running. A handover has a deadline of its own, and so does a shutdown.
    pub(super) fn first_pid_deadline(&self) -> Option<Time> {
        let is_running = self.phase == Phase::Running && self.handover.is_none();
        let is_stopping = self.is_told_to_exit() || self.stopping.is_some();
        if self.lacks_first_pid() && is_running && !is_stopping {
            self.first_pid.deadline()
        } else {
            None
        }
    }

    pub(super) fn on_first_pid_overdue(&mut self, now: Time) {
        if let FirstPid::Missing { deadline, .. } = &mut self.first_pid {
            *deadline = None;
        }
        self.effects.push(Effect::ExplainPidFile);

        if self.rules.start_timeout.is_some() {
            let reason = "program did not write its pid file within --start-timeout";
            self.on_start_timeout(now, reason);
        }
    }
}
