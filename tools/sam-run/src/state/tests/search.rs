//! An exhaustive search of every sequence of actions up to a given length, with a model of the
//! supervisor.
//!
//! From each state that the search reaches, the program falls silent, stays healthy, asks for time,
//! or shuts down. If it has exited, what it has left behind lingers instead. The promises that must
//! hold in every case are the messages at the top of this file.

use std::collections::HashSet;
use std::env;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, RestartRequest};

use super::fixtures::{CRASH, SUCCESS};
use super::{ms, new_state};
use crate::cli::options::Restart;
use crate::notify::message::Notification;
use crate::state::{Effect, Event, Hold, State, Time};

const SILENT_IS_KILLED: &str = "a program that falls silent is killed within a bounded time";
const HEALTHY_IS_SPARED: &str = "a program that stays healthy is never killed";
const STATUS_IS_TRUE: &str = "a silent program is not reported as healthy past its deadline";
const WARNING_PERSISTS: &str = "after a warning, only a sign of health cancels the kill";
const SHUTDOWN_HAS_TIME: &str = "a healthy program that begins to shut down has 90 s";
const EXTENSION_IS_HONOURED: &str = "a program that asks for more time is not killed within it";
const HANDOVER_ENDS: &str = "a program without a main process is soon given up";
const FAILURE_IS_RESTARTED: &str =
    "a program that has crashed, hung or failed to start is restarted";
const END_IS_FINAL: &str = "a program that was told to stop, or has finished, is not restarted";
const REQUEST_RESTARTS: &str = "only a stop keeps a requested restart from following";
const SAVE_HAS_TIME: &str = "only a warning or --stop-timeout limits the shutdown for a restart";
const CLEANUP_ENDS: &str = "leftover processes get their time, and no more";
const LATE_START_HAS_TIME: &str = "a program whose start has timed out has 90 s to shut down";
const ORPHAN_IS_STOPPED: &str =
    "a program that loses its supervisor gets its stop signal, unless it has had that";

const SECOND: Duration = ms(1000);
const INTERVAL: Duration = ms(40_000);
/// The longest of the excuses: `--start-timeout`, STOPPING=1 and SIGQUIT.
const GRACE: Duration = ms(90_000);
/// An EXTEND_TIMEOUT_USEC that outlasts GRACE, the warning and the kill.
const LONG_EXTENSION: Duration = ms(200_000);

/// The shortest time for a start, which is the default of `--check-start`.
const START_TIME: Duration = ms(30_000);
/// The time within which a main process that exits counts as a launcher.
const LAUNCH_TIME: Duration = ms(250);
/// The longest time that leftover processes get unless somebody has asked for more.
const CLEANUP_TIME: Duration = ms(90_000);
/// The same if no request, warning or start has led to the exit.
const SHORT_CLEANUP_TIME: Duration = SECOND;

/// The time after SIGQUIT in which STOPPING=1 turns that signal into a stop request.
const QUIT_ANSWER_TIME: Duration = ms(10_000);

/// One step of a sequence: something that the program or its environment does.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Action {
    Wait(Duration),
    Notify(Notification),
    PassCheck,
    FailCheck,
    Signal(Signal),
    /// The terminal sends the signal to the program.
    TerminalSignal(Signal),
    RequestRestart,
    KillSupervisor,
    /// A debugger holds the program for a while.
    AttachDebugger,
    /// The main process exits, and leaves other processes behind.
    Exit(ExitStatus),
    WritePidFile,
    /// A daemon writes the pid file and fails, while the main process is still running.
    NameFailingDaemon,
    /// All processes that the main process has left behind exit, if there is a pid file.
    LoseDaemon,
}

