//! Whether the other processes of the program are kept when its main process is gone.
//!
//! `--keep-leftovers` does not apply to an exit in the first second, or before the pid file has
//! named the main process. The daemon itself may then be among the leftovers, and each start would
//! add a copy that nobody supervises.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{LeftoverPolicy, NEW_INSTANCE_AGE};

use super::{State, Time};

impl State {
    /// Returns the policy for an instance that sam-run ends at this moment.
    pub fn leftover_policy(&self) -> LeftoverPolicy {
        if self.rules.pid_file && (!self.first_pid.is_main() || self.is_launching()) {
            LeftoverPolicy::Terminate
        } else {
            self.rules.wrapper.leftovers
        }
    }

    /// Returns `true` if `--keep-leftovers` is still waiting for the pid file.
    pub fn needs_pid_to_keep_leftovers(&self) -> bool {
        self.leftover_policy() != self.rules.wrapper.leftovers
    }

    /// Returns the policy after an exit with `status`. The call must precede
    /// [`Event::Exited`](super::Event::Exited).
    pub fn leftover_policy_after_exit(&self, now: Time, status: ExitStatus) -> LeftoverPolicy {
        let exited_at = self.handover.map_or(now, |handover| handover.began);
        if exited_at < NEW_INSTANCE_AGE && self.is_voluntary_exit(now, status) {
            LeftoverPolicy::Terminate
        } else {
            self.leftover_policy()
        }
    }
}
