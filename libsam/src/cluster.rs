//! The communication with corosync, which takes place in a process of its own: the cluster helper.
//!
//! The supervisor forks the cluster helper and shares the mailbox with it (`mailbox.rs`). In the mailbox the helper
//! stores whether the partition is quorate, and the supervisor stores the state that cmap, the key-value store of
//! corosync, is to show. Each of the two has an event descriptor by which the other one wakes it. Only the helper
//! loads corosync's libraries. If corosync blocks the helper, no other process waits. The supervisor kills a helper
//! that is blocked for too long, and forks another one.
//!
//! An instance wakes the helper through a futex in shared memory, so the instance needs no descriptor.

pub mod helper;
mod keys;
pub mod mailbox;
pub mod record;

use crate::sys::shared_page::SharedPage;
use crate::sys::wake::EventCount;

/// A counter in memory that all instances share with the cluster helper. An instance increments the counter in
/// `sam_start`, `sam_stop` and `sam_finalize`. That wakes the cluster helper, which wakes the supervisor.
#[derive(Debug)]
pub struct Doorbell(SharedPage);

impl Doorbell {
    pub fn rings(&self) -> EventCount<'_> {
        EventCount(&self.0.futexes()[0])
    }
}
