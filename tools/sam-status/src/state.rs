//! The states that sam-status shows. Their names are a stable interface; see sam-status(8).

use libsam::engine::control_page::{Phase, View};
use libsam::engine::status_page::{Activity, Status};
use serde::{Serialize, Serializer};

/// The state of a supervised program. The table is sorted in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The supervisor has killed the instance, which has not terminated yet.
    BeingKilled,
    Warned,
    /// The supervisor has missed a deadline, so it must be stopped or frozen.
    Unwatched,
    /// This version cannot read the state from the status page.
    Unknown,
    /// The supervisor is waiting for the restart delay to pass.
    Delayed,
    /// The next instance is being created, or the program under sam-run is not ready yet.
    Starting,
    WaitingForQuorum,
    /// The instance has crashed or exited, and the kernel is still cleaning up.
    Dying,
    /// The program under sam-run is shutting down, although no stop was requested.
    Stopping,
    /// The supervisor was asked to stop, and will not restart the instance.
    ToldToEnd,
    /// A debugger is tracing the instance.
    Held,
    /// The supervisor is exiting.
    Ended,
    /// The instance has not started health checking yet.
    Registered,
    /// The instance has started health checking.
    Running,
    /// The instance has stopped health checking.
    Stopped,
    /// The instance has called `sam_finalize`.
    Finalized,
}

/// How urgently a program needs attention, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The program is failing, or its health is unknown.
    Critical,
    /// The state is a problem only if it lasts.
    Attention,
    None,
}

impl State {
    pub const ALL: [State; 16] = [
        State::BeingKilled,
        State::Warned,
        State::Unwatched,
        State::Unknown,
        State::Delayed,
        State::Starting,
        State::WaitingForQuorum,
        State::Dying,
        State::Stopping,
        State::ToldToEnd,
        State::Held,
        State::Ended,
        State::Registered,
        State::Running,
        State::Stopped,
        State::Finalized,
    ];

    /// Returns the name in the table and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            State::BeingKilled => "being killed",
            State::Warned => "warned",
            State::Unwatched => "not watched",
            State::Unknown => "unknown",
            State::Delayed => "delayed",
            State::Starting => "starting",
            State::WaitingForQuorum => "waiting for quorum",
            State::Dying => "dying",
            State::Stopping => "stopping",
            State::ToldToEnd => "told to end",
            State::Held => "held by a debugger",
            State::Ended => "ended",
            State::Registered => "registered",
            State::Running => "running",
            State::Stopped => "stopped",
            State::Finalized => "finalized",
        }
    }

    pub fn urgency(self) -> Urgency {
        match self {
            State::BeingKilled | State::Warned | State::Unwatched | State::Unknown => {
                Urgency::Critical
            }
            State::Delayed
            | State::Starting
            | State::WaitingForQuorum
            | State::Dying
            | State::Stopping
            | State::ToldToEnd
            | State::Held
            | State::Ended => Urgency::Attention,
            State::Registered | State::Running | State::Stopped | State::Finalized => Urgency::None,
        }
    }

    /// Derives the state from the supervisor's status page and the instance's control page.
    pub fn new(status: &Status<String>, view: Option<View>) -> State {
        let Some(activity) = status.activity else {
            return State::Unknown;
        };
        let state = match activity {
            Activity::Launching => State::Starting,
            Activity::Pausing => State::Delayed,
            Activity::Over => State::Ended,
            Activity::Held => State::Held,
            Activity::Warned => State::Warned,
            Activity::Ending => State::BeingKilled,
            Activity::Dying => State::Dying,
            Activity::Watched => view.map_or(State::Starting, State::from_control_page),
        };

        // A stop request replaces only a healthy state or "stopping". Every other state says more.
        let stop_was_requested = status.end_is_final == Some(true);
        if stop_was_requested && (state.urgency() == Urgency::None || state == State::Stopping) {
            return State::ToldToEnd;
        }
        state
    }

    fn from_control_page(view: View) -> State {
        match view.phase {
            Phase::Waiting => State::WaitingForQuorum,
            Phase::Finalized => State::Finalized,
            Phase::Registered | Phase::Started | Phase::Stopped if view.held => State::Held,
            Phase::Registered | Phase::Started | Phase::Stopped if view.stopping => State::Stopping,
            Phase::Registered | Phase::Started if view.starting => State::Starting,
            Phase::Registered => State::Registered,
            Phase::Started => State::Running,
            Phase::Stopped => State::Stopped,
        }
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_of_all_states_is_complete_and_in_order() {
        let positions = State::ALL.iter().map(|&state| state as usize);

        assert!(positions.eq(0..=State::Finalized as usize));
    }

    #[test]
    fn states_are_ordered_by_their_urgency() {
        assert!(State::ALL.map(State::urgency).is_sorted());
    }
}
