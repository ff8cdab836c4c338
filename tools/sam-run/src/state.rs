//! The state of the program that an agent runs, and what follows from what happens to it. Events come in, and effects go
//! out. [`State::handle`] is the table of both.

use std::time::{Duration, Instant};

use libsam::engine::settings::Settings;
use libsam::engine::signal::Signal;

use crate::message::Statement;
use crate::options::{DEFAULT_START_TIMEOUT, Options, Restart};

/// The rules for the program, which follow from the options and the settings.
#[derive(Debug, Clone)]
pub struct Rules {
    /// WATCHDOG=1 messages are expected.
    pub watchdog: bool,
    pub check: bool,
    /// The start is complete with READY=1 only.
    pub ready: bool,
    /// The longest silence that the supervisor allows. `None`: no limit.
    pub interval: Option<Duration>,
    /// The longest time until READY=1.
    pub start_timeout: Duration,
    /// The longest time from STOPPING=1 to the end of the program. `None`: no limit.
    pub stop_timeout: Option<Duration>,
    /// The longest time from one success of the check to the next, if the interval is shorter.
    pub check_takes: Option<Duration>,
    /// The time after a start in which a check may fail, unless it has succeeded before.
    pub check_start: Duration,
    /// No program was started before this one.
    pub is_first: bool,
    /// Supervision begins with the start of the program, although it is not ready yet.
    pub supervised_from_start: bool,
    pub restart: Restart,
    /// The signals that tell the program to end for good.
    pub end_signals: Vec<Signal>,
    /// SIGQUIT may end the program for good: many servers finish their work then, but Java prints its threads and runs on.
    pub quit_may_end: bool,
    /// The signal that the program gets in place of SIGTERM.
    pub stop_signal: Signal,
    pub warn_signal: Option<Signal>,
    /// The signal that a hung program gets first.
    pub hang_signal: Signal,
    /// The time from that signal to SIGKILL.
    pub hang_grace: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The main process has said this.
    Said(Statement),
    CheckPassed,
    /// The supervisor passes this signal on.
    Signal(Signal),
    /// A terminal has sent the program this signal.
    Interrupted(Signal),
    /// The supervisor warns the program, because it is silent.
    Warned,
    Tick,
    /// The main process has ended.
    Ended {
        /// The exit status was 0.
        is_clean: bool,
        /// The process exited, or died of SIGQUIT.
        is_quit: bool,
    },
}

/// A step that the agent has to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Begin supervision.
    Start,
    /// End supervision, if it has begun. No other instance follows.
    Stop,
    Beat,
    /// Send the main process this signal.
    Send(Signal),
    /// Let the program go on if it is stopped (SIGCONT), because a stopped process does not handle a signal.
    Continue,
    /// Tell sam-status that the program works.
    Works,
    /// Write this line to the log.
    Say(&'static str),
    /// Log how the program is stopped for good: it has ended on its own account, and is restarted.
    SayHowToStop,
}

/// The time after a restart in which most programs have installed their signal handlers. A program that sends READY=1
/// tells it itself.
const SETTLED: Duration = Duration::from_secs(1);

const NO_WATCHDOG: &str = "program has never sent WATCHDOG=1, which --watchdog expects. If it cannot, use --check instead";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The program has started, and READY=1 has not come yet.
    Starting,
    Running,
    /// The program has sent STOPPING=1.
    Stopping,
    /// A signal has told the program to end. The sender decides how long that may take.
    ToldToEnd,
    /// The program is being killed.
    Killed,
}

