//! The mailbox: a page of memory that the supervisor shares with the cluster helper. The supervisor stores what cmap
//! is to show. The helper stores the state of quorum, and what cmap shows. While there is an instance, neither of the
//! two waits for the other. No instance has the page.

// The supervisor stores a request and then reads what is published, and the helper does the reverse. Only this order keeps
// both from missing what the other has stored.
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use super::Doorbell;
use super::record::{CmapRecord, CmapState};
use crate::sys::corosync::{self, Refusal};
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::{EventCount, EventFdWaker};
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

/// The word of the result of the first connection, until it has a `cs_error_t`.
const PENDING: u32 = 0;

/// The shared page, an eventfd each for supervisor and helper, and the futex by which instances wake the helper.
#[derive(Debug)]
pub struct Mailbox {
    page: SharedPage,
    pub doorbell: Doorbell,
    pub supervisor_waker: EventFdWaker,
    pub helper_waker: EventFdWaker,
}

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

    pub fn requested(&self) -> Option<CmapRecord> {
        CmapRecord::from_word(self.word(Word::Requested).load(SeqCst))
    }

    /// Returns `true` if the program has exited and cmap does not show that yet.
    pub fn owes_final_state(&self) -> bool {
        let last = self.requested().map(|record| record.state);
        matches!(last, Some(CmapState::Failed | CmapState::Gone)) && last != self.report().published
    }

    pub fn report(&self) -> ClusterReport {
        let states = [
            QuorumState::Unknown,
            QuorumState::Yes,
            QuorumState::No,
            QuorumState::Gone,
        ];
        ClusterReport {
            quorum: states
                .get(self.word(Word::Quorum).load(SeqCst) as usize)
                .copied()
                .unwrap_or_default(),
            published: CmapState::from_word(self.word(Word::Published).load(SeqCst)),
            lost: self.word(Word::CorosyncLost).load(SeqCst) != 0,
        }
    }

    /// Stores a sign of life of the helper. The supervisor stores the first one, or it could take a new helper for blocked.
    pub fn record_sign_of_life(&self) {
        self.word(Word::SignOfLife)
            .store(clock::now().as_ns(), SeqCst);
    }

    pub fn request(&self, record: CmapRecord) {
        self.word(Word::Requested).store(record.to_word(), SeqCst);
        self.helper_waker.wake();
    }

    /// Returns the time at which the cluster helper last gave a sign of life.
    pub fn last_sign_of_life(&self) -> MonotonicTime {
        MonotonicTime::from_ns(self.word(Word::SignOfLife).load(SeqCst))
    }

    /// Waits for the result of the first connection to corosync. Fails if there is no result after `timeout`.
    pub fn wait_for_connection(&self, timeout: Duration) -> Result<(), Refusal> {
        let result = &self.page.futexes()[0];
        let has_come = EventCount(result).wait(PENDING, Some(clock::now() + timeout));
        if has_come {
            corosync::result_of(result.load(SeqCst) as i32)
        } else {
            Err(corosync::TIMEOUT)
        }
    }

    /// Stores a part of the helper's report, and wakes the supervisor if it has changed.
    fn tell(&self, word: Word, value: u64) {
        if self.word(word).swap(value, SeqCst) != value {
            self.supervisor_waker.wake();
        }
    }

    pub fn set_quorum(&self, quorum: QuorumState) {
        self.tell(Word::Quorum, quorum as u64);
    }

    /// Stores the state that cmap shows. The helper has to store `None` before it reads a request and writes it to
    /// cmap. So if the supervisor stores a request and then reads the same state here, cmap shows it.
    pub fn set_published(&self, state: Option<CmapState>) {
        self.tell(Word::Published, state.map_or(0, |state| state as u64));
    }

    pub fn set_lost(&self, lost: bool) {
        self.tell(Word::CorosyncLost, lost.into());
    }

    /// Stores the result of the first connection to corosync, and wakes the process that waits for it. Ignores later
    /// ones.
    pub fn set_connection_result(&self, result: Result<(), Refusal>) {
        let value = result.err().map_or(corosync::OK, |Refusal(code)| code) as u32;
        let word = &self.page.futexes()[0];
        if word
            .compare_exchange(PENDING, value, SeqCst, SeqCst)
            .is_ok()
        {
            futex::wake_all(word);
        }
    }
}
