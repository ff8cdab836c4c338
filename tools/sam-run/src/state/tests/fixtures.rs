//! A program, events and times for the tests of single decisions. Times are in ms since the start
//! of the program.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport};

use super::{ms, new_state};
use crate::notify::message::Notification;
use crate::state::silence::Reason;
use crate::state::{Effect, Event, State};

pub const SUCCESS: ExitStatus = ExitStatus::Exited(0);
pub const CRASH: ExitStatus = ExitStatus::Killed {
    signal: Signal::SEGV,
    core: false,
};
pub const QUIT: Event = Event::Signal(Signal::QUIT);
pub const TERM: Event = Event::Signal(Signal::TERM);
pub const HUP: Event = Event::Signal(Signal::HUP);

pub const ONE_DAY_MS: u64 = 86_400_000;

/// The default of `--interval`.
pub const DEFAULT_INTERVAL_MS: u64 = 30_000;

/// The time for which STOPPING=1 or SIGQUIT normally excuses silence.
pub const USUAL_STOP_TIMEOUT_MS: u64 = 90_000;

/// One instance of a program under sam-run. The methods take the time of the event in ms, and
/// return the effects.
#[derive(Clone)]
pub struct Program {
    pub state: State,
    /// What the agent has reported about the exit.
    pub report: ExitReport,
}

impl Program {
    /// Starts the instance `id` under `sam-run ARGUMENTS`.
    pub fn instance(id: u32, arguments: &str) -> Program {
        Program::ignoring(&[], id, arguments)
    }

    /// Starts the first instance under `sam-run ARGUMENTS`.
    pub fn first(arguments: &str) -> Program {
        Program::instance(1, arguments)
    }

    /// Like [`Self::instance`], but sam-run has inherited the signals in `ignored` as ignored.
    pub fn ignoring(ignored: &[Signal], id: u32, arguments: &str) -> Program {
        Program {
            state: new_state(id, arguments, ignored),
            report: ExitReport::NONE,
        }
    }

    /// Returns the effects of `event`, except for `Show` and `Report`.
    pub fn handle(&mut self, time_ms: u64, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        for effect in self.state.handle(ms(time_ms), event) {
            match effect {
                Effect::Show(_) => {}
                Effect::Report(report) => self.report = report,
                _ => effects.push(effect),
            }
        }
        effects
    }

    pub fn notifies(&mut self, time_ms: u64, notification: Notification) -> Vec<Effect> {
        self.handle(time_ms, Event::Notified(notification))
    }

    pub fn passes_check(&mut self, time_ms: u64) -> Vec<Effect> {
        let started = ms(time_ms);
        self.handle(time_ms, Event::CheckPassed { started })
    }

    pub fn exits(&mut self, time_ms: u64, status: ExitStatus) -> Vec<Effect> {
        self.handle(time_ms, Event::Exited(status))
    }

    /// Lets time pass, and returns the effects other than substitute heartbeats.
    pub fn tick(&mut self, time_ms: u64) -> Vec<Effect> {
        let mut effects = self.handle(time_ms, Event::Tick);
        effects.retain(|&effect| effect != Effect::Heartbeat);
        effects
    }

    /// Returns the reason and the deadline of the current excuse.
    pub fn excuse(&self, time_ms: u64) -> Option<(Reason, Duration)> {
        let excuse = self.state.excuse(ms(time_ms))?;
        Some((excuse.reason, excuse.until))
    }

    /// Returns `true` if the agent sends heartbeats on the program's behalf at this time.
    pub fn is_excused(&self, time_ms: u64) -> bool {
        self.state.needs_substitutes(ms(time_ms))
    }

    /// Returns the condition that sam-status shows.
    pub fn shown(&self) -> Condition {
        self.state.shown
    }
}
