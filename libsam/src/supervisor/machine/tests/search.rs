//! A breadth-first search of every sequence of acts up to a given length. A state that has been
//! seen before is not explored again.

use std::collections::HashSet;
use std::env;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::fixtures::{CTRL_C, DEFAULT_QUIT, HANG_UP, RESTART, WRAPPER};
use super::world::{Act, START, World};
use crate::cluster::mailbox::QuorumState;
use crate::policy::Recovery;
use crate::settings::{HangSignal, RestartDelay, RestartLimit, Rules, Settings};
use crate::shared::control_page::Phase;
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::machine::{DaemonizedChild, Event};
use crate::time;

const INTERVAL: Duration = Duration::from_millis(500);
/// The offset of a genuine time on the control page.
const NOW: Duration = Duration::ZERO;
/// The offset of a forged time that is never reached.
const FAR: Duration = Duration::from_secs(1 << 20);
/// All times further in the past are treated as equal, because no decision depends on them.
const LONG_AGO: Duration = Duration::from_secs(6);

const fn signal(signal: Signal, ends_program: bool) -> Act {
    let received = Received {
        signal,
        value: None,
        by_kernel: false,
        sender: None,
        ends_program,
        is_default: true,
    };
    Act::Event(Event::Signal {
        received,
        shared: false,
    })
}

const fn exit(status: ExitStatus) -> Act {
    Act::Event(Event::Died(status))
}

const TERM: Act = signal(Signal::TERM, true);
const EXIT: Act = exit(ExitStatus::Exited(0));
const CRASH: Act = exit(ExitStatus::Killed {
    signal: Signal::SEGV,
    core: false,
});

/// The acts that are part of each search.
const ALWAYS: &[Act] = &[
    Act::Pass(Duration::from_millis(250)),
    Act::Sleep(NOW),
    Act::Sleep(Duration::from_millis(200)),
    Act::Sleep(Duration::from_secs(2)),
    Act::Enter(Phase::Started, NOW),
    Act::Heartbeat(NOW),
    TERM,
    CRASH,
];
const STOPS: &[Act] = &[
    Act::Enter(Phase::Stopped, NOW),
    Act::Enter(Phase::Finalized, NOW),
    Act::MarkFailed,
];
const HEALTH: &[Act] = &[
    Act::Unhealthy(NOW),
    signal(Signal::CONT, false),
    Act::Event(Event::Aborted),
];
const FORGERY: &[Act] = &[
    Act::Enter(Phase::Started, INTERVAL),
    Act::Enter(Phase::Started, FAR),
    Act::Heartbeat(INTERVAL),
    Act::Heartbeat(FAR),
    Act::Unhealthy(INTERVAL),
    Act::Unhealthy(FAR),
];
const DEBUGGER: &[Act] = &[Act::Trace(true), Act::Trace(false), Act::Crash];
const CLUSTER: &[Act] = &[
    Act::Enter(Phase::Waiting, NOW),
    Act::Quorum(QuorumState::Yes),
    Act::Quorum(QuorumState::No),
    Act::CmapShows,
];
const DAEMONS: &[Act] = &[
    EXIT,
    Act::Leave(DaemonizedChild::Caller(Pid::from_raw(72))),
    Act::Leave(DaemonizedChild::Silent(Some(Pid::from_raw(72)))),
    Act::Leave(DaemonizedChild::Failed(ExitStatus::Exited(1))),
    Act::Leave(DaemonizedChild::OutOfReach),
    Act::Leave(DaemonizedChild::None),
];
const TERMINAL: &[Act] = &[
    Act::Event(HANG_UP),
    signal(Signal::HUP, false),
    exit(ExitStatus::Killed {
        signal: Signal::HUP,
        core: false,
    }),
];
const REQUESTS: &[Act] = &[
    Act::Event(RESTART),
    Act::ReportExit,
    Act::Enter(Phase::Stopped, NOW),
    exit(ExitStatus::Exited(1)),
];
const SHUTDOWN: &[Act] = &[
    Act::Wait(Duration::from_millis(600)),
    Act::Event(CTRL_C),
    Act::Unhealthy(NOW),
    Act::MissDeadline,
    Act::Enter(Phase::Stopped, NOW),
];
const FATAL_WARNING: &[Act] = &[Act::WarnWith(Signal::ABRT)];
const SIGQUIT: &[Act] = &[
    Act::Wait(Duration::from_millis(600)),
    Act::Unhealthy(NOW),
    Act::Event(DEFAULT_QUIT),
    EXIT,
    exit(ExitStatus::Exited(1)),
];
const WORKERS: &[Act] = &[
    Act::Wait(Duration::from_millis(600)),
    Act::ForkWorker,
    Act::ExitWorkers,
    EXIT,
];
const FORKS: &[Act] = &[
    Act::Fork(false),
    Act::Fork(true),
    Act::Event(Event::SpareLost),
];

