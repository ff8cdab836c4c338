//! The decisions about a living instance: when to warn it and when to kill it, because of silence or a loss of quorum.

use std::time::Duration;

use super::warned_end::Warning;
use super::{Effect, EventContext, Machine, State};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Pid, Signal};
use crate::supervisor::log_event::{LogKind, WarnReason};
use crate::time::MonotonicTime;

/// The time between a loss of quorum and SIGKILL for an instance that has no interval. Otherwise it is the interval.
pub(super) const QUORUM_GRACE: Duration = Duration::from_secs(1);

/// The shortest and the longest pause between two checks for a debugger. Each check reads a file of /proc.
const DEBUGGER_POLL: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// The time that an instance has to end after SIGTERM if the service manager aborts the program. SIGKILL follows.
/// systemd itself kills all processes much later (TimeoutAbortSec= in systemd.service(5)).
const ABORT_GRACE: Duration = Duration::from_secs(5);

/// The pause before the supervisor sends SIGKILL again after the kernel has refused it. The most likely reason is that
/// the instance runs as another user.
const KILL_RETRY: Duration = Duration::from_secs(1);

/// The time before a warning at which the supervisor looks whether the instance has crashed. At the deadline, the look at
/// /proc would delay the warning. After the warning, the instance may be dying of that.
pub const INSPECTION_LEAD: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Health {
    /// The instance sends its heartbeats in time, or does not have to send any.
    #[default]
    Healthy,
    /// The instance was warned at `at`, because it was silent or failed its own health check. A sign of life after
    /// `last_activity` cancels the kill.
    Warned {
        at: MonotonicTime,
        last_activity: MonotonicTime,
    },
    /// The instance was warned at `at`, because quorum was lost. A heartbeat does not cancel the kill.
    QuorumLost { at: MonotonicTime },
    /// The instance hangs, and was sent the signal of SAM_HANG_SIGNAL. SIGKILL follows at `until`.
    HangSignalSent { until: MonotonicTime },
    /// The kernel writes the core file of the instance, or frees its memory. SIGKILL follows at `until`.
    Dying { until: MonotonicTime },
    /// The service manager aborts the program, and the instance was sent SIGTERM. SIGKILL follows at `until`.
    Aborted { until: MonotonicTime },
    /// The instance has answered a warning with `Instance::end`. SIGKILL follows at `until`.
    ShuttingDown { until: MonotonicTime },
    /// The instance was sent SIGKILL. If the kernel refused that, the supervisor tries again at `retry_at`.
    Killed { retry_at: Option<MonotonicTime> },
}

impl Health {
    /// Returns `true` if nothing that the instance does now can save it.
    pub(super) fn is_beyond_recovery(self) -> bool {
        !matches!(
            self,
            Health::Healthy | Health::Warned { .. } | Health::QuorumLost { .. }
        )
    }
}

/// The warning that the state machine will send unless a heartbeat arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingWarning {
    pub due: MonotonicTime,
    pub interval: Duration,
}

/// The state of a living instance in the view of the supervisor: its health, and the signs of life that it has given.
#[derive(Debug, Clone, Copy, Hash, Default)]
pub(super) struct WatchedInstance {
    /// `None` between two instances.
    pub(super) pid: Option<Pid>,
    pub(super) born: MonotonicTime,
    /// The time from which the instance gets all signals, even if it has not called `sam_start` yet.
    pub(super) ready_at: MonotonicTime,
    /// `true` while a debugger traces the instance, so that its silence does not count (SAM_DEBUG_HOLD).
    pub(super) traced: bool,
    /// The end of an instance that is dying, as the kernel told it before.
    pub(super) dying: Option<ExitStatus>,
    /// `true` between the look that precedes a warning and the deadline, see [`INSPECTION_LEAD`].
    pub(super) is_inspected: bool,
    pub(super) health: Health,
    /// The time of the last sign of life: the start, a heartbeat, a new phase, or the presence of a debugger.
    pub(super) last_activity: MonotonicTime,
    /// The time of the last failed health check that the supervisor has seen.
    pub(super) last_unhealthy: Option<MonotonicTime>,
    /// The earliest time at which the supervisor acts on silence. Set after the supervisor was late or stopped, because
    /// the instance may have been, too.
    pub(super) not_before: Option<MonotonicTime>,
    /// `true` if `not_before` has already postponed the present deadline. Each deadline is postponed only once.
    pub(super) extension_used: bool,
    /// The reason for which the instance was warned or killed, such as silence.
    pub(super) reason: Option<WarnReason>,
    /// The last warning, even if the instance has recovered since.
    pub(super) last_warning: Option<Warning>,
    /// The time at which the supervisor last received a termination signal.
    pub(super) stop_requested_at: Option<MonotonicTime>,
    /// The time at which the supervisor decided to end the instance. Later signs of life do not count.
    pub(super) end_decided_at: Option<MonotonicTime>,
    /// `true` if the kernel has refused to send a signal to the instance. Only the first refusal is logged.
    pub(super) is_refusing: bool,
}

