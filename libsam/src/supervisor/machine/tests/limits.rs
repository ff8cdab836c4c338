//! SAM_START_TIMEOUT. The timeout is 500 ms, so instance 1 is due to start by 1500 ms.

use std::time::Duration;

use super::fixtures::*;
use crate::cluster::mailbox::QuorumState;
use crate::cluster::record::CmapState;
use crate::policy::Recovery;
use crate::settings::{RestartLimit, Rules};
use crate::shared::control_page::{Phase, View};
use crate::signal::Signal;
use crate::supervisor::machine::{Effect, Machine};

const REGISTERED: View = View::NO_INSTANCE;
const WARN: Effect = Effect::Send(Signal::TERM);
const KILL: Effect = Effect::Send(Signal::KILL);

fn with_timeout(mut rules: Rules) -> Rules {
    rules.settings.start_timeout = Some(ms(500));
    rules
}

/// Wakes the state machine whenever it asks, up to `until`. Returns the signals and their times.
fn signals_until(machine: &mut Machine, until: u64, page: &View) -> Vec<(u64, Effect)> {
    let mut signals = vec![];
    while let Some(wake) = machine.wake_at().filter(|&wake| wake <= at(until)) {
        let now = wake.as_ns().div_ceil(1_000_000);
        for effect in machine.tick(now, page) {
            if matches!(effect, Effect::Send(_)) {
                signals.push((now, effect));
            }
        }
    }
    signals
}

#[test]
fn instance_that_does_not_start_is_warned_killed_and_restarted() {
    // The kill follows an interval after the warning, or a second if there is no interval.
    for (interval, killed_ms) in [(Some(INTERVAL), 1600), (None, 2500), (Some(ms(900)), 2400)] {
        let mut machine = machine_of(with_timeout(Rules {
            interval,
            ..default_rules()
        }));

        let signals = signals_until(&mut machine, 9000, &REGISTERED);

        assert_eq!(signals, [(1500, WARN), (killed_ms, KILL)]);
        let effects = machine.report_exit(9000, killed_by(Signal::KILL), &REGISTERED);
        assert_eq!(effects, [launch(2)]);

        // The next instance has a timeout of its own.
        machine.report_launch(9000);
        assert_eq!(
            signals_until(&mut machine, 9500, &REGISTERED),
            [(9500, WARN)]
        );
    }
}

#[test]
fn instance_may_take_any_time_without_the_setting() {
    assert_eq!(signals_until(&mut machine(), 100_000, &REGISTERED), []);
}

#[test]
fn timeout_applies_only_before_the_first_sam_start() {
    let rules = with_timeout(Rules {
        interval: None,
        ..clustered(Recovery::Restart)
    });

    for phase in [
        Phase::Waiting,
        Phase::Started,
        Phase::Stopped,
        Phase::Finalized,
    ] {
        let page = view(phase, 1400, 1400);

        assert_eq!(signals_until(&mut machine_of(rules), 9000, &page), []);
    }
}

#[test]
fn sam_start_after_the_warning_cancels_the_kill() {
    let mut machine = machine_of(with_timeout(default_rules()));
    assert_eq!(
        signals_until(&mut machine, 1550, &REGISTERED),
        [(1500, WARN)]
    );

    assert_eq!(signals_until(&mut machine, 1640, &started(1550)), []);
}

#[test]
fn exit_before_the_timeout_is_final_and_any_exit_after_it_is_a_failure() {
    for (exit_ms, expected) in [(1400, Effect::Finish(SUCCESS)), (1550, launch(2))] {
        let mut machine = machine_of(with_timeout(default_rules()));
        signals_until(&mut machine, exit_ms, &REGISTERED);

        assert_eq!(
            machine.report_exit(exit_ms, SUCCESS, &REGISTERED),
            [expected]
        );
    }
}

#[test]
fn restart_limit_applies_to_instances_that_do_not_start() {
    let mut rules = with_timeout(default_rules());
    rules.settings.restart_limit = Some(RestartLimit {
        restarts: 1,
        window: Duration::from_secs(60),
    });
    let mut machine = machine_of(rules);
    let status = killed_by(Signal::TERM);

    signals_until(&mut machine, 1500, &REGISTERED);
    assert_eq!(machine.report_exit(1500, status, &REGISTERED), [launch(2)]);
    machine.report_launch(1500);
    signals_until(&mut machine, 2000, &REGISTERED);

    let effects = machine.report_exit(2000, status, &REGISTERED);
    assert_eq!(effects, [Effect::Finish(status)]);
}

#[test]
fn timeout_is_a_failure_in_cmap_under_the_policy_quit() {
    let mut machine = machine_of(with_timeout(clustered(Recovery::Quit)));
    machine.step(1000, cluster_report(QuorumState::Yes, None), &REGISTERED);
    signals_until(&mut machine, 1500, &REGISTERED);

    let effects = machine.report_exit(1510, killed_by(Signal::TERM), &REGISTERED);

    assert_eq!(effects, [publish(CmapState::Failed, Some(1510))]);
}

#[test]
fn time_under_a_debugger_does_not_count() {
    let mut rules = with_timeout(Rules {
        interval: None,
        ..default_rules()
    });
    rules.settings.debug_hold = true;
    let mut machine = machine_of(rules);

    assert_eq!(actions(machine.tick_traced(1499, &REGISTERED)), []);
    assert_eq!(actions(machine.tick_traced(1749, &REGISTERED)), []);

    assert_eq!(
        signals_until(&mut machine, 2300, &REGISTERED),
        [(2249, WARN)]
    );
}
