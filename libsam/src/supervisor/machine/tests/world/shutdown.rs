//! The world's own account of the time to shut down.

use std::time::Duration;

use super::{Stage, World};
use crate::cluster::record::CmapRecord;
use crate::shared::control_page::Phase;
use crate::shared::status_page::Activity;
use crate::signal::{Received, Signal};
use crate::time::MonotonicTime;

const FRESH: &str = "cmap shows a fresh heartbeat during the time to shut down";
const TIE: &str =
    "a shutdown dies with the supervisor exactly if it has been silent for two intervals";

const DEFAULT_TIME: Duration = Duration::from_secs(80);
/// The longest time that the supervisor takes to react during a shutdown.
const REACTION_TIME: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy, Hash, Default)]
pub struct Shutdown {
    pub until: Option<MonotonicTime>,
    pub is_tied: bool,
    has_had_ctrl_c: bool,
}

impl World {
    /// Begins or ends the time to shut down. Call this before `stop_requested` is updated.
    pub(super) fn note_stop_request(&mut self, received: Received) {
        if !received.ends_program {
            return;
        }

        let settings = &self.machine.rules.settings;
        let time = settings.shutdown_time.unwrap_or(DEFAULT_TIME);
        if !self.stop_requested && settings.wrapper.is_none() && !time.is_zero() {
            self.shutdown.until = Some(self.now + time);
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

    fn is_silent_for_two_intervals(&self) -> bool {
        let interval = self.machine.rules.interval;
        interval.is_some_and(|interval| self.now >= self.last_activity + 2 * interval)
    }

    pub(super) fn tie(&mut self) {
        assert!(self.has_instance, "{TIE}: there is no instance");
        assert!(self.shutdown.until.is_some(), "{TIE}: there is no shutdown");
        self.shutdown.is_tied = true;
    }

    /// Checks the tie of the running instance before the supervisor goes to sleep.
    pub(super) fn check_tie(&self) {
        let is_healthy = self.stage == Stage::Healthy;
        if self.shutdown.is_tied && is_healthy {
            assert_eq!(self.page.phase, Phase::Started, "{TIE}");
            assert!(self.is_silent_for_two_intervals(), "{TIE}: it is not");
        }

        let is_excused = self.now < self.shutdown_end() && self.machine.rules.interval.is_some();
        if is_excused && is_healthy {
            let wake = self.machine.wake_at().expect(TIE);
            assert!(wake <= self.now + REACTION_TIME, "{TIE}: wakes up late");
            assert_eq!(
                self.shutdown.is_tied,
                self.is_silent_for_two_intervals(),
                "{TIE}"
            );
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