impl WatchedInstance {
    /// Returns the time of the last sign of life, which may be a new heartbeat or phase on the control page.
    pub(super) fn last_activity_in(&self, cx: &EventContext) -> MonotonicTime {
        self.last_activity_at(cx.view, cx.now)
    }

    fn last_activity_at(&self, view: &View, now: MonotonicTime) -> MonotonicTime {
        let signs = past(now, Some(view.since)).max(past(now, view.heartbeat));
        signs.map_or(self.last_activity, |sign| sign.max(self.last_activity))
    }

    pub(super) fn note_activity(&mut self, at: MonotonicTime) {
        if at > self.last_activity {
            (self.last_activity, self.extension_used) = (at, false);
        }
    }

    /// Returns the phase of the instance, such as started or stopped. Ignores a change after the decision to end the
    /// instance: a handler of the hang signal could otherwise prevent the restart by `sam_stop`.
    pub(super) fn phase(&self, view: &View) -> Phase {
        if self.end_decided_at.is_none_or(|at| view.since <= at) {
            view.phase
        } else {
            Phase::Started
        }
    }

    fn warn(&mut self, health: Health, reason: WarnReason) {
        (self.health, self.reason) = (health, Some(reason));
        if let Health::Warned { at, .. } | Health::QuorumLost { at } = health {
            self.last_warning = Some(Warning { at, reason });
        }
    }

    fn recover(&mut self) {
        (self.health, self.reason) = (Health::Healthy, None);
    }
}

impl Machine {
    pub(super) fn next_tick(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        self.rules.interval.map(|interval| now + interval)
    }

    pub(super) fn quorum_grace(&self) -> Duration {
        self.rules.interval.unwrap_or(QUORUM_GRACE)
    }

    /// Returns the signal for an instance that was warned and stays silent: that of SAM_HANG_SIGNAL, or else SIGKILL.
    fn kill_signal(&self) -> Signal {
        self.rules
            .settings
            .hang_signal
            .map_or(Signal::KILL, |hang| hang.signal)
    }

    fn hang_signal_sent(&self, now: MonotonicTime) -> Health {
        let timeout = self
            .rules
            .settings
            .hang_signal
            .map_or(Duration::ZERO, |hang| hang.timeout);
        Health::HangSignalSent {
            until: now + timeout,
        }
    }

    fn looks_for_debuggers(&self) -> bool {
        self.rules.settings.debug_hold && self.rules.interval.is_some()
    }

    /// Returns `true` if the event loop has to carry out [`Effect::Inspect`] before `evaluate`: to find a debugger, or
    /// because an instance that is silent may have crashed.
    pub(super) fn must_inspect(&self, cx: &EventContext) -> bool {
        let is_on_time = self
            .wake
            .is_some_and(|wake| cx.now <= wake + INSPECTION_LEAD);
        self.looks_for_debuggers()
            || self.is_overdue(cx) && !(self.watch.is_inspected && is_on_time)
    }

    /// Returns the time of the look at an instance that stays silent after `last_activity`.
    pub(super) fn inspection_after(&self, last_activity: MonotonicTime) -> Option<MonotonicTime> {
        self.rules
            .interval
            .map(|interval| last_activity + (interval - INSPECTION_LEAD.min(interval / 10)))
    }

