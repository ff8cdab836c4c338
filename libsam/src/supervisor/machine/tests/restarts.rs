//! When the next instance is launched: crash loops, the restart delay, the restart limit, and forks
//! that fail.

use super::fixtures::*;
use crate::settings::{RestartDelay, RestartLimit, Settings};
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::supervisor::machine::{Effect, Event};

/// Runs twelve instances that each exit with `status` after 150 ms. Returns `true` if any of their
/// restarts is delayed.
fn quick_exits_are_delayed(status: ExitStatus, is_silent: bool) -> bool {
    let mut machine = machine();
    for born in (1000..).step_by(150).take(12) {
        if is_silent {
            machine.tick(born + 100, &started(born));
        }
        machine.report_exit(born + 150, status, &started(born));
        if machine.activity().0 == Activity::Pausing {
            return true;
        }
        machine.report_launch(born + 150);
    }
    false
}

#[test]
fn crash_loop_is_delayed_unless_each_instance_succeeds() {
    for (status, is_silent, is_delayed) in [
        (CRASHED, false, true),
        (SUCCESS, false, false),
        (SUCCESS, true, true),
    ] {
        let result = quick_exits_are_delayed(status, is_silent);
        assert_eq!(result, is_delayed, "{status}, silent: {is_silent}");
    }
}

#[test]
fn restart_delay_grows_unless_the_instance_was_healthy_for_a_while() {
    let restart_delay = RestartDelay {
        reset: ms(150),
        ..RestartDelay::between(ms(10), ms(80))
    };
    let mut machine = machine_with(Settings {
        restart_delay,
        ..Settings::default()
    });

    let mut now = 1000;
    for (next_id, hangs, lifetime, pause) in [
        // None of the 200 ms of a hung instance count as healthy.
        (2, true, 200, 10),
        (3, true, 200, 20),
        (4, false, 149, 40),
        (5, false, 150, 10),
    ] {
        let born = now;
        now += lifetime;
        if hangs {
            machine.tick(born + 100, &started(born));
            machine.tick(now, &started(born));
        }

        let effects = machine.step(now, Event::Died(CRASHED), &started(born));
        let delayed = LogKind::Delayed { pause: ms(pause) };
        assert_eq!(effects[2..], [log_about(next_id, None, delayed)]);
        assert_eq!(machine.tick(now + pause - 1, &View::NO_INSTANCE), []);

        // SIGTERM during the delay would terminate the supervisor.
        let effects = machine.clone().step(now + 1, TERM, &View::NO_INSTANCE);
        let stopping = stop_requested(Signal::TERM, ForwardOutcome::NoInstance);
        let finish = Effect::Finish(killed_by(Signal::TERM));
        assert_eq!(effects, [log_about(next_id, None, stopping), finish]);

        now += pause;
        assert_eq!(machine.tick(now, &View::NO_INSTANCE), [launch(next_id)]);
        machine.report_launch(now);
    }
}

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
