//! Tests of the deadlines that the agent enforces itself.

use std::time::Duration;

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{CRASH, ONE_DAY_MS, Program, TERM};
use super::ms;
use crate::notify::message::Notification::{Extend, Interval, Stopping, Watchdog};
use crate::state::Effect::{Continue, Log, Send};
use crate::state::Event;

#[test]
fn start_that_takes_too_long_gets_the_hang_signal_and_then_sigkill() {
    let mut program = Program::first("--ready --start-timeout 10s --hang-signal ABRT");

    // Shortly before the start timeout, the program asks for another 50 s.
    assert_eq!(program.tick(9000), []);
    program.notifies(9000, Extend(ms(50_000)));
    let deadline_ms = 9000 + 50_000;

    // The hang signal is sent at the extended deadline.
    assert_eq!(program.tick(deadline_ms - 1), []);
    let reason = Log("program did not send READY=1 in time");
    assert_eq!(
        program.tick(deadline_ms),
        [reason, Send(Signal::ABRT), Continue]
    );

    // SIGKILL follows after the default SAM_HANG_GRACE of 10 s, and is not repeated.
    let sigkill_ms = deadline_ms + 10_000;
    assert_eq!(program.tick(sigkill_ms - 1), []);
    assert_eq!(program.tick(sigkill_ms), [Send(Signal::KILL)]);
    assert_eq!(program.tick(sigkill_ms + 30_000), []);
}

#[test]
fn extension_never_shortens_the_start_timeout() {
    let mut program = Program::first("--ready --start-timeout 10s");
    program.notifies(1, Extend(ms(1)));
    program.notifies(1, Extend(Duration::MAX)); // overflows, and is ignored

    // The agent still acts at exactly 10 s.
    assert_eq!(program.tick(9999), []);
    assert_ne!(program.tick(10_000), []);
}

#[test]
fn short_watchdog_usec_does_not_apply_to_the_check() {
    let mut program = Program::first("--watchdog --check true --interval 30s");
    program.passes_check(0);
    program.notifies(0, Interval(ms(500)));

    program.notifies(400, Watchdog);

    // The program is not killed within 500 ms of its WATCHDOG=1, although its check is older.
    assert_eq!(program.tick(400 + 499), []);
}

#[test]
fn stopping_has_no_limit_without_watchdog_and_check() {
    let mut program = Program::first("");
    program.notifies(0, Stopping);
    // An extension does not create a deadline where there is none.
    program.notifies(0, Extend(ms(1000)));

    assert_eq!(program.state.next_tick(ms(0)), None);
    assert_eq!(program.tick(ONE_DAY_MS), []);
    assert_eq!(program.shown(), Condition::Stopping);
}

#[test]
fn explicit_start_timeout_limits_stopping() {
    // One limit is shorter than the 90 s that STOPPING=1 normally excuses, and one is longer.
    for limit_ms in [10_000, 600_000] {
        let mut program = Program::first(&format!("--watchdog --start-timeout {limit_ms}ms"));
        assert_eq!(program.notifies(0, Stopping), []);

        assert!(program.is_excused(limit_ms - 1));
        assert_eq!(program.tick(limit_ms - 1), []);
        assert!(program.tick(limit_ms).contains(&Send(Signal::KILL)));
    }
}

#[test]
fn extension_moves_the_limit_that_start_timeout_sets_for_stopping() {
    let mut program = Program::first("--start-timeout 10s");
    program.notifies(0, Stopping);
    program.notifies(9000, Extend(ms(50_000)));
    // A shorter extension does not take that time away again.
    program.notifies(9000, Extend(ms(1)));

    assert_eq!(program.tick(58_999), []);
    assert!(program.tick(59_000).contains(&Send(Signal::KILL)));
}

#[test]
fn stop_timeout_limits_every_stop_and_cannot_be_extended() {
    for beginning in [
        TERM,
        Event::Delivered(Signal::INT),
        Event::Notified(Stopping),
    ] {
        let mut program = Program::first("--stop-timeout 10s --hang-signal ABRT");
        program.handle(0, beginning);

        // Neither an extension nor a later SIGTERM moves the deadline.
        program.notifies(1000, Extend(ms(60_000)));
        program.handle(2000, TERM);

        // At the deadline, the agent skips the hang signal and sends SIGKILL.
        assert_eq!(program.tick(9999), []);
        assert!(
            program.tick(10_000).contains(&Send(Signal::KILL)),
            "{beginning:?}"
        );

        // Leftover processes get no time beyond the deadline either.
        program.exits(10_001, CRASH);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(10_000)));
    }
}