#[derive(Debug)]
pub struct State {
    rules: Rules,
    phase: Phase,
    is_supervised: bool,
    /// The end of the time that the phase may take.
    deadline: Option<Instant>,
    /// The end of the time in which the agent sends the heartbeats in place of the program or its check.
    excused_until: Option<Instant>,
    /// The longest silence that the program has asked for by WATCHDOG_USEC.
    own_interval: Option<Duration>,
    /// The program has shown that it works: it is ready, or it has given a heartbeat.
    works: bool,
    /// The program has sent WATCHDOG=1 at least once.
    knows_watchdog: bool,
    /// The program has sent WATCHDOG=1 since the last heartbeat that the supervisor got.
    has_message: bool,
    /// The check has succeeded since then.
    has_check: bool,
    /// The supervisor has sent a warning since then.
    warned: bool,
    /// The time of a SIGQUIT, until the program shows that it runs on.
    asked_to_quit: Option<Instant>,
    /// The time at which a program that was restarted has its signal handlers.
    settled_at: Option<Instant>,
    /// Signals that wait until the program has its handlers.
    held: Vec<Signal>,
}

/// Returns the signal that warns a silent program.
pub fn warn_signal(settings: &Settings) -> Option<Signal> {
    settings
        .warn_signal
        .map_or(Some(Signal::TERM), Signal::from_number)
}

impl Rules {
    /// Returns the rules for the instance with this id. `ignored` lists the signals that the program ignores from its start.
    pub fn new(options: &Options, settings: &Settings, instance: u32, ignored: &[Signal]) -> Rules {
        let ends = [Signal::TERM, Signal::INT]
            .into_iter()
            .filter(|signal| !ignored.contains(signal));
        let end_signals: Vec<Signal> = ends.chain(options.end_signal.iter().copied()).collect();
        let (every, timeout) = options.check_times();
        let interval = options.interval();
        Rules {
            watchdog: options.watchdog,
            check: options.check.is_some(),
            ready: options.ready,
            interval,
            check_takes: options
                .check
                .as_ref()
                .map(|_| every + timeout)
                .filter(|time| Some(*time) > interval),
            start_timeout: options.start_timeout.unwrap_or(DEFAULT_START_TIMEOUT),
            stop_timeout: options.start_timeout,
            // The first check gets its time, too.
            check_start: options.check_start
                + timeout.saturating_sub(interval.unwrap_or_default() / 2),
            is_first: instance == 1,
            supervised_from_start: options.quorum || instance != 1,
            restart: options.restart,
            quit_may_end: ![ignored, &end_signals].concat().contains(&Signal::QUIT),
            end_signals,
            stop_signal: options.stop_signal.unwrap_or(Signal::TERM),
            warn_signal: warn_signal(settings),
            hang_signal: settings
                .hang_signal
                .map_or(Signal::KILL, |hang| hang.signal),
            hang_grace: settings.hang_signal.map(|hang| hang.timeout),
        }
    }

    /// Returns `true` if the program has to show that it works.
    pub fn begins_unproven(&self) -> bool {
        self.ready || self.check || self.watchdog
    }

    /// Returns `true` if supervision begins before the program is started.
    pub fn begin_with_supervision(&self) -> bool {
        self.supervised_from_start || !self.ready
    }
}

impl State {
    /// Returns the state of a program that was started at `now`.
    pub fn new(rules: Rules, now: Instant) -> State {
        let (phase, deadline) = match rules.ready {
            true => (Phase::Starting, Some(now + rules.start_timeout)),
            false => (Phase::Running, None),
        };
        State {
            phase,
            is_supervised: rules.begin_with_supervision(),
            deadline,
            excused_until: rules.check.then(|| now + rules.check_start),
            own_interval: None,
            works: !rules.begins_unproven(),
            has_message: !rules.watchdog,
            has_check: !rules.check,
            knows_watchdog: false,
            warned: false,
            asked_to_quit: None,
            settled_at: (!rules.is_first && !rules.ready).then(|| now + SETTLED),
            held: Vec::new(),
            rules,
        }
    }

