//! The effects of the program's notifications, see sd_notify(3).

use std::time::Duration;

use super::quit::Probe;
use super::silence::{Excuse, Reason, Warning};
use super::{Effect, Fault, Phase, State, Stopping, Time};
use crate::notify::message::Notification;

impl State {
    pub(super) fn on_notification(&mut self, now: Time, notification: Notification) {
        match notification {
            Notification::Ready => self.on_ready(now),
            Notification::Stopping => self.on_stopping(now),
            Notification::Watchdog => self.on_watchdog(now),
            Notification::Interval(interval) => self.on_watchdog_interval(now, Some(interval)),
            Notification::WatchdogOff => self.on_watchdog_interval(now, None),
            Notification::Extend(extra_time) => self.on_extend_timeout(now, extra_time),
            Notification::Trigger => {
                self.kill(now, Fault::Unhealthy, "program reported WATCHDOG=trigger");
            }
            // The agent handles MAINPID without the state machine.
            Notification::MainPid(_) => {}
        }
    }

    /// Handles WATCHDOG_USEC, which also counts as WATCHDOG=1. `None` turns the watchdog off, but
    /// not the check.
    fn on_watchdog_interval(&mut self, now: Time, interval: Option<Duration>) {
        self.watchdog_interval = interval;
        self.expects_watchdog = self.rules.watchdog && interval.is_some();
        self.on_watchdog(now);
    }

    /// Handles READY=1.
    fn on_ready(&mut self, now: Time) {
        self.health.has_sent_ready = true;
        self.health.healthy_since.get_or_insert(now);
        self.end_extension(now);

        // A container's entrypoint may start and stop a temporary server before the real one.
        if self.stopping.is_some() {
            self.cancel_announced_shutdown(now);
        }
        if matches!(self.phase, Phase::Starting { .. }) {
            self.finish_startup(now);
        }
    }

    /// Returns `true` while a STOPPING=1 that nobody has asked for is in force.
    pub fn has_announced_shutdown(&self) -> bool {
        self.stopping.is_some()
    }

    pub(super) fn cancel_announced_shutdown(&mut self, now: Time) {
        self.stopping = None;
        self.stop_deadline = None;
        self.extension = None;
        self.health.last_watchdog = now;

        if self.wants_checks() {
            self.effects.push(Effect::CheckAt(now));
        }
    }

    fn finish_startup(&mut self, now: Time) {
        self.phase = Phase::Running;
        self.health.last_heartbeat = now;
        self.health.last_watchdog = now;

        if self.is_supervised {
            // The interval begins now, however long ago the last substitute heartbeat was.
            self.effects.push(Effect::Heartbeat);
        } else {
            self.is_supervised = true;
            self.effects.push(Effect::Start);
        }
        self.send_deferred_signals();
    }

    /// Handles STOPPING=1.
    fn on_stopping(&mut self, now: Time) {
        // If STOPPING=1 promptly follows SIGQUIT and there was no warning, the program has taken
        // that signal as a request to stop.
        if self.warning == Warning::None && self.quit.is_recent(now) {
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            return;
        }

        let until = now + self.rules.stopping_time();
        if self.may_grant_shutdown_excuse() {
            self.can_excuse_shutdown = false;
            let excuse = Some(Excuse::new(Reason::Stopping, until));
            self.stopping = Some(Stopping { until, excuse });
            self.extend_start_deadline(until);
        } else if self.stopping.is_none() {
            // Record the shutdown even though it excuses nothing.
            self.stopping = Some(Stopping {
                until,
                excuse: None,
            });
        }

        // A repeated STOPPING=1 does not move the deadline.
        if self.stop_deadline.is_none() {
            self.stop_deadline = self.rules.stopping_limit().map(|limit| now + limit);
        }
    }

    /// Handles EXTEND_TIMEOUT_USEC, which can only move the current deadline later.
    fn on_extend_timeout(&mut self, now: Time, extra_time: Duration) {
        let Some(until) = now.checked_add(extra_time) else {
            return;
        };

        match self.phase {
            Phase::Starting { .. } => self.extend_start_deadline(until),
            Phase::Running => self.extend_heartbeat_deadline(until),
            Phase::Exited { .. } => self.extend_cleanup(until),
            Phase::Killed { .. } => self.extend_late_start(until),
        }
        self.extend_shutdown(until);
        self.first_pid.extend(until);
        self.extend_handover(until);
    }

    /// Lets the program be silent until `until`.
    fn extend_heartbeat_deadline(&mut self, until: Time) {
        if self.stopping.is_some() || until <= self.health.extended_until {
            return;
        }
        self.health.extended_until = until;

        // The supervisor's deadline may be only a moment away.
        if self.expects_heartbeats() && until > self.overdue_at() {
            self.send_substitute();
        }
    }

    /// Gives back the rest of an extension, except for the time that the program normally has until
    /// its next sign of health.
    pub(super) fn end_extension(&mut self, now: Time) {
        let normal_deadline = now.saturating_add(self.allowed_silence());
        self.health.extended_until = self.health.extended_until.min(normal_deadline);
    }

    fn extend_shutdown(&mut self, until: Time) {
        // The stop deadline moves too, unless it comes from --stop-timeout, which is a hard limit.
        if self.rules.wrapper.stop_timeout.is_none() {
            self.stop_deadline = self.stop_deadline.map(|deadline| deadline.max(until));
        }

        let may_be_stopping = self.is_told_to_exit()
            || self.has_exited()
            || self.is_late_start()
            || self.stopping.is_some()
            || self.quit.is_pending()
            || self.warning != Warning::None;
        let is_later = self.extension.is_none_or(|current| current.until < until);
        if may_be_stopping && is_later {
            self.extension = Some(Excuse::new(Reason::Extended, until));
        }
    }

    fn extend_start_deadline(&mut self, until: Time) {
        if let Phase::Starting { deadline } = &mut self.phase {
            *deadline = until.max(*deadline);
        }
    }
}
