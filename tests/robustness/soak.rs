//! The soak test. It crashes, hangs, stops, starts and signals many supervised programs at random,
//! and checks each program after each step. Two further tests restart programs in bulk.
//!
//! Each *slot* is a thread that runs one program after another. With the same seed, a slot repeats
//! its steps, unless one of its programs failed while the host stalled.
//!
//! | Variable       | Meaning             | Default  |
//! |----------------|---------------------|----------|
//! | `SOAK_SECONDS` | the duration        | 20       |
//! | `SOAK_SLOTS`   | the number of slots | 60       |
//! | `SOAK_SLOT`    | run only this slot  |          |
//! | `SEED`         | the random seed     | the time |

mod bulk;
mod config;
mod random;
mod resources;
mod steps;
mod supervised;
mod tally;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};
use std::{process, sync::OnceLock, thread};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use self::{random::Random, supervised::Supervised};
use crate::common::{Process, canary, runner};

/// The longest stall of the host that every program must tolerate. An instance sends eight
/// heartbeats per interval, so it is warned only if it does not run for 1750 ms.
const ALLOWED_STALL: Duration = Duration::from_millis(500);

/// The longest pause between two steps.
const MAX_PAUSE_MS: u64 = 800;

/// The state that all slots share.
struct Soak {
    seed: u64,
    deadline: Instant,
    first_failed_slot: OnceLock<u64>,
}

impl Soak {
    fn is_over(&self) -> bool {
        Instant::now() >= self.deadline || self.first_failed_slot.get().is_some()
    }

    /// Runs one program after another. A failure counts unless a stall of the host explains it.
    fn run_slot(&self, slot: u64) {
        let name = format!("programs_survive_random_faults, a program of slot {slot}");
        let mut random = Random::new(self.seed, slot);
        let mut attempt = 1;

        while !self.is_over() {
            let started_at = Instant::now();
            let result = catch_unwind(AssertUnwindSafe(|| self.run_program(&mut random)));
            if result.is_ok() {
                continue;
            }

            let is_excused = runner::should_repeat(&name, started_at, ALLOWED_STALL, attempt);
            if !is_excused {
                self.first_failed_slot.get_or_init(|| slot);
            }
            attempt += 1;
        }
    }

    /// Applies random steps to a new program until it exits or the soak test is over.
    fn run_program(&self, random: &mut Random) {
        let mut program = Supervised::start(random);
        program.wait_until_consistent();

        while !self.is_over() {
            program.take_random_step(random);
            if program.has_exited {
                return;
            }
            program.wait_until_consistent();
            thread::sleep(Duration::from_millis(random.below(MAX_PAUSE_MS)));
        }
    }
}

/// Disables core files, and allows enough descriptors for this many slots.
fn set_resource_limits(slots: u64) {
    const DESCRIPTORS_PER_SLOT: u64 = 8;
    const OTHER_DESCRIPTORS: u64 = 256;

    setrlimit(Resource::RLIMIT_CORE, 0, 0).expect("set RLIMIT_CORE to 0");

    // Each slot needs pipes and files in /proc, but a login session starts with a limit of 1024
    // (systemd-system.conf(5)).
    let needed = (DESCRIPTORS_PER_SLOT * slots + OTHER_DESCRIPTORS) as libc::rlim_t;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("read RLIMIT_NOFILE");
    setrlimit(Resource::RLIMIT_NOFILE, needed.clamp(soft, hard), hard).expect("set RLIMIT_NOFILE");
}

fn assert_no_process_is_left() {
    // This process is a subreaper, so every orphan is its child.
    let mut children = Process::of(process::id()).children();
    children.retain(|&pid| Process::of(pid).is_alive() && Some(pid) != canary::helper_pid());
    assert!(children.is_empty(), "processes left behind: {children:?}");
}

fn programs_survive_random_faults() {
    let seed = config::seed();
    let slots = config::slots();
    let seconds = config::seconds();
    println!("soak: SEED={seed}, slots {slots:?} for {seconds} s");
    set_resource_limits(slots.end);

    let soak = &Soak {
        seed,
        deadline: Instant::now() + Duration::from_secs(seconds),
        first_failed_slot: OnceLock::new(),
    };
    thread::scope(|scope| {
        for slot in slots {
            thread::Builder::new()
                .name(format!("slot {slot}"))
                .spawn_scoped(scope, move || soak.run_slot(slot))
                .expect("start a thread");
        }
    });
    tally::print();

    if let Some(slot) = soak.first_failed_slot.get() {
        panic!("replay: make soak SECONDS={seconds} SEED={seed} SOAK_SLOT={slot}");
    }
    assert_no_process_is_left();
}

runner::tests![
    threads: Some(1),
    programs_survive_random_faults,
    bulk::no_restart_is_lost,
    bulk::no_death_in_a_store_tears_data,
];
