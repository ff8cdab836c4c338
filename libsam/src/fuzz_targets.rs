//! Turns any bytes into what a hostile instance may leave for its supervisor and for the next instance, and checks the
//! answer. Called by the fuzzing targets in `fuzz/`, and by the tests below.

use std::array;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::fcntl::FallocateFlags;

use crate::cluster::mailbox::QuorumState;
use crate::policy::{Policy, Recovery};
use crate::settings::{RestartDelay, Rules, Settings, variables};
use crate::shared::control_page::{Phase, View};
use crate::shared::data_store::{DataStore, Slots};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::machine::tests::world::{Act, World};
use crate::supervisor::machine::{DaemonizedChild, Event};
use crate::sys::large_file;
use crate::sys::memory_file::MemoryFile;

/// Returns the signal that a byte of fuzz input selects. Every signal from 1 to 64 can occur.
fn any_signal(byte: u8) -> Signal {
    Signal::from_number(i32::from(byte) % 64 + 1).expect("a signal")
}

/// The bytes of fuzz input that a target has not consumed yet. Reading beyond the end returns zeros.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn byte(&mut self) -> u8 {
        let Some((&first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        first
    }

    /// Returns a number below `count`.
    fn pick(&mut self, count: u8) -> usize {
        usize::from(self.byte() % count)
    }

    /// Returns a number that the fuzz input selects. Any number can occur, but small numbers and numbers close to
    /// `near` are frequent, because comparisons with `near` are likely to fail there.
    fn word(&mut self, near: u64) -> u64 {
        let (kind, byte) = (self.byte(), u64::from(self.byte()));
        match kind % 8 {
            0 => byte,
            1 => u64::MAX - byte,
            2 => near,
            3 => near.wrapping_add(byte),
            4 => near.wrapping_sub(byte),
            // The time in a word that holds a phase, too.
            5 => (near << 3) | (byte % 8),
            6 => (near.wrapping_add(byte << 20) << 3) | 1,
            _ => u64::from_be_bytes(array::from_fn(|_| self.byte())),
        }
    }
}

/// Fuzz target: an instance stores any words on its control page while any events happen. Panics if the state machine of
/// the supervisor breaks one of its promises.
pub fn page(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut world = World::new(any_rules(&mut input));
    while !input.0.is_empty() && !world.is_over {
        world.apply(any_act(&mut input, world.now.as_ns()));
    }
    // The instance falls silent.
    (0..20).for_each(|_| world.apply(Act::Sleep(Duration::ZERO)));
}

fn any_rules(input: &mut Input<'_>) -> Rules {
    let ms = Duration::from_millis;
    let intervals = [
        None,
        Some(Duration::from_nanos(1)),
        Some(ms(1)),
        Some(ms(100)),
        Some(ms(i32::MAX as u64)),
    ];
    let interval = intervals[usize::from(input.byte() % 5)];
    let mut is = |one_of| input.byte() % one_of == 0;
    let settings = Settings {
        restart_delay: if is(4) {
            RestartDelay::between(ms(1), ms(9))
        } else {
            RestartDelay::default()
        },
        standby: is(2).then_some(true),
        debug_hold: is(4),
        withhold_signals: is(4),
        ..Settings::default()
    };
    let recovery = if is(4) {
        Recovery::Quit
    } else {
        Recovery::Restart
    };
    Rules {
        policy: Policy {
            recovery,
            quorum: is(4),
            cmap: is(4),
        },
        interval,
        settings,
    }
}

fn any_act(input: &mut Input<'_>, now: u64) -> Act {
    use DaemonizedChild::{Caller, OutOfReach, Silent};
    let pid = Pid::from_raw(72);
    match input.byte() % 16 {
        0..=3 => {
            let words: [u64; View::WORDS] = array::from_fn(|_| input.word(now));
            Act::Store(View::of(|place| words[place]))
        }
        4 => {
            let now = Duration::ZERO;
            let phases = [Phase::Started, Phase::Stopped, Phase::Waiting]
                .map(|phase| Act::Enter(phase, now));
            let others = [Act::Heartbeat(now), Act::Unhealthy(now), Act::MarkFailed];
            [phases, others].concat()[input.pick(6)]
        }
        5 | 6 => Act::Pass(Duration::from_micros(input.word(1000) % 1_000_000)),
        7 => Act::Sleep(Duration::ZERO),
        8 => Act::Sleep(Duration::from_micros(input.word(1000) % 1_000_000)),
        9 => Act::Event(Event::Died(match input.byte() {
            code if code % 2 == 0 => ExitStatus::Exited(i32::from(code / 16)),
            code => ExitStatus::Killed {
                signal: any_signal(code),
                core: code > 128,
            },
        })),
        10 => {
            let received = Received::by_supervisor(any_signal(input.byte()));
            Act::Event(Event::Signal {
                received,
                shared: input.byte() % 2 == 0,
            })
        }
        11 => Act::Event(
            [
                Event::Aborted,
                Event::SpareLost,
                Event::Stopped(Signal::STOP),
            ][input.pick(3)],
        ),
        12 => Act::Leave(
            [
                DaemonizedChild::None,
                Caller(pid),
                Silent(Some(pid)),
                OutOfReach,
            ][input.pick(4)],
        ),
        13 => [
            Act::Fork(true),
            Act::Fork(false),
            Act::Trace(true),
            Act::Trace(false),
        ][input.pick(4)],
        14 => Act::Quorum([QuorumState::Yes, QuorumState::No, QuorumState::Gone][input.pick(3)]),
        _ => Act::CmapShows,
    }
}

