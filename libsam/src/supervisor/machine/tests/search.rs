//! Every sequence of acts up to a length, the shorter ones first. States that were seen before are left out.

use std::collections::HashSet;
use std::env;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::world::{Act, START, World};
use crate::cluster::mailbox::QuorumState;
use crate::policy::{Policy, Recovery};
use crate::settings::{RestartDelay, Rules, Settings};
use crate::shared::control_page::Phase;
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::machine::{DaemonizedChild, Event};
use crate::time;

const INTERVAL: Duration = Duration::from_millis(500);
const NOW: Duration = Duration::ZERO;
const FAR: Duration = Duration::from_secs(1 << 20);
/// Times that are longer ago are alike: no decision depends on them.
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

const fn end(status: ExitStatus) -> Act {
    Act::Event(Event::Died(status))
}

const TERM: Act = signal(Signal::TERM, true);
const EXIT: Act = end(ExitStatus::Exited(0));
const CRASH: Act = end(ExitStatus::Killed {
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
const FORKS: &[Act] = &[
    Act::Fork(false),
    Act::Fork(true),
    Act::Event(Event::SpareLost),
];

/// `make explore` runs this test optimised, with the depths below or with DEPTH. Other builds are slower, and search less deep.
#[test]
fn no_sequence_of_acts_breaks_a_promise() {
    let less = if cfg!(miri) {
        5
    } else {
        2 * usize::from(cfg!(debug_assertions))
    };
    let theme = |name: &str, acts: &[&[Act]], rules: &[Rules], depth: usize| {
        let depth = env::var("DEPTH")
            .ok()
            .and_then(|depth| depth.parse().ok())
            .unwrap_or(depth - less);
        for &rules in rules {
            let states = explore(rules, &[ALWAYS, &acts.concat()].concat(), depth);
            println!(
                "{name:20} {:20} depth {depth:2}, {states:9} states",
                rules.policy.to_string()
            );
        }
    };
    let settings = Settings {
        standby: Some(false),
        ..Settings::default()
    };
    let policy = Policy {
        recovery: Recovery::Restart,
        quorum: false,
        cmap: false,
    };
    let plain = Rules {
        policy,
        interval: Some(INTERVAL),
        settings,
    };
    let endless = Rules {
        interval: None,
        ..plain
    };
    let quit = Rules {
        policy: Policy {
            recovery: Recovery::Quit,
            ..policy
        },
        ..plain
    };
    let clustered = |rules: Rules| Rules {
        policy: Policy {
            quorum: true,
            cmap: true,
            ..rules.policy
        },
        ..rules
    };
    let with = |settings| Rules { settings, ..plain };
    let held = with(Settings {
        debug_hold: true,
        ..settings
    });
    let first = Duration::from_millis(300);
    let restart_delay = RestartDelay {
        reset: 4 * first,
        ..RestartDelay::between(first, 2 * first)
    };
    let standby = |standby| {
        with(Settings {
            standby,
            restart_delay,
            ..settings
        })
    };
    theme("silence", &[STOPS, HEALTH], &[plain, quit, endless], 7);
    theme(
        "forged times",
        &[STOPS, HEALTH, FORGERY],
        &[plain, clustered(plain)],
        6,
    );
    theme("debugger", &[HEALTH, DEBUGGER], &[held, clustered(held)], 8);
    theme(
        "quorum and cmap",
        &[STOPS, HEALTH, CLUSTER],
        &[plain, quit, endless].map(clustered),
        7,
    );
    theme(
        "daemons",
        &[STOPS, DAEMONS],
        &[plain, endless, clustered(plain)],
        7,
    );
    theme(
        "restarts and spares",
        &[STOPS, FORKS],
        &[standby(Some(true)), standby(None)],
        8,
    );
}

/// Hashes times by their distance from the present, so that states which differ in nothing else are alike.
struct Relative {
    hasher: DefaultHasher,
    now: u64,
}

impl Hasher for Relative {
    fn write(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
    }

    fn write_u64(&mut self, number: u64) {
        let is_time = number >= START.as_ns();
        let distance = number
            .max(self.now - time::ns(LONG_AGO))
            .wrapping_sub(self.now);
        self.hasher
            .write_u64(if is_time { distance } else { number });
    }

    fn finish(&self) -> u64 {
        self.hasher.finish()
    }
}

fn fingerprint(world: &World) -> u64 {
    let mut hasher = Relative {
        hasher: DefaultHasher::new(),
        now: world.now.as_ns(),
    };
    world.hash(&mut hasher);
    hasher.finish()
}

/// Tries every sequence of `acts` up to `depth`. Returns the number of states. Panics after the first sequence that breaks
/// a promise, one of the shortest, and prints it.
fn explore(rules: Rules, acts: &[Act], depth: usize) -> usize {
    // Each state has the places in `acts` that lead to it.
    let mut layer = vec![(vec![], World::new(rules))];
    let mut known = HashSet::from([fingerprint(&layer[0].1)]);
    for length in 1..=depth {
        for (before, world) in std::mem::take(&mut layer) {
            for (place, &act) in acts.iter().enumerate() {
                let (mut world, way) = (world.clone(), || [&before[..], &[place]].concat());
                if catch_unwind(AssertUnwindSafe(|| world.apply(act))).is_err() {
                    panic!(
                        "{world:?}\nafter {:#?}",
                        way().iter().map(|&it| acts[it]).collect::<Vec<_>>()
                    );
                }
                if length < depth && !world.is_over && known.insert(fingerprint(&world)) {
                    layer.push((way(), world));
                }
            }
        }
    }
    known.len()
}
