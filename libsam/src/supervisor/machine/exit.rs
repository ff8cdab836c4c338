//! What follows the exit of an instance: a restart, a delay before it, or the exit of the
//! supervisor.

use std::time::Duration;

use super::health::{Health, WatchedInstance};
use super::{Effect, EventContext, Machine};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::settings::RestartLimit;
use crate::shared::control_page::Phase;
use crate::shared::status_page::next_id;
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::crash_loop::Run;
use crate::supervisor::log_event::{LogKind, WarnReason};
use crate::time::{Backoff, MonotonicTime};
use crate::wrapper::{EXIT_AFTER_HANG, ExitReport, Lapse, is_answer_to_quit};

/// What follows the exit of an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Decision {
    Restart,
    /// The policy calls for a restart, but the limit forbids it.
    LimitReached(RestartLimit),
    /// The policy calls for a restart, but the program ends with its terminal.
    TerminalGone,
    /// The policy calls for no restart.
    Finish,
}

/// The facts about the exit of an instance.
struct Exit {
    status: ExitStatus,
    phase: Phase,
    /// The reason for which the instance was warned or killed.
    reason: Option<WarnReason>,
    /// `true` if the instance or a fork of it called `sam_mark_failed`.
    marked_failed: bool,
    /// `true` if the instance exited in response to a termination signal.
    on_request: bool,
    /// `true` if the instance exited during the shutdown for a requested restart.
    for_restart: bool,
    /// `true` if the instance died of the SIGHUP of a terminal that has hung up.
    with_terminal: bool,
    /// `true` if the instance answered a warning with `Instance::end`.
    ended_after_warning: bool,
    /// `true` if a wrapped program has obeyed the stop signal that followed its start timeout.
    stopped_after_late_start: bool,
    /// The time for which the instance was healthy.
    healthy_for: Duration,
    /// The time of its last sign of life.
    last_activity: MonotonicTime,
}

impl Exit {
    fn has_failed(&self) -> bool {
        self.status != ExitStatus::Exited(0) || self.reason.is_some()
    }

    /// Returns `true` if the instance obeyed a termination signal, or exited with 0 while health
    /// checking was off.
    fn is_intended(&self) -> bool {
        if self.reason.is_some() || self.marked_failed {
            return false;
        }

        let has_finished = self.phase != Phase::Started && self.status == ExitStatus::Exited(0);
        (self.on_request && !self.status.is_crash()) || has_finished
    }
}

impl Machine {
    /// Logs the exit of the instance, and either restarts it or lets the supervisor exit.
    pub(super) fn handle_exit(&mut self, status: ExitStatus, cx: &mut EventContext) {
        self.update_warn_signal(cx.view);
        self.catch_up_quietly(cx);
        let exit = self.describe_exit(status, cx);
        self.last_status = exit.status;

        let decision = self.decide_restart(&exit, cx.now);
        if decision == Decision::TerminalGone {
            self.log(LogKind::TerminalGone, cx);
        }
        if decision != Decision::Restart {
            self.log_cancelled_restart(cx);
        }
        let lost = LogKind::Lost {
            status: exit.status,
            phase: exit.phase,
            reason: exit.reason,
            marked_failed: exit.marked_failed,
            planned: self.is_planned(&exit, decision),
            restarts: decision == Decision::Restart,
        };
        self.log(lost, cx);

        self.end_shutdown(cx);
        cx.effects.push(Effect::CleanUp(self.id));
        let is_restart_requested = self.watch.pending_restart.is_some();
        self.watch = WatchedInstance::default();
        self.retry = Backoff::default();

        match decision {
            Decision::Restart => self.begin_restart(&exit, is_restart_requested, cx),
            Decision::LimitReached(limit) => {
                self.log(LogKind::LimitReached { limit }, cx);
                self.close(self.final_status(&exit), CmapState::Failed, cx);
            }
            Decision::Finish | Decision::TerminalGone => {
                self.close(self.final_status(&exit), self.final_cmap_state(&exit), cx)
            }
        }
    }

    /// Returns `true` if `exit` is not reported as the loss of an instance.
    fn is_planned(&self, exit: &Exit, decision: Decision) -> bool {
        match (decision, self.rules.settings.wrapper) {
            (Decision::Finish, _) => exit.is_intended(),
            (Decision::Restart, Some(wrapper)) if exit.for_restart => {
                exit.reason.is_none() && wrapper.is_clean_shutdown(exit.status)
            }
            _ => false,
        }
    }

