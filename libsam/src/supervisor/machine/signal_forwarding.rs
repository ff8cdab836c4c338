//! Decides what to do with the signals that the supervisor receives on behalf of the program.
//!
//! A signal that has to wait for an instance stays pending in the kernel: the event loop does not
//! read it before the time that [`Machine::takes_signals_from`] returns.

use std::time::Duration;

use super::{Effect, EventContext, Machine, State};
use crate::cluster::record::CmapState;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Received, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::time::MonotonicTime;
use crate::wrapper::{NEW_INSTANCE_AGE, QUIT_ANSWER_TIME, StopSignal, USUAL_STOP_TIMEOUT};

/// For this long after a job-control signal such as SIGTSTP, a SIGSTOP of the instance counts as
/// its response. Some programs handle the signal by saving the terminal state, and then stop
/// themselves with SIGSTOP.
const STOP_ANSWER_TIME: Duration = Duration::from_secs(1);

impl Machine {
    /// Returns the time from which all signals are forwarded, or `None` if there is no instance.
    /// Signals that terminate or suspend the program do not wait for that time.
    pub fn takes_signals_from(&self, view: &View) -> Option<MonotonicTime> {
        match self.state {
            State::Watching if view.phase == Phase::Registered => {
                Some(self.watch.ready_at.max(self.watch.born))
            }
            State::Watching => Some(self.watch.born),
            _ => None,
        }
    }

    /// Returns `true` if a process exists whose call of `sam_start` may bring that time forward:
    /// the instance, or a daemonized child that has not been adopted yet.
    pub fn may_see_start(&self) -> bool {
        matches!(self.state, State::Watching | State::Searching(_))
    }

    /// Forwards a signal to the instance, and remembers it if it is a termination signal. `shared`
    /// is `true` if the instance has received the signal too.
    pub(super) fn handle_signal(
        &mut self,
        received: Received,
        shared: bool,
        cx: &mut EventContext,
    ) {
        let is_new_stop_request = if received.ends_program {
            self.note_termination(received, cx.now)
        } else {
            false
        };
        self.note_fatal_signal(received, cx.now);
        if self.end_is_final() || self.may_be_stop_by_sigquit(received) {
            self.adjust_shutdown_time(received, is_new_stop_request, cx);
        }
        if self.end_is_final() {
            self.release_listeners(cx);
        }

        if received.signal == Signal::HUP {
            self.watch.has_lost_terminal = false;
        }

        // A shell waits for the supervisor, so the supervisor has to stop when the instance does.
        if Signal::JOB_CONTROL.contains(&received.signal) {
            self.stop_received = Some(cx.now);
        } else if received.signal == Signal::CONT {
            self.stop_received = None;
        }

        match self.state {
            State::Watching => {
                let delivery = self.forward(received, shared, cx);
                if is_new_stop_request {
                    self.log_stop_request(received, delivery, cx);
                    // A lost request needs its own line, even if the same signal has already been
                    // refused as a warning.
                    self.watch.logged_refusals.remove(received.signal);
                }
            }
            State::Pausing | State::AwaitingWorkers(_) => {
                self.signal_between_instances(received, cx)
            }
            // The search for a daemonized child deals with the signal when it is over.
            _ => {}
        }
    }

    /// Forwards the SIGHUP of a terminal that has hung up, like any other signal. It prevents a
    /// restart only if the instance dies of it, because a program that handles it may keep running.
    pub(super) fn handle_hang_up(
        &mut self,
        received: Received,
        shared: bool,
        cx: &mut EventContext,
    ) {
        self.handle_signal(received, shared, cx);
        self.watch.has_lost_terminal = true;
    }

    /// Forwards a signal to the running instance, unless it receives the signal in another way.
    fn forward(
        &mut self,
        received: Received,
        shared: bool,
        cx: &mut EventContext,
    ) -> ForwardOutcome {
        let Received { signal, sender, .. } = received;
        if signal == Signal::CONT {
            self.allow_for_suspension(cx);
        }

        let delivery = if shared {
            ForwardOutcome::Shared
        } else {
            self.delivery(received, cx.now)
        };
        if delivery == ForwardOutcome::Forwarded {
            cx.effects.push(Effect::Forward(received));
            if signal == Signal::ABRT {
                // It usually kills the instance, and nothing else would show who sent it.
                self.log(LogKind::PassedOn { signal, sender }, cx);
            }
        }

        if self.wrapper_may_miss(received) {
            cx.effects.push(Effect::NoteStopSignal(StopSignal {
                signal,
                was_forwarded: delivery == ForwardOutcome::Forwarded,
            }));
        }
        delivery
    }

    /// Gives the instance a full interval after SIGCONT, because it may have been stopped together
    /// with the supervisor. It gets that only once per deadline, because any process of the session
    /// can send SIGCONT, including a hung instance.
    fn allow_for_suspension(&mut self, cx: &EventContext) {
        if self.watch.kill_decided_at.is_some() {
            return;
        }

        self.watch.note_activity(self.watch.last_activity_in(cx));
        if !self.watch.extension_used {
            self.watch.extension_used = true;
            self.watch.not_before = self.one_interval_after(cx.now);
        }
    }

