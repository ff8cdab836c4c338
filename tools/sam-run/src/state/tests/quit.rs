//! Tests of SIGQUIT, which may or may not be a request to stop.

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{CRASH, DEFAULT_INTERVAL_MS, Program, QUIT, SUCCESS, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{Stopping, Watchdog};
use crate::state::Effect::{CheckAt, Continue, ExplainHowToStop, Heartbeat, Send, Stop};
use crate::state::Event;
use crate::state::silence::{NEVER, Reason};

/// The time at which SIGQUIT arrives in the tests of the probe.
const QUIT_MS: u64 = 5000;

/// The time at which a quick probe has its result.
const PROBE_RESULT_MS: u64 = QUIT_MS + 100;

/// The time that a program has to react to SIGQUIT.
const REACTION_MS: u64 = 1000;

#[test]
fn sigquit_is_a_stop_request_if_stopping_follows_within_10_s_and_before_a_warning() {
    let mut program = Program::first("--watchdog");
    assert_eq!(program.handle(0, QUIT), [Send(Signal::QUIT), Continue]);

    // STOPPING=1 stops supervision up to 10 s after the signal, and no later.
    assert_eq!(program.clone().notifies(10_000, Stopping), [Stop]);
    assert_eq!(program.clone().notifies(10_001, Stopping), []);

    // After a warning, even a prompt STOPPING=1 leaves supervision running.
    program.handle(1, Event::Warned);
    assert_eq!(program.notifies(2, Stopping), []);
}

/// Returns a healthy program with a check. A SIGQUIT for it has arrived at [`QUIT_MS`], and the
/// agent holds that signal back until the probe has a result.
fn program_with_sigquit_awaiting_probe() -> Program {
    let mut program = Program::first("--check true");
    program.passes_check(0);
    assert_eq!(program.handle(QUIT_MS, QUIT), [CheckAt(ms(QUIT_MS))]);
    program
}

#[test]
fn sigquit_after_a_failed_probe_excuses_nothing() {
    let mut program = program_with_sigquit_awaiting_probe();

    let effects = program.handle(PROBE_RESULT_MS, Event::CheckFailed);

    assert_eq!(effects, [Send(Signal::QUIT), Continue]);
    assert_eq!(program.excuse(PROBE_RESULT_MS), None);
}

#[test]
fn sigquit_waits_one_second_for_a_slow_probe_and_then_excuses_90_s() {
    let mut program = program_with_sigquit_awaiting_probe();

    let forwarded_ms = QUIT_MS + 1000;
    assert_eq!(program.tick(forwarded_ms - 1), []);
    assert!(program.tick(forwarded_ms).contains(&Send(Signal::QUIT)));

    // The slow check began before the signal was forwarded, and says nothing about its effect.
    let started = ms(QUIT_MS);
    let passed_ms = QUIT_MS + 3000;
    program.handle(passed_ms, Event::CheckPassed { started });
    assert_eq!(
        program.excuse(passed_ms),
        Some((Reason::Quit, ms(forwarded_ms + USUAL_STOP_TIMEOUT_MS)))
    );
}

#[test]
fn sigquit_after_a_passed_probe_lets_the_program_drain_without_a_limit() {
    let mut program = program_with_sigquit_awaiting_probe();

    // The probe passes, so the signal is forwarded. Another check follows once the program has had
    // time to react.
    let next_check = CheckAt(ms(PROBE_RESULT_MS + REACTION_MS));
    let effects = program.passes_check(PROBE_RESULT_MS);
    assert_eq!(
        effects,
        [Heartbeat, Send(Signal::QUIT), Continue, next_check]
    );
    assert_eq!(
        program.excuse(PROBE_RESULT_MS),
        Some((Reason::Draining, NEVER))
    );

    // An impatient second SIGQUIT does not cut the drain short, although its probe fails.
    let one_hour_ms = 3_600_000;
    program.handle(QUIT_MS + 2000, QUIT);
    program.handle(PROBE_RESULT_MS + 2000, Event::CheckFailed);
    program.tick(one_hour_ms);
    assert!(program.is_excused(one_hour_ms));
    assert_eq!(program.shown(), Condition::Stopping);

    // The exit after the drain is final.
    assert_eq!(program.exits(one_hour_ms, SUCCESS), [Stop]);
}

#[test]
fn check_that_passes_after_sigquit_withdraws_the_excuse() {
    let mut program = program_with_sigquit_awaiting_probe();
    // This check is the probe. The agent forwards SIGQUIT, and excuses the program's silence.
    program.passes_check(PROBE_RESULT_MS);

    // The next check shows that the program keeps running, although it has had time to react.
    let next_check_ms = PROBE_RESULT_MS + REACTION_MS;
    program.passes_check(next_check_ms);

    assert_eq!(program.excuse(next_check_ms), None);
    assert_eq!(program.shown(), Condition::Running);
}

/// Returns a program that got SIGQUIT at 0 ms, and may be shutting down.
fn program_after_sigquit() -> Program {
    let mut program = Program::first("--watchdog");
    program.handle(0, QUIT);
    assert_eq!(
        program.excuse(0),
        Some((Reason::Quit, ms(USUAL_STOP_TIMEOUT_MS)))
    );

    // This heartbeat may have been sent before the program reacted, so the excuse remains.
    let heartbeat_ms = REACTION_MS / 2;
    program.notifies(heartbeat_ms, Watchdog);
    assert!(program.is_excused(heartbeat_ms + 1));
    program
}

#[test]
fn exit_after_sigquit_is_final_if_it_is_clean_or_prompt() {
    let killed_by_sigquit = ExitStatus::Killed {
        signal: Signal::QUIT,
        core: true,
    };
    for (time_ms, status, is_final) in [
        // Exit code 0 is final at any time.
        (80_000, SUCCESS, true),
        // Any other exit code is final only within 10 s.
        (10_000, ExitStatus::Exited(2), true),
        (10_001, ExitStatus::Exited(2), false),
        // Dying of SIGQUIT is final at any time, but dying of another signal never is.
        (20_000, killed_by_sigquit, true),
        (1000, CRASH, false),
    ] {
        let effects = program_after_sigquit().exits(time_ms, status);

        assert_eq!(
            effects.contains(&Stop),
            is_final,
            "{status} at {time_ms} ms"
        );
    }
}

#[test]
fn exit_after_sigquit_and_a_warning_is_a_failure() {
    let mut program = program_after_sigquit();
    let warned_ms = USUAL_STOP_TIMEOUT_MS + DEFAULT_INTERVAL_MS;
    program.handle(warned_ms, Event::Warned);

    // There is no `Stop`, so the supervisor restarts the program.
    assert_eq!(program.exits(warned_ms + 1, SUCCESS), []);

    assert!(program.report.was_silent);
    assert!(program.report.has_judged_quit);
}

#[test]
fn exit_after_sigquit_and_a_later_heartbeat_is_not_final() {
    let mut program = program_after_sigquit();

    // The program has had time to react, so this heartbeat shows that it keeps running.
    let heartbeat_ms = REACTION_MS + 500;
    program.notifies(heartbeat_ms, Watchdog);

    assert!(!program.is_excused(heartbeat_ms + 1));
    assert_eq!(
        program.exits(heartbeat_ms + 500, SUCCESS),
        [ExplainHowToStop]
    );
}

#[test]
fn sigquit_from_the_terminal_makes_the_exit_that_answers_it_final() {
    let mut program = Program::first("");
    assert_eq!(program.handle(QUIT_MS, Event::Delivered(Signal::QUIT)), []);

    assert_eq!(program.clone().notifies(QUIT_MS, Stopping), [Stop]);
    assert_eq!(program.exits(QUIT_MS, SUCCESS), [Stop]);
    assert!(program.report.has_judged_quit);
}
