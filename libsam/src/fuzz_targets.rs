//! Fuzz targets, which turn arbitrary bytes into what a hostile instance could leave behind for its
//! supervisor or the next instance, and check the response. They are called from `fuzz/` and from
//! the property tests below.

use std::array;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::fcntl::FallocateFlags;

use crate::cluster::mailbox::QuorumState;
use crate::policy::{Policy, Recovery};
use crate::settings::{RestartDelay, Rules, Settings, variable_names};
use crate::shared::control_page::{Phase, View};
use crate::shared::data_store::{DataStore, PREMAPPED_SIZE, Slots};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::machine::tests::world::{Act, World};
use crate::supervisor::machine::{DaemonizedChild, Event};
use crate::sys::data_memory::DataMemory;
use crate::sys::large_file;

/// Maps a byte to one of the signals from 1 to 64.
fn any_signal(byte: u8) -> Signal {
    Signal::from_number(i32::from(byte) % 64 + 1).expect("a signal")
}

/// The fuzz input that has not been consumed yet. Reading past the end yields zeros.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn byte(&mut self) -> u8 {
        let Some((&first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        first
    }

    /// Returns `true` for one in `count` inputs.
    fn one_in(&mut self, count: u8) -> bool {
        self.byte() % count == 0
    }

    fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.byte()) % choices.len()]
    }

    /// Returns an arbitrary number. Extreme values and values close to `near` are favoured, because
    /// that is where comparisons tend to go wrong.
    fn word(&mut self, near: u64) -> u64 {
        let kind = self.byte();
        let byte = u64::from(self.byte());

        match kind % 8 {
            0 => byte,
            1 => u64::MAX - byte,
            2 => near,
            3 => near.wrapping_add(byte),
            4 => near.wrapping_sub(byte),
            // The layout of a phase word: the time `near`, and any phase in the three low bits.
            5 => (near << 3) | (byte % 8),
            // A phase word for `Started`, up to about 270 ms after `near`.
            6 => (near.wrapping_add(byte << 20) << 3) | Phase::Started as u64,
            _ => u64::from_be_bytes(array::from_fn(|_| self.byte())),
        }
    }

    /// Returns a duration of less than a second.
    fn short_duration(&mut self) -> Duration {
        Duration::from_micros(self.word(1000) % 1_000_000)
    }
}

/// Fuzz target: an instance stores arbitrary words on its control page while arbitrary events
/// occur.
///
/// # Panics
/// If the supervisor's state machine violates one of its invariants.
pub fn page(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut world = World::new(any_rules(&mut input));

    while !input.is_empty() && !world.is_over {
        world.apply(any_act(&mut input, world.now.as_ns()));
    }

    // The instance falls silent. Each step sleeps until the supervisor's next deadline, and the
    // number of steps is merely a generous bound.
    for _ in 0..20 {
        world.apply(Act::Sleep(Duration::ZERO));
    }
}

/// Returns arbitrary rules. The intervals include the shortest and the longest possible one.
fn any_rules(input: &mut Input<'_>) -> Rules {
    let ms = Duration::from_millis;
    let interval = input.choose(&[
        None,
        Some(Duration::from_nanos(1)),
        Some(ms(1)),
        Some(ms(100)),
        Some(ms(i32::MAX as u64)),
    ]);

    let restart_delay = if input.one_in(4) {
        RestartDelay::between(ms(1), ms(9))
    } else {
        RestartDelay::default()
    };
    let settings = Settings {
        restart_delay,
        standby: input.one_in(2).then_some(true),
        shutdown_time: input.choose(&[None, Some(ms(0)), Some(ms(250))]),
        debug_hold: input.one_in(4),
        withhold_signals: input.one_in(4),
        ..Settings::default()
    };

    let recovery = if input.one_in(4) {
        Recovery::Quit
    } else {
        Recovery::Restart
    };
    let policy = Policy {
        recovery,
        quorum: input.one_in(4),
        cmap: input.one_in(4),
    };

    Rules {
        policy,
        interval,
        settings,
    }
}