    pub fn handle(&mut self, now: Instant, event: Event) -> Vec<Effect> {
        use Phase::{Running, Starting, Stopping};
        use Statement::{Beat, Extend, Failed, Interval, Ready, Stopping as SaysStopping};
        match (event, self.phase) {
            (Event::Said(Ready), Starting) => return self.become_ready(now),
            (Event::Said(Ready), Running) => return self.works().into_iter().collect(),
            (Event::Said(SaysStopping), Starting | Running) => {
                (self.phase, self.deadline) =
                    (Stopping, self.rules.stop_timeout.map(|time| now + time));
            }
            (Event::Said(Extend(time)), Starting | Stopping) => {
                let later = now.checked_add(time);
                self.deadline = self
                    .deadline
                    .map(|deadline| later.map_or(deadline, |later| later.max(deadline)));
            }
            (Event::Said(Interval(time)), Starting | Running) => self.own_interval = Some(time),
            (Event::Said(Beat), Running) => {
                (self.has_message, self.knows_watchdog) = (true, true);
                return self.beat(now);
            }
            (Event::Said(Failed), Starting | Running | Stopping) => {
                return self.kill(now, "program reported WATCHDOG=trigger");
            }
            (Event::CheckPassed, Running) => {
                self.has_check = true;
                return self.beat(now);
            }
            (Event::Warned, Starting | Running | Stopping) => {
                self.warned = true;
                let is_mute = self.rules.watchdog && !self.knows_watchdog && self.phase == Running;
                let reason = is_mute.then_some(Effect::Say(NO_WATCHDOG));
                return reason
                    .into_iter()
                    .chain(self.rules.warn_signal.map(Effect::Send))
                    .collect();
            }
            (Event::Interrupted(signal), _) if self.rules.end_signals.contains(&signal) => {
                return self
                    .told_to_end()
                    .into_iter()
                    .chain([Effect::Continue])
                    .collect();
            }
            (Event::Signal(signal), _) if self.rules.end_signals.contains(&signal) => {
                let signal = [Effect::Send(self.replaced(signal)), Effect::Continue];
                return self.told_to_end().into_iter().chain(signal).collect();
            }
            (Event::Interrupted(Signal::QUIT), _) if self.rules.quit_may_end => {
                self.ask_to_quit(now)
            }
            (Event::Signal(Signal::QUIT), _) if self.rules.quit_may_end => {
                self.ask_to_quit(now);
                return vec![Effect::Send(Signal::QUIT), Effect::Continue];
            }
            (Event::Signal(signal), Starting | Running) if self.holds(signal) => {
                self.held.push(signal)
            }
            (Event::Signal(signal), _) => return vec![Effect::Send(self.replaced(signal))],
            (Event::Tick, _) => return self.tick(now),
            (Event::Ended { is_clean, is_quit }, Starting | Running | Stopping)
                if self.is_supervised =>
            {
                // An end that follows a warning is a failure, because the program did not end on its own account.
                return match (self.rules.restart, is_clean && !self.warned) {
                    _ if self.asked_to_quit.is_some() && is_quit => vec![Effect::Stop],
                    (Restart::OnFailure, true) => vec![Effect::Stop],
                    (Restart::Always, true) => vec![Effect::SayHowToStop],
                    _ => vec![],
                };
            }
            _ => {}
        }
        vec![]
    }

    pub fn wants_checks(&self) -> bool {
        self.rules.check && self.phase == Phase::Running
    }

    /// Returns `true` while silence is no fault, such as in the time of `--check-start`.
    pub fn is_excused(&self, now: Instant) -> bool {
        self.excused_until.is_some_and(|until| now < until)
    }

    /// Returns `true` while the agent itself sends the heartbeats: none is expected of the program.
    pub fn agent_sends_heartbeats(&self, now: Instant) -> bool {
        let none_expected = !self.rules.watchdog && !self.rules.check;
        self.is_supervised
            && match self.phase {
                Phase::Starting | Phase::Stopping => true,
                Phase::Running => {
                    none_expected || self.asked_to_quit.is_some() || self.is_excused(now)
                }
                Phase::ToldToEnd | Phase::Killed => false,
            }
    }

    /// Returns `true` once the end of the program is final: STOPPING=1 is the truth for a service manager above.
    pub fn is_told_to_end(&self) -> bool {
        self.phase == Phase::ToldToEnd
    }

