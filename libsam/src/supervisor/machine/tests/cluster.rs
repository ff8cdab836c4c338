//! The state that cmap shows.

use super::fixtures::*;
use crate::cluster::mailbox::QuorumState;
use crate::cluster::record::CmapState;
use crate::cluster::record::CmapState::{Failed, Gone, MarkedFailed, Running, Stopped, Waiting};
use crate::policy::Recovery::{Quit, Restart};
use crate::settings::{RestartLimit, Rules};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::machine::{Effect, Event};

/// Returns the cluster helper's report that cmap shows `state`.
fn cmap_shows(state: Option<CmapState>) -> Event {
    cluster_report(QuorumState::Unknown, state)
}

#[test]
fn each_phase_is_published_and_acknowledged_once() {
    let mut machine = machine_of(clustered(Restart));

    for (now, phase, state, last_updated) in [
        (1010, Phase::Waiting, Waiting, None),
        (1020, Phase::Started, Running, Some(1020)),
        (1030, Phase::Stopped, Stopped, None),
        (1040, Phase::Started, Running, Some(1040)),
        (1050, Phase::Finalized, Stopped, None),
    ] {
        // The phase is published, but not acknowledged before cmap shows it.
        let page = view(phase, now, 1000);
        let effects = machine.tick(now, &page);
        assert_eq!(effects, [publish(state, last_updated)], "{phase:?}");
        assert_eq!(machine.step(now, cmap_shows(None), &page), []);

        // Only the first report that cmap shows it leads to an acknowledgement.
        let effects = machine.step(now, cmap_shows(Some(state)), &page);
        assert_eq!(effects, [Effect::Acknowledge(at(now))], "{phase:?}");
        assert_eq!(machine.step(now, cmap_shows(Some(state)), &page), []);
    }
}

#[test]
fn heartbeats_are_published_four_times_per_interval() {
    let mut machine = machine_of(Rules {
        interval: Some(ms(1000)),
        ..clustered(Quit)
    });

    let effects = machine.tick(1500, &started(1500));
    assert_eq!(effects, [publish(Running, Some(1500))]);

    // Every 250 ms, the supervisor wakes up and publishes the latest heartbeat.
    for now in [1750, 2000, 2250] {
        assert_eq!(machine.wake_at_ms(), Some(now));
        let effects = machine.tick(now, &started(now - 1));
        assert_eq!(effects, [publish(Running, Some(now - 1))]);
    }
}

#[test]
fn traced_instance_is_published_without_a_heartbeat_time() {
    let mut rules = clustered(Restart);
    rules.settings.debug_hold = true;
    let mut machine = machine_of(rules);
    machine.tick_traced(1001, &started(1000));

    let effects = machine.step(1200, Event::Tick, &started(1000));

    assert_eq!(effects, [Effect::Inspect, publish(Running, None)]);
}

#[test]
fn dying_instance_is_published_without_a_heartbeat_time() {
    let mut machine = machine_of(clustered(Restart));
    machine.tick(1010, &started(1000));
    machine.step(1100, FOUND_DYING, &started(1000));

    let effects = machine.tick(1200, &started(1000));

    assert_eq!(effects, [publish(Running, None)]);
}

#[test]
fn heartbeats_after_the_hang_signal_are_not_published() {
    let mut machine = machine_after_hang_signal(clustered(Restart));
    // Handling SIGCONT usually records the latest heartbeat, but must not do so now.
    machine.step(1205, handled_signal(Signal::CONT), &started(1204));

    // The instance keeps sending heartbeats until SIGKILL is due at 1900 ms.
    for now in (1210..1900).step_by(30) {
        assert_eq!(machine.tick(now, &started(now)), [], "at {now} ms");
    }
}

