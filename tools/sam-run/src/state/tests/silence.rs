//! Tests of the time for which a start or a slow check excuses the program's silence.

use super::fixtures::Program;
use super::ms;
use crate::notify::message::Notification::{Ready, Watchdog};
use crate::state::Effect::Heartbeat;
use crate::state::silence::Reason;

#[test]
fn later_instance_is_excused_until_it_is_ready() {
    let mut program = Program::instance(2, "--ready --watchdog");
    assert!(program.is_excused(0));

    // A later instance is supervised from its start, so READY=1 only begins a new interval.
    assert_eq!(program.notifies(0, Ready), [Heartbeat]);
    assert!(!program.is_excused(0));
}

#[test]
fn check_may_fail_after_a_start_until_it_has_passed_once() {
    let mut program = Program::first("--check true --check-start 20s");
    assert_eq!(program.excuse(0), Some((Reason::FirstCheck, ms(20_000))));
    assert!(!program.is_excused(20_000));

    // A check that passes within the 20 s withdraws the excuse early.
    program.passes_check(5000);
    assert!(!program.is_excused(5001));
}

#[test]
fn long_check_timeout_extends_the_time_for_the_first_check() {
    let program = Program::first("-i 2s --check true --check-timeout 5min");

    // The default of --check-start alone would have expired after 30 s.
    let check_timeout_ms = 5 * 60_000;
    assert!(program.is_excused(check_timeout_ms));
}

#[test]
fn allowed_silence_covers_the_period_and_the_timeout_of_the_check() {
    // Two passing checks can be one period plus one timeout apart. The defaults are 2 s and 3 s
    // here. If the sum exceeds the interval of 6 s, the agent excuses it, except for the three
    // quarters of an interval that the supervisor is sure to allow afterwards.
    let left_to_supervisor_ms = 6000 * 3 / 4;
    for (arguments, excused_ms) in [
        ("-i 6s --check true", 0),
        ("-i 6s --check true --check-every 1s --check-timeout 2s", 0),
        (
            "-i 6s --check true --check-every 6s",
            6000 + 3000 - left_to_supervisor_ms,
        ),
        (
            "-i 6s --check true --check-timeout 60s",
            2000 + 60_000 - left_to_supervisor_ms,
        ),
        (
            "-i 6s --check true --check-every 1h --check-timeout 1s --watchdog",
            3_600_000 + 1000 - left_to_supervisor_ms,
        ),
    ] {
        let mut program = Program::first(arguments);
        program.notifies(0, Watchdog);
        assert!(program.passes_check(0).contains(&Heartbeat));

        assert!(!program.is_excused(excused_ms), "{arguments}");
        if excused_ms > 0 {
            assert!(program.is_excused(excused_ms - 1), "{arguments}");
        }
    }
}
