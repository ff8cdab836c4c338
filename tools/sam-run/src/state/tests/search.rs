//! Every sequence of acts up to a length, with a model of the supervisor. From each state that is
//! reached, the program falls silent, stays healthy, or shuts down, and these promises must hold.

use std::collections::HashSet;
use std::env;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::{ms, new_state};
use crate::message::Statement;
use crate::state::{Effect, Event, Hold, State, Time};

const KILLED: &str = "a program that falls silent is killed within a bounded time";
const SPARED: &str = "a program that stays healthy is never killed";
const REPORTED: &str = "a silent program is not reported as healthy past its deadline";
const WARNED: &str = "after a warning, only a sign of health cancels the kill";
const SHUTDOWN: &str = "a healthy program that begins to shut down has 90 s";

const SECOND: Duration = ms(1000);
const INTERVAL: Duration = ms(40_000);
/// The longest of the excuses: `--start-timeout`, STOPPING=1 and SIGQUIT.
const GRACE: Duration = ms(90_000);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Act {
    Wait(Duration),
    Say(Statement),
    PassCheck,
    FailCheck,
    Signal(Signal),
    /// The terminal sends the signal to the program.
    Type(Signal),
    /// A debugger holds the program for a while.
    Debug,
}

const ACTS: &[Act] = &[
    Act::Wait(ms(1500)),
    // Past the warning, and past every excuse.
    Act::Wait(ms(45_000)),
    Act::Wait(ms(95_000)),
    Act::Say(Statement::Ready),
    Act::Say(Statement::Stopping),
    Act::Say(Statement::Watchdog),
    Act::Say(Statement::Extend(ms(60_000))),
    Act::Say(Statement::Interval(ms(20_000))),
    Act::Say(Statement::Interval(ms(80_000))),
    Act::PassCheck,
    Act::FailCheck,
    Act::Signal(Signal::QUIT),
    Act::Type(Signal::QUIT),
    Act::Signal(Signal::TERM),
    Act::Debug,
];

/// The agent's state machine, the supervisor, and what an observer knows about the program.
#[derive(Clone, Hash)]
struct World {
    state: State,
    now: Time,
    is_killed: bool,
    condition: Condition,

    /// The supervisor's last heartbeat, while it expects them.
    heartbeat: Option<Time>,
    /// The time of its warning, or of the last postponement.
    warning: Option<Time>,

    /// The time of the program's last message or passing check, or of the end of a hold.
    last_sign: Time,
    /// The longest silence that the program has asked for.
    allowed: Duration,
    is_stop_requested: bool,
    last_quit: Option<Time>,
    /// The time of a SIGQUIT that followed a passing check, until a later check passes.
    draining_since: Option<Time>,
}

impl World {
    fn new(state: State) -> World {
        World {
            now: Time::ZERO,
            is_killed: false,
            condition: State::initial_condition(&state.rules),
            heartbeat: state.rules.is_supervised_from_start.then_some(Time::ZERO),
            warning: None,
            last_sign: Time::ZERO,
            allowed: INTERVAL.max(state.rules.check_period),
            is_stop_requested: false,
            last_quit: None,
            draining_since: None,
            state,
        }
    }

    fn apply(&mut self, act: Act) {
        let was_warned = self.warning.is_some();
        match act {
            Act::Wait(time) => return self.wait_until(self.now + time),
            Act::Say(statement) => self.say(statement),
            Act::PassCheck => self.pass_check(),
            Act::FailCheck if self.state.wants_checks() => _ = self.handle(Event::CheckFailed),
            Act::FailCheck => {}
            Act::Signal(signal) => self.signal(signal, Event::Signal(signal)),
            Act::Type(signal) => self.signal(signal, Event::Delivered(signal)),
            Act::Debug => {
                self.handle(Event::Held(Some(Hold::Debugger)));
                assert!(!self.is_reported_healthy(), "{REPORTED}: held");
                self.handle(Event::Held(None));
                self.last_sign = self.now;
            }
        }
        self.handle(Event::Tick);

        let is_sign_of_health = matches!(
            act,
            Act::PassCheck | Act::Say(Statement::Watchdog | Statement::Interval(_))
        );
        if was_warned && !is_sign_of_health && !self.is_stop_requested {
            assert!(self.warning.is_some(), "{WARNED}");
        }
    }

    fn say(&mut self, statement: Statement) {
        self.last_sign = self.now;
        if let Statement::Interval(interval) = statement {
            self.allowed = self.allowed.max(interval);
        }

        let follows_quit = self
            .last_quit
            .is_some_and(|at| self.now <= at + 10 * SECOND);
        if statement == Statement::Stopping && follows_quit && self.warning.is_none() {
            self.is_stop_requested = true;
        }
        self.handle(Event::Said(statement));
    }

    fn pass_check(&mut self) {
        if !self.state.wants_checks() {
            return;
        }

        self.last_sign = self.now;
        self.draining_since
            .take_if(|since| self.now >= *since + SECOND);
        let effects = self.handle(Event::CheckPassed { started: self.now });
        if effects.contains(&Effect::Send(Signal::QUIT)) {
            self.draining_since = Some(self.now);
        }
    }

    fn signal(&mut self, signal: Signal, event: Event) {
        if signal == Signal::QUIT {
            self.last_quit = Some(self.now);
        } else {
            self.is_stop_requested = true;
        }
        self.handle(event);
    }