    /// Returns `true` if the policy would call for a restart after an exit with `status` now.
    pub(super) fn would_restart(&self, status: ExitStatus, cx: &EventContext) -> bool {
        self.wants_restart(&self.describe_exit(status, cx))
    }

    /// Decides whether a restart follows `exit`, and if so, counts it towards the restart limit
    /// unless it was requested.
    fn decide_restart(&mut self, exit: &Exit, now: MonotonicTime) -> Decision {
        if !self.wants_restart(exit) {
            return Decision::Finish;
        }
        if exit.with_terminal {
            return Decision::TerminalGone;
        }
        if exit.for_restart {
            return Decision::Restart;
        }
        match self.restart_limiter.count(now) {
            Ok(()) => Decision::Restart,
            Err(limit) => Decision::LimitReached(limit),
        }
    }

    /// Returns the exit status of the program, where `status` alone would be misleading.
    fn true_status(&self, mut status: ExitStatus, report: ExitReport) -> ExitStatus {
        // A SIGKILL that cuts a core dump short hides the signal of the crash.
        if status.signal() == Some(Signal::KILL) {
            match self.watch.dying {
                None | Some(ExitStatus::Unknown) => {}
                Some(crash) => status = crash,
            }
        }

        // A wrapper dies of the same signal as its program, but does not dump core itself.
        if let ExitStatus::Killed { core, .. } = &mut status {
            *core |= report.dumped_core;
        }
        status
    }

    /// Collects the facts about the exit of the instance, including what a wrapper has reported
    /// about its program.
    fn describe_exit(&self, status: ExitStatus, cx: &EventContext) -> Exit {
        let report = match self.rules.settings.wrapper {
            Some(_) => cx.view.exit_report,
            None => ExitReport::NONE,
        };
        let status = self.true_status(status, report);

        let reason = match self.watch.reason {
            None if report.was_unhealthy => Some(WarnReason::Unhealthy),
            None if report.was_silent => Some(WarnReason::Silent),
            reason => reason,
        };

        let phase = self.watch.phase(cx.view);
        let for_restart = self.watch.pending_restart.is_some() && !report.precedes_restart_request;
        let answers_quit = if for_restart {
            false
        } else if report.has_judged_quit {
            // The wrapper enters the phase Stopped if it considers the exit an answer to SIGQUIT.
            self.quit_at.is_some() && phase == Phase::Stopped
        } else {
            reason.is_none() && self.answers_quit(status, cx)
        };

        let has_lost_terminal =
            (self.watch.has_lost_terminal || report.saw_hang_up) && !report.had_left_session;

        // Time spent in a hang or a core dump does not count as healthy.
        let healthy_until = match reason {
            None if self.watch.dying.is_none() => cx.now,
            Some(WarnReason::NoQuorum) => cx.now,
            _ => self.watch.last_activity,
        };

        Exit {
            status,
            phase,
            reason,
            marked_failed: cx.view.marked_failed,
            on_request: self.end_is_final() || answers_quit,
            for_restart,
            with_terminal: has_lost_terminal && status.signal() == Some(Signal::HUP),
            ended_after_warning: matches!(self.watch.health, Health::ShuttingDown { .. }),
            stopped_after_late_start: self.has_stopped_after_late_start(status, report),
            healthy_for: healthy_until.saturating_since(self.watch.born),
            last_activity: self.watch.last_activity,
        }
    }

    fn has_stopped_after_late_start(&self, status: ExitStatus, report: ExitReport) -> bool {
        let settings = &self.rules.settings;
        // A hang signal takes the place of the stop signal, and the status shows what it has done.
        let was_stopped =
            report.lapse == Some(Lapse::StartTimeout) && settings.hang_signal.is_none();
        was_stopped
            && settings
                .wrapper
                .is_some_and(|wrapper| wrapper.is_clean_shutdown(status))
    }

    /// Returns `true` if an exit with `status` is the answer to a SIGQUIT that is still in force.
    ///
    /// Many servers shut down on SIGQUIT, but Java prints its threads and keeps running.
    fn answers_quit(&self, status: ExitStatus, cx: &EventContext) -> bool {
        // A program that stalls after a dump and then gives up must not stay down.
        let may_be_error = matches!(status, ExitStatus::Exited(1..) | ExitStatus::Unknown);
        if may_be_error && self.is_spared_a_warning(cx) {
            return false;
        }

        self.quit_at
            .is_some_and(|at| is_answer_to_quit(status, cx.now.saturating_since(at)))
    }

