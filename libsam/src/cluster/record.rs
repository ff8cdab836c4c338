//! What a program publishes in cmap, corosync's key-value store. It fits in one word of the
//! mailbox.

use std::ffi::CStr;
use std::time::Duration;

use crate::time::MonotonicTime;

/// How long to wait for a new state to appear in cmap. `sam_start`, `sam_stop` and `sam_finalize`
/// wait for that, and so does a supervisor before it exits.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of a program in cmap, from which corosync's watchdog service decides whether to act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CmapState {
    /// Health checking is not started, or a restart is under way. The watchdog service ignores the
    /// program.
    Stopped = 1,
    /// Health checking is started. The watchdog service checks the age of the last heartbeat, if
    /// cmap shows one.
    Running = 2,
    /// The instance is waiting for quorum in `sam_start`.
    Waiting = 3,
    /// The program has failed and will not be restarted. If the `recovery` key is "quit", the
    /// watchdog service stops feeding the watchdog, which resets the machine, except in the
    /// [grace period](super::grace). If it is "restart", the service only logs the failure.
    Failed = 4,
    /// The program has exited, and the watchdog service need not act. Its keys are deleted.
    Gone = 5,
    /// Like `Failed`, after `sam_mark_failed`. The program has asked for this, so the grace period
    /// does not apply.
    MarkedFailed = 6,
}

impl CmapState {
    /// Returns the value of the `state` key, or `None` for [`CmapState::Gone`], which has no keys.
    pub fn name(self) -> Option<&'static CStr> {
        match self {
            CmapState::Stopped => Some(c"stopped"),
            CmapState::Running => Some(c"running"),
            CmapState::Waiting => Some(c"waiting for quorum"),
            CmapState::Failed | CmapState::MarkedFailed => Some(c"failed"),
            CmapState::Gone => None,
        }
    }

    /// Returns `true` if cmap shows this state as "failed".
    pub fn is_failure(self) -> bool {
        matches!(self, CmapState::Failed | CmapState::MarkedFailed)
    }

    /// The number of low bits that hold the state in a packed [`CmapRecord`].
    const BITS: u32 = 3;

    /// Returns the state whose number is `word`.
    pub fn from_word(word: u64) -> Option<CmapState> {
        use CmapState::{Failed, Gone, MarkedFailed, Running, Stopped, Waiting};
        [Stopped, Running, Waiting, Failed, Gone, MarkedFailed]
            .into_iter()
            .find(|&state| state as u64 == word)
    }
}

/// The values to publish in cmap: the state of the program and the time of its last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CmapRecord {
    pub state: CmapState,
    /// The time of the last heartbeat, or `None` if the watchdog service should not check its age.
    pub last_updated: Option<MonotonicTime>,
}

impl CmapRecord {
    /// Packs the record into one word, so that another process can read it atomically. The word is
    /// never 0.
    pub fn to_word(self) -> u64 {
        let last_updated_ns = self.last_updated.map_or(0, MonotonicTime::as_ns);
        (last_updated_ns << CmapState::BITS) | self.state as u64
    }

    /// Unpacks a word made by [`to_word`](CmapRecord::to_word). Returns `None` for 0.
    pub fn from_word(word: u64) -> Option<CmapRecord> {
        let state = CmapState::from_word(word & ((1 << CmapState::BITS) - 1))?;
        let last_updated = MonotonicTime::from_word(word >> CmapState::BITS);
        Some(CmapRecord {
            state,
            last_updated,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_survives_packing_into_a_word() {
        for state in [
            CmapState::Stopped,
            CmapState::Running,
            CmapState::Waiting,
            CmapState::Failed,
            CmapState::Gone,
            CmapState::MarkedFailed,
        ] {
            // No heartbeat, the earliest possible one, and one that needs more than 32 bits.
            for last_updated in [None, Some(1), Some(123_456_789_012_345)] {
                let last_updated = last_updated.map(MonotonicTime::from_ns);
                let record = CmapRecord {
                    state,
                    last_updated,
                };
                assert_eq!(CmapRecord::from_word(record.to_word()), Some(record));
            }
            assert_eq!(CmapState::from_word(state as u64), Some(state));
        }
    }

    #[test]
    fn zero_word_is_not_a_record() {
        assert_eq!(CmapRecord::from_word(0), None);
    }
}
