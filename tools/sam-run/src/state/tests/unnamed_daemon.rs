//! Tests of a daemon that runs although the pid file never names it.

use super::fixtures::{ONE_DAY_MS, Program, SUCCESS, TERM};
use super::ms;
use crate::notify::message::Notification::{Ready, Stopping, Trigger, Watchdog};
use crate::state::{Effect, Event};

const PASSED: Event = Event::CheckPassed { started: ms(0) };

/// Returns a program whose first process has exited after 100 ms.
fn daemonized(arguments: &str) -> Program {
    let mut program = Program::first(&format!("--pid-file x {arguments}"));
    program.handle(100, Event::Handover);
    program
}

/// Returns the time in ms that the remaining processes get if the handover ends after `events`.
fn time_to_save(mut program: Program, events: &[Event]) -> u128 {
    for &event in events {
        program.handle(4000, event);
    }
    program.exits(4000, SUCCESS);
    (program.state.cleanup_deadline().unwrap() - ms(4000)).as_millis()
}

#[test]
fn pid_file_is_explained_once_after_ten_seconds() {
    for arguments in ["", "--ready", "--check true --check-start 1h"] {
        let mut program = daemonized(arguments);

        assert_eq!(program.tick(10_099), [], "{arguments}");
        assert_eq!(program.state.next_tick(ms(10_099)), Some(ms(10_100)));
        assert_eq!(program.tick(10_100), [Effect::ExplainPidFile]);
        assert_eq!(program.tick(80_000), [], "{arguments}");
    }
}

#[test]
fn pid_file_is_not_explained_once_it_has_named_a_daemon() {
    let mut program = daemonized("");

    program.handle(10_000, Event::MainNamed);
    assert_eq!(program.tick(20_000), []);

    program.handle(20_000, Event::Handover);
    assert_eq!(program.tick(ONE_DAY_MS), []);
}

#[test]
fn daemon_gets_thirty_seconds_or_the_stop_timeout_but_at_least_a_second() {
    for (arguments, expected_ms) in [
        ("", 30_000),
        ("--stop-timeout 1h", 3_600_000),
        ("--stop-timeout 2s", 2000),
        ("--stop-timeout 200ms", 1000),
        ("--keep-leftovers", 30_000),
    ] {
        let time_ms = time_to_save(daemonized(arguments), &[]);
        assert_eq!(time_ms, expected_ms, "{arguments}");
    }
}

#[test]
fn daemon_of_a_launcher_that_names_itself_gets_the_same_time() {
    let mut program = Program::first("--pid-file x");
    program.handle(20, Event::MainNamed);
    program.handle(100, Event::Handover);

    assert_eq!(time_to_save(program, &[]), 30_000);
}

#[test]
fn daemon_with_a_check_gets_the_time_only_after_a_pass_or_ready() {
    let program = daemonized("--check true --interval 5s");

    assert_eq!(time_to_save(program.clone(), &[]), 1000);
    assert_eq!(
        time_to_save(program.clone(), &[Event::Notified(Ready)]),
        30_000
    );
    assert_eq!(time_to_save(program, &[PASSED]), 30_000);
}

#[test]
fn daemon_gets_the_time_whatever_ready_or_watchdog_say() {
    for (option, sign) in [("--ready", Ready), ("--watchdog", Watchdog)] {
        let program = daemonized(option);

        assert_eq!(time_to_save(program.clone(), &[]), 30_000, "{option}");
        assert_eq!(time_to_save(program, &[Event::Notified(sign)]), 30_000);
    }
}

#[test]
fn daemon_gets_the_time_after_a_late_start_although_no_check_has_run() {
    for options in ["--ready", "--ready --check true"] {
        let program = daemonized(&format!("{options} --start-timeout 4s"));
        assert_eq!(time_to_save(program, &[Event::Tick]), 30_000, "{options}");
    }
}

#[test]
fn warned_daemon_gets_at_most_one_interval() {
    for (arguments, expected_ms) in [
        ("--check true --interval 20s --stop-timeout 1min", 20_000),
        ("--check true --interval 1min", 30_000),
        ("--check true --interval 20s", 20_000),
        ("--check true --interval 500ms", 1000),
        // Without a check, the reason for a warning is the loss of quorum.
        ("--quorum --interval 3s --stop-timeout 1min", 3000),
        ("--quorum --stop-timeout 1min", 1000),
    ] {
        let time_ms = time_to_save(daemonized(arguments), &[PASSED, Event::Warned]);
        assert_eq!(time_ms, expected_ms, "{arguments}");
    }
}

#[test]
fn answered_warning_does_not_shorten_the_time() {
    let program = daemonized("--check true --interval 20s --stop-timeout 1min");
    assert_eq!(time_to_save(program, &[Event::Warned, PASSED]), 60_000);
}

#[test]
fn killed_program_gets_a_second() {
    let program = daemonized("--watchdog --stop-timeout 1min");
    let events = [Watchdog, Trigger].map(Event::Notified);

    assert_eq!(time_to_save(program, &events), 1000);
}

#[test]
fn leftovers_of_a_named_main_process_get_a_second() {
    let mut program = daemonized("--stop-timeout 1min");
    program.handle(200, Event::MainNamed);

    assert_eq!(time_to_save(program.clone(), &[]), 1000);
    assert_eq!(time_to_save(program, &[Event::Handover]), 1000);
}

#[test]
fn stop_timeout_that_is_already_running_remains_a_hard_limit() {
    let mut program = daemonized("--stop-timeout 10s");
    program.notifies(1000, Stopping);
    assert_eq!(time_to_save(program, &[]), 7000);

    let program = daemonized("--stop-timeout 200ms");
    assert_eq!(time_to_save(program, &[TERM]), 200);
}