const ACTIONS: &[Action] = &[
    // Past the second that a program has to react to SIGQUIT.
    Action::Wait(ms(1500)),
    // Past the warning, which is due after INTERVAL.
    Action::Wait(ms(45_000)),
    // Past the excuses that last for GRACE.
    Action::Wait(ms(95_000)),
    Action::Notify(Notification::Ready),
    Action::Notify(Notification::Stopping),
    Action::Notify(Notification::Watchdog),
    Action::Notify(Notification::Extend(ms(60_000))),
    // One WATCHDOG_USEC is shorter than INTERVAL, and one is longer.
    Action::Notify(Notification::Interval(ms(20_000))),
    Action::Notify(Notification::Interval(ms(80_000))),
    Action::Notify(Notification::WatchdogOff),
    Action::PassCheck,
    Action::FailCheck,
    Action::Signal(Signal::QUIT),
    Action::TerminalSignal(Signal::QUIT),
    Action::Signal(Signal::TERM),
    Action::RequestRestart,
    Action::KillSupervisor,
    Action::AttachDebugger,
    Action::Exit(SUCCESS),
    Action::Exit(CRASH),
    Action::WritePidFile,
    Action::NameFailingDaemon,
    Action::LoseDaemon,
];

/// The agent's state machine, the supervisor, and what an observer knows about the program.
#[derive(Clone, Hash)]
struct World {
    state: State,
    now: Time,
    /// `true` once the program has been killed.
    is_killed: bool,
    condition: Condition,

    /// The time of the last heartbeat. `None` while the supervisor expects no heartbeats.
    last_heartbeat: Option<Time>,
    /// The time of the supervisor's warning, or of the last postponement.
    warned_at: Option<Time>,
    has_been_warned: bool,
    /// `true` once the agent has stopped supervision, so that no restart follows.
    is_final: bool,

    /// The time of the program's last message or passing check, or of the end of a hold.
    last_activity: Time,
    /// The longest silence that the program has asked for.
    allowed_silence: Duration,
    /// The latest time that the program has asked for with EXTEND_TIMEOUT_USEC.
    extended_until: Time,
    is_watchdog_off: bool,
    is_stop_requested: bool,
    /// `true` once the program has been sent its stop signal, until it recovers from a warning.
    has_stop_signal: bool,
    is_restart_requested: bool,
    /// `true` while a request for a restart waits for the end of a handover.
    is_request_delayed: bool,
    last_quit: Option<Time>,
    /// The time of a SIGQUIT that followed a passing check, until a later check passes.
    draining_since: Option<Time>,
    /// The time at which the main process has exited, until it has a successor.
    main_exited_at: Option<Time>,
    is_named: bool,
    /// The time at which the start has timed out.
    timed_out_at: Option<Time>,
    /// `true` if the program has exited during a handover.
    has_failed_handover: bool,
    /// The time at which the program has exited without a successor.
    exited_at: Option<Time>,
}

impl World {
    fn new(state: State) -> World {
        World {
            now: Time::ZERO,
            is_killed: false,
            condition: State::initial_condition(&state.rules),
            last_heartbeat: state.rules.is_supervised_from_start.then_some(Time::ZERO),
            warned_at: None,
            has_been_warned: false,
            is_final: false,
            last_activity: Time::ZERO,
            allowed_silence: INTERVAL.max(state.rules.check_period),
            extended_until: Time::ZERO,
            is_watchdog_off: false,
            is_stop_requested: false,
            has_stop_signal: false,
            is_restart_requested: false,
            is_request_delayed: false,
            last_quit: None,
            draining_since: None,
            main_exited_at: None,
            is_named: false,
            timed_out_at: None,
            has_failed_handover: false,
            exited_at: None,
            state,
        }
    }

