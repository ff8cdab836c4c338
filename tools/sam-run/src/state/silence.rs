//! Whether the program's silence is excused, why, and until when.
//!
//! The supervisor warns and kills a program that sends no heartbeats. While there is an
//! [`Excuse`], the agent sends them on the program's behalf, which switches hang detection off. So
//! [`State::excuse`] is the one place that decides about it, and every excuse has a deadline unless
//! its [`Reason`] says why not.

use std::time::Duration;

use super::{Phase, State, Time, Warning};

/// A reason for which the program need not send heartbeats at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Excuse {
    pub reason: Reason,
    /// The time at which the excuse expires, or [`NEVER`].
    pub until: Time,
}

/// The deadline of an excuse that does not expire.
pub const NEVER: Time = Duration::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reason {
    /// There is neither `--watchdog` nor a check, so no heartbeat is ever expected. No deadline.
    NotWatched,
    /// The program has not sent READY=1 yet.
    NotReady,
    /// The check has not passed yet (`--check-start`).
    FirstCheck,
    /// WATCHDOG_USEC or the timing of the check allows more silence than the interval.
    LongInterval,
    /// The program has sent STOPPING=1 without being asked to stop.
    Stopping,
    /// The program got SIGQUIT, and may or may not have been healthy at the time.
    Quit,
    /// The program got SIGQUIT right after a passing check, so it may be finishing its requests as
    /// nginx does. No deadline but `--stop-timeout`, and sam-status does not report it as healthy.
    Draining,
    /// The program has asked for more time with EXTEND_TIMEOUT_USEC.
    Extended,
    /// The program has exited, and the processes that it left behind are being terminated.
    Cleanup,
}

impl State {
    /// Returns the excuse for silence at `now` that lasts longest, if there is any.
    pub fn excuse(&self, now: Time) -> Option<Excuse> {
        let excuse = |reason, until| Some(Excuse { reason, until });
        let longest = match self.phase {
            Phase::Starting { deadline } => excuse(Reason::NotReady, deadline),
            Phase::Exited { cleanup_until } => excuse(Reason::Cleanup, cleanup_until),
            Phase::Killed { .. } => None,
            Phase::Running if !self.rules.is_watched() => excuse(Reason::NotWatched, NEVER),
            // Whatever else a warned program says, the kill stays due.
            Phase::Running if self.warning == Warning::Unanswered => self.extension,
            Phase::Running => {
                let always = [self.first_check_excuse(), self.long_interval_excuse()];
                let all = always.into_iter().flatten().chain(self.shutdown_excuses());
                all.max_by_key(|excuse| excuse.until)
            }
        };
        longest.filter(|excuse| now < excuse.until)
    }

    /// Returns the excuses that were granted for a possible shutdown, even if they have expired.
    fn shutdown_excuses(&self) -> impl Iterator<Item = Excuse> {
        let stopping = self.stopping.and_then(|stopping| stopping.excuse);
        [stopping, self.quit.excuse(), self.extension]
            .into_iter()
            .flatten()
    }

    fn first_check_excuse(&self) -> Option<Excuse> {
        if !self.rules.check || self.health.has_sent_heartbeat {
            return None;
        }
        Some(Excuse {
            reason: Reason::FirstCheck,
            until: self.health.last + self.rules.check_start,
        })
    }

    fn long_interval_excuse(&self) -> Option<Excuse> {
        let interval = self.rules.interval?;
        let allowed = self.allowed_silence();
        if allowed <= interval {
            return None;
        }

        // The supervisor adds its interval to the agent's last heartbeat, which comes up to a
        // quarter of the interval before the excuse expires.
        let until = self.health.last.saturating_add(allowed - interval * 3 / 4);
        Some(Excuse {
            reason: Reason::LongInterval,
            until,
        })
    }

    /// Returns the longest time between two signs of health.
    fn allowed_silence(&self) -> Duration {
        let mut allowed = self
            .rules
            .interval
            .max(self.own_interval)
            .unwrap_or_default();
        if self.health.has_sent_heartbeat {
            allowed = allowed.max(self.rules.check_period);
        }
        allowed
    }

    /// Returns the time from which the program does not count as healthy, even if it is excused.
    pub(super) fn overdue_at(&self) -> Time {
        if self.rules.is_watched() {
            self.health.last.saturating_add(self.allowed_silence())
        } else {
            NEVER
        }
    }

    /// Returns `true` if the program is overdue, and was given time for a possible shutdown.
    pub(super) fn seems_to_be_stopping(&self, now: Time) -> bool {
        now >= self.overdue_at() && self.shutdown_excuses().next().is_some()
    }

    /// Returns the time by which the program must send WATCHDOG=1, if it has asked for a shorter
    /// interval than the supervisor's. The agent has to enforce that one itself.
    pub(super) fn watchdog_deadline(&self) -> Option<Time> {
        let own_interval = self.own_interval?;
        if !self.rules.watchdog
            || self.phase != Phase::Running
            || own_interval >= self.rules.interval?
        {
            return None;
        }
        if self.is_stop_requested {
            return None;
        }

        let excused = self.shutdown_excuses().map(|excuse| excuse.until);
        let silent_since = excused.fold(self.health.last_message, Time::max);
        silent_since.checked_add(own_interval)
    }
}
