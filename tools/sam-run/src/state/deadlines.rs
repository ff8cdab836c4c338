//! The timers of the state machine, and killing a program that misses a deadline.
//!
//! The supervisor enforces only the interval between heartbeats. The agent enforces the timeouts
//! for starting and stopping, and a WATCHDOG_USEC that is shorter than the interval.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Lapse;

use super::quit::Probe;
use super::silence::NEVER;
use super::{Effect, Fault, Phase, State, Time};

impl State {
    /// Returns the time at which the next [`Event::Tick`](super::Event::Tick) is due.
    pub fn next_tick(&self, now: Time) -> Option<Time> {
        let next_substitute = self.needs_substitutes(now).then_some(self.next_substitute);
        if self.has_exited() {
            return next_substitute;
        }

        // When the program becomes overdue, the condition that sam-status shows may change.
        let overdue_at = self.overdue_at();
        let will_be_overdue = now < overdue_at && overdue_at != NEVER;

        let next_kill = if self.is_killed() {
            self.sigkill_deadline()
        } else {
            self.stop_deadline
        };

        let timers = [
            next_substitute,
            will_be_overdue.then_some(overdue_at),
            next_kill,
            self.start_deadline(),
            self.first_pid_deadline(),
            self.handover_explanation_time(),
            self.watchdog_deadline(),
            self.quit.probe_deadline(),
            self.settled_at,
        ];
        timers.into_iter().flatten().min()
    }

    pub(super) fn on_tick(&mut self, now: Time) {
        if !self.has_exited() {
            self.send_delayed_signals_if_due(now);
            if is_due(self.handover_explanation_time(), now) {
                self.explain_handover();
            }
            self.enforce_deadlines(now);
        }
        self.send_substitute_if_due(now);
    }

    fn send_delayed_signals_if_due(&mut self, now: Time) {
        if is_due(self.settled_at, now) {
            self.settled_at = None;
            self.send_deferred_signals();
        }
        if is_due(self.quit.probe_deadline(), now) {
            self.finish_probe(now, Probe::NoAnswer);
        }
    }

    fn enforce_deadlines(&mut self, now: Time) {
        if let Phase::Killed { fault, .. } = self.phase {
            if is_due(self.end_of_late_start(), now) {
                let line = "program did not exit in time after its start timeout, sending SIGKILL";
                self.effects.push(Effect::Log(line));
            }
            if is_due(self.sigkill_deadline(), now) {
                self.send_sigkill(fault);
            }
            return;
        }

        if is_due(self.stop_deadline, now) {
            self.on_stop_timeout(now);
        } else if is_due(self.start_deadline(), now) {
            self.on_start_timeout(now, "program did not send READY=1 in time");
        } else if is_due(self.first_pid_deadline(), now) {
            self.on_first_pid_overdue(now);
        } else if is_due(self.watchdog_deadline(), now) {
            let reason = "program was silent for longer than its WATCHDOG_USEC";
            self.kill(now, Fault::Silent, reason);
        }
    }

    /// Returns `true` if a stop request has ended the wait for a failed program that has been sent
    /// SIGKILL. That signal has no effect while the program's storage does not answer.
    pub fn abandons_main_process(&self) -> bool {
        let awaits_death = matches!(
            self.phase,
            Phase::Killed {
                fault: Some(_),
                sigkill_at: None
            }
        );
        awaits_death && self.is_stop_requested
    }

    /// Returns `true` if the program was killed because it has not exited in time after a
    /// STOPPING=1 that nobody has asked for.
    pub fn is_killed_after_stopping(&self) -> bool {
        let slow_shutdown = Some(Fault::Lapse(Lapse::SlowShutdown));
        matches!(self.phase, Phase::Killed { fault, .. } if fault == slow_shutdown)
    }

    /// Returns the time by which the program must send READY=1.
    pub(super) fn start_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Starting { deadline } if !self.is_stop_requested => Some(deadline),
            _ => None,
        }
    }

    /// Returns the time at which SIGKILL follows the hang signal, or the stop signal for a late start.
    pub(super) fn sigkill_deadline(&self) -> Option<Time> {
        let Phase::Killed { sigkill_at, .. } = self.phase else {
            return None;
        };
        sigkill_at.map(|time| self.within_stop_timeout(time))
    }

    /// Returns `time`, or the expiry of `--stop-timeout` if that is earlier.
    pub(super) fn within_stop_timeout(&self, time: Time) -> Time {
        match self.stop_deadline {
            Some(deadline) if self.rules.wrapper.stop_timeout.is_some() => time.min(deadline),
            _ => time,
        }
    }

    /// Kills a program that is still running at its stop deadline.
    fn on_stop_timeout(&mut self, now: Time) {
        // Without --stop-timeout, the deadline is --start-timeout, counted from STOPPING=1.
        if self.rules.wrapper.stop_timeout.is_none() {
            let reason = "program did not exit in time after STOPPING=1";
            self.kill(now, Fault::Lapse(Lapse::SlowShutdown), reason);
            return;
        }

        // --stop-timeout is a hard limit, so there is no time for the hang signal.
        let reason = "program did not exit within --stop-timeout, sending SIGKILL";
        self.effects.push(Effect::Log(reason));

        // Only a shutdown that nobody has requested counts as a fault.
        if self.is_told_to_exit() {
            self.send_sigkill(None);
        } else {
            self.send_sigkill(Some(Fault::Lapse(Lapse::SlowShutdown)));
        }
    }

    /// Logs `reason` and sends the hang signal. SIGKILL follows after the grace period, if any.
    pub(super) fn kill(&mut self, now: Time, fault: Fault, reason: &'static str) {
        self.phase = Phase::Killed {
            fault: Some(fault),
            sigkill_at: self.rules.hang_grace.map(|grace| now + grace),
        };
        self.effects.extend([
            Effect::Log(reason),
            Effect::Send(self.rules.hang_signal),
            Effect::Continue,
        ]);
    }

    fn send_sigkill(&mut self, fault: Option<Fault>) {
        self.phase = Phase::Killed {
            fault,
            sigkill_at: None,
        };
        self.effects.push(Effect::Send(Signal::KILL));
    }
}

fn is_due(deadline: Option<Time>, now: Time) -> bool {
    deadline.is_some_and(|deadline| now >= deadline)
}
