//! Communication with corosync, which runs in a separate process: the cluster helper.
//!
//! The supervisor forks the helper and shares a mailbox with it (`mailbox.rs`). The helper uses the
//! mailbox to report whether the partition is quorate, and the supervisor to request what should be
//! published in cmap, corosync's key-value store. Each wakes the other through an eventfd.
//!
//! Only the helper loads corosync's libraries, so no other process is held up when they block. If
//! the helper stays blocked for too long, the supervisor kills it and forks a new one.
//!
//! An instance wakes the helper through a futex in shared memory, and so needs no descriptor.

pub mod grace;
pub mod helper;
mod keys;
pub mod mailbox;
mod outage;
pub mod record;

use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;

/// A counter in memory that all instances share with the cluster helper. An instance increments the
/// counter in `sam_start`, `sam_stop` and `sam_finalize`, and a forked process also in
/// `sam_mark_failed`. That wakes the cluster helper, which wakes the supervisor.
#[derive(Debug)]
pub struct Doorbell(SharedPage);

impl Doorbell {
    /// Returns the counter.
    pub fn rings(&self) -> EventCount<'_> {
        EventCount(&self.0.futexes()[0])
    }
}