    /// Returns the warning that follows if the instance stays silent, unless it has been warned.
    pub fn pending_warning(&self, view: &View, now: MonotonicTime) -> Option<PendingWarning> {
        let interval = self.rules.interval?;
        let is_checked =
            self.state == State::Watching && view.phase == Phase::Started && !self.watch.traced;
        if !is_checked || self.watch.health != Health::Healthy {
            return None;
        }

        let due = self.deadline(Some(self.watch.last_activity_at(view, now) + interval))?;
        Some(PendingWarning { due, interval })
    }

    /// Returns `true` if the supervisor is about to warn or kill the instance for its silence.
    fn is_overdue(&self, cx: &EventContext) -> bool {
        let acts_at = match self.watch.health {
            Health::Healthy if cx.view.phase != Phase::Started => None,
            Health::Healthy => self.inspection_after(self.watch.last_activity_in(cx)),
            Health::Warned { .. } | Health::HangSignalSent { .. } => self.deadline(None),
            _ => None,
        };
        acts_at.is_some_and(|at| cx.now >= at)
    }

    /// Returns the activity of the supervisor for sam-status, and the time of its next step if that is known.
    pub(super) fn activity_while_watching(&self) -> (Activity, Option<MonotonicTime>) {
        let until = self.deadline(None);
        match self.watch.health {
            Health::Healthy | Health::Warned { .. } if self.watch.traced => (Activity::Held, None),
            Health::HangSignalSent { .. } if self.watch.traced && !self.lacks_quorum() => {
                (Activity::Held, None)
            }
            Health::Healthy => (Activity::Watched, None),
            Health::Warned { .. } | Health::QuorumLost { .. } => (Activity::Warned, until),
            Health::HangSignalSent { .. }
            | Health::Aborted { .. }
            | Health::ShuttingDown { .. } => (Activity::Ending, until),
            Health::Dying { .. } => (Activity::Dying, until),
            Health::Killed { .. } => (Activity::Ending, None),
        }
    }

    /// Returns the time at which the supervisor acts if the instance does nothing until then. `if_healthy` is this time
    /// for a healthy instance.
    fn deadline(&self, if_healthy: Option<MonotonicTime>) -> Option<MonotonicTime> {
        match self.watch.health {
            Health::Healthy => if_healthy.max(self.watch.not_before),
            Health::Warned { at, .. } => self.next_tick(at).max(self.watch.not_before),
            Health::QuorumLost { at } => Some(at + self.quorum_grace()),
            Health::HangSignalSent { until }
            | Health::Dying { until }
            | Health::ShuttingDown { until }
            | Health::Aborted { until } => Some(until),
            Health::Killed { retry_at } => retry_at,
        }
    }

    /// Handles the result of [`Effect::Inspect`]: notes a debugger or a crash, and continues with `evaluate`.
    pub(super) fn inspected(
        &mut self,
        traced: bool,
        dying: Option<ExitStatus>,
        cx: &mut EventContext,
    ) {
        let traced = traced && self.rules.settings.debug_hold;
        if traced != self.watch.traced {
            self.log(LogKind::Traced { traced }, cx);
        }
        (self.watch.traced, self.watch.is_inspected) = (traced, true);
        if traced {
            // The silence begins when the debugger detaches.
            self.watch.note_activity(cx.now);
        }
        self.catch_up(cx);
        if let Some(end) = dying.filter(|_| self.is_overdue(cx)) {
            let grace = self.rules.settings.core_grace();
            self.log(LogKind::Dying { end, grace }, cx);
            (self.watch.dying, self.watch.health) = (
                dying,
                Health::Dying {
                    until: cx.now + grace,
                },
            );
        }
        self.evaluate(cx);
    }

    /// Handles a signal that the kernel refused to send. Logs the first refusal, and has SIGKILL sent again later.
    pub(super) fn refused(&mut self, signal: Signal, errno: i32, cx: &mut EventContext) {
        if !std::mem::replace(&mut self.watch.is_refusing, true) {
            self.log(LogKind::SignalRefused { signal, errno }, cx);
        }
        if signal == Signal::KILL {
            let retry_at = Some(cx.now + KILL_RETRY);
            (self.watch.health, self.wake) = (Health::Killed { retry_at }, retry_at);
        }
    }

