//! Tests of the time that leftover processes get.

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::RestartRequest;

use super::fixtures::{CRASH, ONE_DAY_MS, Program, SUCCESS, TERM, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{Extend, Trigger, Watchdog};
use crate::state::Effect::{Heartbeat, Stop};
use crate::state::silence::Reason;
use crate::state::{Cleanup, Event};

fn killed_by(signal: Signal) -> ExitStatus {
    ExitStatus::Killed {
        signal,
        core: false,
    }
}

/// Lets the program exit, and returns the cleanup with its times counted from then.
fn cleanup_after(mut program: Program, exit_ms: u64, status: ExitStatus) -> Cleanup {
    program.exits(exit_ms, status);
    let cleanup = program.state.cleanup().unwrap();
    Cleanup {
        until: cleanup.until - ms(exit_ms),
        until_if_dead: cleanup.until_if_dead - ms(exit_ms),
        ..cleanup
    }
}

/// Returns a program that was healthy at first, and is warned after 100 s.
fn warned(arguments: &str) -> Program {
    let mut program = Program::first(arguments);
    program.notifies(0, Watchdog);
    program.handle(100_000, Event::Warned);
    program
}

#[test]
fn leftovers_of_a_terminated_main_process_get_thirty_seconds_or_one_interval() {
    for (arguments, time_ms) in [
        ("", 30_000),
        ("--interval 5s", 30_000),
        ("--check true --interval 1min", 30_000),
        ("--check true --interval 5s", 5000),
        ("--watchdog --interval 5s", 5000),
        ("--watchdog --interval 100ms", 1000),
        ("--watchdog --interval 5s --stop-timeout 1h", 3_600_000),
        ("--stop-timeout 100ms", 1000),
    ] {
        for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
            let cleanup = cleanup_after(Program::first(arguments), 0, killed_by(signal));

            assert_eq!(cleanup.until, ms(time_ms), "{arguments}, {signal}");
            assert!(cleanup.follows_stop_timeout, "{arguments}, {signal}");
        }
    }
}

#[test]
fn leftovers_of_any_other_exit_get_one_second_whatever_the_stop_timeout() {
    let killed = killed_by(Signal::KILL);
    for status in [SUCCESS, ExitStatus::Exited(143), CRASH, killed] {
        let cleanup = cleanup_after(Program::first("--stop-timeout 1h"), 0, status);

        assert_eq!(cleanup.until, ms(1000), "{status}");
        assert!(!cleanup.follows_stop_timeout, "{status}");
    }
}

#[test]
fn leftovers_of_a_program_that_dies_of_its_hang_signal_get_one_second() {
    let mut program = Program::first("--watchdog --hang-signal TERM --stop-timeout 1h");
    program.notifies(0, Trigger);

    let cleanup = cleanup_after(program, 0, killed_by(Signal::TERM));

    assert_eq!(cleanup.until, ms(1000));
}

#[test]
fn leftovers_of_a_warned_program_do_not_outlast_the_announced_kill() {
    for (arguments, delay_ms, time_ms, follows_stop_timeout) in [
        ("--watchdog -i 1min", 2000, 30_000, true),
        ("--watchdog -i 1min --stop-timeout 45s", 2000, 45_000, true),
        ("--watchdog -i 1min --stop-timeout 1h", 2000, 58_000, false),
        ("--watchdog -i 20s", 2000, 18_000, false),
        ("--watchdog -i 20s --warn-signal INT", 2000, 18_000, false),
        ("--watchdog -i 20s --warn-signal none", 2000, 18_000, false),
        ("--watchdog -i 20s", 19_999, 1000, false),
        // Without a watchdog, the reason for a warning is the loss of quorum.
        ("--quorum -i 20s", 2000, 18_000, false),
        ("--quorum", 500, 1000, false),
    ] {
        for status in [SUCCESS, CRASH, killed_by(Signal::TERM)] {
            let cleanup = cleanup_after(warned(arguments), 100_000 + delay_ms, status);

            assert_eq!(cleanup.until, ms(time_ms), "{arguments}, {status}");
            assert_eq!(cleanup.follows_stop_timeout, follows_stop_timeout);
        }
    }
}

#[test]
fn answered_warning_gives_leftovers_no_time() {
    let mut program = warned("--watchdog");
    program.notifies(100_001, Watchdog);

    assert_eq!(cleanup_after(program, 100_002, CRASH).until, ms(1000));
}

#[test]
fn loss_of_quorum_that_the_program_has_survived_does_not_change_the_time() {
    for (status, time_ms) in [(killed_by(Signal::HUP), 30_000), (CRASH, 1000)] {
        let cleanup = cleanup_after(warned("--quorum -i 20s"), ONE_DAY_MS, status);
        assert_eq!(cleanup.until, ms(time_ms), "{status}");
    }
}

#[test]
fn dead_leftovers_are_awaited_only_briefly() {
    let terminated = killed_by(Signal::TERM);
    let unrequested = cleanup_after(Program::first("--stop-timeout 1h"), 0, terminated);
    assert_eq!(unrequested.until_if_dead, ms(1000));

    for (arguments, time_ms) in [("", 5000), ("--stop-timeout 20s", 20_000)] {
        let mut program = Program::first(arguments);
        program.handle(0, TERM);

        let requested = cleanup_after(program, 0, terminated);

        assert_eq!(requested.until_if_dead, ms(time_ms), "{arguments}");
    }
}