    /// Performs `action`, and asserts that only a sign of health or a stop request cancels a
    /// warning.
    fn apply(&mut self, action: Action) {
        let was_warned = self.warned_at.is_some();
        match action {
            Action::Wait(time) => return self.wait_until(self.now + time),
            Action::Notify(notification) => self.notify(notification),
            Action::PassCheck => self.pass_check(),
            Action::FailCheck => self.fail_check(),
            Action::Signal(signal) => self.signal(signal, Event::Signal(signal)),
            Action::TerminalSignal(signal) => self.signal(signal, Event::Delivered(signal)),
            Action::RequestRestart => self.is_request_delayed = true,
            Action::KillSupervisor => return self.kill_supervisor(),
            Action::AttachDebugger => self.attach_and_detach_debugger(),
            Action::Exit(status) => self.exit_main(status),
            Action::LoseDaemon => self.lose_daemon(),
            Action::WritePidFile => self.write_pid_file(),
            Action::NameFailingDaemon => self.name_failing_daemon(),
        }
        self.deliver_restart_request();
        self.handle(Event::Tick);
        self.check_handover();

        let is_sign_of_health = matches!(
            action,
            Action::PassCheck
                | Action::Notify(
                    Notification::Watchdog | Notification::Interval(_) | Notification::WatchdogOff
                )
        );
        if was_warned && !is_sign_of_health && !self.is_stop_requested {
            assert!(self.warned_at.is_some(), "{WARNING_PERSISTS}");
        }
        assert!(self.is_final || !self.is_stop_requested, "{END_IS_FINAL}");
    }

    /// Hands a request to the state machine as soon as the agent would.
    fn deliver_restart_request(&mut self) {
        if !self.is_request_delayed || self.state.delays_restart() {
            return;
        }
        self.is_request_delayed = false;
        self.is_restart_requested = true;

        let request = match self.warned_at {
            Some(_) => RestartRequest::AfterWarning,
            None => RestartRequest::Unwarned,
        };
        let effects = self.handle(Event::RestartRequested(request));
        if self.is_stop_requested || self.exited_at.is_some() {
            assert_eq!(effects, [], "{END_IS_FINAL}");
        } else {
            assert!(
                self.last_heartbeat.is_some(),
                "{REQUEST_RESTARTS}: it is not supervised"
            );
        }
    }

    /// Ends the sequence, because the guard kills the program half a second later.
    fn kill_supervisor(&mut self) {
        let needs_signal = !self.has_stop_signal && self.exited_at.is_none();
        self.is_stop_requested = true;

        let effects = self.handle(Event::SupervisorLost);
        let is_signalled = effects.contains(&Effect::Send(Signal::TERM));
        assert_eq!(is_signalled, needs_signal, "{ORPHAN_IS_STOPPED}");
        assert!(self.is_final, "{END_IS_FINAL}");

        self.is_killed = true;
    }

    fn notify(&mut self, notification: Notification) {
        self.last_activity = self.now;
        match notification {
            Notification::Interval(interval) => {
                self.allowed_silence = self.allowed_silence.max(interval);
                self.is_watchdog_off = false;
            }
            Notification::WatchdogOff => self.is_watchdog_off = true,
            Notification::Extend(time) => {
                self.extended_until = self.extended_until.max(self.now + time);
            }
            _ => {}
        }

        let follows_quit = self
            .last_quit
            .is_some_and(|at| self.now <= at + QUIT_ANSWER_TIME);
        let may_answer = self.warned_at.is_none()
            && self.exited_at.is_none()
            && self.timed_out_at.is_none()
            && !self.is_restart_requested;
        if notification == Notification::Stopping && follows_quit && may_answer {
            self.is_stop_requested = true;
        }
        self.handle(Event::Notified(notification));
    }

    fn pass_check(&mut self) {
        if !self.state.wants_checks() {
            return;
        }

        self.last_activity = self.now;
        // A check that passes a second after SIGQUIT shows that the program is not draining.
        if self
            .draining_since
            .is_some_and(|since| self.now >= since + SECOND)
        {
            self.draining_since = None;
        }

        let effects = self.handle(Event::CheckPassed { started: self.now });
        // If the agent forwards SIGQUIT now, this check was the probe, and the program may drain.
        if effects.contains(&Effect::Send(Signal::QUIT)) {
            self.draining_since = Some(self.now);
        }
    }

    fn fail_check(&mut self) {
        if self.state.wants_checks() {
            self.handle(Event::CheckFailed);
        }
    }

    fn attach_and_detach_debugger(&mut self) {
        self.handle(Event::Held(Some(Hold::Debugger)));
        assert!(!self.is_reported_healthy(), "{STATUS_IS_TRUE}: held");

        self.handle(Event::Held(None));
        self.last_activity = self.now;
    }

