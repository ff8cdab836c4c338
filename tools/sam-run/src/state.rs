//! The state machine of the agent. It takes events, such as a notification of the program, and
//! returns effects, such as a heartbeat for the supervisor.
//!
//! `silence.rs` decides when the program need not send heartbeats, `quit.rs` what SIGQUIT means,
//! and `exit.rs` whether an exit is final.

mod exit;
mod quit;
mod rules;
mod silence;
#[cfg(test)]
mod tests;

use std::mem;
use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::settings::HEARTBEATS_PER_INTERVAL;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport};

use self::quit::{Probe, Quit};
pub use self::rules::Rules;
pub use self::silence::{Excuse, NEVER, Reason};
use crate::message::Statement;

/// The time since the program was started. It stands still while the agent is suspended, and
/// during a [`Hold`].
pub type Time = Duration;

/// The time after a restart in which most programs have installed their signal handlers.
const SETTLING_TIME: Duration = Duration::from_secs(1);

const NO_WATCHDOG: &str = "program has never sent WATCHDOG=1, which --watchdog expects. If it cannot, use --check instead";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The program has sent a notification.
    Said(Statement),
    /// A check that was started at this time has passed.
    CheckPassed {
        started: Time,
    },
    CheckFailed,
    /// The supervisor has forwarded this signal for the program.
    Signal(Signal),
    /// The program has received this signal directly, for example from its terminal.
    Delivered(Signal),
    /// The supervisor has sent its warning.
    Warned,
    /// The program is held, or no longer. The agent repeats this event while the hold lasts.
    Held(Option<Hold>),
    /// Time has passed, see [`State::next_tick`].
    Tick,
    /// The main process has exited.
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
    /// Put off the kill of a warned program by one interval.
    Postpone,
    /// Tell sam-status the condition of the program.
    Show(Condition),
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
    /// Log how to stop a program for good that has exited with 0 and is restarted.
    ExplainHowToStop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    /// The program has to send READY=1 by `deadline`.
    Starting {
        deadline: Time,
    },
    Running,
    /// The agent has sent the hang signal or SIGKILL. `fault` is `None` after a stop took too long.
    Killed {
        fault: Option<Fault>,
        sigkill_at: Option<Time>,
    },
    /// The main process has exited.
    Exited {
        cleanup_until: Time,
    },
}

/// The reason for which the program was warned or killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Fault {
    Silent,
    Unhealthy,
}

/// The supervisor's latest warning, until the program gives a sign of health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Warning {
    None,
    /// Silence was excused at the time, so quorum was lost or the agent itself was late.
    WhileExcused,
    /// The program was silent, and the supervisor is going to kill it.
    Unanswered,
}

/// The program's signs of health. With both `--watchdog` and a check, a heartbeat needs both.
#[derive(Debug, Clone, Copy, Default, Hash)]
struct Health {
    /// The time of the last heartbeat. Before the first, that at which the start was complete.
    last: Time,
    /// The time of the last WATCHDOG=1, or from which the first one was expected.
    last_message: Time,
    has_message_since_heartbeat: bool,
    has_check_since_heartbeat: bool,
    has_sent_heartbeat: bool,
    has_sent_watchdog: bool,
    has_sent_ready: bool,
    has_passed_check: bool,
}

/// A shutdown that the program has announced with STOPPING=1 without being asked to stop.
#[derive(Debug, Clone, Copy, Hash)]
struct Stopping {
    /// The time from which a sign of health shows that the program keeps running after all.
    until: Time,
    excuse: Option<Excuse>,
}

