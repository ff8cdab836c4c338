//! The shutdown that sam-restart requests.

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, RestartRequest};

use super::fixtures::*;
use super::ms;
use crate::notify::message::Notification;
use crate::state::Effect::{Continue, Send, Start, Stop};
use crate::state::Event;

const RESTART: Event = Event::RestartRequested(RestartRequest::Unwarned);
const RESTART_AFTER_WARNING: Event = Event::RestartRequested(RestartRequest::AfterWarning);

#[test]
fn starting_program_gets_its_stop_signal_and_has_no_time_limit() {
    let mut program = Program::first("--ready --watchdog --start-timeout 5s --stop-signal USR1");
    program.notifies(50, Notification::Stopping);

    let usr1 = Signal::from_number(libc::SIGUSR1).unwrap();
    assert_eq!(program.handle(100, RESTART), [Start, Send(usr1), Continue]);
    assert_eq!(program.notifies(200, Notification::Ready), []);
    assert_eq!(program.tick(ONE_DAY_MS), []);
    assert!(program.is_excused(ONE_DAY_MS));
    assert_eq!(program.shown(), Condition::Stopping);
}

#[test]
fn stop_timeout_counts_from_the_request_and_covers_leftovers() {
    let mut program = Program::first("--stop-timeout 20s");
    program.handle(1000, RESTART);

    let mut wrapper = program.clone();
    wrapper.exits(1001, SUCCESS);
    assert_eq!(wrapper.state.cleanup_deadline(), Some(ms(21_000)));

    assert_eq!(
        program.handle(9000, TERM),
        [Stop, Send(Signal::TERM), Continue]
    );
    assert_eq!(program.tick(20_999), []);
    assert!(program.tick(21_000).contains(&Send(Signal::KILL)));
}

#[test]
fn warned_program_gets_no_excuse_and_no_second_copy_of_its_signal() {
    for (arguments, expected) in [
        ("--watchdog", vec![Continue]),
        (
            "--watchdog --stop-signal INT",
            vec![Send(Signal::INT), Continue],
        ),
        (
            "--watchdog --warn-signal none",
            vec![Send(Signal::TERM), Continue],
        ),
    ] {
        let mut program = Program::first(arguments);
        program.handle(30_000, Event::Warned);

        assert_eq!(program.handle(30_001, RESTART_AFTER_WARNING), expected);
        assert!(!program.is_excused(30_001), "{arguments}");
    }
}

#[test]
fn after_a_heartbeat_the_supervisor_says_whether_the_warning_still_counts() {
    let mut program = Program::first("--watchdog --quorum");
    program.handle(100, Event::Warned);
    program.notifies(200, Notification::Watchdog);

    assert_eq!(
        program.clone().handle(300, RESTART_AFTER_WARNING),
        [Continue]
    );
    assert_eq!(program.handle(300, RESTART), [Send(Signal::TERM), Continue]);
}

#[test]
fn program_can_still_declare_itself_failed() {
    let mut program = Program::first("--watchdog");
    program.handle(100, RESTART);

    assert!(
        program
            .notifies(200, Notification::Trigger)
            .contains(&Send(Signal::KILL))
    );
}

#[test]
fn killed_leftovers_change_only_the_status_of_a_clean_restart() {
    let died_of = |signal| ExitStatus::Killed {
        signal,
        core: false,
    };
    for (events, status, expected) in [
        (vec![RESTART], SUCCESS, ExitStatus::SIGKILL),
        (vec![RESTART], died_of(Signal::TERM), ExitStatus::SIGKILL),
        (vec![RESTART], died_of(Signal::INT), ExitStatus::SIGKILL),
        (vec![RESTART], died_of(Signal::QUIT), ExitStatus::SIGKILL),
        (vec![RESTART], CRASH, CRASH),
        (vec![RESTART, TERM], SUCCESS, SUCCESS),
        (vec![Event::Exited(SUCCESS), RESTART], SUCCESS, SUCCESS),
        (vec![], SUCCESS, SUCCESS),
    ] {
        let mut program = Program::first("");
        for event in events {
            program.handle(100, event);
        }

        assert_eq!(
            program.state.status_after_killing_leftovers(status),
            expected
        );
    }
}

#[test]
fn no_exit_code_is_final() {
    for code in [0, 3] {
        let mut program = Program::first("--restart on-failure --no-restart-on 3");
        program.handle(100, RESTART);

        assert_eq!(program.exits(200, ExitStatus::Exited(code)), []);
        assert!(!program.report.precedes_restart_request);
    }
}

#[test]
fn request_after_the_exit_gives_leftovers_no_more_time() {
    let mut program = Program::first("--stop-timeout 20s");
    program.exits(100, CRASH);

    assert_eq!(program.handle(200, RESTART), []);
    assert_eq!(program.state.cleanup_deadline(), Some(ms(1100)));
    assert!(program.report.precedes_restart_request);
}

#[test]
fn request_after_ctrl_c_does_not_begin_supervision() {
    let mut program = Program::first("--ready");
    program.handle(100, Event::Delivered(Signal::INT));

    assert_eq!(program.handle(200, RESTART), []);
}

#[test]
fn sigquit_is_forwarded_and_never_counts_as_a_stop() {
    let mut program = Program::first("--check true");
    program.handle(100, QUIT);

    assert_eq!(
        program.handle(200, RESTART),
        [Send(Signal::QUIT), Continue, Send(Signal::TERM), Continue]
    );
    assert_eq!(program.handle(300, QUIT), [Send(Signal::QUIT)]);
    assert_eq!(program.notifies(400, Notification::Stopping), []);
    assert_eq!(program.exits(500, SUCCESS), []);
    assert_eq!(program.handle(600, QUIT), []);
}
