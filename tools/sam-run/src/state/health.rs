//! Heartbeats, and the supervisor's warning when they stop.
//!
//! The agent sends a heartbeat when the program has shown that it is healthy. While the program's
//! silence is excused, the agent sends *substitute* heartbeats on its behalf.

use std::time::Duration;

use libsam::engine::settings::HEARTBEATS_PER_INTERVAL;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, DEFAULT_WARNING_GRACE};

use super::quit::Probe;
use super::silence::Warning;
use super::{Effect, Hold, Phase, State, Time};

pub(super) const NO_WATCHDOG: &str = "this instance has not sent WATCHDOG=1, which --watchdog \
                                      expects. If the program cannot send it, use --check instead";

/// Replaces [`NO_WATCHDOG`] with `--ready`, under which an earlier WATCHDOG=1 does not count.
pub(super) const NO_WATCHDOG_SINCE_READY: &str = "after READY=1, this instance has not sent \
                                                  WATCHDOG=1, which --watchdog expects. If the \
                                                  program cannot send it, use --check instead";

/// The program's signs of health. With both `--watchdog` and a check, a heartbeat needs both.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(super) struct Health {
    /// The time of the last heartbeat or, before the first one, the time when startup completed.
    pub last_heartbeat: Time,
    /// The time of the first heartbeat or READY=1.
    pub healthy_since: Option<Time>,
    /// The time of the last WATCHDOG=1, or the time since which one has been expected.
    pub last_watchdog: Time,
    /// The time until which EXTEND_TIMEOUT_USEC has postponed the next heartbeat.
    pub extended_until: Time,
    has_watchdog_since_heartbeat: bool,
    has_check_since_heartbeat: bool,
    pub has_sent_heartbeat: bool,
    has_sent_watchdog: bool,
    pub has_sent_ready: bool,
    pub has_passed_check: bool,
    /// `true` from a handover that follows STOPPING=1 until the next heartbeat.
    pub is_successor_unproven: bool,
}

impl State {
    /// Returns `true` while `--ready` is waiting for READY=1.
    pub fn awaits_ready(&self) -> bool {
        self.start_deadline().is_some()
    }

    /// Returns `true` while `--watchdog` is waiting for the first WATCHDOG=1 of this instance.
    pub fn awaits_first_watchdog(&self) -> bool {
        let is_running = self.phase == Phase::Running && !self.is_told_to_exit();
        is_running && self.expects_watchdog && !self.health.has_sent_watchdog
    }

    /// Handles WATCHDOG=1.
    pub(super) fn on_watchdog(&mut self, now: Time) {
        if self.phase != Phase::Running || !self.rules.watchdog {
            return;
        }

        self.health.last_watchdog = now;
        self.health.has_sent_watchdog = true;
        self.health.has_watchdog_since_heartbeat = true;

        // WATCHDOG=1 shows that the program has ignored SIGQUIT, and ends an extension as it does
        // under systemd. That does not hold if there is a check, which may fail while a draining or
        // busy server keeps sending WATCHDOG=1.
        if !self.rules.check {
            self.quit.note_health(now);
            self.health.extended_until = Time::ZERO;
        }
        self.send_heartbeat_if_healthy(now);
    }

    pub(super) fn on_check_passed(&mut self, now: Time, started: Time) {
        // A check ends only an extension of the start. The program cannot know when checks run, so
        // one may pass just before the job for which the program has asked for time.
        let completes_start = !self.health.has_passed_check && !self.health.has_sent_ready;
        if completes_start {
            self.end_extension(now);
        }

        self.health.has_passed_check = true;
        self.health.has_check_since_heartbeat = true;
        self.quit.note_health(started);

        self.send_heartbeat_if_healthy(now);
        self.finish_probe(now, Probe::Passed);
    }

    /// Sends a heartbeat if every source has reported health since the previous heartbeat.
    fn send_heartbeat_if_healthy(&mut self, now: Time) {
        let lacks_watchdog = self.expects_watchdog && !self.health.has_watchdog_since_heartbeat;
        let lacks_check = self.rules.check && !self.health.has_check_since_heartbeat;
        if lacks_watchdog || lacks_check {
            return;
        }

        self.health.last_heartbeat = now;
        self.health.healthy_since.get_or_insert(now);
        self.health.has_sent_heartbeat = true;
        self.health.is_successor_unproven = false;
        self.health.has_watchdog_since_heartbeat = false;
        self.health.has_check_since_heartbeat = false;
        self.warning = Warning::None;
        self.can_excuse_shutdown = true;

        if self.has_outlived_announced_shutdown(now) {
            self.stopping = None;
        }
        // Extra time for a shutdown survives a heartbeat only after STOPPING=1.
        if self.stopping.is_none() {
            self.extension = None;
        }

        self.effects.push(Effect::Heartbeat);
        self.next_substitute = now + self.substitute_period();
    }

