//! The planned restart under sam-run.

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::{RestartDelay, RestartLimit, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::log_event::{LogKind, RestartOutcome};
use crate::supervisor::machine::{Effect, Event, Machine};
use crate::wrapper::{ExitReport, RestartRequest};

fn logged(outcome: RestartOutcome) -> Effect {
    log(LogKind::RestartRequested {
        sender: None,
        outcome,
    })
}

fn with_limit_of_one() -> Machine {
    let limit = RestartLimit {
        restarts: 1,
        window: ms(60_000),
    };
    machine_with(Settings {
        restart_limit: Some(limit),
        ..wrapper_settings()
    })
}

/// Returns a state machine whose next unplanned restart is delayed.
fn with_delay() -> Machine {
    let restart_delay = RestartDelay::between(ms(5000), ms(5000));
    let mut machine = machine_with(Settings {
        restart_delay,
        ..wrapper_settings()
    });
    machine.crash_and_restart(1001);
    machine
}

/// Returns the control page of a wrapper whose program has exited by itself.
fn exited() -> View {
    reporting(ExitReport {
        precedes_restart_request: true,
        ..ExitReport::NONE
    })
}

fn is_planned(machine: &mut Machine, status: ExitStatus, view: &View) -> bool {
    let effects = machine.step(1150, Event::Died(status), view);
    let Some(Effect::Log(event)) = effects.first() else {
        panic!("{effects:?}")
    };
    matches!(event.kind, LogKind::Lost { planned: true, .. })
}

#[test]
fn request_reaches_the_wrapper_once_and_keeps_the_sockets() {
    let mut machine = wrapped(Recovery::Restart);

    assert_eq!(
        machine.step_unfiltered(1010, RESTART, &started(1001)),
        [
            logged(RestartOutcome::ShutsDown),
            Effect::RequestRestart(RestartRequest::Unwarned)
        ]
    );
    assert_eq!(
        machine.step_unfiltered(1020, RESTART, &started(1001)),
        [logged(RestartOutcome::Joins)]
    );
    assert_eq!(machine.restart_requests.count, 2);
    assert_eq!(machine.restart_requests.instance, Some(2));
}

#[test]
fn request_just_before_the_warning_gives_the_wrapper_one_interval() {
    let page = started(1001);
    let mut machine = wrapped(Recovery::Restart);

    machine.step(1100, RESTART, &page);
    assert_eq!(machine.tick(1101, &page), []);

    // Further requests do not keep a stuck wrapper alive.
    machine.step(1199, RESTART, &page);
    assert_eq!(
        actions(machine.tick(1200, &page)),
        [Effect::Send(Signal::TERM)]
    );
    assert_eq!(
        actions(machine.tick(1300, &page)),
        [Effect::Send(Signal::KILL)]
    );
}

#[test]
fn request_after_the_warning_does_not_postpone_the_kill() {
    let page = started(1001);
    let mut machine = wrapped(Recovery::Restart);
    machine.tick(1101, &page);

    assert_eq!(
        actions(machine.step(1140, RESTART, &page)),
        [Effect::RequestRestart(RestartRequest::AfterWarning)]
    );
    assert!(!is_planned(&mut machine.clone(), FAILURE, &page));
    assert_eq!(
        actions(machine.tick(1201, &page)),
        [Effect::Send(Signal::KILL)]
    );
}

#[test]
fn exit_is_planned_unless_it_is_a_crash_or_a_kill_or_came_first() {
    for (status, page, expected) in [
        (FAILURE, started(1001), true),
        (killed_by(Signal::TERM), started(1001), true),
        (CRASHED, started(1001), false),
        (ExitStatus::SIGKILL, started(1001), false),
        (FAILURE, exited(), false),
    ] {
        let mut machine = wrapped(Recovery::Restart);
        machine.step(1090, RESTART, &started(1001));

        assert_eq!(
            is_planned(&mut machine, status, &page),
            expected,
            "{status}"
        );
    }
}

#[test]
fn only_an_exit_that_came_first_counts_towards_the_limit() {
    let mut machine = with_limit_of_one();

    for (page, expected) in [
        (started(1001), launch(2)),
        (exited(), launch(3)),
        (started(1001), launch(4)),
        (exited(), Effect::Finish(CRASHED)),
    ] {
        machine.step(1010, RESTART, &page);
        assert_eq!(machine.report_exit(1010, CRASHED, &page), [expected]);
        machine.report_launch(1010);
    }
}

#[test]
fn request_skips_or_ends_the_delay_and_resets_it() {
    let mut before_delay = with_delay();
    before_delay.step(1010, RESTART, &exited());
    assert_eq!(
        before_delay.report_exit(1020, FAILURE, &exited()),
        [launch(3)]
    );

    let mut during_delay = with_delay();
    assert_eq!(during_delay.report_exit(1010, FAILURE, &exited()), []);
    assert_eq!(
        actions(during_delay.step(1020, RESTART, &exited())),
        [launch(3)]
    );

    for mut machine in [before_delay, during_delay] {
        assert_eq!(machine.restart_requests.instance, Some(3));
        machine.report_launch(1020);
        assert_eq!(machine.report_exit(1030, FAILURE, &exited()), [launch(4)]);
    }
}

#[test]
fn stop_wins_in_either_order_but_sigquit_does_not() {
    for (events, expected) in [
        ([TERM, RESTART], Effect::Finish(SUCCESS)),
        ([RESTART, TERM], Effect::Finish(SUCCESS)),
        ([QUIT, RESTART], launch(2)),
        ([RESTART, QUIT], launch(2)),
    ] {
        let mut machine = wrapped(Recovery::Restart);
        for event in events {
            machine.step(1010, event, &started(1001));
        }

        assert_eq!(
            machine.report_exit(1020, SUCCESS, &started(1001)),
            [expected]
        );
    }
}

#[test]
fn request_without_effect_is_only_logged() {
    for (recovery, phase, outcome, instance) in [
        (
            Recovery::Quit,
            Phase::Started,
            RestartOutcome::NeverRestarts,
            None,
        ),
        (
            Recovery::Restart,
            Phase::Stopped,
            RestartOutcome::Stopping,
            None,
        ),
        (
            Recovery::Restart,
            Phase::Waiting,
            RestartOutcome::NotStartedYet,
            Some(1),
        ),
    ] {
        let mut machine = wrapped(recovery);

        assert_eq!(
            machine.step(1010, RESTART, &view(phase, 1001, 1001)),
            [logged(outcome)]
        );
        assert_eq!(machine.restart_requests.instance, instance);
    }
}
