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
    /// The program under sam-run is shutting down, although no stop was requested. Also a C program
    /// that has fallen silent after SIGQUIT.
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

        if status.is_under_sam_run() {
            state.of_wrapped_program(status, view)
        } else {
            state
        }
    }

    /// Converts the state of sam-run's guard, which exists before and after the program, into the
    /// state of the program.
    fn of_wrapped_program(self, status: &Status<String>, view: Option<View>) -> State {
        let has_program = view.is_some_and(|view| view.program.is_some());
        // The guard learns of a request only after the supervisor has taken it.
        let is_being_replaced = status.is_replacing_instance();

        match self {
            State::Starting | State::Registered | State::Running if is_being_replaced => {
                State::Stopping
            }
            State::Registered => State::Starting,
            State::Running if !has_program => State::Starting,
            State::Stopped => State::Stopping,
            state => state,
        }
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

    /// Returns the state of instance 4, whose status page also has `lines`.
    fn state(lines: &str, phase: Phase, program: Option<i32>) -> State {
        let page = format!("activity watched\ninstance 4\n{lines}");
        let view = View {
            phase,
            program,
            ..View::NO_INSTANCE
        };
        State::new(&Status::read(page.as_bytes()), Some(view))
    }

    #[test]
    fn guard_is_healthy_only_while_it_supervises_a_program() {
        for (phase, program, of_library, of_sam_run) in [
            (Phase::Registered, None, State::Registered, State::Starting),
            (
                Phase::Registered,
                Some(7),
                State::Registered,
                State::Starting,
            ),
            (Phase::Started, None, State::Running, State::Starting),
            (Phase::Started, Some(7), State::Running, State::Running),
            (Phase::Stopped, None, State::Stopped, State::Stopping),
            (Phase::Stopped, Some(7), State::Stopped, State::Stopping),
        ] {
            assert_eq!(state("", phase, program), of_library);

            for key in [
                "takes_restart_requests true",
                "takes_restart_requests false",
            ] {
                assert_eq!(state(key, phase, program), of_sam_run);

                let after_stop = format!("{key}\nend_is_final true");
                assert_eq!(state(&after_stop, phase, program), State::ToldToEnd);
            }
        }
    }

    #[test]
    fn only_the_instance_that_a_request_replaces_is_stopping() {
        for (lines, expected) in [
            ("requested_instance 5", State::Stopping),
            ("requested_instance 0\ninstance 2147483647", State::Stopping),
            ("requested_instance 5\nactivity warned", State::Warned),
            ("requested_instance 5\nend_is_final true", State::ToldToEnd),
            ("requested_instance 4", State::Running),
            ("requested_instance 3", State::Running),
        ] {
            let page = format!("takes_restart_requests true\n{lines}");
            assert_eq!(state(&page, Phase::Started, Some(7)), expected, "{lines}");
        }
    }

    #[test]
    fn states_are_ordered_by_their_urgency() {
        assert!(State::ALL.map(State::urgency).is_sorted());
    }
}