    fn exit_main(&mut self, status: ExitStatus) {
        if self.main_exited_at.is_some() || self.exited_at.is_some() {
            return;
        }

        if self.state.may_hand_over(self.now, status) {
            self.main_exited_at = Some(self.now);
            self.handle(Event::Handover);
        } else {
            self.exit(status);
        }
    }

    fn write_pid_file(&mut self) {
        if self.state.rules.pid_file && self.exited_at.is_none() {
            self.main_exited_at = None;
            self.is_named = true;
            self.handle(Event::MainNamed);
        }
    }

    fn name_failing_daemon(&mut self) {
        let is_running = self.main_exited_at.is_none() && self.exited_at.is_none();
        if self.state.rules.pid_file && is_running {
            self.handle(Event::OtherNamed);
            self.handle(Event::NamedOrphanFailed);
        }
    }

    fn lose_daemon(&mut self) {
        if self.main_exited_at.is_none() {
            return;
        }
        let is_starting =
            self.now < START_TIME && !self.is_named && !self.state.health.has_sent_ready;

        self.handle(Event::OrphanExited);
        self.exit(SUCCESS);
        assert!(!is_starting || !self.is_final, "{FAILURE_IS_RESTARTED}");
    }

    /// Lets the program exit without a successor, and asserts that the right thing follows.
    fn exit(&mut self, status: ExitStatus) {
        let may_have_failed_to_start = self
            .main_exited_at
            .is_some_and(|at| !self.is_named || at < LAUNCH_TIME);
        self.has_failed_handover = self.main_exited_at.is_some();
        self.main_exited_at = None;
        self.exited_at = Some(self.now);

        let effects = self.state.handle(self.now, Event::Exited(status));
        let stops = effects.contains(&Effect::Stop);
        assert!(!stops || !self.is_restart_requested, "{REQUEST_RESTARTS}");
        let is_finished = self.state.rules.restart == Restart::OnFailure;

        let may_be_final = status == SUCCESS
            && self.warned_at.is_none()
            && match self.timed_out_at {
                Some(timed_out_at) => self.last_quit.is_some_and(|at| at >= timed_out_at),
                None => is_finished || self.last_quit.is_some(),
            };
        assert!(may_be_final || !stops, "{FAILURE_IS_RESTARTED}");

        // A later sign of health may show that the program has survived SIGQUIT.
        let answers_quit = self
            .last_quit
            .is_some_and(|at| self.last_activity < at + SECOND);
        let must_be_final = status == SUCCESS
            && !self.has_been_warned
            && self.timed_out_at.is_none()
            && !self.is_restart_requested
            && (answers_quit || (is_finished && !may_have_failed_to_start));
        assert!(stops || self.is_final || !must_be_final, "{END_IS_FINAL}");

        self.is_stop_requested |= stops;
        self.carry_out(&effects);
        self.deliver_restart_request();
    }

    /// Gives up a handover as the agent would, and asserts that none lasts longer than a start.
    fn check_handover(&mut self) {
        let Some(exited_at) = self.main_exited_at else {
            return;
        };
        assert!(!self.is_reported_healthy(), "{STATUS_IS_TRUE}: handover");

        if self.state.awaits_successor(self.now) {
            let limit = self.extended_until.max(exited_at + GRACE);
            assert!(self.now < limit, "{HANDOVER_ENDS}");
        } else {
            self.exit(SUCCESS);
        }
    }

    /// Sends `signal` by means of `event`. Every signal in `ACTIONS` is a stop request, except
    /// SIGQUIT while there is a program that could survive it, or a restart has been requested.
    fn signal(&mut self, signal: Signal, event: Event) {
        if signal == Signal::QUIT && (self.exited_at.is_none() || self.is_restart_requested) {
            self.last_quit = Some(self.now);
        } else {
            self.is_stop_requested = true;
        }
        self.handle(event);
    }

    fn handle(&mut self, event: Event) -> Vec<Effect> {
        let effects = self.state.handle(self.now, event);
        self.carry_out(&effects);
        effects
    }

