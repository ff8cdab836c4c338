//! Tests of a first process that keeps running while the pid file names no process.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{HUP, ONE_DAY_MS, Program, TERM, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{Extend, Ready, Watchdog};
use crate::state::Effect::{ExplainPidFile, Send};
use crate::state::Event;

#[test]
fn program_is_starting_until_the_file_names_one_of_its_processes() {
    for named in [Event::MainNamed, Event::OtherNamed] {
        let mut program = Program::first("--pid-file x --start-timeout 10s");
        assert_eq!(program.shown(), Condition::Starting);

        program.handle(9999, named);
        assert_eq!(program.shown(), Condition::Running);
        assert_eq!(program.tick(ONE_DAY_MS), []);
    }
}

#[test]
fn other_sign_of_a_complete_start_replaces_the_file() {
    for (option, sign) in [
        ("--check true", Event::CheckPassed { started: ms(0) }),
        ("--ready", Event::Notified(Ready)),
        ("--watchdog", Event::Notified(Watchdog)),
    ] {
        let mut program = Program::first(&format!("--pid-file x --start-timeout 10s {option}"));
        program.handle(0, sign);

        assert_eq!(program.tick(10_000), [], "{option}");
        assert_eq!(program.shown(), Condition::Running, "{option}");
    }
}

#[test]
fn without_start_timeout_a_missing_file_is_only_logged_once() {
    let mut program = Program::first("--pid-file x");
    assert_eq!(program.handle(0, HUP), [Send(Signal::HUP)]);

    assert_eq!(program.state.next_tick(ms(0)), Some(ms(90_000)));
    assert_eq!(program.tick(90_000), [ExplainPidFile]);
    assert_eq!(program.state.next_tick(ms(90_000)), None);
    assert_eq!(program.tick(ONE_DAY_MS), []);

    assert_eq!(program.shown(), Condition::Starting);
    assert_eq!(program.handle(ONE_DAY_MS, HUP), [Send(Signal::HUP)]);
}

#[test]
fn start_timeout_stops_the_first_process_and_can_be_extended() {
    for (extension_ms, deadline_ms) in [(1, 10_000), (50_000, 50_000)] {
        let mut program = Program::first("--pid-file x --start-timeout 10s");
        program.notifies(0, Extend(ms(extension_ms)));

        assert_eq!(program.tick(deadline_ms - 1), []);
        assert!(program.tick(deadline_ms).contains(&Send(Signal::TERM)));

        let kill_ms = deadline_ms + USUAL_STOP_TIMEOUT_MS;
        assert_eq!(program.tick(kill_ms - 1), []);
        assert!(program.tick(kill_ms).contains(&Send(Signal::KILL)));
    }
}

#[test]
fn start_timeout_kills_nothing_during_a_requested_stop_or_a_handover() {
    for event in [TERM, Event::Handover] {
        let mut program = Program::first("--pid-file x --start-timeout 10s");
        program.handle(9000, event);
        assert_eq!(program.tick(10_000), [], "{event:?}");
    }
}