    /// Returns `true` if the policy calls for a restart. The caller applies the restart limit.
    fn wants_restart(&self, exit: &Exit) -> bool {
        if exit.on_request || self.rules.policy.recovery == Recovery::Quit {
            return false;
        }
        // Unlike sam_stop, sam_mark_failed cannot be used to dodge a kill, so it counts even if one
        // was pending.
        if exit.marked_failed {
            return false;
        }

        match exit.phase {
            // An instance that waits for quorum has called sam_start, so it has asked for recovery.
            Phase::Started | Phase::Waiting => true,
            Phase::Registered if exit.reason == Some(WarnReason::NotStarted) => true,
            Phase::Registered => {
                // If the very first instance dies during startup, it is probably misconfigured.
                let is_first_instance = self.lost_at.is_none();
                self.rules.settings.restart_early && !is_first_instance
            }
            Phase::Stopped | Phase::Finalized => false,
        }
    }

    /// Launches the next instance, now or after the restart delay and the wait for workers.
    fn begin_restart(&mut self, exit: &Exit, is_requested: bool, cx: &mut EventContext) {
        let stopped = CmapRecord {
            state: CmapState::Stopped,
            last_updated: None,
        };
        self.publish(stopped, cx);

        self.lost_at = Some(cx.now);
        self.forget_quit();
        self.id = next_id(self.id);

        let delay = if is_requested {
            self.restart_pacer.reset();
            Duration::ZERO
        } else {
            self.restart_delay(exit)
        };
        if exit.has_failed() {
            self.launch_after_workers(delay, exit.last_activity, cx);
        } else {
            self.launch_after(delay, cx);
        }
    }

    fn restart_delay(&mut self, exit: &Exit) -> Duration {
        let run = Run {
            healthy_for: exit.healthy_for,
            has_failed: exit.has_failed(),
        };
        match self.rules.settings.wrapper {
            Some(wrapper) => self
                .restart_pacer
                .delay_under_wrapper(run, wrapper.has_default_delay),
            None => self.restart_pacer.delay_after(run),
        }
    }

    /// Returns the status with which the supervisor exits. That is the instance's, except where a
    /// clean exit would make a failure look like success, or the other way round.
    fn final_status(&self, exit: &Exit) -> ExitStatus {
        let settings = &self.rules.settings;
        let uses_rust_api = !settings.uses_c_api && settings.wrapper.is_none();
        // A Rust program exits with 1 if its `main` returns `Error::StopRequested`.
        let hides_success =
            uses_rust_api && self.has_refused_start && exit.status == ExitStatus::Exited(1);
        let is_false_success = exit.status == ExitStatus::Exited(0)
            && (settings.wrapper.is_some() || exit.ended_after_warning);
        // A SIGQUIT during a late start may have asked for a thread dump, so it excuses nothing.
        let hides_failure = (is_false_success && !exit.on_request)
            || (exit.stopped_after_late_start && !self.end_is_final());
        match exit.reason {
            Some(WarnReason::Aborted) => ExitStatus::Killed {
                signal: Signal::ABRT,
                core: false,
            },
            Some(WarnReason::Silent | WarnReason::NotStarted | WarnReason::Unhealthy)
                if hides_failure =>
            {
                ExitStatus::Exited(EXIT_AFTER_HANG)
            }
            None if hides_success => ExitStatus::Exited(0),
            _ => exit.status,
        }
    }

    /// Returns what cmap shows after an exit that calls for no restart.
    fn final_cmap_state(&self, exit: &Exit) -> CmapState {
        let has_obeyed = exit.on_request && matches!(exit.reason, None | Some(WarnReason::Aborted));
        let is_lost = match exit.phase {
            Phase::Started => true,
            // An instance that gives up waiting for quorum cannot call sam_stop, and its exit must
            // not reset the node.
            Phase::Waiting => exit.status.is_crash(),
            Phase::Registered => exit.reason == Some(WarnReason::NotStarted),
            Phase::Stopped | Phase::Finalized => false,
        };
        let failed_under_quit = self.rules.policy.recovery == Recovery::Quit && is_lost;
        if exit.marked_failed {
            CmapState::MarkedFailed
        } else if failed_under_quit && !has_obeyed {
            CmapState::Failed
        } else {
            CmapState::Gone
        }
    }
}