    /// Carries out `effects` as the guard and the supervisor would.
    fn carry_out(&mut self, effects: &[Effect]) {
        for &effect in effects {
            match effect {
                Effect::Start => {
                    assert!(!self.is_final, "{END_IS_FINAL}");
                    self.last_heartbeat = Some(self.now);
                }
                Effect::Stop => {
                    assert!(
                        self.is_stop_requested,
                        "{SILENT_IS_KILLED}: supervision has stopped"
                    );
                    self.is_final = true;
                    self.last_heartbeat = None;
                    self.warned_at = None;
                }
                Effect::Heartbeat if self.last_heartbeat.is_some() => {
                    self.has_stop_signal &= self.warned_at.is_none();
                    self.last_heartbeat = Some(self.now);
                    self.warned_at = None;
                }
                Effect::Postpone if self.warned_at.is_some() => self.warned_at = Some(self.now),
                Effect::Show(condition) => self.condition = condition,
                Effect::ExplainLateStart(_) => self.timed_out_at = Some(self.now),
                Effect::Send(Signal::KILL) => self.is_killed = true,
                Effect::Send(Signal::TERM) => self.has_stop_signal = true,
                Effect::Send(Signal::QUIT) => self.last_quit = Some(self.now),
                _ => {}
            }
        }
    }

    /// Returns `true` once the program has been killed, or the agent has exited after it.
    fn is_over(&self) -> bool {
        let cleanup_deadline = self.state.cleanup_deadline();
        self.is_killed || cleanup_deadline.is_some_and(|deadline| self.now >= deadline)
    }

    /// Lets time pass in which the program does nothing.
    fn wait_until(&mut self, end: Time) {
        while !self.is_over() {
            let supervisor_timer = self.supervisor_deadline();
            let agent_timer = self.state.next_tick(self.now);
            let timers = [supervisor_timer, agent_timer, self.state.cleanup_deadline()];
            let next = timers.into_iter().flatten().min();

            // The status changes only with an event, so it is most outdated just before the next.
            self.now = next.unwrap_or(end).clamp(self.now, end);
            self.check_report();
            self.check_handover();
            if self.is_over() || next.is_none_or(|next| next > end) {
                return;
            }

            if next == agent_timer {
                self.run_agent_timer();
            } else {
                self.warn_or_kill();
            }
        }
    }

    /// Returns the time at which the supervisor warns or kills the program.
    fn supervisor_deadline(&self) -> Option<Time> {
        let since = self.warned_at.or(self.last_heartbeat)?;
        Some(since + INTERVAL)
    }

    fn run_agent_timer(&mut self) {
        self.handle(Event::Tick);

        let next_tick = self.state.next_tick(self.now);
        assert!(next_tick.is_none_or(|at| at > self.now), "the agent spins");
    }

    fn warn_or_kill(&mut self) {
        if self.warned_at.is_some() {
            self.is_killed = true;
        } else {
            self.warned_at = Some(self.now);
            self.has_been_warned = true;
            self.handle(Event::Warned);
        }
    }

    fn is_reported_healthy(&self) -> bool {
        self.condition == Condition::Running && self.warned_at.is_none()
    }

    /// Returns `true` if the program has turned off its only source of heartbeats.
    fn is_unwatched(&self) -> bool {
        self.is_watchdog_off && !self.state.rules.check
    }

    /// Asserts that sam-status does not report the program as healthy after too long a silence.
    fn check_report(&self) {
        let due = self
            .extended_until
            .max(self.last_activity + self.allowed_silence);
        // The agent's heartbeats for a long interval are a quarter of the interval apart.
        let is_overdue = self.now > due + INTERVAL / 4 && !self.is_unwatched();
        assert!(
            !is_overdue || !self.is_reported_healthy(),
            "{STATUS_IS_TRUE}"
        );
    }

