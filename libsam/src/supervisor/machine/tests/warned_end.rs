//! `Instance::end` after a warning. Times are as in `decisions.rs`.

use super::decisions::{
    TERM, at, deeds, launch, machine, machine_of, rules, signal, started, view,
};
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::policy::Recovery;
use crate::settings::Settings;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::machine::{Effect, Event, EventContext, Machine};

const SUCCESS: ExitStatus = ExitStatus::Exited(0);
const FINISHED: [Effect; 1] = [Effect::Finish(SUCCESS)];
const WARNED_AT: u64 = 1101;

/// Warns the instance of `machine`, which then resumes its heartbeats.
fn warn(mut machine: Machine) -> Machine {
    let effects = machine.tick(WARNED_AT, &started(1001));
    assert!(effects.contains(&Effect::Send(Signal::TERM)));
    machine.tick(1150, &view(Phase::Started, 1001, 1150));
    machine
}

/// Returns the control page of an instance that called `end` at `since`.
fn ended(since: u64) -> View {
    View {
        end_is_conditional: true,
        ..view(Phase::Finalized, since, since)
    }
}

#[test]
fn end_within_90_seconds_of_a_warning_is_followed_by_a_restart() {
    let last = WARNED_AT + 90_000;
    for (now, next) in [
        (1160, launch(2)),
        (last, launch(2)),
        (last + 1, FINISHED.into()),
    ] {
        assert_eq!(warn(machine()).end(now, SUCCESS, &ended(now)), next);
    }
}

#[test]
fn forged_end_of_a_c_program_does_not_delay_its_kill() {
    let settings = Settings {
        uses_c_api: true,
        ..Settings::default()
    };
    let mut machine = warn(machine_of(rules(Recovery::Restart, settings)));
    machine.tick(1160, &ended(1160));

    let silent = started(1170);
    machine.tick(1170, &silent);
    assert!(
        machine
            .tick(1271, &silent)
            .contains(&Effect::Send(Signal::TERM))
    );
    assert!(
        machine
            .tick(1372, &silent)
            .contains(&Effect::Send(Signal::KILL))
    );
}

#[test]
fn end_without_a_warning_is_final() {
    assert_eq!(machine().end(1050, SUCCESS, &ended(1050)), FINISHED);
}

#[test]
fn warning_of_an_earlier_instance_does_not_count() {
    let mut machine = warn(machine());
    assert_eq!(machine.end(1160, SUCCESS, &ended(1160)), launch(2));

    machine.step(
        1161,
        Event::Launched(super::decisions::PID),
        &View::NO_INSTANCE,
    );
    assert_eq!(machine.end(1170, SUCCESS, &ended(1170)), FINISHED);
}

#[test]
fn sam_finalize_after_a_warning_is_final() {
    let page = view(Phase::Finalized, 1160, 1150);
    assert_eq!(warn(machine()).end(1170, SUCCESS, &page), FINISHED);
}

#[test]
fn end_is_acknowledged_but_keeps_the_listeners() {
    let mut effects = vec![];
    warn(machine()).handle(
        Event::Tick,
        EventContext {
            now: at(1160),
            view: &ended(1160),
            effects: &mut effects,
        },
    );
    assert_eq!(deeds(effects), [Effect::AckPublished(at(1160))]);
}

#[test]
fn instance_that_does_not_exit_after_end_is_killed_90_seconds_later() {
    let (mut machine, page) = (warn(machine()), ended(1160));
    machine.tick(1160, &page);
    assert_eq!(machine.wakes_at(), Some(91_160));
    assert_eq!(machine.tick(91_159, &page), []);

    let effects = deeds(machine.tick(91_160, &page));
    assert_eq!(effects, [Effect::Send(Signal::KILL)]);

    let killed = ExitStatus::Killed {
        signal: Signal::KILL,
        core: false,
    };
    assert_eq!(machine.end(91_161, killed, &page), launch(2));
}

#[test]
fn request_to_stop_before_the_warning_makes_end_final() {
    for request in Signal::TERMINATION {
        let mut machine = machine();
        machine.step(1050, signal(request), &started(1001));
        assert_eq!(warn(machine).end(1160, SUCCESS, &ended(1160)), FINISHED);
    }
}

#[test]
fn request_to_stop_after_end_cancels_the_restart() {
    let mut machine = warn(machine());
    machine.tick(1160, &ended(1160));
    machine.step(1165, TERM, &ended(1160));
    assert_eq!(machine.end(1170, SUCCESS, &ended(1160)), FINISHED);
}

#[test]
fn failed_check_counts_even_if_the_supervisor_has_not_seen_it() {
    let page = View {
        unhealthy: Some(at(1040)),
        ..ended(1050)
    };
    assert_eq!(machine().end(1060, SUCCESS, &page), launch(2));
}

#[test]
fn end_after_the_loss_of_quorum_is_followed_by_a_restart() {
    let mut rules = rules(Recovery::Restart, Settings::default());
    rules.policy.quorum = true;
    let mut machine = machine_of(rules);

    let loss = Event::Corosync(ClusterReport {
        quorum: QuorumState::No,
        published: None,
        lost: false,
    });
    let effects = machine.step(1020, loss, &started(1001));
    assert!(effects.contains(&Effect::Send(Signal::TERM)));
    assert_eq!(machine.end(1060, SUCCESS, &ended(1050)), launch(2));
}

#[test]
fn supervisor_that_may_not_restart_reports_the_failure() {
    let machine = machine_of(rules(Recovery::Quit, Settings::default()));
    assert_eq!(
        warn(machine).end(1170, SUCCESS, &ended(1160)),
        [Effect::Finish(ExitStatus::Exited(124))]
    );
}