#[test]
fn supervisor_publishes_the_final_state_and_waits_up_to_a_second_for_it() {
    // The program has failed after sam_mark_failed, and under QUIT if a started instance exits
    // without having been asked to.
    for (recovery, phase, marked_failed, got_sigterm, state) in [
        (Quit, Phase::Registered, false, false, Gone),
        (Quit, Phase::Started, false, false, Failed),
        (Quit, Phase::Started, false, true, Gone),
        (Quit, Phase::Stopped, false, false, Gone),
        (Quit, Phase::Waiting, false, false, Gone),
        (Quit, Phase::Stopped, true, true, MarkedFailed),
        (Restart, Phase::Registered, false, false, Gone),
        (Restart, Phase::Registered, true, false, MarkedFailed),
        (Restart, Phase::Started, true, false, MarkedFailed),
        (Restart, Phase::Started, false, true, Gone),
        (Restart, Phase::Finalized, false, false, Gone),
    ] {
        let case = format!("{recovery:?} {phase:?} {marked_failed} {got_sigterm}");
        let page = View {
            marked_failed,
            ..view(phase, 1001, 1001)
        };
        let mut machine = machine_of(clustered(recovery));
        machine.tick(1002, &page);
        if got_sigterm {
            machine.step(1003, TERM, &page);
        }

        // Only a failure is published with a time.
        let effects = actions(machine.step(1050, Event::Died(FAILURE), &page));
        let last_updated = (state != Gone).then_some(1050);
        assert_eq!(effects, [publish(state, last_updated)], "{case}");

        // The supervisor exits as soon as cmap shows the state.
        let mut confirmed = machine.clone();
        assert_eq!(confirmed.step(1051, cmap_shows(None), &page), []);
        let effects = confirmed.step(1052, cmap_shows(Some(state)), &page);
        assert_eq!(effects, [Effect::Finish(FAILURE)], "{case}");

        // Otherwise it gives up after a second.
        assert_eq!(machine.tick(2049, &page), []);
        assert_eq!(
            machine.tick(2050, &page),
            [Effect::Finish(FAILURE)],
            "{case}"
        );
    }
}

#[test]
fn only_a_crash_during_the_wait_for_quorum_is_published_as_a_failure() {
    let killed_by = |signal| ExitStatus::Killed {
        signal,
        core: false,
    };

    for (status, expected) in [
        (CRASHED, publish(Failed, Some(1050))),
        (killed_by(Signal::KILL), publish(Failed, Some(1050))),
        (killed_by(Signal::TERM), publish(Gone, None)),
        (FAILURE, publish(Gone, None)),
    ] {
        let page = view(Phase::Waiting, 1001, 1001);
        let mut machine = machine_of(clustered(Quit));
        machine.tick(1002, &page);

        let effects = machine.step(1050, Event::Died(status), &page);

        assert_eq!(actions(effects), [expected], "{status}");
    }
}

#[test]
fn abort_by_the_service_manager_is_not_published_as_a_failure() {
    let mut machine = machine_of(clustered(Quit));
    machine.tick(1010, &started(1000));
    machine.step(1020, Event::Aborted, &started(1000));

    let effects = machine.step(1030, Event::Died(FAILURE), &started(1000));

    assert_eq!(actions(effects), [publish(Gone, None)]);
}

#[test]
fn hang_and_restart_limit_are_published_as_failures_but_a_restart_is_not() {
    let mut no_restarts = clustered(Restart);
    no_restarts.settings.restart_limit = Some(RestartLimit {
        restarts: 0,
        window: ms(1000),
    });

    let mut no_shutdown_time = clustered(Quit);
    no_shutdown_time.settings.shutdown_time = Some(ms(0));

    for (rules, hangs_in_shutdown, expected) in [
        (no_shutdown_time, true, publish(Failed, Some(1201))),
        (no_restarts, false, publish(Failed, Some(1201))),
        (clustered(Restart), false, publish(Stopped, None)),
    ] {
        let page = started(1000);
        let mut machine = machine_of(rules);
        machine.tick(1010, &page);
        if hangs_in_shutdown {
            machine.step(1010, TERM, &page);
            // The instance is warned, and then killed.
            machine.tick(1100, &page);
            machine.tick(1200, &page);
        }

        let effects = actions(machine.step(1201, Event::Died(CRASHED), &page));

        assert_eq!(effects[0], expected, "{rules:?}");
    }
}

#[test]
fn impossible_launch_is_published_as_a_failure_unless_a_stop_was_requested() {
    for (got_sigterm, expected) in [
        (false, publish(Failed, Some(1051))),
        (true, publish(Gone, None)),
    ] {
        let mut machine = machine_of(clustered(Restart));
        machine.step(1050, Event::Died(FAILURE), &started(1001));
        if got_sigterm {
            machine.step(1051, TERM, &View::NO_INSTANCE);
        }

        let effects = machine.step(1051, Event::LaunchImpossible, &View::NO_INSTANCE);

        assert_eq!(actions(effects), [expected]);
    }
}
