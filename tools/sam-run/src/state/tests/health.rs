//! Tests of heartbeats, and of the supervisor's warning.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{DEFAULT_INTERVAL_MS, Program};
use super::ms;
use crate::notify::message::Notification::{Extend, Ready, Stopping, Watchdog};
use crate::state::Effect::{Heartbeat, Log, Postpone, Send};
use crate::state::health::{NO_WATCHDOG, NO_WATCHDOG_SINCE_READY};
use crate::state::{Event, Hold};

#[test]
fn heartbeat_needs_both_watchdog_and_check() {
    let mut program = Program::first("--watchdog --check true");

    // WATCHDOG=1 alone has no effect. The check completes the pair.
    assert_eq!(program.notifies(0, Watchdog), []);
    assert_eq!(program.shown(), Condition::Starting);
    assert_eq!(program.passes_check(0), [Heartbeat]);
    assert_eq!(program.shown(), Condition::Running);

    // The next heartbeat needs both again, and their order does not matter.
    assert_eq!(program.passes_check(0), []);
    assert_eq!(program.notifies(0, Watchdog), [Heartbeat]);
}

#[test]
fn ready_does_not_outweigh_a_check_that_has_never_passed() {
    for arguments in [
        "--check true",
        "--check true --ready",
        "--check true --watchdog",
    ] {
        let mut program = Program::first(arguments);

        program.notifies(0, Ready);
        assert_eq!(program.shown(), Condition::Starting, "{arguments}");

        program.passes_check(100);
        assert_eq!(program.shown(), Condition::Running, "{arguments}");
    }
}

#[test]
fn warning_logs_a_hint_if_the_program_has_never_sent_watchdog() {
    let mut program = Program::first("--watchdog");

    let effects = program.handle(0, Event::Warned);
    assert_eq!(effects, [Log(NO_WATCHDOG), Send(Signal::TERM)]);

    // After one WATCHDOG=1, a warning no longer includes the hint.
    program.notifies(0, Watchdog);
    assert_eq!(program.handle(0, Event::Warned), [Send(Signal::TERM)]);
}

#[test]
fn hint_does_not_deny_a_watchdog_that_came_before_ready() {
    let mut program = Program::first("--watchdog --ready");
    program.notifies(0, Watchdog);
    program.notifies(0, Ready);

    let effects = program.handle(DEFAULT_INTERVAL_MS, Event::Warned);

    assert_eq!(effects, [Log(NO_WATCHDOG_SINCE_READY), Send(Signal::TERM)]);
}

#[test]
fn warning_sends_nothing_if_the_warn_signal_is_none() {
    let mut program = Program::first("--check true --warn-signal none");

    assert_eq!(program.handle(0, Event::Warned), []);
}

#[test]
fn warned_program_can_postpone_its_kill_but_not_cancel_it() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Watchdog);
    program.handle(DEFAULT_INTERVAL_MS, Event::Warned);

    // STOPPING=1 comes too late: the agent neither sends a heartbeat nor postpones the kill.
    let stopping_ms = DEFAULT_INTERVAL_MS + 1;
    program.notifies(stopping_ms, Stopping);
    assert_eq!(program.handle(stopping_ms, Event::Tick), []);

    // A core dump or a debugger postpones the kill, but a slow exit does not.
    let held_ms = stopping_ms + 1;
    for hold in [Hold::CoreDump, Hold::Debugger] {
        assert_eq!(program.handle(held_ms, Event::Held(Some(hold))), [Postpone]);
    }
    assert_eq!(
        program.handle(held_ms, Event::Held(Some(Hold::Exiting))),
        []
    );

    // EXTEND_TIMEOUT_USEC postpones the kill until the requested time has passed.
    let extended_ms = DEFAULT_INTERVAL_MS + 1000;
    program.notifies(extended_ms, Extend(ms(60_000)));
    assert_eq!(program.handle(extended_ms, Event::Tick), [Postpone]);
    assert!(!program.is_excused(extended_ms + 60_000));
}