    /// Returns `true` if the shutdown that STOPPING=1 announced should be over by now, and no
    /// timeout is going to enforce it.
    fn has_outlived_announced_shutdown(&self, now: Time) -> bool {
        let is_overdue = self.stopping.is_some_and(|stopping| now >= stopping.until);
        let is_extended = self.extension.is_some_and(|excuse| now < excuse.until);
        is_overdue && !is_extended && self.stop_deadline.is_none()
    }

    /// Returns `true` if sam-status may show the program as running rather than starting.
    pub(super) fn has_confirmed_startup(&self, now: Time) -> bool {
        if self.health.is_successor_unproven && self.has_health_source() {
            return false;
        }
        if self.health.has_sent_heartbeat || !self.rules.wrapper.checks_health() {
            return true;
        }

        // Many servers send READY=1 unasked, so it does not outweigh a check that has never passed.
        // It does stand in for the first WATCHDOG=1, until that is overdue.
        let lacks_check = self.rules.check && !self.health.has_passed_check;
        self.health.has_sent_ready && !lacks_check && now < self.overdue_at()
    }

    /// Records the supervisor's warning, and sends the warning signal to the program.
    pub(super) fn on_warning(&mut self, now: Time) {
        let is_excused = self.excuse(now).is_some();
        if self.warning != Warning::Unanswered {
            self.warned_at = now;
        }
        // A warning during an excuse does not replace an earlier one that is still unanswered.
        if !is_excused {
            self.warning = Warning::Unanswered;
        } else if self.warning == Warning::None {
            self.warning = Warning::WhileExcused;
        }

        // A SIGQUIT that awaits its probe is forwarded without an excuse, and the next exit no
        // longer counts as the response to SIGQUIT.
        self.finish_probe(now, Probe::Failed);
        self.quit.note_warning();

        if !is_excused && self.expects_watchdog && !self.health.has_sent_watchdog {
            let hint = if self.rules.ready {
                NO_WATCHDOG_SINCE_READY
            } else {
                NO_WATCHDOG
            };
            self.effects.push(Effect::Log(hint));
        }
        self.send_warning_signal(now);
    }

    /// Returns the time of the kill that the supervisor has announced, if its warning is in force.
    pub(super) fn announced_kill(&self, now: Time) -> Option<Time> {
        let kill_at = self.warned_at + self.rules.interval.unwrap_or(DEFAULT_WARNING_GRACE);
        match self.warning {
            Warning::None => None,
            // The program has outlived the kill, so the supervisor has withdrawn its warning.
            Warning::WhileExcused if now > kill_at => None,
            Warning::WhileExcused | Warning::Unanswered => Some(kill_at),
        }
    }

    fn send_warning_signal(&mut self, now: Time) {
        let is_stopping = self.shown == Condition::Stopping;
        let Some(signal) = self.rules.wrapper.warn_signal_for(is_stopping) else {
            return;
        };

        // Remember a signal that asks for a shutdown, so that a clean exit is attributed to it.
        if signal == Signal::TERM || signal == self.rules.wrapper.stop_signal {
            self.terminated_at = Some(now);
        }
        self.warned_with = Some(signal);
        self.effects.push(Effect::Send(signal));
    }

    /// Records the current hold, and keeps the supervisor from acting while it lasts.
    pub(super) fn on_hold(&mut self, hold: Option<Hold>) {
        self.hold = hold.filter(|&hold| self.pauses_clock(hold));
        if self.hold.is_some() && self.expects_heartbeats() {
            self.send_substitute();
        }
    }

    /// Returns `true` while the supervisor would warn the program for silence.
    pub(super) fn expects_heartbeats(&self) -> bool {
        self.is_supervised && !self.is_stop_requested && self.rules.interval.is_some()
    }

    pub(super) fn needs_substitutes(&self, now: Time) -> bool {
        self.expects_heartbeats() && self.excuse(now).is_some()
    }

    pub(super) fn send_substitute_if_due(&mut self, now: Time) {
        if self.needs_substitutes(now) && now >= self.next_substitute {
            self.send_substitute();
            self.next_substitute = now + self.substitute_period();
        }
    }

    fn substitute_period(&self) -> Duration {
        self.rules.interval.unwrap_or_default() / HEARTBEATS_PER_INTERVAL
    }

    /// Keeps the supervisor from acting for one more interval, without cancelling a warning.
    pub(super) fn send_substitute(&mut self) {
        if self.warning == Warning::Unanswered {
            self.effects.push(Effect::Postpone);
        } else {
            self.effects.push(Effect::Heartbeat);
        }
    }
}
