//! Tests of whether the program may continue in another process.

use libsam::engine::process::ExitStatus;

use super::fixtures::{ONE_DAY_MS, Program, SUCCESS, TERM};
use super::ms;
use crate::notify::message::Notification::{Ready, Watchdog};
use crate::state::{Event, may_be_daemon};
use crate::sys::procfs::Origin;

#[test]
fn program_may_daemonize_until_it_has_been_healthy_for_ten_seconds() {
    let started = ms(60_000);
    for (arguments, sign_of_health) in [
        // Many servers send READY=1 unasked.
        ("", Event::Notified(Ready)),
        ("--watchdog", Event::Notified(Watchdog)),
        ("--check true", Event::CheckPassed { started }),
    ] {
        let mut program = Program::first(arguments);
        assert!(program.state.may_have_daemonized(ms(ONE_DAY_MS), SUCCESS));

        // The first sign of health counts, not the latest.
        program.handle(60_000, sign_of_health);
        program.handle(69_000, sign_of_health);

        let state = &program.state;
        assert!(
            state.may_have_daemonized(ms(69_999), SUCCESS),
            "{arguments}"
        );
        assert!(
            !state.may_have_daemonized(ms(70_000), SUCCESS),
            "{arguments}"
        );
    }
}

#[test]
fn exit_that_is_a_failure_or_has_a_cause_leaves_no_daemon() {
    let state = Program::first("").state;
    assert!(!state.may_have_daemonized(ms(0), ExitStatus::Exited(1)));

    for cause in [TERM, Event::Warned] {
        let mut program = Program::first("--watchdog");
        program.handle(0, cause);
        assert!(
            !program.state.may_have_daemonized(ms(0), SUCCESS),
            "{cause:?}"
        );
    }
}

#[test]
fn process_that_has_called_exec_is_a_daemon_only_if_it_or_the_program_is_young() {
    for (has_execed, age_ms, exit_ms, expected) in [
        (false, 60_000, 120_000, true),
        (true, 2000, 120_000, true),
        (true, 2001, 120_000, false),
        (true, 9000, 9999, true),
        (true, 9000, 10_000, false),
    ] {
        let age = ms(age_ms);
        let origin = Origin { has_execed, age };
        assert_eq!(may_be_daemon(origin, ms(exit_ms)), expected, "{origin:?}");
    }
}
