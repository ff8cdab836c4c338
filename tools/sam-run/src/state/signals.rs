//! Forwarding signals to the program, and recognising those that ask it to stop.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::RestartRequest;

use super::quit::Probe;
use super::restart::PlannedRestart;
use super::{Effect, Phase, State, Time};

impl State {
    /// Handles a signal that the agent has to forward to the program.
    pub(super) fn on_signal(&mut self, now: Time, signal: Signal) {
        if self.has_exited() {
            self.on_signal_after_exit(now, signal);
            return;
        }

        let forwarded = if signal == Signal::TERM {
            self.rules.wrapper.stop_signal
        } else {
            signal
        };

        if self.rules.is_stop_request(signal) {
            let effect = self.delivery_of_stop(forwarded);
            self.note_signal(forwarded);
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            self.effects.push(effect);
            self.effects.push(Effect::Continue);
        } else if self.may_be_stop_request(signal) {
            self.on_quit(now);
        } else if self.must_defer(signal) {
            self.deferred_signals.push(forwarded);
        } else {
            self.note_signal(forwarded);
            self.effects.push(Effect::Send(forwarded));
        }
    }

    /// Returns the effect that passes a new request to stop on to the program as `signal`.
    ///
    /// Many servers abandon their graceful shutdown at the second stop signal, and a service
    /// manager's own start timeout tends to expire together with that of sam-run.
    fn delivery_of_stop(&self, signal: Signal) -> Effect {
        let has_signal = self.is_late_start() && signal == self.rules.wrapper.stop_signal;
        if has_signal && !self.is_stop_requested {
            Effect::Log(
                "program has its stop signal already, and gets another only if the request is repeated",
            )
        } else {
            Effect::Send(signal)
        }
    }

    /// Handles a signal that the program has already received, for example from its terminal.
    pub(super) fn on_delivered_signal(&mut self, now: Time, signal: Signal) {
        // A withheld signal may have missed the program, and a lost one is worse than a second one.
        if !self.rules.withholds_signals {
            self.note_signal(signal);
        }

        if self.has_exited() {
            self.on_signal_after_exit(now, signal);
        } else if self.rules.is_stop_request(signal) {
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            self.effects.push(Effect::Continue);
        } else if self.may_be_stop_request(signal) {
            self.on_delivered_quit(now);
        }
    }

    /// Stops the program, which gets its stop signal unless it has had it already.
    pub(super) fn on_supervisor_lost(&mut self, now: Time) {
        if self.has_exited() {
            self.request_stop(now);
            return;
        }

        self.finish_probe(now, Probe::NoAnswer);
        self.request_stop(now);
        if !self.has_had_stop_signal() {
            self.effects
                .push(Effect::Send(self.rules.wrapper.stop_signal));
        }
        self.effects.push(Effect::Continue);
    }

    /// Returns `true` if the program has had its stop signal. A warning counts only until the
    /// program recovers, and a request by another signal does not count, because it may be ignored.
    fn has_had_stop_signal(&self) -> bool {
        self.has_outside_stop_signal
            || self.is_restarting()
            || self.is_late_start()
            || self.is_warned_with_stop_signal(RestartRequest::Unwarned)
    }

    /// Records that `signal` reaches the program from outside sam-run.
    fn note_signal(&mut self, signal: Signal) {
        self.has_outside_stop_signal |= signal == self.rules.wrapper.stop_signal;
    }

    /// Returns `true` for a SIGQUIT whose meaning depends on the program's reaction. Once a restart
    /// has been requested, the program exits anyway, so its exit says nothing about the signal.
    fn may_be_stop_request(&self, signal: Signal) -> bool {
        self.rules.is_ambiguous_quit(signal) && self.restart == PlannedRestart::None
    }

    fn on_signal_after_exit(&mut self, now: Time, signal: Signal) {
        // SIGQUIT is a request to stop here, as it is during a restart delay, because there is no
        // program that could survive it.
        if self.rules.is_stop_request(signal) || self.may_be_stop_request(signal) {
            self.request_stop(now);
        }
    }

    /// Returns `true` if `signal` could kill a program that has not installed its handlers yet, or
    /// would be lost because there is no main process at the moment.
    fn must_defer(&self, signal: Signal) -> bool {
        let is_job_control = signal == Signal::CONT || Signal::JOB_CONTROL.contains(&signal);
        let is_stopping = self.is_told_to_exit() || self.stopping.is_some();
        let is_too_early = self.may_lack_handlers() && !is_stopping;
        (is_too_early || self.handover.is_some()) && !is_job_control
    }

    pub(super) fn may_lack_handlers(&self) -> bool {
        self.settled_at.is_some() || matches!(self.phase, Phase::Starting { .. })
    }

    /// Sends the signals that were held back, unless they have to wait for the end of a handover.
    pub(super) fn send_deferred_signals(&mut self) {
        if self.handover.is_some() {
            return;
        }
        for signal in self.deferred_signals.drain(..) {
            self.effects.push(Effect::Send(signal));
        }
    }

    /// Makes the next exit final. Without `--stop-timeout`, the stop has no deadline: it is up to
    /// the sender of the request to follow it with SIGKILL.
    pub(super) fn request_stop(&mut self, now: Time) {
        if self.is_stop_requested {
            return;
        }
        self.is_stop_requested = true;

        self.set_stop_deadline(now);
        self.effects.push(Effect::Stop);

        // If the sender signals every process, a wrapper script may exit before the request arrives
        // here.
        self.extend_cleanup_for_stop(now);
    }

    /// Sets the deadline of a shutdown that is requested `now`.
    pub(super) fn set_stop_deadline(&mut self, now: Time) {
        // STOPPING=1 or a restart may have set a deadline already. Keep it if it comes from
        // --stop-timeout, and drop it if it comes from --start-timeout.
        let timeout = self.rules.wrapper.stop_timeout;
        self.stop_deadline = timeout.map(|timeout| self.stop_deadline.unwrap_or(now + timeout));
    }
}
