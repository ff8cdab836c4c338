//! Tests of the state that cmap shows, and of the loss of quorum.

use super::decisions::*;
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::{Policy, Recovery};
use crate::settings::{RestartLimit, Rules, Settings};
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::Signal;
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::{Effect, Event};

/// Returns the rules of a program with QUORUM and CMAP.
fn clustered(recovery: Recovery, settings: Settings) -> Rules {
    Rules {
        policy: Policy {
            recovery,
            quorum: true,
            cmap: true,
        },
        ..rules(recovery, settings)
    }
}

fn report(quorum: QuorumState, published: Option<CmapState>) -> Event {
    Event::Corosync(ClusterReport {
        quorum,
        published,
        lost: false,
    })
}

fn publish(state: CmapState, last_updated: Option<u64>) -> Effect {
    Effect::Publish(CmapRecord {
        state,
        last_updated: last_updated.map(at),
    })
}

#[test]
fn each_phase_is_published_and_acknowledged_once() {
    let mut machine = machine_of(clustered(Recovery::Restart, Settings::default()));
    for (now, phase, state, last_updated) in [
        (1010, Phase::Waiting, CmapState::Waiting, None),
        (1020, Phase::Started, CmapState::Running, Some(1020)),
        (1030, Phase::Stopped, CmapState::Stopped, None),
        (1040, Phase::Started, CmapState::Running, Some(1040)),
        (1050, Phase::Finalized, CmapState::Stopped, None),
    ] {
        let page = view(phase, now, 1000);
        assert_eq!(
            machine.tick(now, &page),
            [publish(state, last_updated)],
            "{phase:?}"
        );
        assert_eq!(
            machine.step(now, report(QuorumState::Unknown, None), &page),
            [],
            "not yet"
        );
        let shown = report(QuorumState::Unknown, Some(state));
        assert_eq!(
            machine.step(now, shown, &page),
            [Effect::AckPublished(at(now))],
            "{phase:?}"
        );
        assert_eq!(machine.step(now, shown, &page), []);
    }
}

#[test]
fn heartbeats_are_published_four_times_per_interval() {
    let mut machine = machine_of(Rules {
        interval: Some(ms(1000)),
        ..clustered(Recovery::Quit, Settings::default())
    });
    let now = 1500;
    assert_eq!(
        machine.tick(now, &started(now)),
        [publish(CmapState::Running, Some(now))]
    );
    for now in [1750, 2000, 2250] {
        assert_eq!(machine.wakes_at(), Some(now));
        assert_eq!(
            machine.tick(now, &started(now - 1)),
            [publish(CmapState::Running, Some(now - 1))]
        );
    }
}

#[test]
fn time_of_a_traced_dying_or_ending_instance_is_not_published() {
    let settings = Settings {
        debug_hold: true,
        ..Settings::default()
    };
    let mut machine = machine_of(clustered(Recovery::Restart, settings));
    look(&mut machine, 1001, true, &started(1000));
    assert_eq!(
        machine.step(1200, Event::Tick, &started(1000)),
        [Effect::Inspect, publish(CmapState::Running, None)]
    );

    let mut machine = machine_of(clustered(Recovery::Restart, Settings::default()));
    machine.tick(1010, &started(1000));
    machine.step(
        1100,
        Event::Inspected {
            traced: false,
            dying: Some(CRASHED),
        },
        &started(1000),
    );
    assert_eq!(
        machine.tick(1200, &started(1000)),
        [publish(CmapState::Running, None)]
    );

    let mut machine = machine_after_hang_signal(clustered(Recovery::Restart, Settings::default()));
    machine.step(1205, signal(Signal::CONT), &started(1204));
    for now in (1210..1900).step_by(30) {
        assert_eq!(machine.tick(now, &started(now)), [], "at {now}");
    }
}

/// The last state in cmap depends on policy, phase, sam_mark_failed, and whether the program was told to end.
#[test]
fn end_waits_for_cmap_for_a_second_at_most() {
    use CmapState::{Failed, Gone};
    use Recovery::{Quit, Restart};
    for (recovery, phase, marked_failed, told, state) in [
        (Quit, Phase::Registered, false, false, Gone),
        (Quit, Phase::Started, false, false, Failed),
        (Quit, Phase::Started, false, true, Gone),
        (Quit, Phase::Stopped, false, false, Gone),
        (Quit, Phase::Waiting, false, false, Gone),
        (Quit, Phase::Stopped, true, true, Failed),
        (Restart, Phase::Registered, false, false, Gone),
        (Restart, Phase::Registered, true, false, Failed),
        (Restart, Phase::Started, true, false, Failed),
        (Restart, Phase::Started, false, true, Gone),
        (Restart, Phase::Finalized, false, false, Gone),
    ] {
        let mut machine = machine_of(clustered(recovery, Settings::default()));
        let page = View {
            marked_failed,
            ..view(phase, 1001, 1001)
        };
        machine.tick(1002, &page);
        if told {
            machine.step(1003, TERM, &page);
        }
        let context = format!("{recovery:?} {phase:?} {marked_failed} {told}");
        let effects = deeds(machine.step(1050, Event::Died(EXITED), &page));
        assert_eq!(
            effects,
            [publish(state, (state == Failed).then_some(1050))],
            "{context}"
        );
        let mut shown = machine.clone();
        assert_eq!(
            shown.step(1051, report(QuorumState::Unknown, None), &page),
            []
        );
        let effects = shown.step(1052, report(QuorumState::Unknown, Some(state)), &page);
        assert_eq!(effects, [Effect::Finish(EXITED)], "{context}");
        assert_eq!(machine.tick(2049, &page), []);
        assert_eq!(
            machine.tick(2050, &page),
            [Effect::Finish(EXITED)],
            "{context}"
        );
    }
}