#[test]
fn leftovers_of_a_crash_get_one_second_which_does_not_count_as_silence() {
    let mut program = Program::first("--watchdog -i 100ms");

    let exit_ms = 1000;
    program.exits(exit_ms, CRASH);

    // The agent sends substitute heartbeats during the cleanup.
    assert_eq!(
        program.excuse(exit_ms),
        Some((Reason::Cleanup, ms(exit_ms + 1000)))
    );
    assert_eq!(program.handle(exit_ms, Event::Tick), [Heartbeat]);

    // A stop request during the cleanup still prevents the restart.
    assert_eq!(program.handle(exit_ms + 1, TERM), [Stop]);
}

#[test]
fn leftovers_of_a_requested_stop_or_restart_get_ninety_seconds() {
    for request in [TERM, Event::RestartRequested(RestartRequest::Unwarned)] {
        let mut program = Program::first("--watchdog -i 1s");
        program.handle(0, request);

        let cleanup = cleanup_after(program, 1000, SUCCESS);

        assert_eq!(cleanup.until, ms(USUAL_STOP_TIMEOUT_MS), "{request:?}");
        assert!(cleanup.follows_stop_timeout, "{request:?}");
    }
}

#[test]
fn leftovers_of_a_requested_stop_get_the_rest_of_the_stop_timeout() {
    for timeout_ms in [2000, 30_000] {
        let mut program = Program::first(&format!("--stop-timeout {timeout_ms}ms"));
        program.handle(0, TERM);
        program.exits(1000, SUCCESS);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(timeout_ms)));

        // The timeout is a hard limit.
        program.notifies(1001, Extend(ms(60_000)));
        assert_eq!(program.state.cleanup_deadline(), Some(ms(timeout_ms)));
    }
}

#[test]
fn stop_request_just_after_the_exit_gives_leftovers_the_time_for_a_stop() {
    for (arguments, time_ms) in [("", USUAL_STOP_TIMEOUT_MS), ("--stop-timeout 30s", 30_000)] {
        let mut program = Program::first(arguments);
        program.exits(0, CRASH);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(1000)));

        program.handle(10, TERM);

        assert_eq!(program.state.cleanup_deadline(), Some(ms(10 + time_ms)));
    }
}

#[test]
fn extension_before_or_after_the_exit_postpones_the_kill_of_leftovers() {
    let mut program = Program::first("");
    program.handle(0, TERM);

    program.notifies(0, Extend(ms(200_000)));
    program.exits(1000, SUCCESS);
    assert_eq!(program.state.cleanup_deadline(), Some(ms(200_000)));

    program.notifies(190_000, Extend(ms(200_000)));
    assert_eq!(program.state.cleanup_deadline(), Some(ms(390_000)));
}

#[test]
fn only_a_late_sigterm_postpones_the_kill_of_leftovers() {
    for (sigterm_ms, kill_ms) in [(550, 1000), (990, 1390), (3000, 3400)] {
        let mut program = Program::first("--watchdog");
        program.exits(0, CRASH);

        program.state.allow_time_after_sigterm(ms(sigterm_ms));

        assert_eq!(program.state.cleanup_deadline(), Some(ms(kill_ms)));
        assert!(program.is_excused(kill_ms - 1));
    }
}

#[test]
fn late_sigterm_does_not_extend_the_stop_timeout() {
    let mut program = Program::first("--stop-timeout 2s");
    program.handle(0, TERM);
    program.exits(0, SUCCESS);

    program.state.allow_time_after_sigterm(ms(1900));

    assert_eq!(program.state.cleanup_deadline(), Some(ms(2000)));
}

#[test]
fn extension_for_a_job_does_not_delay_the_restart_after_a_crash() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Extend(ms(600_000)));

    program.exits(1000, CRASH);

    assert_eq!(program.state.cleanup_deadline(), Some(ms(2000)));
}

#[test]
fn stragglers_are_due_five_seconds_after_the_others_unless_there_is_a_stop_timeout() {
    for (arguments, is_due) in [("", true), ("--stop-timeout 1h", false)] {
        let mut program = Program::first(arguments);
        program.handle(0, TERM);
        program.exits(0, SUCCESS);

        assert!(!program.state.are_stragglers_due(ms(6999), ms(2000)));
        assert_eq!(program.state.are_stragglers_due(ms(7000), ms(2000)), is_due);
    }
}

#[test]
fn time_for_stragglers_begins_no_earlier_than_the_end_of_an_extension() {
    for (gone_ms, due_ms) in [(1000, 25_000), (30_000, 35_000)] {
        let mut program = Program::first("");
        program.handle(0, TERM);
        program.exits(0, SUCCESS);
        program.notifies(0, Extend(ms(20_000)));

        let is_due = |time_ms| program.state.are_stragglers_due(ms(time_ms), ms(gone_ms));
        assert!(!is_due(due_ms - 1), "{gone_ms}");
        assert!(is_due(due_ms), "{gone_ms}");
    }
}

#[test]
fn extension_after_an_unrequested_exit_replaces_the_default_time_while_it_lasts() {
    let mut program = Program::first("");
    program.exits(0, killed_by(Signal::HUP));
    assert!(program.state.has_default_cleanup_time(ms(1000)));

    program.notifies(1000, Extend(ms(10_000)));

    assert!(!program.state.has_default_cleanup_time(ms(10_999)));
    assert!(program.state.has_default_cleanup_time(ms(11_000)));
}
