//! The *handover* with `--pid-file`: the wait for the pid file to name a successor, after the main
//! process has exited by itself with status 0.
//!
//! A handover excuses no silence. The successor may be serving already, so checks go on, and all
//! other deadlines apply as well.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::LeftoverPolicy;

use super::first_pid::FirstPid;
use super::silence::Warning;
use super::{Effect, Phase, State, Time};

const SHORTEST_START_POLL: Duration = Duration::from_millis(10);
const LONGEST_START_POLL: Duration = Duration::from_millis(250);

/// A first process that exits this soon is a launcher, even if the pid file names it. A launcher
/// may claim the file before it forks the daemon.
const LAUNCH_TIME: Duration = Duration::from_millis(250);

/// The time that a successor has to write the pid file once the start is over. It delays the
/// restart of a server that has exited while other processes were serving its clients.
const HANDOVER_TIME: Duration = Duration::from_secs(3);

/// The time after which the log says why a handover of the start is still under way. A daemon can
/// serve without its pid file, and the start may not fail for an hour.
const EXPLANATION_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Handover {
    pub(super) began: Time,
    deadline: Time,
    /// `true` if the handover is part of the start, which fails if the deadline passes.
    pub(super) is_start: bool,
    /// The time at which to log what is wrong with the pid file, unless that has been done.
    explain_at: Option<Time>,
}

impl State {
    /// Returns `true` if an exit with `status` begins a handover.
    pub fn may_hand_over(&self, now: Time, status: ExitStatus) -> bool {
        self.rules.pid_file && self.is_voluntary_success(now, status)
    }

    /// Returns `true` while a handover is under way and may still succeed.
    pub fn awaits_successor(&self, now: Time) -> bool {
        let is_wanted = !self.is_expected_to_exit() && self.warning == Warning::None;
        // A successor that is not found would be kept, and go on serving after the stop.
        let must_be_stopped = self.is_stop_requested
            && !self.is_killed()
            && self.leftover_policy() == LeftoverPolicy::Keep;

        let deadline = self.handover.map(|handover| handover.deadline);
        (is_wanted || must_be_stopped) && deadline.is_some_and(|deadline| now < deadline)
    }

    /// Returns `true` if a request for a restart has to wait for the end of a handover, which decides
    /// whether the program has exited. A start can take long, so a request interrupts that.
    pub fn delays_restart(&self) -> bool {
        self.handover.is_some_and(|handover| !handover.is_start)
    }

    /// Returns `true` while the program is starting, and its main process has not been named yet.
    ///
    /// The pid file of a program in the foreground names the process that sam-run has started. That
    /// completes the start, so an exit soon afterwards does not cause the long wait for a daemon.
    pub fn awaits_main_pid(&self, now: Time) -> bool {
        self.rules.pid_file && !self.first_pid.is_main() && now < self.end_of_start()
    }

    /// Returns how often the pid file has to be read during the start.
    ///
    /// Reads are frequent at first, because a short job may remove the file again. They are frequent
    /// at the end too, because the last one decides whether the file was written in time.
    pub fn start_poll_period(&self, now: Time) -> Duration {
        let remaining = self.end_of_start().saturating_sub(now);
        (now.min(remaining) / 4).clamp(SHORTEST_START_POLL, LONGEST_START_POLL)
    }

    /// Returns the latest time at which a starting program may write its pid file.
    fn end_of_start(&self) -> Time {
        if let Phase::Starting { deadline } = self.phase {
            deadline
        } else if self.rules.check && !self.rules.ready {
            self.rules.check_start
        } else {
            let extended_until = self.first_pid.deadline().unwrap_or_default();
            self.rules.time_until_ready().max(extended_until)
        }
    }

    pub(super) fn on_handover(&mut self, now: Time) {
        let is_launcher = self.first_pid == FirstPid::Main && now < LAUNCH_TIME;
        let is_start = self.awaits_main_pid(now) || is_launcher;
        let mut deadline = now + HANDOVER_TIME;
        if is_start {
            deadline = deadline.max(self.end_of_start());
        }
        self.handover = Some(Handover {
            began: now,
            deadline,
            is_start,
            explain_at: is_start.then_some(now + EXPLANATION_DELAY),
        });
    }

    /// Returns the time at which to call [`Self::explain_handover`].
    pub(super) fn handover_explanation_time(&self) -> Option<Time> {
        self.handover?.explain_at
    }

    pub(super) fn explain_handover(&mut self) {
        if let Some(handover) = &mut self.handover {
            handover.explain_at = None;
            self.effects.push(Effect::ExplainPidFile);
        }
    }

    /// Gives a starting program until `until` to write its pid file.
    pub(super) fn extend_handover(&mut self, until: Time) {
        if let Some(handover) = self.handover.as_mut().filter(|handover| handover.is_start) {
            handover.deadline = handover.deadline.max(until);
        }
    }

    /// Completes the handover, if one is under way.
    pub(super) fn on_main_named(&mut self, now: Time) {
        if self.handover.is_none() {
            self.first_pid = FirstPid::Main;
            return;
        }
        self.first_pid = FirstPid::Successor;
        self.handover = None;

        // The process that has sent STOPPING=1 has exited, and its successor keeps running. Silence
        // was excused meanwhile, so the last sign of health may be old.
        if self.stopping.is_some() && !self.is_told_to_exit() {
            self.cancel_announced_shutdown(now);
            self.health.is_successor_unproven = true;
        }
        if !self.may_lack_handlers() {
            self.send_deferred_signals();
        }
    }

    /// Returns `true` if the program seems to have left a daemon during its start, which has exited
    /// before the pid file named it.
    pub fn has_lost_daemon(&self, now: Time) -> bool {
        let is_start = match self.handover {
            Some(handover) => handover.is_start,
            None => self.awaits_main_pid(now),
        };
        is_start && self.first_pid.has_lost_orphan() && !self.health.has_sent_ready
    }

    /// Returns `true` during a handover that is part of the start.
    pub(super) fn is_launching(&self) -> bool {
        self.handover.is_some_and(|handover| handover.is_start)
    }

    /// Returns `true` if the daemon of a launch may be serving although the pid file has not named
    /// it. One that has been killed, or has failed every check without sending READY=1, counts as
    /// hung instead.
    pub(super) fn may_have_unnamed_daemon(&self) -> bool {
        let has_shown_health = self.health.has_passed_check || self.health.has_sent_ready;
        let is_hung = self.is_killed() || (self.rules.check && !has_shown_health);

        // No check has run before a late start, because checks wait for READY=1.
        !is_hung || self.is_late_start()
    }

    /// Returns `true` if the start has failed because no daemon has taken over.
    pub(super) fn has_failed_first_handover(&self, now: Time) -> bool {
        let Some(handover) = self.handover else {
            return false;
        };
        (handover.is_start && now >= handover.deadline) || self.has_lost_daemon(now)
    }
}
