//! The loss of quorum.

use super::fixtures::*;
use crate::cluster::mailbox::QuorumState;
use crate::cluster::record::CmapState::Running;
use crate::policy::Recovery::Restart;
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::Effect;

#[test]
fn instance_that_stops_for_quorum_and_starts_again_is_not_killed() {
    let lost = cluster_report(QuorumState::No, None);
    let regained = cluster_report(QuorumState::Yes, None);
    let mut machine = machine_of(clustered(Restart));
    // Quorum is lost and regained at once. The instance is warned, and its kill is due at 1150 ms.
    machine.step(1050, lost, &started(1001));
    machine.step(1050, regained, &started(1001));

    // Just before that, it has called sam_stop and waits in sam_start.
    let effects = machine.step(1149, regained, &view(Phase::Waiting, 1148, 1001));
    assert!(effects.contains(&Effect::GrantStart(at(1148))));

    // The kill would have been due now.
    let effects = machine.tick(1150, &started(1149));
    assert_eq!(actions(effects), [publish(Running, Some(1149))]);
}

#[test]
fn first_interval_after_a_wait_for_quorum_begins_with_the_grant() {
    let waiting = view(Phase::Waiting, 1001, 1001);
    let mut machine = machine_of(clustered(Restart));
    machine.step(1002, cluster_report(QuorumState::No, None), &waiting);
    machine.tick(4950, &waiting);
    machine.step(5000, cluster_report(QuorumState::Yes, None), &waiting);

    // The instance hangs, so it stores neither a new time nor a heartbeat.
    let granted = view(Phase::Started, 1001, 1001);
    let warning = Effect::Send(Signal::TERM);
    assert!(!machine.tick(5050, &granted).contains(&warning));
    assert!(machine.tick(5100, &granted).contains(&warning));
}

#[test]
fn instance_is_warned_at_the_loss_of_quorum_and_killed_an_interval_later() {
    let mut machine = machine_of(clustered(Restart));
    machine.tick(1040, &started(1040));

    let lost = cluster_report(QuorumState::No, Some(Running));
    let effects = machine.step(1050, lost, &started(1050));
    let warned = LogKind::QuorumWarning {
        signal: Some(Signal::TERM),
        after: INTERVAL,
    };
    // The first effect, which is skipped here, logs the loss of quorum itself.
    assert_eq!(effects[1..3], [log(warned), Effect::Send(Signal::TERM)]);
    assert_eq!(machine.activity(), (Activity::Warned, Some(at(1150))));

    // A fresh heartbeat does not prevent the kill.
    let effects = machine.tick(1150, &started(1149));
    let killed = LogKind::KilledForQuorum {
        warned_by: Some(Signal::TERM),
        after: INTERVAL,
    };
    assert_eq!(effects[..2], [log(killed), Effect::Send(Signal::KILL)]);
}

#[test]
fn loss_of_quorum_shortens_the_timeout_of_the_hang_signal_even_under_a_debugger() {
    for debug_hold in [false, true] {
        let mut machine = machine_after_hang_signal(clustered(Restart));
        machine.rules.settings.debug_hold = debug_hold;

        // SIGKILL was due at 1900 ms, and is now due an interval after the loss of quorum.
        let lost = cluster_report(QuorumState::No, Some(Running));
        machine.step(1300, lost, &started(1000));
        assert_eq!(machine.activity(), (Activity::Ending, Some(at(1400))));

        let effects = machine.tick_traced(1400, &started(1000));
        assert!(effects.contains(&Effect::Send(Signal::KILL)));
    }
}

#[test]
fn stop_request_ends_the_wait_for_quorum_once_but_sigquit_does_not() {
    let waiting = view(Phase::Waiting, 1001, 0);
    let refusal = Effect::RefuseStart(at(1001));
    let mut machine = machine_of(clustered(Restart));
    machine.step(1002, cluster_report(QuorumState::No, None), &waiting);

    assert!(!machine.step(1010, QUIT, &waiting).contains(&refusal));

    // The program must have the signal by the time that sam_start returns.
    let effects = actions(machine.step(1020, TERM, &waiting));
    assert!(matches!(effects[0], Effect::Forward(_)), "{effects:?}");
    assert_eq!(effects[1..], [refusal]);

    // The instance may not have woken up yet when quorum returns.
    let effects = machine.step(1021, cluster_report(QuorumState::Yes, None), &waiting);
    assert_eq!(actions(effects), []);
}

#[test]
fn sam_start_after_a_stop_request_fails_only_without_quorum() {
    for (quorum, answer) in [
        (QuorumState::No, Effect::RefuseStart(at(1020))),
        (QuorumState::Yes, Effect::GrantStart(at(1020))),
    ] {
        let mut machine = machine_of(clustered(Restart));
        machine.step(1010, TERM, &View::NO_INSTANCE);

        let waiting = view(Phase::Waiting, 1020, 0);
        let effects = machine.step(1021, cluster_report(quorum, None), &waiting);

        assert!(effects.contains(&answer), "{effects:?}");
    }
}

#[test]
fn rust_program_that_returns_the_error_of_a_refused_start_counts_as_a_success() {
    for (uses_c_api, code, expected) in [(false, 1, 0), (false, 3, 3), (true, 1, 1)] {
        let mut rules = clustered(Restart);
        rules.policy.cmap = false;
        rules.settings.uses_c_api = uses_c_api;
        let mut machine = machine_of(rules);
        machine.step(1010, TERM, &view(Phase::Waiting, 1001, 0));

        let page = view(Phase::Registered, 1011, 0);
        let effects = machine.report_exit(1020, ExitStatus::Exited(code), &page);

        assert_eq!(effects, [Effect::Finish(ExitStatus::Exited(expected))]);
    }
}