/// Returns the next thing that happens to the supervisor.
fn any_act(input: &mut Input<'_>, now_ns: u64) -> Act {
    let daemon = Pid::from_raw(72); // any pid will do

    // The more numbers an arm has, the more often it is chosen.
    match input.byte() % 16 {
        0..=3 => {
            let words: [u64; View::WORDS] = array::from_fn(|_| input.word(now_ns));
            Act::Store(View::decode(|index| words[index]))
        }
        4 => input.choose(&[
            Act::Enter(Phase::Started, Duration::ZERO),
            Act::Enter(Phase::Stopped, Duration::ZERO),
            Act::Enter(Phase::Waiting, Duration::ZERO),
            Act::Heartbeat(Duration::ZERO),
            Act::Unhealthy(Duration::ZERO),
            Act::MarkFailed,
        ]),
        5 | 6 => Act::Pass(input.short_duration()),
        7 => Act::Sleep(Duration::ZERO),
        8 => Act::Sleep(input.short_duration()),
        9 => Act::Event(Event::Died(any_exit_status(input.byte()))),
        10 => Act::Event(Event::Signal {
            received: any_received_signal(input.byte()),
            shared: input.one_in(2),
        }),
        11 => Act::Event(input.choose(&[
            Event::Aborted,
            Event::SpareLost,
            Event::Stopped(Signal::STOP),
        ])),
        12 => Act::Leave(input.choose(&[
            DaemonizedChild::None,
            DaemonizedChild::Caller(daemon),
            DaemonizedChild::Silent(Some(daemon)),
            DaemonizedChild::OutOfReach,
        ])),
        13 => input.choose(&[
            Act::Fork(true),
            Act::Fork(false),
            Act::Trace(true),
            Act::Trace(false),
        ]),
        14 => Act::Quorum(input.choose(&[QuorumState::Yes, QuorumState::No, QuorumState::Gone])),
        _ => Act::CmapShows,
    }
}

/// Maps a byte to a signal that the supervisor receives.
fn any_received_signal(byte: u8) -> Received {
    let mut received = Received::by_supervisor(any_signal(byte));
    // The world takes every termination signal as final, but whether SIGQUIT is depends on how the
    // instance exits. `machine/tests/signal_forwarding.rs` tests that rule.
    received.ends_program &= received.signal != Signal::QUIT;
    received
}

/// Maps even bytes to exit codes, and odd bytes to deaths by a signal.
fn any_exit_status(byte: u8) -> ExitStatus {
    if byte % 2 == 0 {
        // Codes from 0 to 15, so that a successful exit is not too rare.
        ExitStatus::Exited(i32::from(byte / 16))
    } else {
        ExitStatus::Killed {
            signal: any_signal(byte),
            core: byte > 128,
        }
    }
}

/// The size of the buffer into which the `store` target restores.
const BUFFER_SIZE: usize = 20_000;

/// Fuzz target: tampers with the header and the memfds of a data store, as a hostile instance can.
///
/// # Panics
/// If a restore returns more bytes than the memfds ever had, or if a later store or restore fails.
pub fn store(bytes: &[u8]) {
    let mut input = Input(bytes);
    let store = DataStore::default();
    let mut shared = Slots::shared().expect("shared memory");
    let memfds = shared.files.each_ref().map(duplicate_descriptor);
    store.lock().expect("an open lock").adopt(&mut shared);

    // Start with some data to damage.
    let data = [7; 5000];
    store.store(data[..].into()).expect("a small store");

    // The most that the store can legitimately have mapped so far.
    let mut max_size = PREMAPPED_SIZE.max(largest_allocation(&memfds));
    while !input.is_empty() {
        let memfd = input.choose(&memfds.each_ref());
        change_store(&mut input, &store, memfd);

        max_size = max_size.max(largest_allocation(&memfds));
        check_restore(&store, max_size);
    }
}

fn duplicate_descriptor(file: &DataMemory) -> OwnedFd {
    let memfd = file.memfd().expect("an open descriptor").expect("a memfd");
    memfd.fd.try_clone_to_owned().expect("a free descriptor")
}

/// Returns the number of bytes that are allocated to the larger of the two files.
fn largest_allocation(memfds: &[OwnedFd; 2]) -> usize {
    // `st_blocks` counts units of 512 bytes, see stat(2).
    let blocks = |memfd| large_file::stat(memfd).expect("fstat").st_blocks as usize;
    blocks(&memfds[0]).max(blocks(&memfds[1])) * 512
}

