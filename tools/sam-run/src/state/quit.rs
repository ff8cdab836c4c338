//! SIGQUIT, which makes nginx finish its requests and exit, but makes Java print its threads.
//!
//! A draining server fails its check, and must not be killed for that. A hung server that was sent
//! SIGQUIT for a thread dump fails its check too, and must be killed. To tell them apart, the agent
//! runs one check, the *probe*, before it forwards the signal.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{QUIT_ANSWER_TIME, USUAL_STOP_TIMEOUT, is_answer_to_quit};

use super::silence::{Excuse, NEVER, Reason, Warning};
use super::{Effect, Phase, State, Time};

/// The longest time for which the probe delays SIGQUIT.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The time that the program has to act on SIGQUIT. An earlier sign of health does not show that it
/// keeps running.
const REACTION_TIME: Duration = Duration::from_secs(1);

/// What is known about the latest SIGQUIT.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(super) struct Quit {
    /// The time at which the signal was forwarded or, while the probe runs, at which it arrived.
    at: Option<Time>,
    /// The time at which the signal is forwarded even if the probe has no result yet.
    probe_deadline: Option<Time>,
    /// `true` while an exit may be the response to the signal. A warning or a sign of health
    /// clears it.
    is_pending: bool,
    granted: Option<GrantedExcuse>,
}

/// An excuse that the program was granted because of SIGQUIT.
#[derive(Debug, Clone, Copy, Hash)]
struct GrantedExcuse {
    excuse: Excuse,
    at: Time,
}

/// The result of the check that runs before SIGQUIT is forwarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    Passed,
    Failed,
    NoAnswer,
}

impl Quit {
    pub(super) fn excuse(&self) -> Option<Excuse> {
        self.granted.map(|granted| granted.excuse)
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

    /// Returns `true` if what the program does at `now` may be its immediate response to SIGQUIT.
    pub(super) fn is_recent(&self, now: Time) -> bool {
        self.at.is_some_and(|at| now <= at + QUIT_ANSWER_TIME)
    }

    /// Returns `true` if an exit with `status` is the program's response to SIGQUIT.
    pub(super) fn is_answered_by(&self, status: ExitStatus, now: Time) -> bool {
        let Some(at) = self.at else {
            return false;
        };
        self.is_pending && is_answer_to_quit(status, now.saturating_sub(at))
    }

    /// Records that the program was healthy at `time`. If it could have reacted to SIGQUIT by then,
    /// it is not shutting down.
    pub(super) fn note_health(&mut self, time: Time) {
        let could_react_to = |quit_at: Time| time >= quit_at + REACTION_TIME;

        if self.at.is_some_and(could_react_to) {
            self.is_pending = false;
        }
        if self.granted.is_some_and(|grant| could_react_to(grant.at)) {
            self.granted = None;
        }
    }

    pub(super) fn note_warning(&mut self) {
        self.is_pending = false;
    }
}

impl State {
    /// Handles a SIGQUIT that the agent has to forward.
    pub(super) fn on_quit(&mut self, now: Time) {
        // Every SIGQUIT must reach the program, so forward an earlier one that is still delayed.
        self.finish_probe(now, Probe::NoAnswer);

        self.note_quit(now);
        // Delay the signal for a probe if checks are running and the program has not been warned.
        if self.wants_checks() && self.warning == Warning::None {
            self.quit.probe_deadline = Some(now + PROBE_TIMEOUT);
            self.effects.push(Effect::CheckAt(now));
        } else {
            self.forward_quit(now, Probe::NoAnswer);
        }
    }

    /// Handles a SIGQUIT that the program has already received, so it is too late for a probe.
    pub(super) fn on_delivered_quit(&mut self, now: Time) {
        self.note_quit(now);
        self.excuse_after_quit(now, Probe::NoAnswer);
    }

    /// Forwards a SIGQUIT that has been waiting for the probe, if there is one.
    pub(super) fn finish_probe(&mut self, now: Time, probe: Probe) {
        if self.quit.probe_deadline.is_some() {
            self.quit.probe_deadline = None;
            self.forward_quit(now, probe);
        }
    }

    fn note_quit(&mut self, now: Time) {
        self.quit.at = Some(now);
        self.quit.is_pending = self.warning == Warning::None;
    }

    fn forward_quit(&mut self, now: Time, probe: Probe) {
        self.note_quit(now);
        self.effects.push(Effect::Send(Signal::QUIT));
        self.effects.push(Effect::Continue);
        self.excuse_after_quit(now, probe);
    }

    /// Gives the program time to shut down, unless the probe has found it unhealthy.
    fn excuse_after_quit(&mut self, now: Time, probe: Probe) {
        let (reason, default_time) = match probe {
            Probe::Passed => (Reason::Draining, NEVER),
            Probe::NoAnswer => (Reason::Quit, USUAL_STOP_TIMEOUT),
            Probe::Failed => return,
        };
        if self.phase != Phase::Running || !self.may_grant_shutdown_excuse() {
            return;
        }
        self.can_excuse_shutdown = false;

        // A repeated SIGQUIT must not shorten the excuse of an earlier one.
        let until = now.saturating_add(self.rules.wrapper.stop_timeout.unwrap_or(default_time));
        let earlier = self.quit.excuse();
        if earlier.is_none_or(|earlier| earlier.until <= until) {
            let excuse = Excuse::new(reason, until);
            self.quit.granted = Some(GrantedExcuse { excuse, at: now });
        }

        // If the program keeps running, the next check withdraws the excuse.
        if self.rules.check {
            self.effects.push(Effect::CheckAt(now + REACTION_TIME));
        }
    }
}
