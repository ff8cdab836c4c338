//! The search for a daemonized child after the instance has exited with 0.

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::{Rules, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{Pid, Received, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::supervisor::machine::DaemonizedChild::{Caller, OutOfReach, Silent};
use crate::supervisor::machine::{DaemonizedChild, Effect, Event, Machine, SignOfLife};

const DAEMON: Pid = Pid::from_raw(72);
const ADOPT: Effect = Effect::Adopt(DAEMON);
const FINISH: Effect = Effect::Finish(SUCCESS);
const SEARCH_AFTER_HEARTBEAT: Effect = Effect::FindDaemonizedChild(SignOfLife::StartAndHeartbeat);

/// Lets the instance exit with 0 at 1050 ms, and answers every search with `found`. Returns the
/// time at which the state machine acts, and its actions.
fn search_until_decided(
    machine: &mut Machine,
    found: DaemonizedChild,
    page: &View,
) -> (u64, Vec<Effect>) {
    let mut now = 1050;
    let mut effects = machine.step(now, Event::Died(SUCCESS), page);
    loop {
        assert!(matches!(effects[..], [Effect::FindDaemonizedChild(_)]));
        let mut decision = actions(machine.step(now, Event::Searched(found), page));
        if decision == [SEARCH_AFTER_HEARTBEAT] {
            decision = actions(machine.step(now, Event::Searched(found), page));
        }
        if !decision.is_empty() {
            return (now, decision);
        }

        now = machine.wake_at_ms().expect("another search is scheduled");
        effects = machine.tick(now, page);
    }
}

#[test]
fn search_leads_to_an_adoption_a_restart_or_the_exit_of_the_supervisor() {
    let running = started(1040);
    let registered = view(Phase::Registered, 0, 0);
    let heartbeat_after_exit = view(Phase::Started, 1040, 1060);
    let nothing = DaemonizedChild::None;
    let silent = Silent(Some(DAEMON));
    let interval = Some(INTERVAL);

    for (interval, page, found, expected, earliest_ms) in [
        // The instance exits at 1050 ms. A clear result is acted on at once.
        (interval, running, nothing, launch(2), 1050),
        (interval, registered, nothing, FINISH, 1050),
        (interval, running, Caller(DAEMON), ADOPT, 1050),
        // A heartbeat is due, so the search lasts for one interval.
        (interval, running, silent, launch(2), 1150),
        (interval, running, OutOfReach, launch(2), 1150),
        (interval, heartbeat_after_exit, OutOfReach, FINISH, 1150),
        // No heartbeat is due. The child gets 100 ms in which it may execute another program.
        (interval, registered, silent, ADOPT, 1150),
        (None, running, silent, ADOPT, 1150),
        // A child that is out of reach may be running. The supervisor gives up after a second.
        (None, running, OutOfReach, FINISH, 2050),
    ] {
        let mut machine = machine_of(Rules {
            interval,
            ..default_rules()
        });

        let (decided_ms, decision) = search_until_decided(&mut machine, found, &page);

        assert_eq!(decision, [expected], "{found:?}, {page:?}");
        // The decision may have to wait for the next search, which follows after a pause.
        let in_time = earliest_ms..earliest_ms + 200;
        assert!(
            in_time.contains(&decided_ms),
            "{found:?} at {decided_ms} ms"
        );
    }
}

#[test]
fn sam_start_during_a_search_leads_to_exactly_one_more() {
    for (stale, if_not_found) in [
        (DaemonizedChild::None, launch(2)),
        (Silent(None), launch(2)),
        (Silent(Some(DAEMON)), launch(2)),
        (OutOfReach, FINISH),
    ] {
        let mut machine = machine();
        machine.step(
            1050,
            Event::Died(SUCCESS),
            &view(Phase::Stopped, 1040, 1030),
        );

        let effects = machine.step(3001, Event::Searched(stale), &started(3000));
        assert_eq!(effects, [SEARCH_AFTER_HEARTBEAT], "{stale:?}");

        // A further heartbeat does not prolong the search.
        let page = view(Phase::Started, 3000, 3002);
        for (found, expected) in [(Caller(DAEMON), ADOPT), (stale, if_not_found)] {
            let effects = machine.clone().step(3003, Event::Searched(found), &page);
            assert_eq!(actions(effects), [expected], "{stale:?}, {found:?}");
        }
    }
}

#[test]
fn old_or_forged_heartbeat_leads_to_no_further_search() {
    for heartbeat in [1040, 9000] {
        let page = view(Phase::Started, 1040, heartbeat);
        let mut machine = machine();
        machine.step(1050, Event::Died(SUCCESS), &page);

        let effects = machine.step(1051, Event::Searched(DaemonizedChild::None), &page);

        assert_eq!(actions(effects), [launch(2)], "{heartbeat}");
    }
}

#[test]
fn daemonized_child_has_the_rest_of_the_interval() {
    let page = started(1040);
    let mut machine = machine();
    machine.step(1050, Event::Died(SUCCESS), &page);
    machine.step(1050, Event::Searched(Silent(None)), &page);

    let effects = machine.step(1120, Event::Searched(Caller(DAEMON)), &page);

    assert_eq!(actions(effects), [ADOPT]);
    // The interval still counts from the heartbeat at 1040 ms. The inspection is 1 ms before its
    // end.
    assert_eq!(machine.wake_at_ms(), Some(1040 + 100 - 1));
}

#[test]
fn termination_signal_reaches_the_daemonized_child_or_limits_the_search_to_a_second() {
    let page = view(Phase::Registered, 0, 0);
    let undecided = Event::Searched(Silent(None));

    // The signal and the exit may arrive in either order.
    for signal_is_first in [false, true] {
        let mut machine = machine();
        if signal_is_first {
            machine.step(1040, TERM, &page);
        }
        machine.step(1050, Event::Died(SUCCESS), &page);
        machine.step(1051, undecided, &page);
        if !signal_is_first {
            assert_eq!(machine.step(1052, TERM, &page), []);
        }

        // If no child is found within a second of the exit, the supervisor exits.
        let if_not_found = machine.clone().step(2050, undecided, &page);
        assert_eq!(actions(if_not_found), [FINISH]);

        // If one is found, it receives the signal.
        let if_found = machine.step(1054, Event::Searched(Caller(DAEMON)), &page);
        let stopping = stop_requested(Signal::TERM, ForwardOutcome::Forwarded);
        let expected = [
            ADOPT,
            log_about(1, Some(DAEMON), LogKind::Adopted { before: Some(PID) }),
            Effect::Forward(Received::by_supervisor(Signal::TERM)),
            log_about(1, Some(DAEMON), stopping),
        ];
        assert_eq!(if_found, expected);
    }
}

#[test]
fn silent_process_is_awaited_but_not_adopted_after_sam_stop() {
    let page = view(Phase::Stopped, 1001, 1001);

    // The wait has no time limit, except with SAM_KILL_GROUP=1, where it is long over at 9000 ms.
    for (kill_group, finishes) in [(false, false), (true, true)] {
        let mut machine = machine_with(Settings {
            kill_group,
            ..Settings::default()
        });
        let effects = machine.step(1010, Event::Died(SUCCESS), &page);
        assert_eq!(effects, [SEARCH]);

        let effects = machine.step(9000, Event::Searched(Silent(Some(DAEMON))), &page);

        let adopts = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Adopt(_)));
        assert!(!adopts);
        assert_eq!(effects.contains(&FINISH), finishes);
    }
}

#[test]
fn daemonized_child_that_fails_before_its_adoption_decides_the_exit_status() {
    let mut machine = machine_of(rules(Recovery::Quit, Settings::default()));
    machine.step(1010, Event::Died(SUCCESS), &started(1001));

    let failed = Event::Searched(DaemonizedChild::Failed(FAILURE));
    let effects = machine.step(1011, failed, &started(1001));

    assert!(effects.contains(&Effect::Finish(FAILURE)));
}
