//! The delay before a restart, in a crash loop or as configured.

use super::fixtures::*;
use crate::settings::{RestartDelay, Settings};
use crate::shared::control_page::View;
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::supervisor::machine::{Effect, Event};

/// Runs twelve instances that each exit with `status` after 150 ms, which is more than the ten
/// quick failures that make a crash loop. Returns `true` if any of their restarts is delayed.
fn quick_exits_are_delayed(status: ExitStatus, is_silent: bool) -> bool {
    let mut machine = machine();
    for born in (1000..).step_by(150).take(12) {
        if is_silent {
            // The instance is warned after one interval.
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
        // An exit with 0 after a warning is a failure.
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
        // The delay is reset only by an instance that was healthy for the full 150 ms.
        (4, false, 149, 40),
        (5, false, 150, 10),
    ] {
        let born = now;
        now += lifetime;
        if hangs {
            // The instance is warned, and then killed.
            machine.tick(born + 100, &started(born));
            machine.tick(now, &started(born));
        }

        // The first two effects log the exit and clean up. Nothing is launched before the pause
        // ends.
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
