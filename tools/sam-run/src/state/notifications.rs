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
            Notification::Interval(interval) => {
                self.watchdog_interval = Some(interval);
                self.on_watchdog(now);
            }
            Notification::Extend(extra_time) => self.on_extend_timeout(now, extra_time),
            Notification::Trigger => {
                self.kill(now, Fault::Unhealthy, "program reported WATCHDOG=trigger");
            }
            // The agent handles MAINPID without the state machine.
            Notification::MainPid(_) => {}
        }
    }

    /// Handles READY=1.
    fn on_ready(&mut self, now: Time) {
        self.health.has_sent_ready = true;

        // A container's entrypoint may start and stop a temporary server before the real one.
        if self.stopping.is_some() {
            self.cancel_announced_shutdown(now);
        }
        if matches!(self.phase, Phase::Starting { .. }) {
            self.finish_startup(now);
        }
    }

    fn cancel_announced_shutdown(&mut self, now: Time) {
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

    /// Handles EXTEND_TIMEOUT_USEC, which can only move a deadline later.
    fn on_extend_timeout(&mut self, now: Time, extra_time: Duration) {
        let Some(until) = now.checked_add(extra_time) else {
            return;
        };
        self.extend_start_deadline(until);

        // The stop deadline moves too, unless it comes from --stop-timeout, which is a hard limit.
        if self.rules.stop_timeout.is_none() {
            self.stop_deadline = self.stop_deadline.map(|deadline| deadline.max(until));
        }

        let may_be_stopping =
            self.stopping.is_some() || self.quit.is_pending() || self.warning != Warning::None;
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
