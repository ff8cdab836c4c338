//! Tests of the shutdown after a start timeout.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, Lapse, RestartRequest};

use super::fixtures::{CRASH, ONE_DAY_MS, Program, QUIT, SUCCESS, TERM, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{Extend, Ready};
use crate::state::Effect::{Continue, ExplainLateStart, Log, Send, ShowLateStart, Start, Stop};
use crate::state::Event;

const TIMEOUT_MS: u64 = 10_000;
const KILL_MS: u64 = TIMEOUT_MS + USUAL_STOP_TIMEOUT_MS;

/// Returns a restarted program whose start has just timed out.
fn timed_out(arguments: &str) -> Program {
    let mut program = Program::instance(2, &format!("--ready --start-timeout 10s {arguments}"));
    program.tick(TIMEOUT_MS);
    program
}

#[test]
fn program_gets_the_stop_signal_and_sigkill_only_after_the_time_for_a_stop() {
    for (arguments, signal, time_ms) in [
        ("", Signal::TERM, USUAL_STOP_TIMEOUT_MS),
        (
            "--stop-signal INT --stop-timeout 1h",
            Signal::INT,
            3_600_000,
        ),
        ("--stop-timeout 200ms", Signal::TERM, 200),
    ] {
        let mut program = Program::first(&format!("--ready --start-timeout 10s {arguments}"));
        let kill_ms = TIMEOUT_MS + time_ms;

        assert_eq!(
            program.tick(TIMEOUT_MS),
            [
                ShowLateStart(Some(ms(kill_ms))),
                Log("program did not send READY=1 in time"),
                ExplainLateStart(ms(time_ms)),
                Send(signal),
                Continue
            ]
        );
        assert_eq!(program.shown(), Condition::Stopping);

        assert_eq!(program.tick(kill_ms - 1), []);
        assert_eq!(program.state.next_tick(ms(kill_ms - 1)), Some(ms(kill_ms)));
        let line = Log("program did not exit in time after its start timeout, sending SIGKILL");
        assert_eq!(program.tick(kill_ms), [line, Send(Signal::KILL)]);
        assert_eq!(program.tick(ONE_DAY_MS), []);
    }
}

#[test]
fn silence_is_excused_until_the_kill_but_not_after_a_hang_signal() {
    let program = timed_out("--watchdog -i 1s");
    assert!(program.is_excused(KILL_MS - 1));
    assert!(!program.is_excused(KILL_MS));

    let program = timed_out("--watchdog -i 1s --hang-signal TERM");
    assert!(!program.is_excused(TIMEOUT_MS));
}

#[test]
fn late_ready_neither_saves_the_program_nor_is_relayed() {
    let mut program = timed_out("");

    assert_eq!(program.notifies(TIMEOUT_MS, Ready), []);
    assert!(program.state.is_too_late_for_ready());

    program.exits(TIMEOUT_MS, SUCCESS);
    assert!(program.state.is_too_late_for_ready());
    assert_eq!(program.report.lapse, Some(Lapse::StartTimeout));
}

#[test]
fn leftovers_get_the_rest_of_the_time_but_at_least_a_second() {
    for (arguments, exit_ms, deadline_ms) in [
        ("", 11_000, KILL_MS),
        ("", KILL_MS - 1, KILL_MS + 999),
        ("--stop-timeout 20s", 11_000, 30_000),
        ("--hang-signal TERM", 11_000, 12_000),
    ] {
        let mut program = timed_out(arguments);

        program.exits(exit_ms, SUCCESS);

        assert_eq!(program.state.cleanup_deadline(), Some(ms(deadline_ms)));
    }
}

#[test]
fn extension_postpones_the_kill_unless_there_is_a_stop_timeout() {
    let mut program = timed_out("");
    assert_eq!(program.notifies(20_000, Extend(ms(1))), []);
    let effects = program.notifies(20_000, Extend(ms(200_000)));
    assert_eq!(effects, [ShowLateStart(Some(ms(220_000)))]);
    assert_eq!(program.tick(219_999), []);
    assert!(program.tick(220_000).contains(&Send(Signal::KILL)));

    let mut program = timed_out("--stop-timeout 20s");
    assert_eq!(program.notifies(20_000, Extend(ms(200_000))), []);
    assert!(program.tick(30_000).contains(&Send(Signal::KILL)));
}

#[test]
fn extension_replaces_the_default_time_of_the_leftovers_while_it_lasts() {
    let mut program = timed_out("");
    program.notifies(20_000, Extend(ms(10_000)));

    program.exits(21_000, SUCCESS);

    assert!(!program.state.has_default_cleanup_time(ms(29_999)));
    assert!(program.state.has_default_cleanup_time(ms(30_000)));
}

#[test]
fn exit_that_answers_a_sigquit_during_the_shutdown_is_final() {
    for (status, is_final) in [(SUCCESS, true), (CRASH, false)] {
        let mut program = timed_out("--check true");
        assert_eq!(program.handle(11_000, QUIT), [Send(Signal::QUIT), Continue]);

        let effects = program.exits(12_000, status);

        assert_eq!(effects.contains(&Stop), is_final, "{status}");
    }
}

#[test]
fn thread_dump_before_the_timeout_does_not_prevent_the_restart() {
    let mut program = Program::instance(2, "--ready --start-timeout 10s");
    program.handle(TIMEOUT_MS - 1, QUIT);
    program.tick(TIMEOUT_MS);

    assert_eq!(program.exits(TIMEOUT_MS, SUCCESS), [ShowLateStart(None)]);
}

#[test]
fn only_a_repeated_request_to_stop_sends_the_stop_signal_again() {
    let mut program = timed_out("");

    assert!(matches!(
        program.handle(11_000, TERM)[..],
        [Stop, Log(_), Continue]
    ));
    assert_eq!(program.handle(12_000, TERM), [Send(Signal::TERM), Continue]);
}

#[test]
fn request_to_stop_or_restart_does_not_move_the_kill() {
    let restart = Event::RestartRequested(RestartRequest::Unwarned);
    for (request, effects) in [
        (
            Event::Signal(Signal::INT),
            &[Stop, Send(Signal::INT), Continue][..],
        ),
        (restart, &[Start]),
    ] {
        let mut program = Program::first("--ready --start-timeout 10s");
        program.tick(TIMEOUT_MS);

        assert_eq!(program.handle(11_000, request), effects);

        assert_eq!(program.tick(KILL_MS - 1), []);
        assert!(program.tick(KILL_MS).contains(&Send(Signal::KILL)));
    }
}
