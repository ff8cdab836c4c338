//! The state machine of the agent. It takes events, such as a notification from the program, and
//! returns effects, such as a heartbeat for the supervisor.
//!
//! This file defines the state and dispatches each event to the module that handles it:
//!
//! - `notifications`: READY=1, STOPPING=1 and the other notifications
//! - `health`: heartbeats, and the supervisor's warning
//! - `silence`: when the program need not send heartbeats
//! - `signals` and `quit`: which signals are forwarded, and which of them stop the program for good
//! - `restart`: the shutdown that sam-restart requests
//! - `deadlines`: timers, and killing a program that misses a deadline
//! - `late_start`: the shutdown of a program whose start has timed out
//! - `exit`: whether an exit is final
//! - `cleanup`: how long the other processes of the program may run after that exit
//! - `leftovers`: whether they are kept instead
//! - `daemon`: whether the program continues in another process after an exit
//! - `handover`: the same with `--pid-file`, which needs no guess
//! - `first_pid`: whether the pid file names a process in time for the start to succeed

mod cleanup;
mod daemon;
mod deadlines;
mod exit;
mod first_pid;
mod handover;
mod health;
mod late_start;
mod leftovers;
mod notifications;
mod quit;
mod restart;
mod rules;
mod signals;
mod silence;
#[cfg(test)]
mod tests;

use std::mem;
use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport, Lapse, NEW_INSTANCE_AGE, RestartRequest};

pub use self::cleanup::Cleanup;
pub use self::daemon::may_be_daemon;
use self::first_pid::FirstPid;
pub use self::first_pid::is_clean_end;
use self::handover::Handover;
use self::health::Health;
use self::quit::{Probe, Quit};
use self::restart::PlannedRestart;
pub use self::rules::Rules;
use self::silence::{Excuse, Warning};
use crate::notify::message::Notification;

/// The time since the program was started. It stands still while the agent is suspended, and
/// during a [`Hold`].
pub type Time = Duration;

/// An input of the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The program has sent a notification.
    Notified(Notification),
    /// A check that was started at this time has passed.
    CheckPassed {
        started: Time,
    },
    CheckFailed,
    /// The supervisor has forwarded this signal for the program.
    Signal(Signal),
    /// The program has received this signal directly, for example from its terminal.
    Delivered(Signal),
    /// The supervisor has died.
    SupervisorLost,
    /// The supervisor has sent its warning.
    Warned,
    /// The program is to shut down for a restart, see [`State::delays_restart`].
    RestartRequested(RestartRequest),
    /// The current hold on the program, if any. The agent repeats this event while a hold lasts.
    Held(Option<Hold>),
    /// Time has passed, see [`State::next_tick`].
    Tick,
    /// The main process has exited, but may have a successor, see [`State::may_hand_over`].
    Handover,
    /// The pid file, MAINPID= or the guess has named the main process.
    MainNamed,
    /// The pid file has named a process of the program that cannot take over: a child of a launcher
    /// that is still running, or a process that has exited without a failure.
    OtherNamed,
    /// A process of the program has exited that had outlived its parent, as a daemon does.
    OrphanExited,
    /// Like `OrphanExited`, but the pid file has named the process, and it has failed.
    NamedOrphanFailed,
    /// The main process has exited, and has no successor.
    Exited(ExitStatus),
}

/// Something that keeps the program from sending heartbeats and is not a hang.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Hold {
    /// A debugger traces the program, and SAM_DEBUG_HOLD is set.
    Debugger,
    /// The kernel is writing the program's core file.
    CoreDump,
    /// The program has exited, and the kernel is still freeing its memory.
    Exiting,
}

/// A step that the agent has to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Begin supervision.
    Start,
    /// Stop supervision, so that no other instance follows.
    Stop,
    Heartbeat,
    /// Postpone the kill of a warned program by one interval.
    Postpone,
    /// Publish the condition of the program for sam-status.
    Show(Condition),
    /// Publish when SIGKILL ends a late start, or with `None` that the main process has exited.
    ShowLateStart(Option<Time>),
    /// Tell the supervisor why the program has exited.
    Report(ExitReport),
    /// Send this signal to the main process.
    Send(Signal),
    /// Send SIGCONT to the program, because a stopped process does not handle signals.
    Continue,
    /// Start the next check at this time, unless one is running then.
    CheckAt(Time),
    /// Log this line as a warning.
    Log(&'static str),
    /// Log how to stop the program for good, because it is being restarted after exit status 0.
    ExplainHowToStop,
    /// Log why the pid file has not named a process yet.
    ExplainPidFile,
    /// Log that a program whose start has timed out has this long to shut down.
    ExplainLateStart(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    /// The program has to send READY=1 by `deadline`.
    Starting {
        deadline: Time,
    },
    Running,
    /// The agent has sent the hang signal, SIGKILL, or the stop signal for a late start.
    Killed {
        /// `None` if the program was killed because a requested shutdown took too long.
        fault: Option<Fault>,
        /// `None` once SIGKILL has been sent.
        sigkill_at: Option<Time>,
    },
    /// The main process has exited.
    Exited {
        cleanup: Cleanup,
    },
}

/// The reason for which the program was warned or killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Fault {
    Silent,
    Lapse(Lapse),
    Unhealthy,
}

