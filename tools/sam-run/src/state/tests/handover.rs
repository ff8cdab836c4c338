//! Tests of the wait for the pid file.

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{CRASH, HUP, ONE_DAY_MS, Program, QUIT, SUCCESS, TERM};
use super::ms;
use crate::notify::message::Notification::{Extend, Ready, Stopping};
use crate::state::{Effect, Event};

#[track_caller]
fn assert_waits_until(program: &Program, deadline_ms: u64) {
    assert!(program.state.awaits_successor(ms(deadline_ms - 1)));
    assert!(!program.state.awaits_successor(ms(deadline_ms)));
}

#[test]
fn pid_file_replaces_the_guess_and_applies_at_any_time() {
    let mut program = Program::first("--pid-file x");
    assert!(!program.state.may_have_daemonized(ms(0), SUCCESS));

    program.notifies(0, Ready);
    assert!(program.state.may_hand_over(ms(ONE_DAY_MS), SUCCESS));
    assert!(!Program::first("").state.may_hand_over(ms(0), SUCCESS));
}

#[test]
fn failure_has_no_successor() {
    let state = Program::first("--pid-file x").state;
    for status in [ExitStatus::Exited(1), CRASH] {
        assert!(!state.may_hand_over(ms(0), status), "{status:?}");
    }
}

#[test]
fn request_to_stop_or_warning_prevents_a_handover_or_ends_it() {
    for cause in [TERM, QUIT, Event::Warned] {
        let mut program = Program::first("--pid-file x --watchdog");
        let mut waiting = program.clone();

        program.handle(0, cause);
        assert!(!program.state.may_hand_over(ms(0), SUCCESS), "{cause:?}");

        waiting.handle(0, Event::Handover);
        waiting.handle(0, cause);
        assert!(!waiting.state.awaits_successor(ms(0)), "{cause:?}");
    }
}

#[test]
fn first_handover_may_take_as_long_as_the_start() {
    for (arguments, deadline_ms) in [
        ("", 90_000),
        ("--start-timeout 5min", 300_000),
        ("--check true", 30_000),
        ("--check true --ready", 90_000),
        // No handover gets less than 3 s.
        ("--start-timeout 2s", 4000),
    ] {
        let mut program = Program::first(&format!("--pid-file x {arguments}"));
        program.handle(1000, Event::Handover);
        assert_waits_until(&program, deadline_ms);
    }
}

#[test]
fn handover_after_the_start_may_take_three_seconds() {
    let mut named = Program::first("--pid-file x");
    named.handle(0, Event::MainNamed);
    named.handle(1000, Event::Handover);
    assert_waits_until(&named, 4000);

    let mut old = Program::first("--pid-file x");
    old.handle(90_000, Event::Handover);
    assert_waits_until(&old, 93_000);
}

#[test]
fn only_the_first_handover_can_be_extended() {
    let mut program = Program::first("--pid-file x");
    program.handle(0, Event::Handover);
    program.notifies(0, Extend(ms(200_000)));
    assert_waits_until(&program, 200_000);

    program.handle(1000, Event::MainNamed);
    program.handle(2000, Event::Handover);
    program.notifies(2000, Extend(ms(200_000)));
    assert_waits_until(&program, 5000);
}

#[test]
fn missing_pid_file_is_a_failure_only_at_the_start() {
    let mut program = Program::first("--pid-file x --restart on-failure");
    let mut started = program.clone();

    program.handle(0, Event::Handover);
    assert_eq!(program.exits(90_000, SUCCESS), []);
    assert!(program.report.was_silent);

    started.handle(0, Event::MainNamed);
    started.handle(0, Event::Handover);
    assert_eq!(started.exits(3000, SUCCESS), [Effect::Stop]);
}

#[test]
fn daemon_that_exits_before_it_is_named_is_a_failed_start() {
    for events in [
        [Event::Handover, Event::OrphanExited],
        [Event::OrphanExited, Event::Handover],
    ] {
        let mut program = Program::first("--pid-file x --restart on-failure --check true");
        // The check may reach the other server that has taken the daemon's port.
        program.passes_check(0);
        for event in events {
            program.handle(100, event);
        }

        assert_eq!(program.exits(200, SUCCESS), [], "{events:?}");
        assert!(program.report.was_silent, "{events:?}");
    }
}

