//! Tests of the decision to keep the other processes of the program.

use libsam::engine::wrapper::LeftoverPolicy::{Keep, Terminate};
use libsam::engine::wrapper::RestartRequest;

use super::fixtures::{CRASH, ONE_DAY_MS, Program, SUCCESS, TERM};
use super::ms;
use crate::state::Event;

#[test]
fn nothing_is_kept_by_default() {
    let state = Program::first("").state;

    assert_eq!(state.leftover_policy(), Terminate);
    assert_eq!(
        state.leftover_policy_after_exit(ms(ONE_DAY_MS), CRASH),
        Terminate
    );
}

#[test]
fn unrequested_exit_in_the_first_second_keeps_nothing() {
    let state = Program::first("--keep-leftovers").state;

    for status in [SUCCESS, CRASH] {
        assert_eq!(state.leftover_policy_after_exit(ms(999), status), Terminate);
        assert_eq!(state.leftover_policy_after_exit(ms(1000), status), Keep);
    }
    assert!(!state.may_have_daemonized(ms(0), SUCCESS));
}

#[test]
fn requested_exit_in_the_first_second_is_no_failed_start() {
    for request in [TERM, Event::RestartRequested(RestartRequest::Unwarned)] {
        let mut program = Program::first("--keep-leftovers");
        program.handle(1, request);

        assert_eq!(
            program.state.leftover_policy_after_exit(ms(2), SUCCESS),
            Keep
        );
    }
}

#[test]
fn wait_for_a_successor_does_not_count_towards_the_first_second() {
    for (exit_ms, expected) in [(999, Terminate), (1000, Keep)] {
        let mut program = Program::first("--keep-leftovers --pid-file x");
        program.handle(1, Event::MainNamed);
        program.handle(exit_ms, Event::Handover);

        assert_eq!(
            program.state.leftover_policy_after_exit(ms(4000), SUCCESS),
            expected
        );
    }
}

#[test]
fn nothing_is_kept_until_the_pid_file_has_named_the_daemon() {
    let mut program = Program::first("--keep-leftovers --pid-file x");
    assert_eq!(program.state.leftover_policy(), Terminate);
    assert_eq!(
        program
            .state
            .leftover_policy_after_exit(ms(ONE_DAY_MS), CRASH),
        Terminate
    );
    assert!(program.state.needs_pid_to_keep_leftovers());

    program.handle(2000, Event::Handover);
    assert_eq!(program.state.leftover_policy(), Terminate);

    program.handle(3000, Event::MainNamed);
    assert_eq!(program.state.leftover_policy(), Keep);
}

#[test]
fn stop_waits_for_a_successor_that_would_otherwise_be_kept() {
    let mut program = Program::first("--keep-leftovers --pid-file x");
    program.handle(1, Event::MainNamed);
    program.handle(2000, Event::Handover);
    program.handle(2001, TERM);

    assert!(program.state.awaits_successor(ms(4999)));
    assert!(!program.state.awaits_successor(ms(5000)));
}