    /// Ends the program after the service manager has sent SIGABRT to the supervisor. The instance gets SIGTERM: it may
    /// be healthy, and SIGABRT would make it dump core.
    pub(super) fn aborted(&mut self, cx: &mut EventContext) {
        self.termination = Some(super::Received::by_supervisor(Signal::TERM));
        self.quit_at = None;
        self.release_listeners(cx);
        if !matches!(
            self.watch.health,
            Health::Aborted { .. } | Health::Killed { .. }
        ) {
            self.log(LogKind::Aborted, cx);
            cx.effects.push(Effect::Send(Signal::TERM));
            self.watch.warn(
                Health::Aborted {
                    until: cx.now + ABORT_GRACE,
                },
                WarnReason::Aborted,
            );
            self.wake = self.deadline(None);
        }
    }

    /// Checks the health of the instance: warns or kills it if that is due, and sets the time of the next check.
    pub(super) fn evaluate(&mut self, cx: &mut EventContext) {
        let now = cx.now;
        let lateness = self
            .wake
            .map_or(Duration::ZERO, |wake| now.saturating_since(wake));
        self.catch_up(cx);
        match self.watch.health {
            Health::Healthy | Health::Warned { .. } if cx.view.phase != Phase::Started => {}
            Health::Healthy | Health::Warned { .. } if self.lacks_quorum() => {
                self.warn_for_quorum(cx)
            }
            Health::Healthy | Health::Warned { .. } => self.check_silence(lateness, cx),
            _ => self.press_end(cx),
        }
        // The control page is read every interval also while health checking is not started.
        let begin = if cx.view.phase == Phase::Started {
            self.watch.last_activity
        } else {
            now
        };
        let inspection = self.inspection_after(begin).filter(|&at| at > now);
        self.wake = self.deadline(inspection.or(self.next_tick(begin)));
        self.watch.is_inspected &=
            self.watch.health == Health::Healthy && self.wake <= Some(now + INSPECTION_LEAD);
        if self.looks_for_debuggers() {
            let pause = self.rules.interval.unwrap_or_default() / HEARTBEATS_PER_INTERVAL;
            let poll = now + pause.clamp(DEBUGGER_POLL.0, DEBUGGER_POLL.1);
            self.wake = self.wake.map(|wake| wake.min(poll));
        }
    }

    /// Takes in what the instance has done since the last check, such as a heartbeat or a new phase.
    pub(super) fn catch_up(&mut self, cx: &mut EventContext) {
        let (now, view) = (cx.now, cx.view);
        self.review_end(cx);
        if self.watch.health.is_beyond_recovery() {
            return;
        }
        let last_activity = self.watch.last_activity_in(cx);
        self.watch.note_activity(last_activity);
        self.forget_old_quit();
        if view.phase != Phase::Started {
            return self.watch.recover();
        }
        match self.watch.health {
            Health::QuorumLost { .. } => return,
            Health::Warned { .. } if self.watch.traced => self.watch.recover(),
            Health::Warned {
                at,
                last_activity: before,
            } if last_activity > before => {
                let silent = last_activity.saturating_since(before);
                self.log(LogKind::Recovered { silent, at }, cx);
                self.watch.recover();
            }
            Health::Warned { at, last_activity } if self.rules.settings.wrapper.is_some() => {
                let at = past(now, view.postponed).map_or(at, |postponed| postponed.max(at));
                self.watch.health = Health::Warned { at, last_activity };
            }
            _ => {}
        }
        let (Some(at), Some(_)) = (past(now, view.unhealthy), self.rules.interval) else {
            return;
        };
        if at < last_activity && Some(at) > self.watch.last_unhealthy {
            self.log(LogKind::BrieflyUnhealthy, cx);
        } else if at >= last_activity
            && self.watch.health == Health::Healthy
            && !self.end_is_final()
        {
            // The instance has warned itself, at that time.
            self.watch
                .warn(Health::Warned { at, last_activity }, WarnReason::Unhealthy);
            self.forget_quit();
            let until = self.next_tick(at).unwrap_or(now);
            let (after, then) = (until.saturating_since(now), self.kill_signal());
            self.log(LogKind::Unhealthy { after, then }, cx);
        }
        self.watch.last_unhealthy = self.watch.last_unhealthy.max(Some(at));
    }

    fn warn_for_quorum(&mut self, cx: &mut EventContext) {
        self.update_warn_signal(cx.view);
        self.watch
            .warn(Health::QuorumLost { at: cx.now }, WarnReason::NoQuorum);
        let (signal, after) = (self.warn_signal, self.quorum_grace());
        self.log(LogKind::QuorumWarning { signal, after }, cx);
        cx.effects.extend(signal.map(Effect::Send));
    }

