//! The time to shut down, in which an instance that was asked to stop is not warned for its silence.
//!
//! Many daemons leave their loop at SIGTERM, and save their data without heartbeats. That works with
//! corosync's libsam, whose supervisor dies of the signal.
//!
//! A stop script may kill the supervisor before the time is up, and a hung instance would then stay
//! behind with its port. So an instance that would otherwise have been killed, or have had a fatal
//! warning, is *tied* to the supervisor: if that dies, the kernel sends the instance the signal that
//! it was spared.

use std::time::Duration;

use super::health::Health;
use super::{Effect, EventContext, Machine};
use crate::shared::control_page::{Phase, View};
use crate::signal::{Pid, Received, Signal};
use crate::supervisor::log_event::LogKind;
use crate::time::MonotonicTime;

/// How often to read the control page during a shutdown. Neither a heartbeat, which unties the
/// instance, nor a reported failure wakes the supervisor.
const SHUTDOWN_POLL: Duration = Duration::from_millis(50);

/// The time that is left after a second Ctrl-C. It is enough for the diagnosis before the warning.
const TIME_AFTER_SECOND_CTRL_C: Duration = Duration::from_millis(50);

/// The time to shut down that an instance was given.
#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Shutdown {
    until: MonotonicTime,
    has_had_ctrl_c: bool,
    tie: Option<Tie>,
}

/// The signal that the kernel sends to the instance if the supervisor dies.
#[derive(Debug, Clone, Copy, PartialEq, Hash)]
struct Tie {
    pid: Pid,
    signal: Signal,
    /// `true` if the signal stands for the warning, and `false` if it stands for the kill.
    is_first_step: bool,
}

impl Machine {
    /// Returns `true` for a SIGQUIT that gives the instance time to shut down, although it is not
    /// final.
    ///
    /// The signal may ask for a dump, after which a hang should be recovered as usual. So it counts
    /// only where a program can rely on it to kill the supervisor of corosync's libsam.
    pub(super) fn may_be_stop_by_sigquit(&self, received: Received) -> bool {
        received.signal == Signal::QUIT && received.is_default && self.rules.settings.is_c_program()
    }

    /// Begins the time to shut down at a signal that changes what follows the next exit, and cuts it
    /// short at a second Ctrl-C. Any other signal leaves it as it is.
    pub(super) fn adjust_shutdown_time(
        &mut self,
        received: Received,
        is_first_request: bool,
        cx: &mut EventContext,
    ) {
        let is_ctrl_c =
            received.signal == Signal::INT && received.by_kernel && received.ends_program;
        if is_first_request {
            return self.begin_shutdown(is_ctrl_c, cx);
        }
        let Some(shutdown) = &mut self.shutdown else {
            return;
        };

        if is_ctrl_c && shutdown.has_had_ctrl_c {
            shutdown.until = shutdown.until.min(cx.now + TIME_AFTER_SECOND_CTRL_C);
            cx.effects.push(Effect::AllowShutdown(shutdown.until));
        }
        shutdown.has_had_ctrl_c |= is_ctrl_c;
    }

    fn begin_shutdown(&mut self, by_ctrl_c: bool, cx: &mut EventContext) {
        let Some(time) = self.rules.settings.shutdown_time() else {
            return;
        };
        if self.watch.pid.is_none() || self.rules.interval.is_none() {
            return;
        }

        let until = cx.now + time;
        self.shutdown = Some(Shutdown {
            until,
            has_had_ctrl_c: by_ctrl_c,
            tie: self.shutdown.and_then(|after_sigquit| after_sigquit.tie),
        });
        cx.effects.push(Effect::AllowShutdown(until));
    }

    /// Forgets the time and the tie of an instance that has exited. After SIGQUIT, it may have a
    /// successor.
    pub(super) fn end_shutdown(&mut self, cx: &mut EventContext) {
        let shutdown = self.shutdown.take();
        if shutdown.is_some_and(|shutdown| shutdown.tie.is_some()) {
            cx.effects.push(Effect::Untie);
        }
    }

    /// Returns the end of the time to shut down, which may be past. Returns `None` if the instance
    /// has no such time: it was not asked to stop, is not started, or has reported a failure.
    pub fn excused_until(&self, view: &View) -> Option<MonotonicTime> {
        let shutdown = self.shutdown?;
        let has_failed = view.unhealthy.max(view.missed_deadline) > view.heartbeat;
        (view.phase == Phase::Started && !has_failed).then_some(shutdown.until)
    }

    /// Returns the time from which a silence counts. That is `last_activity`, but no earlier than
    /// an interval before the end of the time to shut down.
    pub(super) fn silence_start(&self, last_activity: MonotonicTime, view: &View) -> MonotonicTime {
        match self.excused_until(view).zip(self.rules.interval) {
            Some((until, interval)) => last_activity.max(until.saturating_sub(interval)),
            None => last_activity,
        }
    }

