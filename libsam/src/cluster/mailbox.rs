//! The mailbox: a page of memory that the supervisor shares with the cluster helper. The supervisor stores what cmap
//! is to show. The helper stores the state of quorum, and what cmap shows. While there is an instance, neither of the
//! two waits for the other. No instance has the page.

// The supervisor stores a request and then reads what is published, and the helper does the reverse. Only this order keeps
// both from missing what the other has stored.
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use super::record::{CmapRecord, CmapState};
use crate::sys::corosync::Refusal;
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;
use crate::sys::{clock, futex};
use crate::time::MonotonicTime;

#[derive(Clone, Copy)]
enum Word {
    Requested = 0,
    SignOfLife = 8,
    Quorum = 9,
    Published = 10,
    CorosyncLost = 11,
}

/// The quorum of this cluster partition, as the cluster helper last reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QuorumState {
    /// corosync has not answered yet.
    Unknown = 0,
    Yes = 1,
    No = 2,
    /// corosync has ended or cannot be reached, which counts as a loss of quorum.
    Gone = 3,
}

// The word of the result of the first connection is one of these, or an error code of corosync's library.
const PENDING: u32 = 0;
const CONNECTED: u32 = 1;
const LIBRARY_MISSING: u32 = u32::MAX;

#[derive(Debug)]
pub struct Mailbox(SharedPage);

/// The mailbox as the supervisor uses it, to store what cmap is to show and to look for signs of life of the helper.
#[derive(Debug, Clone, Copy)]
pub struct SupervisorSide<'a>(&'a Mailbox);

/// The mailbox as the cluster helper uses it, to report the state of quorum and what cmap shows.
#[derive(Debug, Clone, Copy)]
pub struct HelperSide<'a>(&'a Mailbox);

/// The last report of the cluster helper about corosync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterReport {
    pub quorum: QuorumState,
    /// The state that cmap shows. `None` before the helper has written the first one, and while it writes another one.
    pub published: Option<CmapState>,
    /// `true` while the cluster helper has no connection to corosync.
    pub lost: bool,
}

impl Mailbox {
    pub fn new() -> nix::Result<Mailbox> {
        SharedPage::new().map(Mailbox)
    }

    pub fn supervisor_side(&self) -> SupervisorSide<'_> {
        SupervisorSide(self)
    }

    pub fn helper_side(&self) -> HelperSide<'_> {
        HelperSide(self)
    }

    fn word(&self, word: Word) -> &AtomicU64 {
        &self.0.words()[word as usize]
    }

    pub fn requested(&self) -> Option<CmapRecord> {
        CmapRecord::from_word(self.word(Word::Requested).load(SeqCst))
    }

    /// Returns `true` if the program has ended and cmap does not show that yet.
    pub fn owes_final_state(&self) -> bool {
        let last = self.requested().map(|record| record.state);
        matches!(last, Some(CmapState::Failed | CmapState::Gone)) && last != self.report().published
    }

    pub fn report(&self) -> ClusterReport {
        ClusterReport {
            quorum: match self.word(Word::Quorum).load(SeqCst) {
                1 => QuorumState::Yes,
                2 => QuorumState::No,
                3 => QuorumState::Gone,
                _ => QuorumState::Unknown,
            },
            published: CmapState::from_word(self.word(Word::Published).load(SeqCst)),
            lost: self.word(Word::CorosyncLost).load(SeqCst) != 0,
        }
    }

    /// Stores a sign of life of the helper. The supervisor stores the first one, or it could take a new helper for blocked.
    pub fn record_sign_of_life(&self) {
        self.word(Word::SignOfLife).store(clock::now().as_ns(), SeqCst);
    }
}

impl SupervisorSide<'_> {
    pub fn request(self, record: CmapRecord) {
        self.0.word(Word::Requested).store(record.to_word(), SeqCst);
    }

    /// Returns the time at which the cluster helper last gave a sign of life.
    pub fn last_sign_of_life(self) -> MonotonicTime {
        MonotonicTime::from_ns(self.0.word(Word::SignOfLife).load(SeqCst))
    }

    /// Waits for the result of the first connection to corosync. Returns `None` if there is no result after `timeout`.
    pub fn wait_for_connection(self, timeout: Duration) -> Option<Result<(), Refusal>> {
        let result = &self.0.0.futexes()[0];
        let has_come = EventCount(result).wait(PENDING, Some(clock::now() + timeout));
        has_come.then(|| match result.load(SeqCst) {
            CONNECTED => Ok(()),
            LIBRARY_MISSING => Err(Refusal::Missing),
            code => Err(Refusal::Code(code as i32)),
        })
    }
}

impl HelperSide<'_> {
    pub fn set_quorum(self, quorum: QuorumState) {
        self.0.word(Word::Quorum).store(quorum as u64, SeqCst);
    }

    /// Stores the state that cmap shows. The helper has to store `None` before it reads a request and writes it to
    /// cmap. So if the supervisor stores a request and then reads the same state here, cmap shows it.
    pub fn set_published(self, state: Option<CmapState>) {
        self.0.word(Word::Published).store(state.map_or(0, |state| state as u64), SeqCst);
    }

    pub fn set_lost(self, lost: bool) {
        self.0.word(Word::CorosyncLost).store(lost.into(), SeqCst);
    }

    /// Stores the result of the first connection to corosync, and wakes the process that waits for it. Ignores later
    /// ones.
    pub fn set_connection_result(self, result: Result<(), Refusal>) {
        let value = match result {
            Ok(()) => CONNECTED,
            Err(Refusal::Code(code)) => code as u32,
            Err(Refusal::Missing) => LIBRARY_MISSING,
        };
        let word = &self.0.0.futexes()[0];
        if word.compare_exchange(PENDING, value, SeqCst, SeqCst).is_ok() {
            futex::wake_all(word);
        }
    }
}