    /// Asserts that the program survives a long silence for which it has asked, and that it is not
    /// even warned.
    fn ask_for_time(mut self) {
        // This also delivers a request for a restart that has waited for a handover.
        self.apply(Action::WritePidFile);

        // --stop-timeout is a hard limit.
        let is_stopping = self.state.stop_deadline.is_some() || self.timed_out_at.is_some();
        if self.state.rules.wrapper.stop_timeout.is_some() && is_stopping {
            return;
        }
        let was_warned = self.warned_at.is_some();

        self.apply(Action::Notify(Notification::Extend(LONG_EXTENSION)));
        self.apply(Action::Wait(LONG_EXTENSION - ms(1)));

        let is_newly_warned = self.warned_at.is_some() && !was_warned;
        assert!(
            !self.is_over() && !is_newly_warned,
            "{EXTENSION_IS_HONOURED}"
        );
    }

    /// Asserts that the program is killed if it does nothing from now on.
    fn fall_silent(mut self) {
        let may_save =
            self.is_restart_requested && self.warned_at.is_none() && self.timed_out_at.is_none();
        let stop_timeout = self.state.rules.wrapper.stop_timeout.unwrap_or_default();
        let longest_excuse = GRACE.max(self.allowed_silence).max(stop_timeout);

        // SIGQUIT may wait a second for its probe. The warning and the kill take an interval each.
        self.wait_until(self.now + SECOND + longest_excuse + 2 * INTERVAL);

        // A start that times out is followed by a shutdown, which has the whole time for a stop.
        if let (Some(timed_out_at), None) = (self.timed_out_at, self.exited_at) {
            let kill_at = timed_out_at + self.state.rules.wrapper.stop_timeout.unwrap_or(GRACE);
            self.wait_until(kill_at.max(self.extended_until).max(self.now));

            let has_earlier_limit = self.state.stop_deadline.is_some_and(|at| at < kill_at);
            let was_hurried = self.is_killed && self.now < kill_at && !has_earlier_limit;
            assert!(!was_hurried, "{LATE_START_HAS_TIME}");
            assert!(
                self.is_killed,
                "{SILENT_IS_KILLED}: after its start timeout"
            );
        }

        // A requested stop or a drain may take any time, unless --stop-timeout limits it.
        let is_shutting_down = self.is_stop_requested || may_save || self.draining_since.is_some();
        let is_exempt = is_shutting_down && self.state.rules.wrapper.stop_timeout.is_none();
        assert!(
            !(may_save && is_exempt && self.is_killed),
            "{SAVE_HAS_TIME}"
        );
        assert!(
            self.is_killed || self.exited_at.is_some() || is_exempt || self.is_unwatched(),
            "{SILENT_IS_KILLED}"
        );
    }

    /// Asserts that the processes that an exited program has left behind are killed in time, and
    /// that the supervisor leaves the agent alone until then.
    fn linger(mut self) {
        assert!(!self.is_reported_healthy(), "{STATUS_IS_TRUE}: exited");

        let stop_timeout = self.state.rules.wrapper.stop_timeout.unwrap_or_default();
        let may_have_server = self.is_stop_requested
            || self.is_restart_requested
            || self.has_been_warned
            || self.timed_out_at.is_some()
            || self.has_failed_handover;
        let limit = if may_have_server {
            self.now + CLEANUP_TIME.max(stop_timeout)
        } else {
            self.now + SHORT_CLEANUP_TIME
        };
        self.wait_until(limit.max(self.extended_until));
        assert!(self.is_over() && !self.is_killed, "{CLEANUP_ENDS}");
    }

    fn show_health(&mut self) {
        self.apply(Action::Notify(Notification::Watchdog));
        self.apply(Action::PassCheck);
    }

