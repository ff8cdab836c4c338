//! The stages through which the agent passes once the main process has exited.

use std::time::Duration;

use super::leftovers::Leftovers;
use crate::state::Time;

/// How often the agent looks for a leftover process that has turned into a daemon.
const DAEMONIZE_POLL: Duration = Duration::from_millis(5);

/// How often the pid file is read during a handover.
pub const HANDOVER_POLL: Duration = Duration::from_millis(50);

/// The agent's progress towards its own exit.
#[derive(Debug)]
pub enum Stage {
    Running,
    /// The main process has exited with 0, and may continue in another process of this name.
    Daemonizing {
        name: String,
        exited_at: Time,
    },
    /// The main process has exited with 0, and the pid file may name its successor.
    Handover,
    /// The program has exited, and the processes that it left behind are being terminated.
    CleaningUp(Leftovers),
}

impl Stage {
    /// Returns the time at which to call `Agent::advance_exit`.
    pub fn due(&self, now: Time) -> Option<Time> {
        match self {
            Stage::Running => None,
            Stage::Daemonizing { .. } => Some(now + DAEMONIZE_POLL),
            Stage::Handover => Some(now + HANDOVER_POLL),
            Stage::CleaningUp(leftovers) => Some(leftovers.due(now)),
        }
    }
}