#[test]
fn abort_by_the_service_manager_is_no_failure() {
    let mut machine = machine_of(clustered(Recovery::Quit, Settings::default()));
    machine.tick(1010, &started(1000));
    machine.step(1020, Event::Aborted, &started(1000));
    let effects = deeds(machine.step(1030, Event::Died(EXITED), &started(1000)));
    assert_eq!(effects, [publish(CmapState::Gone, None)]);
}

#[test]
fn hang_and_restart_limit_are_failures_and_a_restart_is_none() {
    let limit = RestartLimit {
        restarts: 0,
        window: ms(1000),
    };
    let limited = Settings {
        restart_limit: Some(limit),
        ..Settings::default()
    };
    for (recovery, settings, hangs, expected) in [
        (
            Recovery::Quit,
            Settings::default(),
            true,
            publish(CmapState::Failed, Some(1201)),
        ),
        (
            Recovery::Restart,
            limited,
            false,
            publish(CmapState::Failed, Some(1201)),
        ),
        (
            Recovery::Restart,
            Settings::default(),
            false,
            publish(CmapState::Stopped, None),
        ),
    ] {
        let mut machine = machine_of(clustered(recovery, settings));
        machine.tick(1010, &started(1000));
        if hangs {
            machine.step(1010, TERM, &started(1000));
            machine.tick(1100, &started(1000));
            machine.tick(1200, &started(1000));
        }
        let effects = deeds(machine.step(1201, Event::Died(CRASHED), &started(1000)));
        assert_eq!(effects[0], expected, "{recovery:?}");
    }
}

#[test]
fn launch_that_is_impossible_after_a_termination_signal_is_no_failure() {
    for (told, state) in [(false, CmapState::Failed), (true, CmapState::Gone)] {
        let mut machine = machine_of(clustered(Recovery::Restart, Settings::default()));
        machine.step(1050, Event::Died(EXITED), &started(1001));
        if told {
            machine.step(1051, TERM, &View::NO_INSTANCE);
        }
        let effects = deeds(machine.step(1051, Event::LaunchImpossible, &View::NO_INSTANCE));
        assert_eq!(effects, [publish(state, (!told).then_some(1051))]);
    }
}

#[test]
fn instance_that_stops_for_quorum_and_starts_again_is_not_killed() {
    let mut machine = machine_of(clustered(Recovery::Restart, Settings::default()));
    for quorum in [QuorumState::No, QuorumState::Yes] {
        machine.step(1050, report(quorum, None), &started(1001));
    }
    let effects = machine.step(
        1149,
        report(QuorumState::Yes, None),
        &view(Phase::Waiting, 1148, 1001),
    );
    assert!(effects.contains(&Effect::GrantStart(at(1148))));
    assert_eq!(
        deeds(machine.tick(1150, &started(1149))),
        [publish(CmapState::Running, Some(1149))]
    );
}

#[test]
fn quorum_loss_is_logged_and_shortens_the_time_after_the_hang_signal() {
    let lost = report(QuorumState::No, Some(CmapState::Running));
    let killed_for_quorum = LogKind::KilledForQuorum {
        warned_by: Some(Signal::TERM),
        after: INTERVAL,
    };
    let mut machine = machine_of(clustered(Recovery::Restart, Settings::default()));
    machine.tick(1040, &started(1040));
    let effects = machine.step(1050, lost, &started(1050));
    let warned = LogKind::QuorumWarning {
        signal: Some(Signal::TERM),
        after: INTERVAL,
    };
    assert_eq!(
        effects[1..3],
        [log(1, Some(PID), warned), Effect::Send(Signal::TERM)]
    );
    assert_eq!(machine.activity(), (Activity::Warned, Some(at(1150))));
    let effects = machine.tick(1150, &started(1149));
    assert_eq!(
        effects[..2],
        [
            log(1, Some(PID), killed_for_quorum),
            Effect::Send(Signal::KILL)
        ]
    );

    for debug_hold in [false, true] {
        let mut machine =
            machine_after_hang_signal(clustered(Recovery::Restart, Settings::default()));
        machine.rules.settings.debug_hold = debug_hold;
        machine.step(1300, lost, &started(1000));
        assert_eq!(machine.activity(), (Activity::Ending, Some(at(1400))));
        let effects = look(&mut machine, 1400, true, &started(1000));
        assert!(
            effects.contains(&Effect::Send(Signal::KILL)),
            "a debugger does not help"
        );
    }
}
