//! Finds out whether a failed instance has left workers: forks that still have its end of the
//! [`FinalizeSocket`](crate::supervisor::finalize_socket::FinalizeSocket).
//!
//! The socket hangs up once all of them have exited, closed it or executed another program. For
//! that, no other process may share it with them.

use super::Supervisor;
use crate::supervisor::children::ForkResult;
use crate::sys::{proc, wait};

impl Supervisor {
    /// Forks a spare. If the restart may have to wait for workers, the spare gets its own socket.
    pub(super) fn fork_spare(&mut self) -> nix::Result<ForkResult> {
        if self.machine.rules.settings.waits_for_workers() {
            self.finalize_socket.retire();
        }
        self.children.fork_spare()
    }

    /// Leaves the socket of an instance that has exited to its forks, if it has any. That follows a
    /// clean exit too, or those forks would count as the workers of the next instance.
    pub(super) fn leave_socket_to_workers(&mut self) {
        // With a spare, the socket has been retired already, or else the spare needs it.
        let may_retire =
            self.machine.rules.settings.waits_for_workers() && self.children.spare.is_none();
        if may_retire && self.children.view().has_forked {
            self.finalize_socket.retire();
        }
    }

    /// Returns `true` if a fork of the last instance has the socket, or has only just lost it to its
    /// exit and may still hold others.
    pub(super) fn has_workers(&self) -> bool {
        let is_open = self.finalize_socket.is_held_after_retirement();
        if self.children.in_other_pid_namespace {
            return is_open;
        }
        if !wait::has_children() {
            return false;
        }

        let mut orphans = proc::children();
        let lacks_proc = orphans.is_empty();
        let known = self.known_children();
        orphans.retain(|pid| !known.contains(pid));

        if is_open {
            // A log writer or witness that has just been forked has the socket too.
            lacks_proc || !orphans.is_empty()
        } else {
            let is_exiting = |&pid| proc::is_exiting_fork(pid) && wait::is_alive(pid);
            orphans.iter().any(is_exiting)
        }
    }
}