/// A shutdown that the program has announced with STOPPING=1 without being asked to stop.
#[derive(Debug, Clone, Copy, Hash)]
struct Stopping {
    /// The time from which a sign of health shows that the program keeps running after all.
    until: Time,
    /// `None` if the program was not entitled to an excuse, see `can_excuse_shutdown`.
    excuse: Option<Excuse>,
}

/// The state of one instance of the program.
#[derive(Debug, Clone, Hash)]
pub struct State {
    rules: Rules,
    phase: Phase,
    is_supervised: bool,
    is_stop_requested: bool,
    /// `true` once the program has had its stop signal from outside sam-run, forwarded or directly.
    has_outside_stop_signal: bool,
    restart: PlannedRestart,
    /// The time at which a stopping program is killed.
    stop_deadline: Option<Time>,
    health: Health,
    warning: Warning,
    /// The time of that warning. Of several that remain unanswered, the first one counts.
    warned_at: Time,
    /// The signal of the last warning.
    warned_with: Option<Signal>,
    /// The time of the last warning whose signal asks the program to shut down.
    terminated_at: Option<Time>,
    /// The interval that the program has requested with WATCHDOG_USEC.
    watchdog_interval: Option<Duration>,
    /// The program has to send WATCHDOG=1. It can clear this with WATCHDOG_USEC=0.
    expects_watchdog: bool,
    stopping: Option<Stopping>,
    quit: Quit,
    /// The time for a shutdown that the program has requested with EXTEND_TIMEOUT_USEC.
    extension: Option<Excuse>,
    /// `false` once STOPPING=1 or SIGQUIT has excused the program's silence. Only a heartbeat sets
    /// it again, so that a hung program cannot collect one excuse after another.
    can_excuse_shutdown: bool,
    hold: Option<Hold>,
    first_pid: FirstPid,
    handover: Option<Handover>,
    /// The time of the next heartbeat on the program's behalf, if its silence is excused then.
    next_substitute: Time,
    /// The time at which a restarted program is assumed to have installed its signal handlers.
    settled_at: Option<Time>,
    /// The signals that are held back until the program has installed its handlers.
    deferred_signals: Vec<Signal>,
    /// The condition that was last published for sam-status.
    shown: Condition,
    /// The effects of the event that is being handled.
    effects: Vec<Effect>,
}

impl State {
    /// Returns the state of a program that has just been started.
    pub fn new(rules: Rules) -> State {
        let phase = if rules.ready {
            Phase::Starting {
                deadline: rules.time_until_ready(),
            }
        } else {
            Phase::Running
        };

        State {
            phase,
            is_supervised: rules.is_supervised_from_start,
            is_stop_requested: false,
            has_outside_stop_signal: false,
            restart: PlannedRestart::None,
            stop_deadline: None,
            health: Health::default(),
            warning: Warning::None,
            warned_at: Time::ZERO,
            warned_with: None,
            terminated_at: None,
            watchdog_interval: None,
            expects_watchdog: rules.watchdog,
            stopping: None,
            quit: Quit::default(),
            extension: None,
            can_excuse_shutdown: true,
            hold: None,
            first_pid: FirstPid::new(&rules),
            handover: None,
            next_substitute: Time::ZERO,
            settled_at: (!rules.is_first && !rules.ready).then_some(NEW_INSTANCE_AGE),
            deferred_signals: Vec::new(),
            shown: State::initial_condition(&rules),
            effects: Vec::new(),
            rules,
        }
    }

    /// Returns the condition that sam-status shows before the first event.
    pub fn initial_condition(rules: &Rules) -> Condition {
        if rules.wrapper.start_evidence.is_some() {
            Condition::Starting
        } else {
            Condition::Running
        }
    }

    /// Handles an event, and returns the effects that the agent has to carry out.
    pub fn handle(&mut self, now: Time, event: Event) -> Vec<Effect> {
        if self.is_relevant(event) {
            self.dispatch(now, event);
        }

        let condition = self.condition(now);
        if condition != self.shown {
            self.shown = condition;
            // This effect goes first, so that sam-status never mistakes a substitute heartbeat for
            // a sign of health.
            self.effects.insert(0, Effect::Show(condition));
        }
        mem::take(&mut self.effects)
    }

