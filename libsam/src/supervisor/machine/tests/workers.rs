//! The wait for the workers of a failed instance.

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::{RestartDelay, Settings};
use crate::shared::control_page::View;
use crate::signal::Signal;
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::{Effect, Event, Machine};

const SOME: Event = Event::FoundWorkers(true);
const NONE: Event = Event::FoundWorkers(false);

fn in_c() -> Settings {
    Settings {
        uses_c_api: true,
        ..Settings::default()
    }
}

/// Returns the control page of an instance that has forked, and has been silent since 1000 ms.
fn forked() -> View {
    View {
        has_forked: true,
        ..started(1000)
    }
}

/// Returns a state machine whose instance has crashed at 1050 ms, and that is looking for workers.
fn after_crash(settings: Settings) -> Machine {
    let mut machine = machine_with(settings);
    let effects = machine.report_exit(1050, CRASHED, &forked());
    assert_eq!(effects, [Effect::FindWorkers]);
    machine
}

#[test]
fn restart_follows_shortly_after_the_last_worker_and_the_wait_is_logged_once() {
    let mut machine = after_crash(in_c());

    let wait = LogKind::AwaitingWorkers { limit: ms(1000) };
    assert_eq!(
        machine.step(1050, SOME, &forked()),
        [log_about(2, None, wait)]
    );
    assert_eq!(machine.tick(1200, &forked()), [Effect::FindWorkers]);
    assert_eq!(machine.step(1200, SOME, &forked()), []);
    assert_eq!(machine.step(1300, NONE, &forked()), []);

    assert_eq!(machine.wake_at_ms(), Some(1320));
    assert_eq!(machine.tick(1320, &forked()), [launch(2)]);
}

#[test]
fn restart_is_immediate_if_no_fork_is_left() {
    assert_eq!(after_crash(in_c()).step(1050, NONE, &forked()), [launch(2)]);
}

#[test]
fn wait_ends_two_intervals_after_the_last_heartbeat_but_lasts_a_second() {
    for (interval, setting, end) in [
        (Some(ms(3000)), None, 7000),
        (Some(ms(100)), None, 2050),
        (None, None, 2050),
        (Some(ms(3000)), Some(ms(30)), 1080),
        (Some(ms(100)), Some(ms(9000)), 10_050),
    ] {
        let mut rules = rules(Recovery::Restart, in_c());
        rules.interval = interval;
        rules.settings.worker_wait = setting;
        let mut machine = machine_of(rules);

        machine.report_exit(1050, CRASHED, &forked());
        machine.step(1050, SOME, &forked());

        assert_eq!(machine.wake_at_ms(), Some(end));
        assert_eq!(machine.tick(end, &forked()), [launch(2)]);
    }
}

#[test]
fn exit_with_0_is_waited_for_only_after_a_warning() {
    let mut unwarned = machine_with(in_c());
    assert_eq!(unwarned.report_exit(1050, SUCCESS, &forked()), [launch(2)]);

    let mut warned = machine_with(in_c());
    warned.tick(1100, &forked());
    assert_eq!(
        warned.report_exit(1150, SUCCESS, &forked()),
        [Effect::FindWorkers]
    );
}

#[test]
fn nothing_is_looked_for_without_a_fork_or_where_the_wait_is_off() {
    let with_wait = |time_ms, settings| Settings {
        worker_wait: Some(ms(time_ms)),
        ..settings
    };
    let kill_group = Settings {
        kill_group: true,
        ..in_c()
    };

    for (settings, view) in [
        (in_c(), started(1000)),
        (Settings::default(), forked()),
        (with_wait(0, in_c()), forked()),
        (with_wait(500, kill_group), forked()),
        (with_wait(500, wrapper_settings()), forked()),
    ] {
        let effects = machine_with(settings).report_exit(1050, CRASHED, &view);

        assert_eq!(effects, [launch(2)], "{settings:?}");
    }
}

#[test]
fn restart_delay_runs_during_the_wait() {
    let delayed = Settings {
        restart_delay: RestartDelay::between(ms(400), ms(400)),
        ..in_c()
    };

    for (workers_exit_at, launch_at) in [(1100, 1450), (1600, 1620)] {
        let mut machine = after_crash(delayed);
        machine.step(1050, SOME, &forked());
        machine.step(workers_exit_at, NONE, &forked());

        assert_eq!(machine.wake_at_ms(), Some(launch_at));
    }

    let delay = log_about(2, None, LogKind::Delayed { pause: ms(400) });
    assert_eq!(after_crash(delayed).step(1050, NONE, &forked()), [delay]);
}

#[test]
fn request_to_stop_ends_the_wait_without_a_restart() {
    let mut machine = after_crash(in_c());
    machine.step(1050, SOME, &forked());

    let effects = actions(machine.step(1100, TERM, &forked()));

    assert_eq!(effects, [Effect::Finish(killed_by(Signal::TERM))]);
}