/// A part of the search, which concentrates on one subject to keep the number of states manageable.
struct Theme {
    name: &'static str,
    /// The acts to try in addition to [`ALWAYS`].
    acts: &'static [&'static [Act]],
    /// The search is run once for each of these.
    rules: Vec<Rules>,
    /// The length of the sequences in an optimised build.
    depth: usize,
}

fn plain_rules() -> Rules {
    let mut rules = Rules::default();
    rules.policy.recovery = Recovery::Restart;
    rules.interval = Some(INTERVAL);
    rules.settings.standby = Some(false);
    // With the default, no sequence would be long enough to reach a warning after a stop request.
    rules.settings.shutdown_time = Some(Duration::ZERO);
    rules
}

fn with_shutdown_time(mut rules: Rules) -> Rules {
    rules.settings.shutdown_time = Some(Duration::from_millis(1300));
    rules
}

fn with_hang_signal(mut rules: Rules) -> Rules {
    rules.settings.hang_signal = Some(HangSignal {
        signal: Signal::HUP,
        timeout: Duration::from_millis(400),
    });
    rules
}

fn in_c(mut rules: Rules) -> Rules {
    rules.settings.uses_c_api = true;
    rules
}

fn clustered(mut rules: Rules) -> Rules {
    rules.policy.quorum = true;
    rules.policy.cmap = true;
    rules
}

/// Returns rules with a restart delay that grows from 300 to 600 ms, and this value of SAM_STANDBY.
fn with_restart_delay(standby: Option<bool>) -> Rules {
    let first = Duration::from_millis(300);
    let restart_delay = RestartDelay {
        reset: 4 * first,
        ..RestartDelay::between(first, 2 * first)
    };
    let settings = Settings {
        standby,
        restart_delay,
        ..plain_rules().settings
    };
    Rules {
        settings,
        ..plain_rules()
    }
}

fn with_start_timeout(mut rules: Rules) -> Rules {
    rules.settings.start_timeout = Some(Duration::from_millis(700));
    rules
}

fn wrapped(mut rules: Rules) -> Rules {
    rules.settings.wrapper = Some(&WRAPPER);
    rules
}

fn themes() -> [Theme; 16] {
    let plain = plain_rules();
    let mut no_interval = plain;
    no_interval.interval = None;
    let mut quit = plain;
    quit.policy.recovery = Recovery::Quit;
    let mut debug_hold = plain;
    debug_hold.settings.debug_hold = true;
    let mut limited = plain;
    limited.settings.restart_limit = Some(RestartLimit {
        restarts: 1,
        window: FAR,
    });
    let mut python = in_c(plain);
    python.settings.is_python = true;
    let mut short_worker_wait = with_restart_delay(Some(true));
    short_worker_wait.settings.worker_wait = Some(Duration::from_millis(400));

    [
        Theme {
            name: "silence",
            acts: &[STOPS, HEALTH],
            rules: vec![plain, quit, no_interval],
            depth: 7,
        },
        Theme {
            name: "start timeout",
            acts: &[STOPS, HEALTH, DEBUGGER],
            rules: [plain, no_interval, debug_hold, clustered(quit)]
                .map(with_start_timeout)
                .to_vec(),
            depth: 6,
        },
        Theme {
            name: "forged times",
            acts: &[STOPS, HEALTH, FORGERY],
            rules: vec![plain, clustered(plain)],
            depth: 6,
        },
        Theme {
            name: "debugger",
            acts: &[HEALTH, DEBUGGER],
            rules: vec![debug_hold, clustered(debug_hold)],
            depth: 8,
        },
        Theme {
            name: "quorum and cmap",
            acts: &[STOPS, HEALTH, CLUSTER],
            rules: vec![clustered(plain), clustered(quit), clustered(no_interval)],
            depth: 7,
        },
        Theme {
            name: "daemons",
            acts: &[STOPS, DAEMONS],
            rules: vec![plain, no_interval, clustered(plain)],
            depth: 7,
        },
        Theme {
            name: "marked by a worker",
            acts: &[&[Act::MarkFailedInFork], STOPS, DEBUGGER, DAEMONS],
            rules: vec![clustered(quit), clustered(no_interval), plain],
            depth: 6,
        },
        Theme {
            name: "terminal",
            acts: &[STOPS, TERMINAL],
            rules: vec![with_restart_delay(None), clustered(plain), clustered(quit)],
            depth: 6,
        },
        Theme {
            name: "restarts and spares",
            acts: &[STOPS, FORKS],
            rules: vec![with_restart_delay(Some(true)), with_restart_delay(None)],
            depth: 8,
        },
        Theme {
            name: "time to shut down",
            acts: &[SHUTDOWN],
            rules: [plain, with_start_timeout(plain), wrapped(plain)]
                .map(with_shutdown_time)
                .to_vec(),
            depth: 7,
        },
        Theme {
            name: "signals of the tie",
            acts: &[SHUTDOWN, FATAL_WARNING],
            rules: [plain, with_hang_signal(plain)]
                .map(with_shutdown_time)
                .to_vec(),
            depth: 7,
        },
        Theme {
            name: "SIGQUIT",
            acts: &[SIGQUIT, FATAL_WARNING],
            rules: [in_c(plain), with_hang_signal(in_c(plain)), python, plain]
                .map(with_shutdown_time)
                .to_vec(),
            depth: 7,
        },
        Theme {
            name: "shutdown, clustered",
            acts: &[SHUTDOWN, CLUSTER],
            rules: vec![with_shutdown_time(clustered(quit))],
            depth: 7,
        },
        Theme {
            name: "workers",
            acts: &[WORKERS],
            rules: vec![in_c(plain), in_c(no_interval), short_worker_wait, plain],
            depth: 7,
        },
        Theme {
            name: "planned restarts",
            acts: &[REQUESTS, FORKS],
            rules: [limited, quit, with_restart_delay(None)]
                .map(wrapped)
                .to_vec(),
            depth: 7,
        },
        Theme {
            name: "planned, with quorum",
            acts: &[REQUESTS, CLUSTER],
            rules: vec![wrapped(clustered(plain))],
            depth: 7,
        },
    ]
}

