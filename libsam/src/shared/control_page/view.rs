//! The format of the control page: memory that an instance shares with its supervisor. sam-status only reads the page.

use std::{fs::File, os::unix::fs::FileExt};

use crate::time::MonotonicTime;
use crate::wrapper::{Condition, ExitReport};

/// The phase of health checking that the instance last entered by a call of the library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Phase {
    Registered = 0,
    Started = 1,
    Stopped = 2,
    /// The instance has called `sam_finalize`: the supervisor does not restart it.
    Finalized = 3,
    /// The instance wants to start health checking, and waits for quorum.
    Waiting = 4,
}

impl Phase {
    /// The number of low bits of a word that contain the phase. The other bits contain the time in ns.
    const BITS: u32 = 3;

    /// Packs this phase and the time `now` at which it begins into one word for the control page. So the supervisor
    /// reads both in a single step.
    pub fn since(self, now: MonotonicTime) -> u64 {
        (now.as_ns() << Phase::BITS) | self as u64
    }

    /// Returns the phase in the low bits of a word of the control page. A number that stands for no phase, which only a
    /// hostile instance stores, counts as `Finalized`.
    pub(super) fn of(word: u64) -> Phase {
        let phases = [
            Phase::Registered,
            Phase::Started,
            Phase::Stopped,
            Phase::Finalized,
            Phase::Waiting,
        ];
        phases
            .get(word as usize % (1 << Phase::BITS))
            .copied()
            .unwrap_or(Phase::Finalized)
    }
}

/// The index of each 64-bit word on the control page. The heartbeats have a cache line of their own.
#[derive(Clone, Copy)]
pub enum Word {
    Heartbeat = 0,
    /// The oldest of the last heartbeats of all workers. 0: there are no workers.
    WorkerHeartbeat = 1,
    /// The first of four words with the name of that worker.
    WorkerName = 2,
    Postponed = 6,
    Program = 7,
    Phase = 8,
    Unhealthy = 9,
    WarnSignal = 10,
    MarkedFailed = 11,
    Id = 12,
    Condition = 13,
    StartGranted = 14,
    Published = 15,
    Claimant = 16,
    Adopted = 17,
    ExitReport = 18,
    Delivered = 19,
    /// The first of the words with a wrapper's evidence, which extend to the end of the page.
    Evidence = 192,
    ForkStartsThreads = 20,
    Heir = 21,
    EndIsConditional = 22,
}

/// The values that an instance has stored on its control page, read by the supervisor or sam-status. A hostile instance
/// may store any values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub phase: Phase,
    /// The time at which the instance entered `phase`. 0 ns on a page on which the instance has stored nothing.
    pub since: MonotonicTime,
    /// The time of the last heartbeat of the instance, or of its slowest worker if that is earlier.
    pub heartbeat: Option<MonotonicTime>,
    /// The time at which the instance's health check callback last returned "unhealthy". `None`: it never has.
    pub unhealthy: Option<MonotonicTime>,
    /// 0 for no warning.
    pub warn_signal: i32,
    /// `true` if the instance called `sam_mark_failed`, so that it is not restarted.
    pub marked_failed: bool,
    /// `true` while a wrapped program is in [`Condition::Starting`].
    pub starting: bool,
    /// `true` while a wrapped program is in [`Condition::Stopping`].
    pub stopping: bool,
    /// `true` while a wrapped program is in [`Condition::Held`].
    pub held: bool,
    /// The time at which a wrapper last asked to put off the kill of its program.
    pub postponed: Option<MonotonicTime>,
    pub exit_report: ExitReport,
    /// `true` if a fork handler may have started a thread in the instance.
    pub fork_starts_threads: bool,
    /// `true` if [`Phase::Finalized`] does not rule out a restart after a recent warning.
    pub end_is_conditional: bool,
    /// The pid of the program, if a descendant of the instance runs it. A hostile instance may name any process.
    pub program: Option<i32>,
}

impl Default for View {
    fn default() -> View {
        View::NO_INSTANCE
    }
}

impl View {
    /// The values of an instance that has stored nothing. The supervisor uses them while there is no instance.
    pub const NO_INSTANCE: View = View {
        phase: Phase::Registered,
        since: MonotonicTime::from_ns(0),
        heartbeat: None,
        unhealthy: None,
        warn_signal: 15, // SIGTERM
        marked_failed: false,
        starting: false,
        stopping: false,
        held: false,
        postponed: None,
        exit_report: ExitReport::NONE,
        fork_starts_threads: false,
        end_is_conditional: false,
        program: None,
    };

    /// The number of words at the start of a control page that contain these values. sam-status reads no others.
    pub const WORDS: usize = 23;

    /// Reads the memory file of a control page.
    pub fn read(file: &File) -> Option<View> {
        let mut words = [[0; 8]; View::WORDS];
        file.read_exact_at(words.as_flattened_mut(), 0).ok()?;
        Some(View::of(|word| u64::from_ne_bytes(words[word])))
    }

    pub fn of(word: impl Fn(usize) -> u64) -> View {
        let word = |place: Word| word(place as usize);
        let time = |place| MonotonicTime::from_word(word(place));
        let phase = word(Word::Phase);
        View {
            phase: Phase::of(phase),
            since: MonotonicTime::from_ns(phase >> Phase::BITS),
            heartbeat: time(Word::Heartbeat)
                .map(|own| own.min(time(Word::WorkerHeartbeat).unwrap_or(own))),
            unhealthy: time(Word::Unhealthy),
            warn_signal: word(Word::WarnSignal) as i32,
            marked_failed: word(Word::MarkedFailed) != 0,
            starting: word(Word::Condition) == Condition::Starting as u64,
            stopping: word(Word::Condition) == Condition::Stopping as u64,
            held: word(Word::Condition) == Condition::Held as u64,
            postponed: time(Word::Postponed),
            exit_report: ExitReport::from_bits(word(Word::ExitReport) as u8),
            fork_starts_threads: word(Word::ForkStartsThreads) != 0,
            end_is_conditional: word(Word::EndIsConditional) != 0,
            program: i32::try_from(word(Word::Program))
                .ok()
                .filter(|&pid| pid > 0),
        }
    }
}