#[derive(Debug, Clone, Hash)]
pub struct State {
    rules: Rules,
    phase: Phase,
    is_supervised: bool,
    is_stop_requested: bool,
    /// The time at which a stop has taken too long.
    stop_deadline: Option<Time>,
    health: Health,
    warning: Warning,
    /// The time of the last warning by a signal that asks the program to shut down.
    terminated_at: Option<Time>,
    /// The longest silence that the program has asked for with WATCHDOG_USEC.
    own_interval: Option<Duration>,
    stopping: Option<Stopping>,
    quit: Quit,
    extension: Option<Excuse>,
    /// `true` if the program can be given time for a shutdown. Only a heartbeat renews this, so
    /// that a hung program cannot collect one excuse after another.
    has_shutdown_credit: bool,
    hold: Option<Hold>,
    /// The time of the next heartbeat on the program's behalf, if its silence is excused then.
    next_substitute: Time,
    /// The time at which a restarted program is assumed to have its signal handlers.
    settled_at: Option<Time>,
    /// The signals that wait until the program has its handlers.
    waiting_signals: Vec<Signal>,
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
            stop_deadline: None,
            health: Health::default(),
            warning: Warning::None,
            terminated_at: None,
            own_interval: None,
            stopping: None,
            quit: Quit::default(),
            extension: None,
            has_shutdown_credit: true,
            hold: None,
            next_substitute: Time::ZERO,
            settled_at: (!rules.is_first && !rules.ready).then_some(SETTLING_TIME),
            waiting_signals: Vec::new(),
            shown: State::initial_condition(&rules),
            effects: Vec::new(),
            rules,
        }
    }

    /// Returns the condition that sam-status shows before the first event.
    pub fn initial_condition(rules: &Rules) -> Condition {
        if rules.needs_proof() {
            Condition::Starting
        } else {
            Condition::Running
        }
    }

    /// Handles an event, and returns the steps that follow from it.
    pub fn handle(&mut self, now: Time, event: Event) -> Vec<Effect> {
        match event {
            Event::Signal(signal) => self.signal_arrived(now, signal),
            Event::Delivered(signal) => self.signal_delivered(now, signal),
            Event::Tick => self.tick(now),
            _ if self.has_exited() => {}
            Event::Exited(status) => self.exited(now, status),
            Event::Held(hold) => self.held(hold),
            _ if self.is_stop_requested || self.is_killed() => {}
            Event::Said(statement) => self.said(now, statement),
            Event::CheckPassed { started } => self.check_passed(now, started),
            Event::CheckFailed => self.finish_probe(now, Probe::Failed),
            Event::Warned => self.warned(now),
        }

        let condition = self.condition(now);
        if condition != self.shown {
            self.shown = condition;
            // First, so that sam-status never takes a substitute heartbeat for a sign of health.
            self.effects.insert(0, Effect::Show(condition));
        }
        mem::take(&mut self.effects)
    }

    /// Returns the time at which the next [`Event::Tick`] is due.
    pub fn next_tick(&self, now: Time) -> Option<Time> {
        let of_phase = match self.phase {
            Phase::Starting { .. } if self.is_stop_requested => None,
            Phase::Starting { deadline } => Some(deadline),
            Phase::Killed { .. } => self.sigkill_deadline(),
            Phase::Running | Phase::Exited { .. } => None,
        };
        let substitute = self.needs_substitutes(now).then_some(self.next_substitute);
        let overdue = Some(self.overdue_at()).filter(|&at| now < at && at != NEVER);

        let of_living = [
            self.stop_deadline.filter(|_| !self.is_killed()),
            self.watchdog_deadline(),
            self.quit.probe_deadline(),
            self.settled_at,
            overdue,
        ];
        let of_living = if self.has_exited() {
            &[][..]
        } else {
            &of_living
        };
        of_living
            .iter()
            .chain(&[of_phase, substitute])
            .flatten()
            .min()
            .copied()
    }

    /// Returns `true` while the check has to run.
    pub fn wants_checks(&self) -> bool {
        self.rules.check && self.phase == Phase::Running && !self.is_stop_requested
    }

    /// Returns `true` if `hold` stops the clock.
    ///
    /// A program that exits after a warning has hung. Waiting for it would hide that.
    pub fn respects(&self, hold: Hold) -> bool {
        hold != Hold::Exiting || (self.warning == Warning::None && !self.is_killed())
    }

    /// Returns `true` if the program was told to stop, so that no restart follows.
    pub fn is_stop_requested(&self) -> bool {
        self.is_stop_requested
    }

    /// Returns `true` if the program has been given a reason to exit.
    pub fn is_expected_to_exit(&self) -> bool {
        self.is_stop_requested || self.is_killed() || self.quit.is_pending()
    }

    fn is_killed(&self) -> bool {
        matches!(self.phase, Phase::Killed { .. })
    }

    fn has_exited(&self) -> bool {
        matches!(self.phase, Phase::Exited { .. })
    }

    /// Returns what sam-status shows, unless the supervisor has warned the program.
    fn condition(&self, now: Time) -> Condition {
        let is_stopping = self.is_stop_requested
            || self.is_killed()
            || self.has_exited()
            || self.stopping.is_some()
            || self.seems_to_be_stopping(now);

        match self.hold {
            Some(Hold::Debugger) => Condition::Held,
            Some(Hold::CoreDump | Hold::Exiting) => Condition::Stopping,
            None if is_stopping => Condition::Stopping,
            None if self.has_shown_that_it_works(now) => Condition::Running,
            None => Condition::Starting,
        }
    }

    fn has_shown_that_it_works(&self, now: Time) -> bool {
        if self.health.has_sent_heartbeat || !self.rules.needs_proof() {
            return true;
        }

        // Many servers send READY=1 unasked, so it does not outweigh a check that has never passed.
        // It does stand in for the first WATCHDOG=1, until that is overdue.
        let lacks_check = self.rules.check && !self.health.has_passed_check;
        self.health.has_sent_ready && !lacks_check && now < self.overdue_at()
    }

    fn said(&mut self, now: Time, statement: Statement) {
        match statement {
            Statement::Ready => self.said_ready(now),
            Statement::Stopping => self.said_stopping(now),
            Statement::Watchdog => self.said_watchdog(now),
            Statement::Interval(interval) => {
                self.own_interval = Some(interval);
                self.said_watchdog(now);
            }
            Statement::Extend(time) => self.said_extend(now, time),
            Statement::Trigger => {
                self.kill(now, Fault::Unhealthy, "program reported WATCHDOG=trigger")
            }
            // The agent follows the main process itself.
            Statement::MainPid(_) => {}
        }
    }

    fn said_ready(&mut self, now: Time) {
        self.health.has_sent_ready = true;

        // An entrypoint may run a temporary server before the real one.
        if self.stopping.take().is_some() {
            self.stop_deadline = None;
            self.extension = None;
            self.health.last_message = now;
            if self.wants_checks() {
                self.effects.push(Effect::CheckAt(now));
            }
        }

        if matches!(self.phase, Phase::Starting { .. }) {
            self.phase = Phase::Running;
            self.health.last = now;
            self.health.last_message = now;
            // The interval begins now, however long ago the last substitute heartbeat was.
            self.effects.push(if self.is_supervised {
                Effect::Heartbeat
            } else {
                Effect::Start
            });
            self.is_supervised = true;
            self.send_waiting_signals();
        }
    }

    fn said_stopping(&mut self, now: Time) {
        if self.warning == Warning::None && self.quit.is_recent(now) {
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            return;
        }

        let until = now + self.rules.stopping_time();
        if self.take_shutdown_credit() {
            let excuse = Some(Excuse {
                reason: Reason::Stopping,
                until,
            });
            self.stopping = Some(Stopping { until, excuse });
            self.extend_start(until);
        } else if self.stopping.is_none() {
            self.stopping = Some(Stopping {
                until,
                excuse: None,
            });
        }

        if self.stop_deadline.is_none() {
            self.stop_deadline = self.rules.stopping_limit().map(|limit| now + limit);
        }
    }

    /// Returns `true` if the program may be given time for a shutdown, and uses that right up.
    fn take_shutdown_credit(&mut self) -> bool {
        self.warning == Warning::None && mem::take(&mut self.has_shutdown_credit)
    }

    fn said_extend(&mut self, now: Time, time: Duration) {
        let Some(until) = now.checked_add(time) else {
            return;
        };
        self.extend_start(until);

        // --stop-timeout is a hard limit.
        if self.rules.stop_timeout.is_none() {
            self.stop_deadline = self.stop_deadline.map(|deadline| deadline.max(until));
        }

        let may_be_stopping =
            self.stopping.is_some() || self.quit.is_pending() || self.warning != Warning::None;
        if may_be_stopping
            && self
                .extension
                .is_none_or(|extension| extension.until < until)
        {
            self.extension = Some(Excuse {
                reason: Reason::Extended,
                until,
            });
        }
    }

    fn extend_start(&mut self, until: Time) {
        if let Phase::Starting { deadline } = &mut self.phase {
            *deadline = until.max(*deadline);
        }
    }

    fn said_watchdog(&mut self, now: Time) {
        if self.phase != Phase::Running || !self.rules.watchdog {
            return;
        }

        self.health.last_message = now;
        self.health.has_sent_watchdog = true;
        self.health.has_message_since_heartbeat = true;
        // A draining server may keep sending WATCHDOG=1, so a check has the last word on that.
        if !self.rules.check {
            self.quit.note_health(now);
        }
        self.send_heartbeat_if_complete(now);
    }

    fn check_passed(&mut self, now: Time, started: Time) {
        self.health.has_passed_check = true;
        self.health.has_check_since_heartbeat = true;
        self.quit.note_health(started);
        self.send_heartbeat_if_complete(now);
        self.finish_probe(now, Probe::Passed);
    }

    /// Sends a heartbeat if every source has given a sign of health since the last one.
    fn send_heartbeat_if_complete(&mut self, now: Time) {
        let lacks_message = self.rules.watchdog && !self.health.has_message_since_heartbeat;
        let lacks_check = self.rules.check && !self.health.has_check_since_heartbeat;
        if lacks_message || lacks_check {
            return;
        }

        self.health.last = now;
        self.health.has_sent_heartbeat = true;
        self.health.has_message_since_heartbeat = false;
        self.health.has_check_since_heartbeat = false;
        self.warning = Warning::None;
        self.has_shutdown_credit = true;

        let has_outlived_stop = self.stopping.is_some_and(|stopping| now >= stopping.until);
        let is_extended = self
            .extension
            .is_some_and(|extension| now < extension.until);
        if has_outlived_stop && !is_extended && self.stop_deadline.is_none() {
            self.stopping = None;
        }
        if self.stopping.is_none() {
            self.extension = None;
        }

        self.effects.push(Effect::Heartbeat);
        self.next_substitute = now + self.substitute_period();
    }

    fn warned(&mut self, now: Time) {
        let signal = self
            .rules
            .wrapper
            .warn_signal_for(self.shown == Condition::Stopping);
        let is_excused = self.excuse(now).is_some();
        if !is_excused {
            self.warning = Warning::Unanswered;
        } else if self.warning == Warning::None {
            self.warning = Warning::WhileExcused;
        }

        self.finish_probe(now, Probe::Failed);
        self.quit.note_warning();

        if !is_excused && self.rules.watchdog && !self.health.has_sent_watchdog {
            self.effects.push(Effect::Log(NO_WATCHDOG));
        }
        if let Some(signal) = signal {
            if signal == Signal::TERM || signal == self.rules.wrapper.stop_signal {
                self.terminated_at = Some(now);
            }
            self.effects.push(Effect::Send(signal));
        }
    }

    fn held(&mut self, hold: Option<Hold>) {
        self.hold = hold.filter(|&hold| self.respects(hold));
        if self.hold.is_some() && self.expects_heartbeats() {
            self.send_substitute();
        }
    }

    fn signal_arrived(&mut self, now: Time, signal: Signal) {
        let forwarded = if signal == Signal::TERM {
            self.rules.wrapper.stop_signal
        } else {
            signal
        };

        if self.has_exited() {
            self.signal_delivered(now, signal);
        } else if self.rules.end_signals.contains(&signal) {
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            self.effects
                .extend([Effect::Send(forwarded), Effect::Continue]);
        } else if signal == Signal::QUIT && self.rules.quit_is_ambiguous {
            self.quit_arrived(now);
        } else if self.has_to_wait(signal) {
            self.waiting_signals.push(forwarded);
        } else {
            self.effects.push(Effect::Send(forwarded));
        }
    }

    fn signal_delivered(&mut self, now: Time, signal: Signal) {
        let is_quit = signal == Signal::QUIT && self.rules.quit_is_ambiguous;
        let is_end_signal = self.rules.end_signals.contains(&signal);

        if self.has_exited() {
            // As during a restart delay, there is no program that could survive SIGQUIT.
            if is_quit || is_end_signal {
                self.request_stop(now);
            }
        } else if is_end_signal {
            self.finish_probe(now, Probe::NoAnswer);
            self.request_stop(now);
            self.effects.push(Effect::Continue);
        } else if is_quit {
            self.quit_delivered(now);
        }
    }

    /// Returns `true` if `signal` would kill a program that has no handler for it yet.
    fn has_to_wait(&self, signal: Signal) -> bool {
        let is_job_control = signal == Signal::CONT || Signal::JOB_CONTROL.contains(&signal);
        let is_starting = self.settled_at.is_some() || matches!(self.phase, Phase::Starting { .. });
        let is_stopping = self.is_stop_requested || self.stopping.is_some();
        is_starting && !is_stopping && !is_job_control
    }

    fn send_waiting_signals(&mut self) {
        self.effects
            .extend(self.waiting_signals.drain(..).map(Effect::Send));
    }

    /// Makes the next exit final. Whoever has asked for the stop decides how long it may take,
    /// unless `--stop-timeout` does.
    fn request_stop(&mut self, now: Time) {
        if self.is_stop_requested {
            return;
        }
        self.is_stop_requested = true;

        // A stop that the program had announced keeps its deadline, but not one by --start-timeout.
        let limit = self.rules.stop_timeout;
        self.stop_deadline = limit.map(|limit| self.stop_deadline.unwrap_or(now + limit));
        self.effects.push(Effect::Stop);
    }

    fn tick(&mut self, now: Time) {
        if !self.has_exited() {
            self.enforce_deadlines(now);
        }
        if self.needs_substitutes(now) && now >= self.next_substitute {
            self.send_substitute();
            self.next_substitute = now + self.substitute_period();
        }
    }

    fn enforce_deadlines(&mut self, now: Time) {
        let is_due = |deadline: Option<Time>| deadline.is_some_and(|deadline| now >= deadline);

        if is_due(self.settled_at) {
            self.settled_at = None;
            self.send_waiting_signals();
        }
        if is_due(self.quit.probe_deadline()) {
            self.finish_probe(now, Probe::NoAnswer);
        }

        match self.phase {
            Phase::Killed { fault, .. } if is_due(self.sigkill_deadline()) => {
                self.phase = Phase::Killed {
                    fault,
                    sigkill_at: None,
                };
                self.effects.push(Effect::Send(Signal::KILL));
            }
            Phase::Killed { .. } => {}
            _ if is_due(self.stop_deadline) => self.stop_timed_out(now),
            Phase::Starting { deadline } if now >= deadline && !self.is_stop_requested => {
                self.kill(now, Fault::Silent, "program did not send READY=1 in time");
            }
            _ if is_due(self.watchdog_deadline()) => {
                self.kill(
                    now,
                    Fault::Silent,
                    "program was silent for longer than its WATCHDOG_USEC",
                );
            }
            _ => {}
        }
    }

    /// Returns the time at which SIGKILL follows the hang signal.
    fn sigkill_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Killed {
                sigkill_at: Some(at),
                ..
            } => Some(self.within_stop_timeout(at)),
            _ => None,
        }
    }

    /// Returns `time`, or the expiry of `--stop-timeout` if that is earlier.
    fn within_stop_timeout(&self, time: Time) -> Time {
        match (self.rules.stop_timeout, self.stop_deadline) {
            (Some(_), Some(deadline)) => time.min(deadline),
            _ => time,
        }
    }

    fn stop_timed_out(&mut self, now: Time) {
        if self.rules.stop_timeout.is_none() {
            self.kill(
                now,
                Fault::Silent,
                "program did not end in time after STOPPING=1",
            );
            return;
        }

        // The limit is a hard one, so there is no time for the hang signal.
        let fault = if self.is_stop_requested {
            None
        } else {
            Some(Fault::Silent)
        };
        self.phase = Phase::Killed {
            fault,
            sigkill_at: None,
        };
        self.effects.extend([
            Effect::Log("program did not exit within --stop-timeout, sending SIGKILL"),
            Effect::Send(Signal::KILL),
        ]);
    }

    fn kill(&mut self, now: Time, fault: Fault, reason: &'static str) {
        let sigkill_at = self.rules.hang_grace.map(|grace| now + grace);
        self.phase = Phase::Killed {
            fault: Some(fault),
            sigkill_at,
        };
        self.effects.extend([
            Effect::Log(reason),
            Effect::Send(self.rules.hang_signal),
            Effect::Continue,
        ]);
    }

    /// Returns `true` while the supervisor would warn the program for silence.
    fn expects_heartbeats(&self) -> bool {
        self.is_supervised && !self.is_stop_requested && self.rules.interval.is_some()
    }

    fn needs_substitutes(&self, now: Time) -> bool {
        self.expects_heartbeats() && self.excuse(now).is_some()
    }

    fn substitute_period(&self) -> Duration {
        self.rules.interval.unwrap_or_default() / HEARTBEATS_PER_INTERVAL
    }

    /// Keeps the supervisor from acting for one more interval, without cancelling a warning.
    fn send_substitute(&mut self) {
        if self.warning == Warning::Unanswered {
            self.effects.push(Effect::Postpone);
        } else {
            self.effects.push(Effect::Heartbeat);
        }
    }
}
