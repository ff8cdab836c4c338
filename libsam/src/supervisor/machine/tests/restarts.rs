//! Launching the next instance: the restart limit, forks that fail, and instance ids.

use super::fixtures::*;
use crate::settings::{RestartLimit, Settings};
use crate::shared::control_page::{Phase, View};
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::{Effect, Event};

#[test]
fn supervisor_exits_like_the_instance_when_the_restart_limit_is_reached() {
    let limit = RestartLimit {
        restarts: 2,
        window: ms(1000),
    };
    let mut machine = machine_with(Settings {
        restart_limit: Some(limit),
        ..Settings::default()
    });
    // The first restart has left the window by the time of the third.
    for now in [1100, 1500, 2100] {
        machine.crash_and_restart(now);
    }

    // The restarts at 1500 and 2100 ms are still within the window, so instance 4 is the last. The
    // first two effects of an exit log it and clean up.
    let effects = machine
        .clone()
        .step(2499, Event::Died(FAILURE), &started(2200));
    let limit_reached = log_about(4, None, LogKind::LimitReached { limit });
    assert_eq!(effects[2..], [limit_reached, Effect::Finish(FAILURE)]);

    // An exit that calls for no restart does not run into the limit.
    let stopped = view(Phase::Stopped, 2200, 2200);
    let effects = machine.step(2499, Event::Died(FAILURE), &stopped);
    assert_eq!(effects[2..], [Effect::Finish(FAILURE)]);
}

#[test]
fn failed_launch_is_retried_with_growing_pauses() {
    let errno = libc::EAGAIN;
    let mut machine = machine();
    let mut now = 1050;
    machine.step(now, Event::Died(CRASHED), &started(1001));

    // After each failure, the pause doubles, up to a second.
    for pause_ms in [10, 20, 40, 80, 160, 320, 640, 1000, 1000] {
        let effects = machine.step(now, Event::LaunchFailed(errno), &View::NO_INSTANCE);
        let pause = ms(pause_ms);
        let failed = LogKind::LaunchFailed { errno, pause };
        assert_eq!(effects, [log_about(2, None, failed)]);

        now += pause_ms;
        assert_eq!(machine.tick(now - 1, &View::NO_INSTANCE), []);
        assert_eq!(machine.tick(now, &View::NO_INSTANCE), [launch(2)]);
    }

    // A successful launch resets the pause.
    machine.report_launch(now);
    machine.step(now, Event::Died(CRASHED), &started(now));
    machine.step(now, Event::LaunchFailed(errno), &View::NO_INSTANCE);
    assert_eq!(machine.wake_at_ms(), Some(now + 10));
}

#[test]
fn supervisor_exits_like_the_last_instance_when_no_launch_is_possible() {
    let mut machine = machine();
    machine.step(1050, Event::Died(FAILURE), &started(1001));

    let effects = machine.step(1051, Event::LaunchImpossible, &View::NO_INSTANCE);

    let gave_up = log_about(2, None, LogKind::NoMoreProcesses);
    assert_eq!(effects, [gave_up, Effect::Finish(FAILURE)]);
}

#[test]
fn instance_id_wraps_to_0_after_int_max() {
    let mut machine = machine();
    machine.id = i32::MAX as u32;

    let effects = machine.step(2000, Event::Died(CRASHED), &started(1001));

    assert_eq!(actions(effects), [launch(0)]);
}