/// Returns the value of the variable DEPTH, or else the theme's depth, reduced for slow builds.
fn search_depth(theme: &Theme) -> usize {
    // The number of states grows exponentially, so a slightly smaller depth saves much time.
    if let Ok(depth) = env::var("DEPTH").unwrap_or_default().parse() {
        depth
    } else if cfg!(miri) {
        theme.depth - 5
    } else if cfg!(debug_assertions) {
        theme.depth - 2
    } else {
        theme.depth
    }
}

/// `make explore` runs this test in an optimised build, and so at its full depth.
#[test]
fn no_sequence_of_acts_breaks_a_promise() {
    for theme in themes() {
        let name = theme.name;
        let depth = search_depth(&theme);
        let acts = [ALWAYS, &theme.acts.concat()].concat();

        for rules in theme.rules {
            // `explore` panics if a promise is broken.
            let states = explore(rules, &acts, depth);
            let policy = rules.policy.to_string();
            println!("{name:20} {policy:20} depth {depth:2}, {states:9} states");
        }
    }
}

/// Hashes times by their distance from the present, so that states which differ only in the
/// absolute time have the same hash.
struct RelativeTimeHasher {
    hasher: DefaultHasher,
    now: u64,
}

impl Hasher for RelativeTimeHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
    }

    fn write_u64(&mut self, number: u64) {
        let is_time = number >= START.as_ns();
        if !is_time {
            return self.hasher.write_u64(number);
        }

        let long_ago = self.now - time::ns(LONG_AGO);
        let distance = number.max(long_ago).wrapping_sub(self.now);
        self.hasher.write_u64(distance);
    }

    fn finish(&self) -> u64 {
        self.hasher.finish()
    }
}

fn fingerprint(world: &World) -> u64 {
    let mut hasher = RelativeTimeHasher {
        hasher: DefaultHasher::new(),
        now: world.now.as_ns(),
    };
    world.hash(&mut hasher);
    hasher.finish()
}

/// A state of the search.
struct Node {
    world: World,
    /// The acts that have led here, as indices to save memory.
    path: Vec<usize>,
}

impl Node {
    /// Returns the world after `act`. If `act` breaks a promise, panics with the whole sequence.
    fn world_after(&self, act: Act, acts: &[Act]) -> World {
        let mut world = self.world.clone();

        let result = catch_unwind(AssertUnwindSafe(|| world.apply(act)));
        if result.is_err() {
            let mut sequence: Vec<Act> = self.path.iter().map(|&index| acts[index]).collect();
            sequence.push(act);
            panic!("{world:?}\nafter {sequence:#?}");
        }
        world
    }
}

/// Tries every sequence of up to `depth` of the `acts`, and returns the number of distinct states.
///
/// # Panics
/// If a sequence breaks a promise. The one that is reported is among the shortest that do.
fn explore(rules: Rules, acts: &[Act], depth: usize) -> usize {
    let world = World::new(rules);
    let mut seen = HashSet::from([fingerprint(&world)]);
    let mut frontier = vec![Node {
        world,
        path: vec![],
    }];

    for length in 1..=depth {
        for node in std::mem::take(&mut frontier) {
            for (index, &act) in acts.iter().enumerate() {
                let world = node.world_after(act, acts);
                let is_end_of_sequence = length == depth || world.is_over;
                if is_end_of_sequence {
                    continue;
                }

                let is_new = seen.insert(fingerprint(&world));
                if is_new {
                    let path = [node.path.as_slice(), &[index]].concat();
                    frontier.push(Node { world, path });
                }
            }
        }
    }
    seen.len()
}
