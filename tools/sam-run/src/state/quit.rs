//! SIGQUIT, which makes nginx finish its requests and exit, but makes Java print its threads.
//!
//! A draining server fails its check, and must not be killed for that. A hung server whose threads
//! somebody has dumped fails its check too, and must be. To tell them apart, the agent runs one
//! check before it forwards the signal.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{QUIT_ANSWER_TIME, SHUTDOWN_TIME, is_answer_to_quit};

use super::silence::{Excuse, NEVER, Reason};
use super::{Effect, Phase, State, Time, Warning};

/// The longest time for which a check delays SIGQUIT.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that the program has to act on SIGQUIT. An earlier sign of health does not show that it
/// keeps running.
const REACTION_TIME: Duration = Duration::from_secs(1);

/// What is known about the latest SIGQUIT.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(super) struct Quit {
    /// The time at which it arrived or, once it has been forwarded, the time of that.
    at: Option<Time>,
    /// The time at which it is forwarded if the check has no result by then.
    probe_deadline: Option<Time>,
    /// `true` until a warning or a sign of health, after which an exit is not the answer to it.
    is_pending: bool,
    /// The excuse that a SIGQUIT has earned the program, and the time at which it did.
    granted: Option<(Excuse, Time)>,
}

/// The result of the check before SIGQUIT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    Passed,
    Failed,
    NoAnswer,
}

impl Quit {
    pub(super) fn excuse(&self) -> Option<Excuse> {
        self.granted.map(|(excuse, _)| excuse)
    }

    pub(super) fn probe_deadline(&self) -> Option<Time> {
        self.probe_deadline
    }

    pub(super) fn was_seen(&self) -> bool {
        self.at.is_some()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Returns `true` if what the program does at `now` may be its immediate answer.
    pub(super) fn is_recent(&self, now: Time) -> bool {
        self.at.is_some_and(|at| now <= at + QUIT_ANSWER_TIME)
    }

    /// Returns `true` if an exit with `status` is the program's answer.
    pub(super) fn is_answered_by(&self, status: ExitStatus, now: Time) -> bool {
        self.is_pending
            && self
                .at
                .is_some_and(|at| is_answer_to_quit(status, now.saturating_sub(at)))
    }

    /// Notes that the program was healthy at `time`.
    pub(super) fn note_health(&mut self, time: Time) {
        if self.at.is_some_and(|at| time >= at + REACTION_TIME) {
            self.is_pending = false;
        }
        if self
            .granted
            .is_some_and(|(_, at)| time >= at + REACTION_TIME)
        {
            self.granted = None;
        }
    }

    pub(super) fn note_warning(&mut self) {
        self.is_pending = false;
    }
}

impl State {
    /// Handles a SIGQUIT that the agent has to forward.
    pub(super) fn quit_arrived(&mut self, now: Time) {
        // Each SIGQUIT reaches the program, so one that still waits goes first.
        self.finish_probe(now, Probe::NoAnswer);

        self.note_quit(now);
        if self.wants_checks() && self.warning == Warning::None {
            self.quit.probe_deadline = Some(now + PROBE_TIMEOUT);
            self.effects.push(Effect::CheckAt(now));
        } else {
            self.forward_quit(now, Probe::NoAnswer);
        }
    }

    /// Handles a SIGQUIT that the program has received already, so that it is too late for a check.
    pub(super) fn quit_delivered(&mut self, now: Time) {
        self.note_quit(now);
        self.excuse_after_quit(now, Probe::NoAnswer);
    }

    /// Forwards a SIGQUIT that has been waiting for the check, if there is one.
    pub(super) fn finish_probe(&mut self, now: Time, probe: Probe) {
        if self.quit.probe_deadline.take().is_some() {
            self.forward_quit(now, probe);
        }
    }

    fn note_quit(&mut self, now: Time) {
        self.quit.at = Some(now);
        self.quit.is_pending = self.warning == Warning::None;
    }

    fn forward_quit(&mut self, now: Time, probe: Probe) {
        self.note_quit(now);
        self.effects
            .extend([Effect::Send(Signal::QUIT), Effect::Continue]);
        self.excuse_after_quit(now, probe);
    }

    fn excuse_after_quit(&mut self, now: Time, probe: Probe) {
        let (reason, default_time) = match probe {
            Probe::Passed => (Reason::Draining, NEVER),
            Probe::NoAnswer => (Reason::Quit, SHUTDOWN_TIME),
            Probe::Failed => return,
        };
        if self.phase != Phase::Running || !self.take_shutdown_credit() {
            return;
        }

        let until = now.saturating_add(self.rules.stop_timeout.unwrap_or(default_time));
        if self
            .quit
            .excuse()
            .is_none_or(|excuse| excuse.until <= until)
        {
            self.quit.granted = Some((Excuse { reason, until }, now));
        }
        if self.rules.check {
            self.effects.push(Effect::CheckAt(now + REACTION_TIME));
        }
    }
}
