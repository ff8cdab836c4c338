//! Decisions that depend on what corosync's libsam would have done.

use super::decisions::{CRASHED, EXITED, PID, at, machine, machine_of, ms, rules, started, view};
use crate::policy::Recovery;
use crate::settings::{RestartDelay, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::machine::{DaemonizedChild, Effect, Event, Machine};

const SUCCESS: ExitStatus = ExitStatus::Exited(0);

fn signal(signal: Signal, is_default: bool) -> Event {
    let received = Received {
        is_default,
        ..Received::by_supervisor(signal)
    };
    Event::Signal {
        received,
        shared: false,
    }
}

fn machine_with(settings: Settings) -> Machine {
    machine_of(rules(Recovery::Restart, settings))
}

#[test]
fn exit_handlers_are_skipped_after_a_signal_that_is_fatal_by_default() {
    for (sent, is_default, exit_ms, runs) in [
        (Signal::TERM, true, 1_000_000, false),
        (Signal::QUIT, true, 1_000_000, false),
        (Signal::TERM, false, 1020, true),
        (Signal::HUP, true, 11_010, false),
        (Signal::HUP, true, 11_011, true),
        (Signal::WINCH, true, 1020, true),
    ] {
        let mut machine = machine();
        machine.step(1010, signal(sent, is_default), &started(1001));
        assert_eq!(
            machine.runs_exit_handlers(at(exit_ms)),
            runs,
            "{sent} at {exit_ms} ms"
        );
    }
}

#[test]
fn only_a_default_job_control_signal_stops_a_supervisor_without_an_instance() {
    let mut machine = machine_with(Settings {
        restart_delay: RestartDelay::between(ms(500), ms(500)),
        ..Settings::default()
    });
    machine.step(1010, Event::Died(CRASHED), &started(1001));

    for sent in Signal::JOB_CONTROL {
        let page = started(1001);
        assert_eq!(machine.step(1020, signal(sent, false), &page), []);
        assert_eq!(
            machine.step(1020, signal(sent, true), &page),
            [Effect::Suspend(sent)]
        );
    }
}

#[test]
fn fork_handler_that_starts_a_thread_prevents_only_the_default_spare() {
    for (standby, fork_starts_threads, has_spare) in [
        (None, false, true),
        (None, true, false),
        (Some(true), true, true),
    ] {
        let mut machine = machine_with(Settings {
            standby,
            ..Settings::default()
        });
        machine.note_fork(ms(5));
        machine.note_fork(ms(5));

        let page = View {
            fork_starts_threads,
            ..started(1001)
        };
        let effects = machine.tick(1010, &page);
        assert_eq!(
            effects.contains(&Effect::MakeSpare),
            has_spare,
            "{standby:?}"
        );
    }
}

#[test]
fn silent_process_is_awaited_but_not_adopted_after_sam_stop() {
    let page = view(Phase::Stopped, 1001, 1001);
    let worker = Event::Searched(DaemonizedChild::Silent(Some(Pid::from_raw(72))));

    for (kill_group, finishes) in [(false, false), (true, true)] {
        let mut machine = machine_with(Settings {
            kill_group,
            ..Settings::default()
        });
        assert_eq!(
            machine.step(1010, Event::Died(SUCCESS), &page),
            [Effect::FindDaemonizedChild]
        );

        let effects = machine.step(9000, worker, &page);
        assert!(
            !effects
                .iter()
                .any(|effect| matches!(effect, Effect::Adopt(_)))
        );
        assert_eq!(effects.contains(&Effect::Finish(SUCCESS)), finishes);
    }
}

#[test]
fn daemonized_child_that_fails_before_its_adoption_decides_the_exit_status() {
    let mut machine = machine_of(rules(Recovery::Quit, Settings::default()));
    machine.step(1010, Event::Died(SUCCESS), &started(1001));

    let failed = Event::Searched(DaemonizedChild::Failed(EXITED));
    assert!(
        machine
            .step(1011, failed, &started(1001))
            .contains(&Effect::Finish(EXITED))
    );
}

#[test]
fn start_of_an_instance_is_remembered_after_its_exit() {
    let mut machine = machine();
    assert!(!machine.has_started);

    machine.step(1010, Event::Died(CRASHED), &started(1001));
    machine.step(1011, Event::Launched(PID), &View::NO_INSTANCE);
    assert!(machine.has_started);
}