    /// Warns an instance that was silent for one interval, and kills it if it stays silent for another one.
    fn check_silence(&mut self, lateness: Duration, cx: &mut EventContext) {
        let now = cx.now;
        let Some(interval) = self.rules.interval.filter(|_| !self.watch.traced) else {
            return;
        };
        let last_activity = self.watch.last_activity;
        if self
            .deadline(Some(last_activity + interval))
            .is_none_or(|deadline| now < deadline)
        {
            return;
        }
        if !self.watch.extension_used && lateness > interval / HEARTBEATS_PER_INTERVAL {
            // Whatever delayed the supervisor may have delayed the instance as well, and the supervisor could not
            // see its heartbeats. So the deadline is put off by that time, once per sign of life and health.
            self.watch.extension_used = true;
            self.watch.not_before = Some(now + lateness.min(interval));
            return;
        }
        self.watch.extension_used = false;
        let (silent, then) = (now.saturating_since(last_activity), self.kill_signal());
        if self.watch.health == Health::Healthy {
            self.update_warn_signal(cx.view);
            self.watch.warn(
                Health::Warned {
                    at: now,
                    last_activity,
                },
                WarnReason::Silent,
            );
            self.forget_quit();
            let signal = self.warn_signal;
            self.log(
                LogKind::Warned {
                    silent,
                    limit: interval,
                    signal,
                    then,
                },
                cx,
            );
            cx.effects.extend(signal.map(Effect::Send));
        } else {
            self.watch.end_decided_at = Some(now);
            let grace = self.rules.settings.hang_signal.map(|hang| hang.timeout);
            self.log(
                LogKind::Killed {
                    silent,
                    signal: then,
                    grace,
                },
                cx,
            );
            cx.effects.push(Effect::Send(then));
            if then != Signal::KILL {
                // A stopped instance would not notice it.
                cx.effects.push(Effect::Send(Signal::CONT));
            }
            self.watch.health = grace.map_or(Health::Killed { retry_at: None }, |_| {
                self.hang_signal_sent(now)
            });
        }
    }

    /// Sends SIGKILL to an instance that has to end, once the time that it has for this is over.
    fn press_end(&mut self, cx: &mut EventContext) {
        let now = cx.now;
        // Only a loss of quorum gives the instance less time, and only a debugger more.
        let latest = self.lacks_quorum().then(|| now + self.quorum_grace());
        match (&mut self.watch.health, latest) {
            (Health::HangSignalSent { until } | Health::Dying { until }, Some(latest)) => {
                *until = latest.min(*until);
            }
            (Health::HangSignalSent { .. }, None) if self.watch.traced => {
                self.watch.health = self.hang_signal_sent(now)
            }
            _ => {}
        }
        if self.deadline(None).is_none_or(|deadline| now < deadline) {
            return;
        }
        match self.watch.health {
            Health::QuorumLost { at } => {
                self.watch.end_decided_at = Some(now);
                let after = now.saturating_since(at);
                self.log(
                    LogKind::KilledForQuorum {
                        warned_by: self.warn_signal,
                        after,
                    },
                    cx,
                );
            }
            Health::HangSignalSent { .. } => {
                let after = now.saturating_since(self.watch.end_decided_at.unwrap_or(now));
                self.log(
                    LogKind::KilledAfterHangSignal {
                        hang_signal: self.kill_signal(),
                        after,
                    },
                    cx,
                );
            }
            Health::Dying { .. } => self.log(LogKind::KilledWhileDying, cx),
            Health::ShuttingDown { .. } => self.log(LogKind::KilledAfterEnd, cx),
            Health::Aborted { .. } => {
                self.log(LogKind::KilledAfterAbort { grace: ABORT_GRACE }, cx)
            }
            _ => {}
        }
        cx.effects.push(Effect::Send(Signal::KILL));
        self.watch.health = Health::Killed { retry_at: None };
    }
}

/// Returns `time`, or `None` if it is later than `now`. Such a time on the control page is forged.
pub(super) fn past(now: MonotonicTime, time: Option<MonotonicTime>) -> Option<MonotonicTime> {
    time.filter(|&time| time <= now)
}
