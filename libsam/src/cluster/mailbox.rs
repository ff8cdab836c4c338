//! The mailbox: a page of memory that the supervisor shares with the cluster helper, but not with
//! any instance.
//!
//! The supervisor stores what should be published in cmap, and announces its exit. The helper
//! stores the quorum state and what it has published. While an instance is running, neither waits
//! for the other.

// The supervisor stores a request and then loads the published state, while the helper does the
// reverse. With any ordering weaker than `SeqCst`, both could miss the other's store.
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use super::Doorbell;
use super::record::{CmapRecord, CmapState};
use crate::sys::corosync::{self, CorosyncError};
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::{EventCount, EventFdWaker};
use crate::sys::{clock, futex};
use crate::time::MonotonicTime;

/// The index of each 64-bit word in the mailbox.
#[derive(Clone, Copy)]
enum Word {
    Requested = 0,
    Exiting = 1,
    SignOfLife = 8,
    Quorum = 9,
    Published = 10,
    Link = 11,
    GraceEnd = 12,
}

/// The quorum of this cluster partition, as the cluster helper last reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum QuorumState {
    /// corosync has not answered yet.
    #[default]
    Unknown = 0,
    Yes = 1,
    No = 2,
    /// corosync has exited or cannot be reached, which counts as a loss of quorum.
    Gone = 3,
}

impl QuorumState {
    fn from_word(word: u64) -> QuorumState {
        match word {
            1 => QuorumState::Yes,
            2 => QuorumState::No,
            3 => QuorumState::Gone,
            _ => QuorumState::Unknown,
        }
    }
}

/// The state of the cluster helper's connections to corosync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// The helper has not finished its first attempt to connect.
    Unknown,
    Up,
    /// A connection is missing. The error is given once it has lasted.
    Down(Option<CorosyncError>),
}

impl Link {
    /// Encodes the variant in the upper half of the word, and any error in the lower half.
    fn to_word(self) -> u64 {
        let (variant, code): (u64, i32) = match self {
            Link::Unknown => (0, 0),
            Link::Up => (1, 0),
            Link::Down(None) => (2, 0),
            Link::Down(Some(CorosyncError(code))) => (3, code),
        };
        (variant << 32) | u64::from(code as u32)
    }

    fn from_word(word: u64) -> Link {
        match word >> 32 {
            1 => Link::Up,
            2 => Link::Down(None),
            3 => Link::Down(Some(CorosyncError(word as i32))),
            _ => Link::Unknown,
        }
    }
}

/// The value of the connection result until the helper stores a `cs_error_t` there.
const PENDING: u32 = 0;

/// The shared page, an eventfd each for the supervisor and the helper, and the doorbell through
/// which instances wake the helper.
#[derive(Debug)]
pub struct Mailbox {
    page: SharedPage,
    pub doorbell: Doorbell,
    pub supervisor_waker: EventFdWaker,
    pub helper_waker: EventFdWaker,
}

/// What the cluster helper last reported about corosync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterReport {
    pub quorum: QuorumState,
    /// The state that cmap shows, or `None` before the first write and while the state is changing.
    pub published: Option<CmapState>,
}

impl Mailbox {
    pub fn new() -> nix::Result<Mailbox> {
        let page = SharedPage::new()?;
        let doorbell = Doorbell(SharedPage::new()?);
        Ok(Mailbox {
            page,
            doorbell,
            supervisor_waker: EventFdWaker::new()?,
            helper_waker: EventFdWaker::new()?,
        })
    }

    fn word(&self, word: Word) -> &AtomicU64 {
        &self.page.words()[word as usize]
    }

    /// Returns the futex that holds the result of the first connection attempt.
    fn connection_result(&self) -> &AtomicU32 {
        &self.page.futexes()[0]
    }

    /// Returns the supervisor's latest request, if it has made one.
    pub fn requested(&self) -> Option<CmapRecord> {
        CmapRecord::from_word(self.word(Word::Requested).load(SeqCst))
    }

    pub fn requested_state(&self) -> Option<CmapState> {
        self.requested().map(|record| record.state)
    }

