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

use std::time::Duration;

use self::mailbox::Mailbox;
use crate::policy::Policy;
use crate::signal::Pid;
use crate::sys::shared_page::SharedPage;
use crate::sys::wake::{EventCount, EventFdWaker};

/// A counter in memory that all instances share with the cluster helper. An instance increments the counter in
/// `sam_start`, `sam_stop` and `sam_finalize`. That wakes the cluster helper, which wakes the supervisor.
#[derive(Debug)]
pub struct Doorbell(SharedPage);

impl Doorbell {
    fn new() -> nix::Result<Doorbell> {
        SharedPage::new().map(Doorbell)
    }

    pub fn rings(&self) -> EventCount<'_> {
        EventCount(&self.0.futexes()[0])
    }
}

/// The shared memory and the descriptors through which the supervisor, the cluster helper and the instances wake each
/// other. Forked processes inherit them.
#[derive(Debug)]
pub struct Channels {
    pub mailbox: Mailbox,
    pub doorbell: Doorbell,
    pub supervisor_waker: EventFdWaker,
    pub helper_waker: EventFdWaker,
}

impl Channels {
    pub fn new() -> nix::Result<Channels> {
        Ok(Channels {
            mailbox: Mailbox::new()?,
            doorbell: Doorbell::new()?,
            supervisor_waker: EventFdWaker::new()?,
            helper_waker: EventFdWaker::new()?,
        })
    }
}

/// The facts about a supervisor that never change and that its keys in cmap show.
#[derive(Debug, Clone, Copy)]
pub struct SupervisorInfo {
    pub policy: Policy,
    pub interval: Option<Duration>,
    /// The pid of the supervisor. The names of its keys contain it.
    pub pid: Pid,
}
