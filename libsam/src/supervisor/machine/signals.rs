//! The decisions about signals for the program, which arrive at the supervisor.
//!
//! A signal that has to wait for an instance stays in the kernel: the event loop does not read it before the time that
//! [`Machine::takes_signals_from`] returns.

use std::time::Duration;

use super::{Effect, EventContext, Machine, State};
use crate::cluster::record::CmapState;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Received, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::time::MonotonicTime;

/// The longest time between a stop signal of a terminal, such as SIGTSTP, and a SIGSTOP that counts as the answer of
/// the instance. Some programs save the state of their terminal in a handler, and then stop themselves by SIGSTOP.
const STOP_ANSWER_TIME: Duration = Duration::from_secs(1);

/// The age below which an instance is new. Its signal handlers may not be installed yet, and a sender that signals
/// every process of the program may have missed it.
pub(super) const NEW_INSTANCE_AGE: Duration = Duration::from_secs(1);

impl Machine {
    /// Returns the time from which the supervisor passes all signals on to the instance. Signals that end or stop the
    /// program do not wait for this time. `None` if there is no instance.
    pub fn takes_signals_from(&self, view: &View) -> Option<MonotonicTime> {
        match self.state {
            State::Watching if view.phase == Phase::Registered => {
                Some(self.watch.ready_at.max(self.watch.born))
            }
            State::Watching => Some(self.watch.born),
            _ => None,
        }
    }

    /// Handles a signal for the program: passes it on to the instance, and remembers a termination signal. `shared` is
    /// `true` if a terminal has sent the signal to the instance, too.
    pub(super) fn signal(&mut self, received: Received, shared: bool, cx: &mut EventContext) {
        let (now, signal, sender) = (cx.now, received.signal, received.sender);
        let had_one = self.termination.is_some_and(|told| told.signal == signal);
        let is_first_end_signal = received.ends_program && !self.end_is_final() && !had_one;
        if received.ends_program && (signal != Signal::QUIT || !self.end_is_final()) {
            self.termination = Some(received);
        }
        if self.end_is_final() {
            self.release_listeners(cx);
        }
        // Job control: a shell waits for the supervisor, so the supervisor stops when the instance has stopped.
        if Signal::JOB_CONTROL.contains(&signal) {
            self.stop_received = Some(now);
        } else if signal == Signal::CONT {
            self.stop_received = None;
        }
        match self.state {
            State::Watching => {
                if signal == Signal::CONT && self.watch.end_decided_at.is_none() {
                    // The supervisor may have been stopped, and the instance with it. It may as well be a lie, because
                    // every process of the session may send this signal, the instance too.
                    self.watch.note_activity(self.watch.last_activity_in(cx));
                    if !std::mem::replace(&mut self.watch.extension_used, true) {
                        self.watch.not_before = self.next_tick(now);
                    }
                }
                let delivery = if shared {
                    ForwardOutcome::ByTerminal
                } else {
                    self.delivery(received, now)
                };
                if delivery == ForwardOutcome::Forwarded {
                    cx.effects.push(Effect::Forward(received));
                    if signal == Signal::ABRT {
                        // It usually ends the instance, and nothing else tells who wanted that.
                        self.log(LogKind::PassedOn { signal, sender }, cx);
                    }
                }
                if is_first_end_signal {
                    self.log(
                        LogKind::ToldToEnd {
                            signal,
                            sender,
                            delivery,
                        },
                        cx,
                    );
                }
            }
            State::Pausing if received.ends_program => {
                self.log(
                    LogKind::ToldToEnd {
                        signal,
                        sender,
                        delivery: ForwardOutcome::NoInstance,
                    },
                    cx,
                );
                self.close(
                    ExitStatus::Killed {
                        signal,
                        core: false,
                    },
                    CmapState::Gone,
                    cx,
                );
            }
            State::Pausing if Signal::JOB_CONTROL.contains(&signal) => {
                cx.effects.push(Effect::Suspend)
            }
            // The search for a daemonized child passes the signal on, or ends the program.
            _ => {}
        }
    }

    /// Decides whether to pass a signal on. With SAM_FORWARD_SIGNALS=0, senders signal the instance themselves, so only
    /// signals of the kernel are passed on, and termination signals that a new instance may have missed.
    pub(super) fn delivery(&self, received: Received, now: MonotonicTime) -> ForwardOutcome {
        let withheld = self.rules.settings.withhold_signals && !received.by_kernel;
        let missed = received.ends_program && now < self.watch.born + NEW_INSTANCE_AGE;
        if withheld && !missed {
            ForwardOutcome::Withheld
        } else {
            ForwardOutcome::Forwarded
        }
    }

    /// Returns `true` if the supervisor has to stop together with its instance, as after Ctrl-Z in a terminal.
    pub(super) fn follows_stop(&self, now: MonotonicTime, signal: Signal) -> bool {
        let Some(stop_received) = self.stop_received else {
            return false;
        };
        Signal::JOB_CONTROL.contains(&signal) || now < stop_received + STOP_ANSWER_TIME
    }
}
