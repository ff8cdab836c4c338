//! Tests of READY=1, STOPPING=1, WATCHDOG_USEC and EXTEND_TIMEOUT_USEC.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::Condition;

use super::fixtures::{DEFAULT_INTERVAL_MS, ONE_DAY_MS, Program, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{
    Extend, Interval, Ready, Stopping, Watchdog, WatchdogOff,
};
use crate::state::Effect::{CheckAt, Heartbeat, Send, Start};
use crate::state::Event;
use crate::state::silence::Reason;

#[test]
fn supervision_of_first_instance_begins_with_ready() {
    let mut program = Program::first("--ready --watchdog");

    // Before READY=1 the supervisor expects no heartbeats, so the agent sends none.
    assert!(!program.is_excused(0));
    assert_eq!(program.notifies(0, Watchdog), []);

    assert_eq!(program.notifies(0, Ready), [Start]);
    assert_eq!(program.shown(), Condition::Running);
    assert_eq!(program.notifies(0, Watchdog), [Heartbeat]);

    // Nothing is killed when the default start timeout of 90 s has passed.
    assert_eq!(program.tick(100_000), []);
}

#[test]
fn watchdog_usec_changes_the_interval_at_once_and_is_a_heartbeat() {
    let mut program = Program::first("--watchdog --interval 2s");

    // The program asks for a longer interval. The excuse expires 1.5 s early, because the
    // supervisor allows 2 s after the last substitute heartbeat, which is at most 0.5 s old then.
    assert_eq!(program.notifies(1000, Interval(ms(20_000))), [Heartbeat]);
    let excused_until = ms(1000 + 20_000 - 1500);
    assert_eq!(
        program.excuse(1000),
        Some((Reason::LongInterval, excused_until))
    );

    // The program asks for a shorter interval than the supervisor's, which the agent enforces.
    program.notifies(19_000, Interval(ms(500)));
    let deadline_ms = 19_000 + 500;
    assert!(!program.is_excused(19_000));
    assert_eq!(program.tick(deadline_ms - 1), []);
    assert!(program.tick(deadline_ms).contains(&Send(Signal::KILL)));
}

#[test]
fn stopping_excuses_silence_for_90_s_and_is_then_warned_with_the_stop_signal() {
    let mut program = Program::first("--watchdog --check true --stop-signal INT");
    program.notifies(1000, Stopping);

    // Signs of health during the shutdown neither cancel nor prolong the excuse.
    program.notifies(2000, Watchdog);
    program.passes_check(2000);
    assert_eq!(
        program.excuse(2000),
        Some((Reason::Stopping, ms(1000 + USUAL_STOP_TIMEOUT_MS)))
    );
    assert_eq!(program.shown(), Condition::Stopping);
    assert!(program.state.wants_checks());

    // The supervisor warns the program after the excuse has expired.
    let effects = program.handle(USUAL_STOP_TIMEOUT_MS + DEFAULT_INTERVAL_MS, Event::Warned);
    assert_eq!(effects, [Send(Signal::INT)]);
}

#[test]
fn stopping_is_excused_once_per_sign_of_health() {
    let mut program = Program::first("--watchdog");

    // A second STOPPING=1 does not renew the excuse of the first.
    program.notifies(0, Stopping);
    program.notifies(80_000, Stopping);
    assert!(!program.is_excused(USUAL_STOP_TIMEOUT_MS));

    // READY=1 is not a sign of health, so the next STOPPING=1 excuses nothing.
    program.notifies(81_000, Ready);
    program.notifies(82_000, Stopping);
    assert!(!program.is_excused(82_000));

    // WATCHDOG=1 is a sign of health, so the next STOPPING=1 gets a full excuse.
    program.notifies(83_000, Watchdog);
    program.notifies(84_000, Stopping);
    assert_eq!(
        program.excuse(84_000),
        Some((Reason::Stopping, ms(84_000 + USUAL_STOP_TIMEOUT_MS)))
    );
}

#[test]
fn ready_after_stopping_brings_the_normal_rules_back() {
    let mut program = Program::first("--check true --start-timeout 10s");
    program.passes_check(0);
    program.notifies(1000, Stopping);

    // READY=1 starts a check at once.
    assert_eq!(program.notifies(2000, Ready), [CheckAt(ms(2000))]);

    assert_eq!(program.excuse(2000), None);
    assert_eq!(program.shown(), Condition::Running);

    // The program is not killed when --start-timeout has passed since STOPPING=1.
    assert_eq!(program.tick(1000 + 10_000), []);
}

#[test]
fn watchdog_usec_of_zero_turns_the_watchdog_off_until_the_next_watchdog_usec() {
    let mut program = Program::first("--watchdog");
    program.handle(0, Event::Warned);

    // The message is a heartbeat, so it cancels the warning.
    assert_eq!(program.notifies(0, WatchdogOff), [Heartbeat]);
    program.tick(ONE_DAY_MS);
    assert!(program.is_excused(ONE_DAY_MS));
    assert_eq!(program.shown(), Condition::Running);

    program.notifies(ONE_DAY_MS, Interval(ms(DEFAULT_INTERVAL_MS)));
    assert!(!program.is_excused(ONE_DAY_MS));
}

#[test]
fn watchdog_usec_of_zero_leaves_the_check_in_force() {
    let mut program = Program::first("--watchdog --check true");
    program.notifies(0, WatchdogOff);

    assert_eq!(program.passes_check(1000), [Heartbeat]);
    assert_eq!(program.passes_check(2000), [Heartbeat]);
    assert!(!program.is_excused(2000));
}

#[test]
fn extension_postpones_the_next_heartbeat_whatever_its_source() {
    for arguments in ["--watchdog", "--check true", "--watchdog --check true"] {
        let mut program = Program::first(&format!("-i 4s {arguments}"));
        program.notifies(0, Watchdog);
        program.passes_check(0);

        // The heartbeat is sent at once, because the supervisor is about to warn the program.
        assert_eq!(program.notifies(3900, Extend(ms(60_000))), [Heartbeat]);

        // The supervisor allows at least 3 s after the excuse.
        let excused_until = ms(3900 + 60_000 - 3000);
        assert_eq!(
            program.excuse(5000),
            Some((Reason::LongInterval, excused_until))
        );
        program.tick(60_000);
        assert_eq!(program.shown(), Condition::Running);
    }
}

#[test]
fn extension_postpones_a_short_watchdog_usec_until_the_next_watchdog() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Interval(ms(500)));
    program.notifies(0, Extend(ms(60_000)));
    assert_eq!(program.tick(50_000), []);

    program.notifies(50_000, Watchdog);

    assert!(program.tick(50_500).contains(&Send(Signal::KILL)));
}

#[test]
fn check_does_not_end_the_extension_of_a_running_program() {
    let mut program = Program::first("-i 4s --watchdog --check true");
    program.passes_check(0);
    program.notifies(0, Extend(ms(60_000)));

    program.passes_check(1);
    program.notifies(1, Watchdog);

    assert!(program.is_excused(50_000));
}

#[test]
fn extension_of_the_start_ends_when_the_start_is_complete() {
    let started = ms(50_000);
    for completion in [Event::CheckPassed { started }, Event::Notified(Ready)] {
        let mut program = Program::first("-i 4s --check true");
        program.notifies(0, Extend(ms(600_000)));
        // --check-start has expired by now.
        program.tick(50_000);
        assert!(program.is_excused(50_000));
        assert_eq!(program.shown(), Condition::Starting);

        program.handle(50_000, completion);

        assert!(!program.is_excused(51_000), "{completion:?}");
    }
}