    /// Carries out the effects of `event` as the guard and the supervisor would.
    fn handle(&mut self, event: Event) -> Vec<Effect> {
        let effects = self.state.handle(self.now, event);
        for &effect in &effects {
            match effect {
                Effect::Start => self.heartbeat = Some(self.now),
                Effect::Stop => {
                    assert!(self.is_stop_requested, "{KILLED}: supervision has stopped");
                    self.heartbeat = None;
                    self.warning = None;
                }
                Effect::Heartbeat if self.heartbeat.is_some() => {
                    self.heartbeat = Some(self.now);
                    self.warning = None;
                }
                Effect::Postpone if self.warning.is_some() => self.warning = Some(self.now),
                Effect::Show(condition) => self.condition = condition,
                Effect::Send(Signal::KILL) => self.is_killed = true,
                Effect::Send(Signal::QUIT) => self.last_quit = Some(self.now),
                _ => {}
            }
        }
        effects
    }

    /// Lets time pass in which the program does nothing.
    fn wait_until(&mut self, end: Time) {
        while !self.is_killed {
            let of_supervisor = self
                .warning
                .or(self.heartbeat)
                .map(|since| since + INTERVAL);
            let of_agent = self.state.next_tick(self.now);
            let next = [of_supervisor, of_agent].into_iter().flatten().min();

            // Nothing changes between two events, so this is the last moment of the old report.
            self.now = next.unwrap_or(end).clamp(self.now, end);
            self.check_report();
            if next.is_none_or(|next| next > end) {
                return;
            }

            if next == of_agent {
                self.handle(Event::Tick);
                assert!(
                    self.state
                        .next_tick(self.now)
                        .is_none_or(|at| at > self.now),
                    "the agent spins"
                );
            } else if self.warning.is_some() {
                self.is_killed = true;
            } else {
                self.warning = Some(self.now);
                self.handle(Event::Warned);
            }
        }
    }

    fn is_reported_healthy(&self) -> bool {
        self.condition == Condition::Running && self.warning.is_none()
    }

    fn check_report(&self) {
        // The agent's heartbeats for a long interval are a quarter of the interval apart.
        let deadline = self.last_sign + self.allowed + INTERVAL / 4;
        assert!(
            self.now <= deadline || !self.is_reported_healthy(),
            "{REPORTED}"
        );
    }

    fn fall_silent(mut self) {
        // SIGQUIT may wait for its check for a second.
        let longest = GRACE
            .max(self.allowed)
            .max(self.state.rules.stop_timeout.unwrap_or_default());
        self.wait_until(self.now + SECOND + longest + 2 * INTERVAL);

        let has_no_limit = self.is_stop_requested || self.draining_since.is_some();
        let is_exempt = has_no_limit && self.state.rules.stop_timeout.is_none();
        assert!(self.is_killed || is_exempt, "{KILLED}");
    }

    fn show_health(&mut self) {
        self.apply(Act::Say(Statement::Watchdog));
        self.apply(Act::PassCheck);
    }

    fn stay_healthy(mut self) {
        // A limit that the user has set applies to a healthy program too.
        if self.state.stop_deadline.is_some() {
            return;
        }
        if !self.state.health.has_sent_ready {
            self.apply(Act::Say(Statement::Ready));
        }

        for _ in 0..7 {
            self.show_health();
            self.apply(Act::Wait(ms(19_000)));
            assert!(!self.is_killed && self.warning.is_none(), "{SPARED}");
        }

        if !self.is_stop_requested {
            self.show_health();
            assert!(
                self.is_reported_healthy(),
                "{SPARED}: it is not reported as healthy"
            );
            self.shut_down(Act::Say(Statement::Stopping));
            self.shut_down(Act::Signal(Signal::QUIT));
        }
    }

    fn shut_down(&self, beginning: Act) {
        let mut world = self.clone();
        world.apply(beginning);
        world.apply(Act::Wait(GRACE));
        assert!(
            !world.is_killed && world.warning.is_none(),
            "{SHUTDOWN}: {beginning:?}"
        );
    }

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// Applies `act`, and checks the promises in the new state unless it is known or final.
fn step(world: &World, act: Act, seen: &mut HashSet<u64>) -> Option<World> {
    let mut next = world.clone();
    next.apply(act);
    if next.is_killed || !seen.insert(next.fingerprint()) {
        return None;
    }

    next.clone().fall_silent();
    next.clone().stay_healthy();
    Some(next)
}

/// Returns the number of states. A broken promise is reported with a shortest sequence of acts.
fn explore(id: u32, arguments: &str, depth: usize) -> usize {
    let state = new_state(id, &format!("--interval 40s {arguments}"), &[]);
    let mut seen = HashSet::new();
    let mut frontier = vec![(World::new(state), Vec::new())];

    for _ in 0..depth {
        let mut next_frontier = Vec::new();
        for (world, path) in &frontier {
            for &act in ACTS {
                let path = [path.as_slice(), &[act]].concat();
                match catch_unwind(AssertUnwindSafe(|| step(world, act, &mut seen))) {
                    Ok(next) => next_frontier.extend(next.map(|next| (next, path))),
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

    for (id, arguments) in [
        (1, "--watchdog"),
        (1, "--check true"),
        (1, "--watchdog --check true"),
        (1, "--watchdog --ready"),
        (2, "--check true --ready"),
        (2, "--check true --check-every 60s"),
        (1, "--check true --stop-timeout 100s"),
    ] {
        let states = explore(id, arguments, depth);
        println!("{arguments:34} depth {depth}, {states:9} states");
    }
}