    /// Ties or unties an instance that is shutting down, and schedules the next look at it.
    pub(super) fn watch_shutdown(&mut self, cx: &mut EventContext) {
        let Some(shutdown) = self.shutdown else {
            return;
        };

        self.update_warn_signal(cx.view);
        let tie = self.needed_tie(shutdown, cx);
        if tie != shutdown.tie {
            self.shutdown = Some(Shutdown { tie, ..shutdown });
            self.request_tie(tie, shutdown.until, cx);
        }

        let is_excused = cx.now < shutdown.until || self.is_warning_postponed(cx.view);
        if is_excused && cx.view.phase == Phase::Started {
            self.schedule_next_look(cx.now);
        }
    }

    /// Schedules a poll, and a wake-up exactly when the warning would be due. A stop timeout of one
    /// interval can end before the next poll, and [`Self::is_spared_a_warning`] needs that wake-up.
    fn schedule_next_look(&mut self, now: MonotonicTime) {
        let end_of_interval = self.one_interval_after(self.watch.last_activity);
        let looks = [
            Some(now + SHUTDOWN_POLL),
            end_of_interval,
            self.watch.not_before,
        ];
        for at in looks.into_iter().flatten().filter(|&at| at > now) {
            self.wake_by(at);
        }
    }

    /// Returns the tie for a silent instance that only its time to shut down has spared so far.
    fn needed_tie(&self, shutdown: Shutdown, cx: &EventContext) -> Option<Tie> {
        let tie = self.tie_after(cx.now.saturating_since(self.watch.last_activity))?;
        if self.watch.phase(cx.view) != Phase::Started {
            return None;
        }

        // A second hang signal would kill a program with a one-shot handler, and no SIGCONT would
        // follow one that stops it.
        let has_had_hang_signal = matches!(self.watch.health, Health::HangSignalSent { .. });
        if (has_had_hang_signal && tie.signal != Signal::KILL) || tie.signal.stops_by_default() {
            return None;
        }

        // A warning from before the request to stop leads to the usual kill.
        let warned_at = self.watch.last_warning.map(|warning| warning.at);
        let is_spared = match self.watch.health {
            Health::Healthy => true,
            Health::Warned { .. } | Health::HangSignalSent { .. } => {
                warned_at >= Some(shutdown.until)
            }
            _ => false,
        };
        // A failure ends the time to shut down, but not a tie that exists by then.
        let is_needed = (is_spared && self.is_warning_postponed(cx.view)) || shutdown.tie.is_some();
        is_needed.then_some(tie)
    }

    /// Returns a tie with the signal that usually ends an instance after this `silence`, if any.
    fn tie_after(&self, silence: Duration) -> Option<Tie> {
        let interval = self.warning_grace();
        let signal = match silence.checked_sub(2 * interval) {
            Some(overdue) => self.usual_kill_signal(overdue),
            // An instance that has had its warning must not get it again.
            None if silence >= interval && self.watch.health == Health::Healthy => {
                self.fatal_warning()?
            }
            None => return None,
        };

        Some(Tie {
            pid: self.watch.pid?,
            signal,
            is_first_step: silence < 2 * interval,
        })
    }

    /// Returns the warning signal if it terminates a process by default. SIGTERM does not count,
    /// because the death of the supervisor brings that anyway.
    fn fatal_warning(&self) -> Option<Signal> {
        self.warn_signal
            .filter(|&signal| signal != Signal::TERM && signal.terminates_by_default())
    }

    /// Returns the signal with which an instance is usually being killed when the kill is this much
    /// `overdue`.
    fn usual_kill_signal(&self, overdue: Duration) -> Signal {
        match self.rules.settings.hang_signal {
            Some(hang) if overdue < hang.timeout => hang.signal,
            _ => Signal::KILL,
        }
    }

    fn request_tie(&self, tie: Option<Tie>, until: MonotonicTime, cx: &mut EventContext) {
        let Some(tie) = tie else {
            return cx.effects.push(Effect::Untie);
        };

        let kind = LogKind::SilentShutdown {
            silent: cx.now.saturating_since(self.watch.last_activity),
            left: until.saturating_since(cx.now),
            then: tie.signal,
            is_first_step: tie.is_first_step,
        };
        self.log(kind, cx);
        cx.effects.push(Effect::Tie(tie.pid, tie.signal));
    }

    /// Returns `true` if the instance would have been warned before its exit without its time to
    /// shut down.
    pub(super) fn is_spared_a_warning(&self, cx: &EventContext) -> bool {
        let end_of_interval = self.one_interval_after(self.watch.last_activity_in(cx));
        let usual_warning = end_of_interval.max(self.watch.not_before);

        // A supervisor that has stalled before that time does not know when the instance has exited.
        let has_seen_silence = Some(cx.now) >= usual_warning && self.wake > usual_warning;
        has_seen_silence && self.is_warning_postponed(cx.view)
    }

    /// Returns `true` if the time to shut down postpones, or has postponed, the warning for the
    /// present silence.
    fn is_warning_postponed(&self, view: &View) -> bool {
        self.silence_start(self.watch.last_activity, view) > self.watch.last_activity
    }
}
