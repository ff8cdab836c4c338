//! The kill after a forked process has called `sam_mark_failed`.

use super::fixtures::*;
use crate::policy::Recovery::Restart;
use crate::shared::control_page::{Phase, View};
use crate::signal::Signal;
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::{Effect, Event};

const KILL: Effect = Effect::Send(Signal::KILL);

fn marked(phase: Phase, since: u64) -> View {
    View {
        marked_failed: true,
        ..view(phase, since, since)
    }
}

#[test]
fn instance_is_killed_at_once_and_only_once() {
    for interval in [None, Some(INTERVAL)] {
        for phase in [
            Phase::Registered,
            Phase::Waiting,
            Phase::Started,
            Phase::Stopped,
        ] {
            let mut rules = clustered(Restart);
            rules.interval = interval;
            let mut machine = machine_of(rules);
            let page = marked(phase, 1001);

            let effects = machine.tick(1002, &page);

            assert_eq!(effects[..2], [log(LogKind::KilledForMark), KILL]);
            assert!(!machine.tick(1003, &page).contains(&KILL));
        }
    }
}

#[test]
fn mark_without_cmap_causes_no_kill() {
    assert_eq!(machine().tick(1002, &marked(Phase::Started, 1001)), []);
}

#[test]
fn instance_that_has_survived_sigquit_is_killed_once_that_is_forgotten() {
    let mut machine = machine_of(clustered(Restart));
    machine.step(1001, QUIT, &started(1001));
    assert!(
        !machine
            .tick(91_000, &marked(Phase::Started, 91_000))
            .contains(&KILL)
    );

    // The first tick forgets the signal, after 90 s of heartbeats.
    let page = marked(Phase::Started, 91_050);
    machine.tick(91_050, &page);

    assert!(machine.tick(91_100, &page).contains(&KILL));
}

#[test]
fn instance_that_dumps_core_is_left_alone() {
    let mut machine = machine_of(clustered(Restart));
    machine.tick(1001, &started(1001));
    let page = marked(Phase::Started, 1001);

    assert_eq!(machine.step(1002, Event::Tick, &page), [Effect::Inspect]);
    assert_eq!(machine.step(1002, FOUND_DYING, &page), []);
}