#[test]
fn exit_of_an_orphan_is_no_failure_once_the_start_is_over() {
    for (time_ms, event) in [
        (0, Event::MainNamed),
        (0, Event::OtherNamed),
        (0, Event::Notified(Ready)),
        (90_000, Event::Tick),
    ] {
        let mut program = Program::first("--pid-file x --restart on-failure");
        program.handle(0, Event::OrphanExited);
        program.handle(time_ms, event);
        program.handle(time_ms, Event::Handover);

        let effects = program.exits(time_ms, SUCCESS);
        assert_eq!(effects, [Effect::Stop], "{event:?}");
    }
}

#[test]
fn named_child_of_a_launcher_does_not_shorten_the_first_handover() {
    let mut program = Program::first("--pid-file x");
    program.handle(0, Event::OtherNamed);
    program.handle(1000, Event::Handover);
    assert_waits_until(&program, 90_000);
}

#[test]
fn program_is_not_shown_as_running_without_a_main_process() {
    let mut program = Program::first("--pid-file x");
    program.handle(0, Event::MainNamed);

    program.handle(0, Event::Handover);
    assert_eq!(program.shown(), Condition::Starting);

    program.handle(100, Event::MainNamed);
    assert_eq!(program.shown(), Condition::Running);
}

#[test]
fn signal_during_a_handover_reaches_the_successor() {
    // A restarted instance also holds back signals for its first second.
    for (named_ms, sent_ms) in [(500, 1000), (2000, 2000)] {
        let mut program = Program::instance(2, "--pid-file x");
        program.handle(0, Event::Handover);
        assert_eq!(program.handle(0, HUP), []);

        assert_eq!(program.tick(named_ms), []);
        let mut effects = program.handle(named_ms, Event::MainNamed);
        assert_eq!(effects.is_empty(), named_ms < sent_ms);

        effects.extend(program.tick(sent_ms));
        assert_eq!(effects, [Effect::Send(Signal::HUP)]);
    }
}

#[test]
fn successor_is_not_killed_for_the_shutdown_of_its_predecessor() {
    let mut program = Program::first("--pid-file x --stop-timeout 10s");
    program.notifies(0, Stopping);
    program.handle(1000, Event::Handover);
    program.handle(2000, Event::MainNamed);

    assert_eq!(program.tick(ONE_DAY_MS), []);
    assert_eq!(program.shown(), Condition::Running);
}

#[test]
fn successor_after_an_announced_shutdown_is_starting_until_it_passes_a_check() {
    let mut program = Program::first("--pid-file x --check true");
    program.handle(0, Event::CheckPassed { started: ms(0) });
    program.notifies(0, Stopping);
    program.handle(45_000, Event::Handover);

    program.handle(45_000, Event::MainNamed);
    assert_eq!(program.shown(), Condition::Starting);

    let started = ms(45_100);
    program.handle(45_200, Event::CheckPassed { started });
    assert_eq!(program.shown(), Condition::Running);
}

#[test]
fn file_is_read_often_at_the_beginning_and_at_the_end_of_the_start() {
    let program = Program::first("--pid-file pid --start-timeout 10s");

    for (now_ms, period_ms) in [(0, 10), (100, 25), (5000, 250), (9800, 50), (9990, 10)] {
        assert_eq!(program.state.start_poll_period(ms(now_ms)), ms(period_ms));
    }
}

#[test]
fn quick_launcher_that_names_itself_leaves_its_daemon_the_time_for_the_start() {
    for (exited_ms, deadline_ms) in [(249, 90_000), (250, 3250)] {
        let mut program = Program::first("--pid-file pid");

        program.handle(20, Event::MainNamed);
        program.handle(exited_ms, Event::Handover);

        assert_waits_until(&program, deadline_ms);
    }
}

#[test]
fn failure_of_a_named_daemon_fails_the_start_only_when_its_launcher_exits() {
    let mut program = Program::first("--pid-file pid --start-timeout 2s");
    program.handle(100, Event::OtherNamed);
    program.handle(500, Event::NamedOrphanFailed);
    assert!(program.state.has_lost_daemon(ms(500)));

    program.handle(2000, Event::Tick);

    assert_eq!(program.shown(), Condition::Running);
    assert!(!program.state.is_expected_to_exit());
}
