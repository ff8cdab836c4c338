//! Whether the program's silence is excused, why, and until when.
//!
//! The supervisor warns and kills a program that sends no heartbeats. While there is an
//! [`Excuse`], the agent sends them on the program's behalf, which switches hang detection off. So
//! [`State::excuse`] is the one place that decides about it, and every excuse has a deadline unless
//! its [`Reason`] says why not.

use std::time::Duration;

use super::{Phase, State, Time};

/// A reason for which the program need not send heartbeats at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Excuse {
    pub reason: Reason,
    /// The time at which the excuse expires, or [`NEVER`].
    pub until: Time,
}

impl Excuse {
    pub(super) fn new(reason: Reason, until: Time) -> Excuse {
        Excuse { reason, until }
    }
}

/// The deadline of an excuse that does not expire.
pub const NEVER: Time = Duration::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reason {
    /// There is no check, and no watchdog or one that the program has turned off. No deadline.
    NoHealthSource,
    /// The program has not sent READY=1 yet.
    NotReady,
    /// The program is shutting down because its start has timed out.
    LateStart,
    /// The check has not passed yet (`--check-start`).
    FirstCheck,
    /// WATCHDOG_USEC, EXTEND_TIMEOUT_USEC or the timing of the check allows more silence than the
    /// interval.
    LongInterval,
    /// The program has sent STOPPING=1 without being asked to stop.
    Stopping,
    /// The program got SIGQUIT, and may or may not have been healthy at the time.
    Quit,
    /// The program got SIGQUIT right after a passing check, so it may be finishing its requests as
    /// nginx does. The only deadline is `--stop-timeout`, but sam-status does not report the
    /// program as healthy.
    Draining,
    /// The program is shutting down for a requested restart. As at a stop, the only deadline is
    /// `--stop-timeout`, because any other limit could cut a save short.
    Restart,
    /// The program has asked for more time to shut down with EXTEND_TIMEOUT_USEC.
    Extended,
    /// The program has exited, and the processes that it left behind are being terminated.
    Cleanup,
}

/// The supervisor's latest warning. The program's next heartbeat clears it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Warning {
    None,
    /// Silence was excused at the time, so quorum was lost or the agent itself was delayed.
    WhileExcused,
    /// The program was silent, and the supervisor is going to kill it.
    Unanswered,
}

impl State {
    /// Returns the excuse for silence at `now` that lasts longest, if there is any.
    pub fn excuse(&self, now: Time) -> Option<Excuse> {
        let longest = match self.phase {
            Phase::Starting { deadline } => Excuse::new(Reason::NotReady, deadline),
            Phase::Running => self.longest_excuse_while_running()?,
            Phase::Killed { .. } => Excuse::new(Reason::LateStart, self.end_of_late_start()?),
            Phase::Exited { cleanup } => Excuse::new(Reason::Cleanup, cleanup.until),
        };
        (now < longest.until).then_some(longest)
    }

    /// Returns `true` if the program has to give signs of health.
    pub(super) fn has_health_source(&self) -> bool {
        self.expects_watchdog || self.rules.check
    }

    fn longest_excuse_while_running(&self) -> Option<Excuse> {
        if !self.has_health_source() {
            return Some(Excuse::new(Reason::NoHealthSource, NEVER));
        }
        // After a warning, only EXTEND_TIMEOUT_USEC postpones the kill.
        if self.warning == Warning::Unanswered {
            return self.extension;
        }

        [self.first_check_excuse(), self.long_interval_excuse()]
            .into_iter()
            .flatten()
            .chain(self.shutdown_excuses())
            .max_by_key(|excuse| excuse.until)
    }

    /// Returns `true` if STOPPING=1 or SIGQUIT would excuse the program's silence now.
    pub(super) fn may_grant_shutdown_excuse(&self) -> bool {
        self.warning == Warning::None && self.can_excuse_shutdown
    }

    /// Returns the excuses that were granted for a possible shutdown, even if they have expired.
    fn shutdown_excuses(&self) -> impl Iterator<Item = Excuse> {
        let stopping = self.stopping.and_then(|stopping| stopping.excuse);
        [
            stopping,
            self.quit.excuse(),
            self.restart_excuse(),
            self.extension,
        ]
        .into_iter()
        .flatten()
    }

    /// Returns the excuse of `--check-start`, which applies until the first heartbeat.
    fn first_check_excuse(&self) -> Option<Excuse> {
        if !self.rules.check || self.health.has_sent_heartbeat {
            return None;
        }

        // Before the first heartbeat, `last_heartbeat` is the time when startup completed.
        let until = self.health.last_heartbeat + self.rules.check_start;
        Some(Excuse::new(Reason::FirstCheck, until))
    }

    /// Returns an excuse if the program may be silent for longer than the supervisor's interval.
    fn long_interval_excuse(&self) -> Option<Excuse> {
        let interval = self.rules.interval?;
        let deadline = self.overdue_at().max(self.health.extended_until);
        if deadline <= self.health.last_heartbeat + interval {
            return None;
        }

        // The supervisor adds its interval to the agent's last heartbeat, which comes up to a
        // quarter of the interval before the excuse expires.
        let until = deadline - interval * 3 / 4;
        Some(Excuse::new(Reason::LongInterval, until))
    }

    /// Returns the longest time between two signs of health.
    pub(super) fn allowed_silence(&self) -> Duration {
        let interval = self.rules.interval.max(self.watchdog_interval);
        let interval = interval.unwrap_or_default();

        // The timing of the check counts only after the first heartbeat. Until then, --check-start
        // applies instead.
        if self.health.has_sent_heartbeat {
            interval.max(self.rules.check_period)
        } else {
            interval
        }
    }

    /// Returns the time from which the program does not count as healthy, even if it is excused.
    pub(super) fn overdue_at(&self) -> Time {
        if self.has_health_source() {
            self.health
                .last_heartbeat
                .saturating_add(self.allowed_silence())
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
        let watchdog_interval = self.watchdog_interval?;
        let is_shorter = watchdog_interval < self.rules.interval?;
        let expects_watchdog =
            self.rules.watchdog && self.phase == Phase::Running && !self.is_stop_requested;
        if !is_shorter || !expects_watchdog {
            return None;
        }

        // The interval does not run while a shutdown is excused.
        let excused_until = self.shutdown_excuses().map(|excuse| excuse.until);
        let silent_since = excused_until.fold(self.health.last_watchdog, Time::max);
        let deadline = silent_since.checked_add(watchdog_interval)?;
        Some(deadline.max(self.health.extended_until))
    }

    /// Returns the interval, or the program's WATCHDOG_USEC if that is shorter.
    pub fn shortest_interval(&self) -> Option<Duration> {
        let interval = self.rules.interval?;
        let watchdog_interval = self.watchdog_interval.filter(|_| self.rules.watchdog);
        Some(watchdog_interval.unwrap_or(interval).min(interval))
    }
}
