//! The layout of the control page, and a decoded copy of it for the supervisor and sam-status.

use std::{fs::File, os::unix::fs::FileExt};

use crate::time::MonotonicTime;
use crate::wrapper::{Condition, ExitReport};

/// The phase of health checking, which the instance changes by calling the library.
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
    /// The number of low bits that hold the phase. The rest of the word is a timestamp in ns.
    const BITS: u32 = 3;

    /// Packs this phase and its start time into one word, so that the supervisor reads both
    /// atomically.
    pub fn to_word(self, now: MonotonicTime) -> u64 {
        (now.as_ns() << Phase::BITS) | self as u64
    }

    /// Extracts the phase from a word made by [`to_word`](Self::to_word). An invalid number, which
    /// only a hostile instance would store, counts as `Finalized`.
    pub(super) fn from_word(word: u64) -> Phase {
        match word & ((1 << Phase::BITS) - 1) {
            0 => Phase::Registered,
            1 => Phase::Started,
            2 => Phase::Stopped,
            4 => Phase::Waiting,
            _ => Phase::Finalized,
        }
    }
}

/// The index of each 64-bit word on the control page. The heartbeats have a cache line of their
/// own.
#[derive(Clone, Copy)]
pub enum Word {
    Heartbeat = 0,
    /// The last heartbeat of the slowest worker, or 0 if there are no workers.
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
    StopSignal = 19,
    ForkStartsThreads = 20,
    Heir = 21,
    EndIsConditional = 22,
    StartRefused = 23,
    /// Set to 1 by the supervisor once no restart can follow.
    NoRestart = 24,
    RestartRequest = 25,
    LateStart = 26,
    MissedDeadline = 27,
    HasForked = 28,
    /// Set by the supervisor to the end of the time to shut down.
    ShutdownUntil = 29,
    /// The first word of a wrapper's evidence, which takes up all remaining words.
    Evidence = 192,
}

/// A copy of the values that an instance has stored on its control page. They cannot be trusted,
/// because a hostile instance can store anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub phase: Phase,
    /// When the instance entered `phase`, or 0 ns if it has not stored a phase yet.
    pub since: MonotonicTime,
    /// The time of the last heartbeat of the instance, or of its slowest worker if that is earlier.
    pub heartbeat: Option<MonotonicTime>,
    /// When the health check callback last reported a failure, if ever.
    pub unhealthy: Option<MonotonicTime>,
    /// When a Python program last withheld a heartbeat because a deadline was overdue, if ever.
    pub missed_deadline: Option<MonotonicTime>,
    /// The number of the warning signal, or 0 for no warning.
    pub warn_signal: i32,
    /// `true` if the instance or a fork of it called `sam_mark_failed`, so that no restart follows.
    pub marked_failed: bool,
    /// `true` while a wrapped program is in [`Condition::Starting`].
    pub starting: bool,
    /// `true` while a wrapped program is in [`Condition::Stopping`].
    pub stopping: bool,
    /// `true` while a wrapped program is in [`Condition::Held`].
    pub held: bool,
    /// When a wrapper last asked to postpone the kill of its program.
    pub postponed: Option<MonotonicTime>,
    /// When a wrapper kills a program that it is shutting down because its start has timed out.
    pub late_start_until: Option<MonotonicTime>,
    pub exit_report: ExitReport,
    /// `true` if the instance has called fork(3), so that it may leave workers behind.
    pub has_forked: bool,
    /// `true` if a fork handler may have started a thread in the instance.
    pub fork_starts_threads: bool,
    /// `true` if [`Phase::Finalized`] does not rule out a restart after a recent warning.
    pub end_is_conditional: bool,
    /// The pid of the program, if it runs as a descendant of the instance. A hostile instance can
    /// store any pid.
    pub program: Option<i32>,
}

/// Returns the pid that `word` holds, or `None` if it is 0 or too large for a pid.
pub(super) fn pid_from_word(word: u64) -> Option<i32> {
    i32::try_from(word).ok().filter(|&pid| pid > 0)
}

impl Default for View {
    fn default() -> View {
        View::NO_INSTANCE
    }
}

impl View {
    /// The values of an instance that has stored nothing. The supervisor uses them while there is
    /// no instance.
    pub const NO_INSTANCE: View = View {
        phase: Phase::Registered,
        since: MonotonicTime::from_ns(0),
        heartbeat: None,
        unhealthy: None,
        missed_deadline: None,
        warn_signal: libc::SIGTERM,
        marked_failed: false,
        starting: false,
        stopping: false,
        held: false,
        postponed: None,
        late_start_until: None,
        exit_report: ExitReport::NONE,
        has_forked: false,
        fork_starts_threads: false,
        end_is_conditional: false,
        program: None,
    };

    /// The number of words at the start of the page that hold these values. sam-status reads no
    /// further.
    pub const WORDS: usize = 29;

    /// Reads a control page from its memfd.
    pub fn read(file: &File) -> Option<View> {
        let mut words = [[0; 8]; View::WORDS];
        file.read_exact_at(words.as_flattened_mut(), 0).ok()?;
        Some(View::decode(|index| u64::from_ne_bytes(words[index])))
    }

    /// Decodes a control page. `load` returns the word at the given index.
    pub fn decode(load: impl Fn(usize) -> u64) -> View {
        let word = |name: Word| load(name as usize);
        let time = |name: Word| MonotonicTime::from_word(word(name));

        // Load the phase first: the instance stores a heartbeat before it enters `Started`, and
        // that heartbeat must be visible along with the phase.
        let phase_word = word(Word::Phase);
        let since = MonotonicTime::from_ns(phase_word >> Phase::BITS);
        let phase = match Phase::from_word(phase_word) {
            // An instance that hangs during the wait never enters `Started` itself.
            Phase::Waiting if time(Word::StartGranted) == Some(since) => Phase::Started,
            phase => phase,
        };
        let heartbeat = time(Word::Heartbeat).map(|own| match time(Word::WorkerHeartbeat) {
            Some(worker) => own.min(worker),
            None => own,
        });

        View {
            phase,
            since,
            heartbeat,
            unhealthy: time(Word::Unhealthy),
            missed_deadline: time(Word::MissedDeadline),
            warn_signal: word(Word::WarnSignal) as i32,
            marked_failed: word(Word::MarkedFailed) != 0,
            starting: word(Word::Condition) == Condition::Starting as u64,
            stopping: word(Word::Condition) == Condition::Stopping as u64,
            held: word(Word::Condition) == Condition::Held as u64,
            postponed: time(Word::Postponed),
            late_start_until: time(Word::LateStart),
            exit_report: ExitReport::from_bits(word(Word::ExitReport) as u16),
            has_forked: word(Word::HasForked) != 0,
            fork_starts_threads: word(Word::ForkStartsThreads) != 0,
            end_is_conditional: word(Word::EndIsConditional) != 0,
            program: pid_from_word(word(Word::Program)),
        }
    }
}