    /// Returns `false` for an event that has to be ignored in the current state.
    fn is_relevant(&self, event: Event) -> bool {
        match event {
            Event::Signal(_) | Event::Delivered(_) | Event::SupervisorLost | Event::Tick => true,
            Event::Handover
            | Event::MainNamed
            | Event::OtherNamed
            | Event::OrphanExited
            | Event::NamedOrphanFailed
            | Event::Exited(_)
            | Event::Held(_) => !self.has_exited(),
            // A program that shuts down may need more time, and so may what it has left behind.
            Event::Notified(Notification::Extend(_)) => !self.is_killed() || self.is_late_start(),
            Event::RestartRequested(_) => !self.is_told_to_exit(),
            // During the shutdown for a restart, the program can still fail, but not recover.
            Event::Warned | Event::Notified(Notification::Trigger) => self.health_matters(),
            Event::Notified(_) | Event::CheckPassed { .. } | Event::CheckFailed => {
                self.health_matters() && !self.is_restarting()
            }
        }
    }

    /// Returns `false` once the program is stopping for good, has been killed, or has exited.
    fn health_matters(&self) -> bool {
        !self.is_stop_requested && !self.is_killed() && !self.has_exited()
    }

    fn dispatch(&mut self, now: Time, event: Event) {
        match event {
            Event::Signal(signal) => self.on_signal(now, signal),
            Event::Delivered(signal) => self.on_delivered_signal(now, signal),
            Event::SupervisorLost => self.on_supervisor_lost(now),
            Event::Tick => self.on_tick(now),
            Event::Handover => self.on_handover(now),
            Event::MainNamed => self.on_main_named(now),
            Event::OtherNamed => self.first_pid.note_other_named(),
            Event::OrphanExited => self.first_pid.note_orphan_exited(),
            Event::NamedOrphanFailed => self.first_pid.note_named_orphan_failed(),
            Event::Exited(status) => self.on_exit(now, status),
            Event::Held(hold) => self.on_hold(hold),
            Event::Notified(notification) => self.on_notification(now, notification),
            Event::CheckPassed { started } => self.on_check_passed(now, started),
            Event::CheckFailed => self.finish_probe(now, Probe::Failed),
            Event::Warned => self.on_warning(now),
            Event::RestartRequested(request) => self.on_restart_request(now, request),
        }
    }

    /// Returns `true` while the check has to run.
    pub fn wants_checks(&self) -> bool {
        self.rules.check && self.phase == Phase::Running && !self.is_told_to_exit()
    }

    /// Returns `true` if the last [`Event::Held`] has stopped the clock.
    pub fn is_held(&self) -> bool {
        self.hold.is_some()
    }

    /// Returns `true` if `hold` stops the clock.
    pub fn pauses_clock(&self, hold: Hold) -> bool {
        match hold {
            Hold::Debugger | Hold::CoreDump => true,
            // After a warning or a kill, a pause for a slow exit would hide the hang.
            Hold::Exiting => self.warning == Warning::None && !self.is_killed(),
        }
    }

    /// Returns `true` if the program was told to stop, so that no restart follows.
    pub fn is_stop_requested(&self) -> bool {
        self.is_stop_requested
    }

    /// Returns `true` if the program was told to shut down, for a stop or for a restart.
    pub fn is_told_to_exit(&self) -> bool {
        self.is_stop_requested || self.is_restarting()
    }

    /// Returns the signals that the program may be sent as a request to stop.
    pub fn stop_signals(&self) -> impl Iterator<Item = Signal> {
        let end_signals = self.rules.end_signals.iter().copied();
        end_signals.chain([self.rules.wrapper.stop_signal])
    }

    /// Returns `true` if the program has been given a reason to exit.
    pub fn is_expected_to_exit(&self) -> bool {
        self.is_told_to_exit() || self.is_killed() || self.quit.is_pending()
    }

    /// Returns `true` if READY=1 no longer shows that the service is available.
    pub fn is_too_late_for_ready(&self) -> bool {
        self.is_restarting() || self.is_late_start() || self.has_exited()
    }

    fn is_killed(&self) -> bool {
        matches!(self.phase, Phase::Killed { .. })
    }

    fn has_exited(&self) -> bool {
        matches!(self.phase, Phase::Exited { .. })
    }

    /// Returns what sam-status shows, unless the supervisor has warned the program.
    fn condition(&self, now: Time) -> Condition {
        let is_stopping = self.is_told_to_exit()
            || self.is_killed()
            || self.has_exited()
            || self.stopping.is_some()
            || self.seems_to_be_stopping(now);

        match self.hold {
            Some(Hold::Debugger) => Condition::Held,
            Some(Hold::CoreDump | Hold::Exiting) => Condition::Stopping,
            None if is_stopping => Condition::Stopping,
            None if self.handover.is_some() || self.lacks_first_pid() => Condition::Starting,
            None if self.has_confirmed_startup(now) => Condition::Running,
            None => Condition::Starting,
        }
    }
}