    /// Returns `true` if the program has exited and cmap does not show that yet.
    pub fn owes_final_state(&self) -> bool {
        let requested = self.requested_state();
        let is_final =
            requested.is_some_and(|state| state.is_failure() || state == CmapState::Gone);
        is_final && requested != self.report().published
    }

    pub fn report(&self) -> ClusterReport {
        ClusterReport {
            quorum: QuorumState::from_word(self.word(Word::Quorum).load(SeqCst)),
            published: CmapState::from_word(self.word(Word::Published).load(SeqCst)),
        }
    }

    /// Records that the helper is still responsive. The supervisor calls this when it starts a
    /// helper, so that a new helper is not mistaken for a blocked one.
    pub fn mark_responsive(&self) {
        self.word(Word::SignOfLife)
            .store(clock::now().as_ns(), SeqCst);
    }

    /// Asks the helper to publish `record` in cmap.
    pub fn request(&self, record: CmapRecord) {
        self.word(Word::Requested).store(record.to_word(), SeqCst);
        self.helper_waker.wake();
    }

    /// Tells the helper not to wait for the supervisor's exit, which one of the program's exit
    /// handlers may hold up until the helper has exited.
    pub fn announce_exit(&self) {
        self.word(Word::Exiting).store(1, SeqCst);
        self.helper_waker.wake();
    }

    pub fn is_supervisor_exiting(&self) -> bool {
        self.word(Word::Exiting).load(SeqCst) != 0
    }

    /// Returns when the helper was last known to be responsive.
    pub fn last_responsive_at(&self) -> MonotonicTime {
        MonotonicTime::from_ns(self.word(Word::SignOfLife).load(SeqCst))
    }

    /// Waits for the result of the helper's first attempt to connect to corosync.
    ///
    /// # Errors
    /// The error of that attempt, or [`corosync::TIMEOUT`] if `timeout` expires first.
    pub fn wait_for_connection(&self, timeout: Duration) -> Result<(), CorosyncError> {
        let result = self.connection_result();
        let has_result = EventCount(result).wait(PENDING, Some(clock::now() + timeout));
        if !has_result {
            return Err(corosync::TIMEOUT);
        }

        corosync::result_of(result.load(SeqCst) as i32)
    }

    /// Updates one word of the helper's report, and wakes the supervisor if its value has changed.
    fn update_report(&self, word: Word, value: u64) {
        let previous = self.word(word).swap(value, SeqCst);
        if previous != value {
            self.supervisor_waker.wake();
        }
    }

    pub fn set_quorum(&self, quorum: QuorumState) {
        self.update_report(Word::Quorum, quorum as u64);
    }

    /// Stores the state that cmap shows.
    ///
    /// The helper must store `None` before it reads the request that it is going to write. A
    /// supervisor that makes a request and then reads the same state here can thus be sure that
    /// cmap shows it.
    pub fn set_published(&self, state: Option<CmapState>) {
        self.update_report(Word::Published, state.map_or(0, |state| state as u64));
    }

    pub fn link(&self) -> Link {
        Link::from_word(self.word(Word::Link).load(SeqCst))
    }

    pub fn set_link(&self, link: Link) {
        self.update_report(Word::Link, link.to_word());
    }

    /// Returns the end of the latest [grace period](super::grace), if there has been one.
    pub fn grace_end(&self) -> Option<MonotonicTime> {
        MonotonicTime::from_word(self.word(Word::GraceEnd).load(SeqCst))
    }

    pub fn set_grace_end(&self, end: MonotonicTime) {
        self.update_report(Word::GraceEnd, end.as_ns());
    }

    /// Returns `true` if the first attempt to connect has succeeded. With CMAP, that includes the
    /// first write of the keys.
    pub fn has_connected(&self) -> bool {
        self.connection_result().load(SeqCst) == corosync::OK as u32
    }

    /// Stores the result of the first attempt to connect to corosync, and wakes the process that is
    /// waiting for it. Later results are ignored.
    pub fn set_connection_result(&self, result: Result<(), CorosyncError>) {
        let code = match result {
            Ok(()) => corosync::OK,
            Err(CorosyncError(code)) => code,
        };

        let word = self.connection_result();
        let exchange = word.compare_exchange(PENDING, code as u32, SeqCst, SeqCst);
        if exchange.is_ok() {
            futex::wake_all(word);
        }
    }
}
