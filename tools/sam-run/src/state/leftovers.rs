//! Whether the other processes of the program are kept when its main process is gone.
//!
//! `--keep-leftovers` does not apply to a start that has failed or was interrupted. The daemon
//! itself may be among its leftovers, and each attempt would add a copy that nobody supervises.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{LeftoverPolicy, NEW_INSTANCE_AGE};

use super::{State, Time};

impl State {
    /// Returns the policy for an instance that sam-run ends `now`.
    pub fn leftover_policy(&self, now: Time) -> LeftoverPolicy {
        if self.awaits_first_daemon(now) {
            LeftoverPolicy::Terminate
        } else {
            self.rules.wrapper.leftovers
        }
    }

    /// Returns the policy after an exit with `status`. The call must precede
    /// [`Event::Exited`](super::Event::Exited).
    pub fn leftover_policy_after_exit(&self, now: Time, status: ExitStatus) -> LeftoverPolicy {
        let exited_at = self.handover.map_or(now, |handover| handover.began);
        if exited_at < NEW_INSTANCE_AGE && self.is_voluntary_exit(now, status) {
            LeftoverPolicy::Terminate
        } else {
            self.leftover_policy(now)
        }
    }
}
