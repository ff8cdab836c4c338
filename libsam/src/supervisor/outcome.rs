//! What the supervisor's code returns to `sam_register`.

use crate::cluster::Doorbell;
use crate::shared::control_page::InstanceSide;
use crate::signal::{ExitStatus, Pid};
use crate::sys::wake::SocketWaker;

/// How a process returns from the event loop: as a new child, or as the supervisor that has to
/// exit.
#[derive(Debug)]
pub enum RegisterOutcome {
    /// A process that the supervisor has forked: the next instance, or a spare, which waits until
    /// it is needed.
    Child(InstanceStartupData),
    /// The supervisor, after its program has exited. The caller has to exit with the same status.
    Supervisor {
        status: ExitStatus,
        runs_exit_handlers: bool,
    },
}

/// What a newly forked process needs to become an instance.
#[derive(Debug)]
pub struct InstanceStartupData {
    pub supervisor: Pid,
    /// The id of the instance. `None` for a spare, which gets its id when it becomes the instance.
    pub id: Option<u32>,
    pub control_page: InstanceSide,
    /// Wakes the cluster helper, if there is one.
    pub doorbell: Option<Doorbell>,
    /// Wakes the supervisor at `sam_finalize`. `None` if the process had no descriptors to spare.
    pub waker: Option<SocketWaker>,
}