    /// Asserts that the program is left alone if it is healthy from now on.
    fn stay_healthy(mut self) {
        // A limit that the user has set applies to a healthy program too. The health of a program
        // that is to be restarted, or whose start has timed out, no longer counts.
        if self.state.stop_deadline.is_some()
            || self.timed_out_at.is_some()
            || self.is_restart_requested
            || self.is_request_delayed
        {
            return;
        }
        self.apply(Action::WritePidFile);
        if !self.state.health.has_sent_ready {
            self.apply(Action::Notify(Notification::Ready));
        }

        // Each step is just below the shortest WATCHDOG_USEC in `ACTIONS`, which is 20 s. Seven
        // steps take 133 s, which outlasts GRACE and one more INTERVAL.
        for _ in 0..7 {
            self.show_health();
            self.apply(Action::Wait(ms(19_000)));
            assert!(
                !self.is_killed && self.warned_at.is_none(),
                "{HEALTHY_IS_SPARED}"
            );
        }

        // The program is reported as healthy again, and is entitled to a new shutdown.
        if !self.is_stop_requested {
            self.show_health();
            assert!(
                self.is_reported_healthy(),
                "{HEALTHY_IS_SPARED}: it is not reported as healthy"
            );
            self.shut_down(Action::Notify(Notification::Stopping));
            self.shut_down(Action::Signal(Signal::QUIT));
        }
    }

    /// Asserts that the program may be silent for [`GRACE`] after the action `beginning`.
    fn shut_down(&self, beginning: Action) {
        let mut world = self.clone();
        world.apply(beginning);
        world.apply(Action::Wait(GRACE));
        assert!(
            !world.is_killed && world.warned_at.is_none(),
            "{SHUTDOWN_HAS_TIME}: {beginning:?}"
        );
    }

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// Applies `action`, and checks the promises in the resulting state. Returns that state, or `None`
/// if it has been seen before or is the last one.
fn step(world: &World, action: Action, seen: &mut HashSet<u64>) -> Option<World> {
    let mut next = world.clone();
    next.apply(action);
    if next.is_over() || !seen.insert(next.fingerprint()) {
        return None;
    }

    if next.exited_at.is_some() {
        next.clone().linger();
    } else {
        next.clone().fall_silent();
        next.clone().stay_healthy();
        next.clone().ask_for_time();
    }
    Some(next)
}

/// Searches breadth first, and returns the number of states. Panics with a shortest sequence of
/// actions that breaks a promise.
fn explore(id: u32, arguments: &str, depth: usize) -> usize {
    let state = new_state(id, &format!("--interval 40s {arguments}"), &[]);
    let mut seen = HashSet::new();
    let mut frontier = vec![(World::new(state), Vec::new())];

    for _ in 0..depth {
        let mut next_frontier = Vec::new();
        for (world, path) in &frontier {
            for &action in ACTIONS {
                let path = [path.as_slice(), &[action]].concat();
                match catch_unwind(AssertUnwindSafe(|| step(world, action, &mut seen))) {
                    Ok(Some(next)) => next_frontier.push((next, path)),
                    Ok(None) => {}
                    Err(_) => panic!("instance {id} of sam-run {arguments}: {path:?}"),
                }
            }
        }
        frontier = next_frontier;
    }
    seen.len()
}

/// `make explore` runs this test optimised, which searches deeper. DEPTH sets another depth.
#[test]
fn no_sequence_of_acts_breaks_a_promise() {
    let default_depth = if cfg!(debug_assertions) { 4 } else { 6 };
    let depth = env::var("DEPTH")
        .ok()
        .and_then(|depth| depth.parse().ok())
        .unwrap_or(default_depth);

    // Instance 1 is the first start of the program, and instance 2 is a restart.
    for (id, arguments) in [
        (1, "--watchdog"),
        (1, "--check true --restart on-failure"),
        (1, "--watchdog --check true"),
        (1, "--watchdog --ready --restart on-failure"),
        (2, "--check true --ready"),
        (2, "--watchdog --ready --stop-timeout 100s"),
        (2, "--check true --check-every 60s"),
        (1, "--check true --stop-timeout 100s"),
        (1, "--check true --pid-file x --restart on-failure"),
        (2, "--watchdog --ready --pid-file x"),
        (1, "--check true --pid-file x --keep-leftovers"),
        (1, "--check true --pid-file x --stop-timeout 100s"),
    ] {
        let states = explore(id, arguments, depth);
        println!("{arguments:46} depth {depth}, {states:9} states");
    }
}