/// Fuzz target: changes the header word of a data store and the sizes of its memory files, as a hostile instance can.
/// Panics if a restore returns more bytes than the files ever had, or if a later store and restore fails.
pub fn store(bytes: &[u8]) {
    const ROOM: usize = 20_000;
    let mut input = Input(bytes);
    let store = DataStore::default();
    let slots = || store.lock().expect("no supervisor");
    slots().adopt(&mut Slots::shared().expect("memory"));
    let open = |memory: &MemoryFile| memory.file().ok()??.0.try_clone_to_owned().ok();
    let files = slots()
        .files
        .each_ref()
        .map(|memory| open(memory).expect("a file"));
    let bytes = |file| large_file::stat(file).expect("a file").st_blocks as usize * 512;
    let allocated = || bytes(&files[0]).max(bytes(&files[1]));
    // Data that can be damaged.
    store
        .store([7; 5000][..].into())
        .expect("room for a little");
    // The largest size that a mapping may have seen.
    let mut most = crate::shared::data_store::SMALL.max(allocated());
    while !input.0.is_empty() {
        let file = &files[input.pick(2)];
        match input.byte() % 8 {
            0 | 1 => {
                let place = if input.byte() % 8 == 0 { 1 } else { 0 };
                let word = input.word(10_000);
                slots().header.as_ref().expect("a page").words()[place]
                    .store(word, Ordering::Relaxed);
            }
            2 => _ = large_file::set_length(file, input.word(ROOM as u64)),
            3 => {
                let how =
                    FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
                let start = u64::from(input.byte()) * 512;
                let _ = large_file::allocate(&file, how, start..start + ROOM as u64);
            }
            4 | 5 => {
                let length = usize::from(input.byte()) * 64;
                let data = vec![input.byte(); length];
                store.store(data[..].into()).expect("room for a little");
                assert_eq!(store.size(), Ok(length));
                assert_eq!(store.to_vec(), Ok(data));
            }
            _ => {}
        }
        most = most.max(allocated());
        let size = store.size().expect("a size, whatever is there");
        assert!(size <= most, "{size} bytes said to be stored");
        let untouched = [0xee; ROOM + 1];
        let mut room = untouched;
        match store.restore(room[..ROOM].as_mut().into()) {
            Ok(()) => assert!(size <= ROOM && room[size..] == untouched[size..]),
            Err(error) => assert!(size > ROOM && room == untouched, "{size} bytes: {error}"),
        }
    }
}

/// Fuzz target: reads the settings from environment variables with any values. Panics if an accepted setting is out of
/// bounds, or if the error message is not one short line of text.
pub fn settings(bytes: &[u8]) {
    const LEAST: Duration = Duration::from_millis(1);
    const DAY: Duration = Duration::from_secs(86_400);
    // In the order of the variables. 0xff: the variable is not set.
    let values: Vec<&[u8]> = bytes.split(|&byte| byte == 0).collect();
    let read = Settings::read(|name| {
        let place = variables()
            .position(|known| known == name)
            .expect("a variable of the list");
        values
            .get(place)
            .filter(|value| **value != [0xff])
            .map(|value| value.to_vec())
    });
    match read {
        Ok(settings) => {
            if let Some(limit) = settings.restart_limit {
                assert!((1..=100_000).contains(&limit.restarts));
                assert!((1..=31_536_000).contains(&limit.window.as_secs()));
            }
            if let Some(hang) = settings.hang_signal {
                assert!((LEAST..=DAY).contains(&hang.timeout));
            }
            let delay = settings.restart_delay;
            assert!(delay.first <= delay.last && delay.last <= DAY && delay.last <= delay.reset);
        }
        Err(malformed) => {
            let text = malformed.to_string();
            assert!(
                !text.contains(char::is_control) && text.len() < 2000,
                "{text:?}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// The same inputs in every run, as many as PROPTEST_CASES says and `most` at most: what `make fuzz` finds is added
    /// as a test of its own.
    fn same_each_time(most: u32) -> ProptestConfig {
        let config = ProptestConfig::default();
        let cases = config.cases.min(if cfg!(miri) { 20 } else { most });
        ProptestConfig {
            cases,
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(4),
            ..config
        }
    }

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(any::<u8>(), 0..300)
    }

    proptest! {
        #![proptest_config(same_each_time(u32::MAX))]

        #[test]
        fn no_page_leads_the_supervisor_astray(bytes in bytes()) {
            page(&bytes);
        }

        #[test]
        fn any_environment_is_understood_or_refused(
            bytes in prop_oneof![bytes(), "[a-z0-9/.\0 -]{0,40}".prop_map(String::into_bytes)],
        ) {
            settings(&bytes);
        }
    }

    proptest! {
        #![proptest_config(same_each_time(2_000))]

        #[test]
        fn no_store_leads_the_next_instance_astray(bytes in bytes()) {
            store(&bytes);
        }
    }
}
