//! The world's own account of the time to shut down.

use std::time::Duration;

use super::{Stage, World};
use crate::cluster::record::CmapRecord;
use crate::shared::control_page::Phase;
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Received, Signal};
use crate::time::MonotonicTime;

const FRESH: &str = "cmap shows a fresh heartbeat during the time to shut down";
const TIE: &str =
    "a silent shutdown is tied to the supervisor with the fatal signal that it was spared, if any";

const DEFAULT_TIME: Duration = Duration::from_secs(80);
/// The longest time that the supervisor takes to react during a shutdown.
const REACTION_TIME: Duration = Duration::from_millis(50);
/// The time after SIGQUIT in which an exit with an error code can be its answer.
const ANSWER_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, Hash, Default)]
pub struct Shutdown {
    pub until: Option<MonotonicTime>,
    pub tie: Option<Signal>,
    /// The time of the last SIGQUIT, unless a warning has followed it.
    pub quit_at: Option<MonotonicTime>,
    has_had_ctrl_c: bool,
}

impl World {
    /// Notes a termination signal, which may begin or end the time to shut down.
    pub(super) fn note_stop_request(&mut self, received: Received) {
        if !received.ends_program {
            return;
        }

        let settings = &self.machine.rules.settings;
        let time = settings.shutdown_time.unwrap_or(DEFAULT_TIME);
        let is_revocable = received.signal == Signal::QUIT && self.has_instance;
        let is_c_program = settings.uses_c_api && !settings.is_python;
        let gives_time = !is_revocable
            || (is_c_program && received.is_default && self.shutdown.quit_at.is_none());
        if gives_time && !self.stop_requested && settings.wrapper.is_none() && !time.is_zero() {
            self.shutdown.until = Some(self.now + time);
        }

        if is_revocable {
            self.shutdown.quit_at = Some(self.now);
        } else {
            self.stop_requested = true;
        }

        let is_ctrl_c = received.signal == Signal::INT && received.by_kernel;
        if is_ctrl_c && self.shutdown.has_had_ctrl_c {
            self.shutdown.until = self.shutdown.until.min(Some(self.now + REACTION_TIME));
        }
        self.shutdown.has_had_ctrl_c |= is_ctrl_c;
    }

    /// Returns the time before which a stop request rules out a warning for silence.
    pub(super) fn shutdown_end(&self) -> MonotonicTime {
        let failures = [self.page.unhealthy, self.page.missed_deadline];
        let has_failed = failures.iter().any(|&at| at > self.page.heartbeat);
        match self.shutdown.until {
            Some(until) if self.page.phase == Phase::Started && !has_failed => until,
            _ => MonotonicTime::default(),
        }
    }

    /// Returns `true` if the exit of an instance that was not being recovered has obeyed a SIGQUIT.
    /// Where either answer is allowed, returns the one that agrees with `restarts`.
    pub(super) fn has_obeyed_sigquit(&self, restarts: bool) -> bool {
        let Some(quit_at) = self.shutdown.quit_at else {
            return false;
        };

        match self.last_status {
            ExitStatus::Exited(0) => true,
            ExitStatus::Killed { signal, .. } => signal == Signal::QUIT,
            ExitStatus::Exited(_) | ExitStatus::Unknown => {
                let is_prompt = self.now <= quit_at + ANSWER_TIME;
                // After a stall, the supervisor may postpone the warning, but need not.
                let has_postponed = self.now < self.extended_until && !restarts;
                is_prompt && (has_postponed || !self.was_spared_a_warning())
            }
        }
    }

    fn was_spared_a_warning(&self) -> bool {
        let interval = self.machine.rules.interval;
        interval.is_some_and(|interval| {
            let usual_warning = self.last_activity + interval;
            usual_warning <= self.now && usual_warning < self.shutdown_end()
        })
    }

    /// Returns the signal that would be ending the instance by now without its time to shut down.
    fn spared_signal(&self) -> Option<Signal> {
        let interval = self.machine.rules.interval?;
        let silence = self.now.saturating_since(self.last_activity);
        let warning = self.machine.warn_signal;

        match self.machine.rules.settings.hang_signal {
            _ if silence < interval => None,
            _ if silence < 2 * interval => {
                warning.filter(|&signal| signal != Signal::TERM && signal.terminates_by_default())
            }
            Some(hang) if silence < 2 * interval + hang.timeout => Some(hang.signal),
            _ => Some(Signal::KILL),
        }
    }

    pub(super) fn tie(&mut self, signal: Signal) {
        assert!(self.has_instance, "{TIE}: there is no instance");
        assert!(self.shutdown.until.is_some(), "{TIE}: there is no shutdown");
        self.shutdown.tie = Some(signal);
    }

    /// Checks that a new instance inherits no tie, and forgets the shutdown of its predecessor.
    pub(super) fn forget_shutdown(&mut self) {
        assert_eq!(self.shutdown.tie, None, "{TIE}: the successor is tied");
        self.shutdown = Shutdown::default();
    }

    /// Checks the tie of the running instance before the supervisor goes to sleep.
    pub(super) fn check_tie(&self) {
        if let Some(signal) = self.shutdown.tie {
            self.check_tie_is_allowed(signal);
        }

        let is_excused = self.now < self.shutdown_end() && self.machine.rules.interval.is_some();
        if is_excused && self.stage == Stage::Healthy {
            let wake = self.machine.wake_at().expect(TIE);
            assert!(wake <= self.now + REACTION_TIME, "{TIE}: wakes up late");
            assert_eq!(self.shutdown.tie, self.spared_signal(), "{TIE}");
        }
    }

    fn check_tie_is_allowed(&self, signal: Signal) {
        match self.stage {
            Stage::Healthy => {
                assert_eq!(self.page.phase, Phase::Started, "{TIE}");
                assert!(self.spared_signal().is_some(), "{TIE}: none was spared");
            }
            Stage::Warned if signal != Signal::KILL => {
                let hang = self.machine.rules.settings.hang_signal;
                let hang_signal = hang.map(|hang| hang.signal);
                assert_eq!(Some(signal), hang_signal, "{TIE}: it has had the warning");
            }
            Stage::HangSignalSent => {
                assert_eq!(signal, Signal::KILL, "{TIE}: it has had the hang signal");
            }
            _ => {}
        }
    }

    /// Checks the `record` of a healthy, running instance.
    pub(super) fn check_cmap_during_shutdown(&self, record: CmapRecord) {
        // The supervisor may publish once more before it sees that a warned instance has recovered.
        let is_watched = self.machine.activity().0 == Activity::Watched;
        if self.now < self.shutdown_end() && is_watched && record.last_updated.is_some() {
            assert_eq!(record.last_updated, Some(self.now), "{FRESH}");
        }
    }
}