    /// Handles a signal that arrives during the delay before a restart.
    fn signal_between_instances(&mut self, received: Received, cx: &mut EventContext) {
        let signal = received.signal;
        let is_job_control = Signal::JOB_CONTROL.contains(&signal);

        if received.ends_program {
            self.log_stop_request(received, ForwardOutcome::NoInstance, cx);

            // Raising a stop signal would suspend the supervisor instead of terminating it, so it
            // exits with the code by which shells report a fatal signal.
            let status = if is_job_control {
                ExitStatus::Exited(128 + signal.number())
            } else {
                ExitStatus::Killed {
                    signal,
                    core: false,
                }
            };
            self.close(status, CmapState::Gone, cx);
        } else if is_job_control && received.is_default {
            // A program that handles the signal may treat it as a command, as some servers do with
            // SIGTTIN. Nobody would then continue the supervisor.
            cx.effects.push(Effect::Suspend(signal));
        }
    }

    pub(super) fn log_stop_request(
        &mut self,
        received: Received,
        delivery: ForwardOutcome,
        cx: &mut EventContext,
    ) {
        let kind = LogKind::StopRequested {
            signal: received.signal,
            sender: received.sender,
            delivery,
        };
        self.log(kind, cx);
    }

    /// Returns `true` if a supervisor that exits now runs the exit handlers of the application.
    ///
    /// They would work on the memory as it was at `sam_register`, and could overwrite what the
    /// instance has just saved. Programs rely on the signal that stops them to prevent that,
    /// because it kills the parent process of corosync's libsam.
    pub fn runs_exit_handlers(&self, now: MonotonicTime) -> bool {
        self.skips_exit_handlers_until
            .is_none_or(|until| now > until)
    }

    /// Remembers a signal that would have killed the parent process of corosync's libsam. SIGHUP
    /// and the like often mean "reload", so they count only while a shutdown may be under way.
    pub fn note_fatal_signal(&mut self, received: Received, now: MonotonicTime) {
        if !received.is_fatal_by_default() {
            return;
        }

        let duration = if received.ends_program {
            Duration::MAX
        } else {
            QUIT_ANSWER_TIME
        };
        self.skips_exit_handlers_until = self.skips_exit_handlers_until.max(Some(now + duration));
    }

    /// Returns `true` if no restart follows this termination signal, whatever the program does.
    pub(super) fn is_final(&self, signal: Signal) -> bool {
        signal != Signal::QUIT || self.rules.settings.end_signals().contains(&signal)
    }

    /// Remembers a termination signal. Returns `true` if it changes what follows the next exit.
    fn note_termination(&mut self, received: Received, now: MonotonicTime) -> bool {
        self.watch.stop_requested_at = Some(now);

        let was_final = self.end_is_final();
        if self.is_final(received.signal) {
            self.termination = Some(received);
            self.quit_at = None;
            return !was_final;
        }
        // A later SIGQUIT must not take the place of a final signal, or cancel a restart.
        if was_final || self.watch.pending_restart.is_some() {
            return false;
        }

        // This is a SIGQUIT, which the program may survive.
        self.termination = Some(received);
        let is_first_quit = self.quit_at.is_none();
        self.quit_at = Some(now);
        is_first_quit
    }

    /// Forgets a SIGQUIT that the program has survived.
    pub(super) fn forget_quit(&mut self) {
        if !self.end_is_final() {
            self.termination = None;
            self.quit_at = None;
        }
    }

    /// Forgets a SIGQUIT if the instance still sends heartbeats when a shutdown would be over. An
    /// earlier heartbeat proves nothing, because an instance may send them while it shuts down.
    pub(super) fn forget_old_quit(&mut self) {
        let is_old = self
            .quit_at
            .is_some_and(|at| self.watch.last_activity > at + USUAL_STOP_TIMEOUT);
        // The heartbeats of a wrapper may be its own, for a program that is still draining.
        if is_old && self.rules.settings.wrapper.is_none() {
            self.forget_quit();
        }
    }

    /// Returns `true` if a wrapper might not learn from the signal itself that it is to stop.
    ///
    /// If the sender signals every process, the wrapper ignores its own copy, and the kernel may
    /// merge the forwarded one into it.
    fn wrapper_may_miss(&self, received: Received) -> bool {
        if self.rules.settings.wrapper.is_none() || !received.ends_program {
            return false;
        }
        if self.is_final(received.signal) {
            return true;
        }

        // This is a SIGQUIT, which no longer matters after a final signal.
        !self.end_is_final()
    }

    /// Decides whether to forward a signal.
    ///
    /// With SAM_FORWARD_SIGNALS=0, senders are expected to signal the instance themselves. Only
    /// signals from the kernel are forwarded then, and termination signals that a new instance may
    /// have missed.
    pub(super) fn delivery(&self, received: Received, now: MonotonicTime) -> ForwardOutcome {
        let is_withheld = self.rules.settings.withhold_signals && !received.by_kernel;
        let may_have_missed = received.ends_program && now < self.watch.born + NEW_INSTANCE_AGE;
        if is_withheld && !may_have_missed {
            ForwardOutcome::Withheld
        } else {
            ForwardOutcome::Forwarded
        }
    }

    /// Returns `true` if the supervisor has to stop together with its instance, as after Ctrl-Z in
    /// a terminal.
    pub(super) fn follows_stop(&self, now: MonotonicTime, signal: Signal) -> bool {
        let Some(stop_received) = self.stop_received else {
            return false;
        };

        let stopped_by_job_control = Signal::JOB_CONTROL.contains(&signal);
        let stopped_in_response = now < stop_received + STOP_ANSWER_TIME;
        stopped_by_job_control || stopped_in_response
    }
}