    /// Returns `true` once the program is being ended for any reason.
    pub fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::ToldToEnd | Phase::Killed) || self.asked_to_quit.is_some()
    }

    /// Returns when the next [`Event::Tick`] is due.
    pub fn due(&self) -> Option<Instant> {
        self.deadline.into_iter().chain(self.settled_at).min()
    }

    fn become_ready(&mut self, now: Instant) -> Vec<Effect> {
        (self.phase, self.deadline) = (Phase::Running, None);
        self.excused_until = self.rules.check.then(|| now + self.rules.check_start);
        let start = (!self.is_supervised).then_some(Effect::Start);
        self.is_supervised = true;
        start
            .into_iter()
            .chain(self.works())
            .chain(self.held.drain(..).map(Effect::Send))
            .collect()
    }

    /// Returns a heartbeat when every source of heartbeats has given one since the last.
    fn beat(&mut self, now: Instant) -> Vec<Effect> {
        if !self.has_message || !self.has_check {
            return vec![];
        }
        (self.has_message, self.has_check) = (!self.rules.watchdog, !self.rules.check);
        self.warned = false;
        // A heartbeat may have been on its way.
        self.asked_to_quit.take_if(|at| now >= *at + SETTLED);
        // The supervisor knows its own interval alone. The agent makes it longer by heartbeats, the last of which may come a
        // quarter of the interval early, and watches a shorter one.
        let times = self
            .own_interval
            .max(self.rules.check_takes)
            .zip(self.rules.interval);
        let more = times
            .filter(|(own, interval)| own > interval)
            .map(|(own, interval)| own - interval * 3 / 4);
        self.excused_until = more.and_then(|more| now.checked_add(more));
        self.deadline = times
            .filter(|(own, interval)| own < interval)
            .map(|(own, _)| now + own);
        [Effect::Beat].into_iter().chain(self.works()).collect()
    }

    /// Notes that the program works. Returns an effect the first time.
    fn works(&mut self) -> Option<Effect> {
        let is_new = !std::mem::replace(&mut self.works, true);
        is_new.then_some(Effect::Works)
    }

    fn told_to_end(&mut self) -> Option<Effect> {
        match self.phase {
            Phase::ToldToEnd => return None,
            Phase::Killed => {}
            _ => (self.phase, self.deadline) = (Phase::ToldToEnd, None),
        }
        Some(Effect::Stop)
    }

    /// Notes that the program may end for good now, in any time.
    fn ask_to_quit(&mut self, now: Instant) {
        self.asked_to_quit = Some(now);
        self.deadline.take_if(|_| self.phase == Phase::Running);
    }

    fn replaced(&self, signal: Signal) -> Signal {
        if signal == Signal::TERM {
            self.rules.stop_signal
        } else {
            signal
        }
    }

    /// Returns `true` if the signal has to wait, because it would end a program that has no handler for it yet.
    fn holds(&self, signal: Signal) -> bool {
        let is_job_control = signal == Signal::CONT || Signal::JOB_CONTROL.contains(&signal);
        (self.settled_at.is_some() || self.phase == Phase::Starting) && !is_job_control
    }

    fn tick(&mut self, now: Instant) -> Vec<Effect> {
        if self.settled_at.take_if(|at| now >= *at).is_some() {
            return self.held.drain(..).map(Effect::Send).collect();
        }
        if self.deadline.is_none_or(|deadline| now < deadline) {
            return vec![];
        }
        match self.phase {
            Phase::Starting => self.kill(now, "program did not send READY=1 in time"),
            Phase::Running => {
                self.kill(now, "program was silent for longer than its WATCHDOG_USEC")
            }
            Phase::Stopping => self.kill(now, "program did not end in time after STOPPING=1"),
            Phase::Killed => {
                self.deadline = None;
                vec![Effect::Send(Signal::KILL)]
            }
            // The sender decides how long the end may take.
            Phase::ToldToEnd => vec![],
        }
    }

    fn kill(&mut self, now: Instant, reason: &'static str) -> Vec<Effect> {
        (self.phase, self.deadline) = (
            Phase::Killed,
            self.rules.hang_grace.map(|grace| now + grace),
        );
        vec![
            Effect::Say(reason),
            Effect::Send(self.rules.hang_signal),
            Effect::Continue,
        ]
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    const END: Event = Event::Ended {
        is_clean: true,
        is_quit: true,
    };
    const CRASH: Event = Event::Ended {
        is_clean: false,
        is_quit: false,
    };

    /// A program with the time since its start, in ms.
    struct Program(State, Instant);

    impl Program {
        fn instance(id: u32, arguments: &str) -> Program {
            Program::ignoring(&[Signal::QUIT], id, arguments)
        }

        fn ignoring(ignored: &[Signal], id: u32, arguments: &str) -> Program {
            let words = ["sam-run"]
                .into_iter()
                .chain(arguments.split_whitespace())
                .chain(["x"]);
            let options = Options::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"));
            let now = Instant::now();
            Program(
                State::new(
                    Rules::new(&options, &options.settings(|_| None).unwrap(), id, ignored),
                    now,
                ),
                now,
            )
        }

        fn at(&mut self, ms: u64, event: Event) -> Vec<Effect> {
            self.0.handle(self.1 + Duration::from_millis(ms), event)
        }

        fn says(&mut self, ms: u64, statement: Statement) -> Vec<Effect> {
            self.at(ms, Event::Said(statement))
        }

        fn is_excused(&self, ms: u64) -> bool {
            self.0
                .agent_sends_heartbeats(self.1 + Duration::from_millis(ms))
        }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn heartbeat_needs_every_source() {
        let mut program = Program::instance(1, "--watchdog --check true");
        assert_eq!(program.says(0, Statement::Beat), []);
        assert_eq!(
            program.at(0, Event::CheckPassed),
            [Effect::Beat, Effect::Works]
        );
        assert_eq!(program.at(0, Event::CheckPassed), []);
        assert_eq!(program.says(0, Statement::Beat), [Effect::Beat]);
    }

    #[test]
    fn supervision_of_first_instance_begins_with_ready() {
        let mut program = Program::instance(1, "--ready --watchdog");
        assert!(!program.is_excused(0));
        assert_eq!(program.says(0, Statement::Beat), []);
        assert_eq!(
            program.says(0, Statement::Ready),
            [Effect::Start, Effect::Works]
        );
        assert_eq!(program.says(0, Statement::Beat), [Effect::Beat]);
        assert_eq!(program.0.due(), None);
    }

    #[test]
    fn agent_sends_heartbeats_for_later_instance_until_it_is_ready() {
        let mut program = Program::instance(2, "--ready --watchdog");
        assert!(program.is_excused(0));
        assert_eq!(program.says(0, Statement::Ready), [Effect::Works]);
        assert!(!program.is_excused(0));
    }

    #[test]
    fn check_may_fail_after_a_start_until_it_has_succeeded_once() {
        let mut program = Program::instance(1, "--check true --check-start 20s");
        assert_eq!(
            [0, 19_999, 20_000].map(|ms| program.is_excused(ms)),
            [true, true, false]
        );
        program.at(5000, Event::CheckPassed);
        assert!(!program.is_excused(5001));
        assert!(
            Program::instance(1, "-i 2s --check true --check-timeout 5min").is_excused(300_000)
        );
    }

    #[test]
    fn warning_says_if_no_heartbeat_ever_came() {
        let mut program = Program::instance(1, "--watchdog");
        assert_eq!(
            program.at(0, Event::Warned),
            [Effect::Say(NO_WATCHDOG), Effect::Send(Signal::TERM)]
        );
        program.says(0, Statement::Beat);
        assert_eq!(program.at(0, Event::Warned), [Effect::Send(Signal::TERM)]);
        assert_eq!(
            Program::instance(1, "--check true --warn-signal none").at(0, Event::Warned),
            []
        );
    }

    #[test]
    fn start_that_takes_too_long_is_ended_and_then_killed_unless_it_is_extended() {
        let mut program = Program::instance(1, "--ready --start-timeout 10s --hang-signal ABRT");
        assert_eq!(program.at(9000, Event::Tick), []);
        program.says(9000, Statement::Extend(ms(50_000)));
        assert_eq!(program.at(58_999, Event::Tick), []);
        let reason = Effect::Say("program did not send READY=1 in time");
        let end = [reason, Effect::Send(Signal::ABRT), Effect::Continue];
        assert_eq!(program.at(59_000, Event::Tick), end);
        assert_eq!(program.at(68_999, Event::Tick), []);
        assert_eq!(
            program.at(69_000, Event::Tick),
            [Effect::Send(Signal::KILL)]
        );
        assert_eq!(program.at(99_000, Event::Tick), []);
    }

    #[test]
    fn extension_never_makes_a_time_shorter() {
        let mut program = Program::instance(1, "--ready --start-timeout 10s");
        program.says(0, Statement::Extend(ms(1)));
        program.says(0, Statement::Extend(Duration::MAX));
        assert_eq!(program.at(9999, Event::Tick), []);
        assert_ne!(program.at(10_000, Event::Tick), []);
    }

    #[test]
    fn program_can_make_its_interval_longer_or_shorter() {
        let mut program = Program::instance(1, "--watchdog --interval 2s");
        program.says(0, Statement::Interval(ms(20_000)));
        program.says(1000, Statement::Beat);
        // The supervisor allows two more seconds from the last heartbeat of the agent on.
        assert_eq!(
            [19_499, 19_500].map(|ms| program.is_excused(ms)),
            [true, false]
        );
        program.says(19_500, Statement::Interval(ms(500)));
        program.says(19_500, Statement::Beat);
        assert!(!program.is_excused(19_500));
        assert_eq!(program.at(19_999, Event::Tick), []);
        assert!(
            program
                .at(20_000, Event::Tick)
                .contains(&Effect::Send(Signal::KILL))
        );
    }

    #[test]
    fn silence_has_room_for_the_pause_and_the_time_of_the_check() {
        for (arguments, excused_ms) in [
            ("-i 6s --check true", 0),
            ("-i 6s --check true --check-every 1s --check-timeout 2s", 0),
            ("-i 6s --check true --check-every 6s", 4500),
            ("-i 6s --check true --check-timeout 60s", 57_500),
            (
                "-i 6s --check true --check-every 1h --check-timeout 1s --watchdog",
                3_596_500,
            ),
        ] {
            let mut program = Program::instance(1, arguments);
            program.says(0, Statement::Beat);
            assert!(program.at(0, Event::CheckPassed).contains(&Effect::Beat));
            assert!(!program.is_excused(excused_ms), "{arguments}");
            assert!(
                excused_ms == 0 || program.is_excused(excused_ms - 1),
                "{arguments}"
            );
        }
    }

    #[test]
    fn stopping_program_needs_no_heartbeats_and_has_the_limit_of_the_option() {
        let mut program = Program::instance(1, "--watchdog --start-timeout 10s");
        assert_eq!(program.says(0, Statement::Stopping), []);
        assert!(program.is_excused(0));
        assert!(
            program
                .at(10_000, Event::Tick)
                .contains(&Effect::Send(Signal::KILL))
        );
        let mut program = Program::instance(1, "--watchdog");
        program.says(0, Statement::Stopping);
        // An extension makes no limit where there is none.
        program.says(0, Statement::Extend(ms(1000)));
        assert_eq!(
            (program.0.due(), program.is_excused(86_400_000)),
            (None, true)
        );
    }

    #[test]
    fn program_that_is_told_to_end_may_take_any_time() {
        let mut program = Program::instance(1, "--watchdog --stop-signal HUP");
        let end = [Effect::Stop, Effect::Send(Signal::HUP), Effect::Continue];
        assert_eq!(program.at(0, Event::Signal(Signal::TERM)), end);
        assert_eq!(
            program.at(0, Event::Signal(Signal::INT)),
            [Effect::Send(Signal::INT), Effect::Continue]
        );
        assert_eq!(program.says(0, Statement::Failed), []);
        assert_eq!((program.0.due(), program.is_excused(0)), (None, false));
    }

    #[test]
    fn sigquit_is_final_if_the_program_exits_and_not_if_it_runs_on() {
        let quit = |arguments: &str| {
            let mut program = Program::ignoring(&[], 1, arguments);
            let effects = program.at(0, Event::Signal(Signal::QUIT));
            assert_eq!(
                effects
                    .iter()
                    .filter(|effect| **effect != Effect::Stop)
                    .count(),
                2
            );
            (program, effects.contains(&Effect::Stop))
        };
        let (mut server, is_final) = quit("--watchdog");
        assert!(!is_final && server.is_excused(3_600_000));
        assert_eq!(server.at(3_600_000, END), [Effect::Stop]);
        assert_eq!(quit("").0.at(0, CRASH), []);
        let (mut java, _) = quit("--watchdog");
        java.says(500, Statement::Beat);
        assert!(java.is_excused(501));
        java.says(1500, Statement::Beat);
        assert!(!java.is_excused(1501));
        assert_eq!(java.at(2000, END), [Effect::SayHowToStop]);
        assert!(quit("--end-signal QUIT").1);
    }

    #[test]
    fn signal_that_is_ignored_does_not_end_the_supervision() {
        let mut program = Program::instance(1, "--end-signal USR1");
        assert_eq!(
            program.at(0, Event::Signal(Signal::QUIT)),
            [Effect::Send(Signal::QUIT)]
        );
        let end = [Effect::Stop, Effect::Send(Signal::USR1), Effect::Continue];
        assert_eq!(program.at(0, Event::Signal(Signal::USR1)), end);
    }

    #[test]
    fn restarted_program_gets_its_signals_when_it_has_handlers() {
        let mut program = Program::instance(2, "");
        assert_eq!(program.at(0, Event::Signal(Signal::HUP)), []);
        assert_eq!(
            program.at(0, Event::Signal(Signal::CONT)),
            [Effect::Send(Signal::CONT)]
        );
        assert_eq!(program.at(999, Event::Tick), []);
        assert_eq!(program.at(1000, Event::Tick), [Effect::Send(Signal::HUP)]);
        assert_eq!(
            program.at(1000, Event::Signal(Signal::HUP)),
            [Effect::Send(Signal::HUP)]
        );
        let mut program = Program::instance(2, "--ready");
        assert_eq!(program.at(5000, Event::Signal(Signal::HUP)), []);
        assert_eq!(
            program.says(6000, Statement::Ready),
            [Effect::Works, Effect::Send(Signal::HUP)]
        );
        assert_eq!(
            Program::instance(1, "").at(0, Event::Signal(Signal::HUP)),
            [Effect::Send(Signal::HUP)]
        );
    }

    #[test]
    fn clean_exit_is_final_only_on_request_and_without_a_warning() {
        assert_eq!(Program::instance(1, "").at(0, END), [Effect::SayHowToStop]);
        let on_failure = || Program::instance(1, "--restart on-failure --watchdog");
        assert_eq!(on_failure().at(0, CRASH), []);
        assert_eq!(on_failure().at(0, END), [Effect::Stop]);
        let mut warned = on_failure();
        warned.at(0, Event::Warned);
        assert_eq!(warned.at(0, END), []);
        let mut recovered = on_failure();
        recovered.at(0, Event::Warned);
        recovered.says(0, Statement::Beat);
        assert_eq!(recovered.at(0, END), [Effect::Stop]);
        let mut failed = on_failure();
        failed.says(0, Statement::Failed);
        assert_eq!(failed.at(0, END), []);
    }
}