/// Tampers with the header or with `memfd`, makes a regular store, or does nothing.
fn change_store(input: &mut Input<'_>, store: &DataStore, memfd: &OwnedFd) {
    match input.byte() % 8 {
        0 | 1 => {
            // Usually overwrite the header word, and sometimes its unused neighbour.
            let index = if input.one_in(8) { 1 } else { 0 };
            let slots = store.lock().expect("an open lock");
            let page = slots.header.as_ref().expect("a shared header");
            page.words()[index].store(input.word(10_000), Ordering::Relaxed);
        }
        2 => {
            // Resize the file. The kernel may refuse, as it would refuse a hostile instance.
            let _ = large_file::set_length(memfd, input.word(BUFFER_SIZE as u64));
        }
        3 => {
            // Punch a hole that begins within the first 128 KiB.
            let mode = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            let start = u64::from(input.byte()) * 512;
            let _ = large_file::allocate(memfd, mode, start..start + BUFFER_SIZE as u64);
        }
        4 | 5 => {
            // A regular store of up to 16 KiB must work, whatever happened before.
            let length = usize::from(input.byte()) * 64;
            let data = vec![input.byte(); length];

            store.store(data[..].into()).expect("a small store");

            assert_eq!(store.size(), Ok(length));
            assert_eq!(store.to_vec(), Ok(data));
        }
        _ => {}
    }
}

/// Checks that the store reports at most `max_size` bytes, and restores no more than it reports.
fn check_restore(store: &DataStore, max_size: usize) {
    let size = store.size().expect("a size, even after tampering");
    assert!(size <= max_size, "the store claims to hold {size} bytes");

    // The extra byte detects a write past the end of the buffer.
    let untouched = [0xee; BUFFER_SIZE + 1];
    let mut buffer = untouched;
    match store.restore(buffer[..BUFFER_SIZE].as_mut().into()) {
        Ok(copied) => {
            assert_eq!(copied, size);
            assert!(size <= BUFFER_SIZE);
            assert!(buffer[size..] == untouched[size..]);
        }
        Err(error) => {
            assert!(size > BUFFER_SIZE, "{size} bytes: {error}");
            assert!(buffer == untouched, "{size} bytes: {error}");
        }
    }
}

/// Fuzz target: reads the settings from environment variables with arbitrary values.
///
/// # Panics
/// If an accepted setting is out of bounds, or if the error message is not one short line of text.
pub fn settings(bytes: &[u8]) {
    const UNSET: &[u8] = &[0xff];

    // The input holds the values in the order of `variable_names()`, separated by NUL bytes.
    let values: Vec<&[u8]> = bytes.split(|&byte| byte == 0).collect();
    let result = Settings::read(|name| {
        let index = variable_names().position(|known| known == name);
        let value = *values.get(index.expect("a known variable"))?;
        (value != UNSET).then(|| value.to_vec())
    });

    match result {
        Ok(settings) => check_bounds(&settings),
        Err(error) => {
            let message = error.to_string();
            assert!(!message.contains(char::is_control), "{message:?}");
            assert!(message.len() < 2000, "{message:?}");
        }
    }
}

/// Checks that `settings` are within the ranges that the parsers promise.
fn check_bounds(settings: &Settings) {
    const MILLISECOND: Duration = Duration::from_millis(1);
    const DAY: Duration = Duration::from_secs(86_400);

    if let Some(limit) = settings.restart_limit {
        assert!((1..=100_000).contains(&limit.restarts));
        assert!((1..=365 * DAY.as_secs()).contains(&limit.window.as_secs()));
    }
    if let Some(hang_signal) = settings.hang_signal {
        assert!((MILLISECOND..=DAY).contains(&hang_signal.timeout));
    }

    let delay = settings.restart_delay;
    assert!(delay.first <= delay.last);
    assert!(delay.last <= DAY);
    assert!(delay.last <= delay.reset);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// Generates the same inputs in every run: as many as PROPTEST_CASES asks for, but no more than
    /// `max_cases`. An input that `make fuzz` finds should be added as a separate test.
    fn seeded_config(max_cases: u32) -> ProptestConfig {
        let config = ProptestConfig::default();
        let cases = config.cases.min(if cfg!(miri) { 20 } else { max_cases });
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
        #![proptest_config(seeded_config(u32::MAX))]

        #[test]
        fn supervisor_keeps_its_invariants_with_any_control_page(bytes in bytes()) {
            page(&bytes);
        }

        #[test]
        fn any_environment_is_accepted_or_rejected_cleanly(
            bytes in prop_oneof![bytes(), "[a-z0-9/.\0 -]{0,40}".prop_map(String::into_bytes)],
        ) {
            settings(&bytes);
        }
    }

    proptest! {
        #![proptest_config(seeded_config(2_000))]

        #[test]
        fn tampered_data_store_does_not_harm_the_next_instance(bytes in bytes()) {
            store(&bytes);
        }
    }
}
