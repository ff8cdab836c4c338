//! The time to shut down, and the tie of a silent instance to its supervisor.

use super::fixtures::*;
use crate::cluster::mailbox::QuorumState;
use crate::cluster::record::CmapState;
use crate::policy::Recovery;
use crate::settings::{HangSignal, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::supervisor::log_event::LogKind;
use crate::supervisor::machine::{DaemonizedChild, Effect, Event, Machine};

const WARNING: Effect = Effect::Send(Signal::TERM);
const KILL: Effect = Effect::Send(Signal::KILL);
const TIE: Effect = Effect::Tie(PID, Signal::KILL);

fn with_time(time_ms: u64) -> Machine {
    machine_with(Settings {
        shutdown_time: Some(ms(time_ms)),
        ..Settings::default()
    })
}

/// Returns `machine` after SIGTERM at 1010 ms. Its instance has been silent since 1000 ms.
fn stopping(mut machine: Machine) -> Machine {
    machine.step(1010, TERM, &started(1000));
    machine.tick(1010, &started(1000));
    machine
}

/// Wakes `machine` up on time until `end`, and returns its actions with their times.
fn run_until(machine: &mut Machine, end: u64, view: &View) -> Vec<(u64, Effect)> {
    let mut timeline = vec![];
    while let Some(now) = machine.wake_at_ms().filter(|&now| now <= end) {
        let effects = actions(machine.tick(now, view));
        timeline.extend(effects.into_iter().map(|effect| (now, effect)));
    }
    timeline
}

#[test]
fn silent_instance_is_warned_80_seconds_after_the_request() {
    let mut machine = stopping(machine());

    let timeline = run_until(&mut machine, 100_000, &started(1000));

    assert_eq!(timeline, [(1200, TIE), (81_010, WARNING), (81_110, KILL)]);
}

#[test]
fn instance_learns_of_its_time_before_it_gets_the_signal() {
    let effects = with_time(700).step_unfiltered(1010, TERM, &started(1000));

    assert_eq!(effects[0], Effect::AllowShutdown(at(1710)));
}

#[test]
fn request_at_the_moment_of_the_warning_prevents_it() {
    let mut machine = machine();
    machine.tick(1099, &started(1000));

    machine.step(1100, TERM, &started(1000));

    assert_eq!(machine.tick(1100, &started(1000)), []);
}

#[test]
fn usual_rule_applies_without_a_time_and_under_a_wrapper() {
    let usual = [(1100, WARNING), (1200, KILL)];
    for mut machine in [with_time(0), wrapped(Recovery::Restart)].map(stopping) {
        assert_eq!(run_until(&mut machine, 9000, &started(1000)), usual);
    }
}

#[test]
fn usual_rule_applies_to_a_silence_that_begins_after_the_time() {
    let mut machine = stopping(with_time(50));
    let view = view(Phase::Started, 1000, 1060);

    let timeline = run_until(&mut machine, 9000, &view);

    assert_eq!(timeline, [(1160, WARNING), (1260, KILL)]);
}

#[test]
fn warned_instance_keeps_its_deadline() {
    let mut machine = machine();
    run_until(&mut machine, 1100, &started(1000));

    machine.step(1150, TERM, &started(1000));

    assert_eq!(
        run_until(&mut machine, 9000, &started(1000)),
        [(1200, KILL)]
    );
}

#[test]
fn start_timeout_is_not_extended() {
    let mut machine = machine_with(Settings {
        start_timeout: Some(ms(300)),
        ..Settings::default()
    });
    machine.step(1010, TERM, &View::NO_INSTANCE);

    let timeline = run_until(&mut machine, 9000, &View::NO_INSTANCE);

    assert_eq!(timeline, [(1300, WARNING), (1400, KILL)]);
}

#[test]
fn reported_failure_or_missed_deadline_ends_the_time() {
    let failed = View {
        unhealthy: Some(at(1020)),
        ..started(1000)
    };
    let overdue = View {
        missed_deadline: Some(at(1020)),
        ..started(1000)
    };

    for view in [failed, overdue] {
        let timeline = run_until(&mut stopping(machine()), 9000, &view);

        assert_eq!(timeline, [(1100, WARNING), (1200, KILL)]);
    }
    assert_eq!(stopping(machine()).tick(1060, &overdue), []);
}

#[test]
fn only_a_second_ctrl_c_changes_the_time() {
    let sigint = termination(Signal::INT);
    for (signals, warned_at) in [
        ([TERM, TERM, sigint], 3010),
        ([TERM, sigint, CTRL_C], 3010),
        ([CTRL_C, sigint, TERM], 3010),
        ([CTRL_C, sigint, CTRL_C], 1560),
        ([TERM, CTRL_C, CTRL_C], 1560),
    ] {
        let mut machine = with_time(2000);
        for (now, signal) in [1010, 1020, 1510].into_iter().zip(signals) {
            run_until(&mut machine, now, &started(1000));
            machine.step(now, signal, &started(1000));
            machine.tick(now, &started(1000));
        }

        let timeline = run_until(&mut machine, 9000, &started(1000));

        let expected = [(warned_at, WARNING), (warned_at + 100, KILL)];
        assert_eq!(timeline, expected, "{signals:?}");
    }
}

#[test]
fn tie_is_logged_and_undone_by_any_sign_of_life() {
    let silence = LogKind::SilentShutdown {
        silent: ms(200),
        left: ms(79_810),
        then: Signal::KILL,
        is_first_step: false,
    };

    for alive in [
        view(Phase::Started, 1000, 1220),
        view(Phase::Stopped, 1220, 1000),
        view(Phase::Finalized, 1220, 1000),
    ] {
        let mut machine = stopping(machine());
        run_until(&mut machine, 1199, &started(1000));

        assert_eq!(machine.tick(1200, &started(1000)), [log(silence), TIE]);
        assert_eq!(machine.wake_at_ms(), Some(1250));
        assert_eq!(machine.tick(1250, &alive)[0], Effect::Untie);
    }
}

#[test]
fn instance_is_tied_after_a_postponed_warning() {
    let mut machine = stopping(with_time(170));

    let timeline = run_until(&mut machine, 9000, &started(1000));

    assert_eq!(timeline, [(1180, WARNING), (1230, TIE), (1280, KILL)]);
}

#[test]
fn tie_has_the_hang_signal_until_that_is_sent_and_sigkill_after_its_grace() {
    let abort = (1200, Effect::Tie(PID, Signal::ABRT));
    let untie = (1410, Effect::Untie);
    let kill = (1900, TIE);

    for (signal, shutdown_time, expected) in [
        (Signal::ABRT, None, vec![abort.clone(), kill.clone()]),
        (Signal::ABRT, Some(ms(300)), vec![abort, untie, (1910, TIE)]),
        (Signal::STOP, None, vec![kill.clone()]),
        (Signal::TSTP, None, vec![kill]),
    ] {
        let timeout = ms(700);
        let mut machine = stopping(machine_with(Settings {
            hang_signal: Some(HangSignal { signal, timeout }),
            shutdown_time,
            ..Settings::default()
        }));

        let mut timeline = run_until(&mut machine, 9000, &started(1000));

        timeline.retain(|(_, effect)| !matches!(effect, Effect::Send(_)));
        assert_eq!(timeline, expected);
    }
}

/// Returns the control page of an instance that has been silent since 1000 ms, and whose warning
/// signal has this number.
fn warned_by(warn_signal: i32) -> View {
    View {
        warn_signal,
        ..started(1000)
    }
}

#[test]
fn fatal_warning_ties_after_exactly_one_interval() {
    for number in [libc::SIGUSR1, libc::SIGKILL, libc::SIGRTMIN()] {
        let signal = Signal::from_number(number).unwrap();
        let mut machine = stopping(machine());

        let timeline = run_until(&mut machine, 9000, &warned_by(number));

        assert_eq!(timeline, [(1100, Effect::Tie(PID, signal)), (1200, TIE)]);
    }
}

#[test]
fn other_warnings_do_not_tie() {
    for number in [0, libc::SIGTERM, libc::SIGWINCH, libc::SIGTSTP] {
        let timeline = run_until(&mut stopping(machine()), 9000, &warned_by(number));

        assert_eq!(timeline, [(1200, TIE)], "signal {number}");
    }
}

#[test]
fn tie_with_the_warning_is_logged_and_undone_by_a_heartbeat() {
    let mut view = warned_by(libc::SIGABRT);
    let mut machine = stopping(machine());
    run_until(&mut machine, 1099, &view);
    let silence = LogKind::SilentShutdown {
        silent: ms(100),
        left: ms(79_910),
        then: Signal::ABRT,
        is_first_step: true,
    };

    let effects = machine.tick(1100, &view);
    assert_eq!(effects, [log(silence), Effect::Tie(PID, Signal::ABRT)]);

    view.heartbeat = Some(at(1120));
    assert_eq!(machine.tick(1150, &view), [Effect::Untie]);
}

#[test]
fn warning_that_was_sent_is_not_repeated_by_the_tie() {
    let mut machine = stopping(with_time(140));

    let timeline = run_until(&mut machine, 9000, &warned_by(libc::SIGABRT));

    let expected = [
        (1100, Effect::Tie(PID, Signal::ABRT)),
        (1150, Effect::Send(Signal::ABRT)),
        (1150, Effect::Untie),
        (1200, TIE),
        (1250, KILL),
    ];
    assert_eq!(timeline, expected);
}

#[test]
fn tie_does_not_keep_a_signal_that_a_late_failure_has_brought() {
    let hang_signal = Some(HangSignal {
        signal: Signal::ABRT,
        timeout: ms(250),
    });
    let mut machine = stopping(machine_with(Settings {
        hang_signal,
        ..Settings::default()
    }));
    run_until(&mut machine, 1300, &started(1000));
    let overdue = View {
        missed_deadline: Some(at(1300)),
        ..started(1000)
    };

    let timeline = run_until(&mut machine, 1450, &overdue);

    assert!(timeline.contains(&(1450, Effect::Send(Signal::ABRT))));
    assert_eq!(timeline.last(), Some(&(1450, TIE)));
}

#[test]
fn tie_follows_a_daemonized_child() {
    let daemon = Pid::from_raw(72);
    let mut machine = stopping(machine());
    run_until(&mut machine, 1300, &started(1000));

    machine.step(1310, Event::Died(SUCCESS), &started(1000));
    let found = Event::Searched(DaemonizedChild::Caller(daemon));
    let effects = machine.step(1310, found, &started(1000));

    assert_eq!(effects.last(), Some(&Effect::Tie(daemon, Signal::KILL)));
}

#[test]
fn cmap_stays_fresh_and_a_loss_of_quorum_ends_the_time() {
    let mut machine = machine_of(clustered(Recovery::Quit));
    let report = |quorum| cluster_report(quorum, Some(CmapState::Running));
    machine.step(1000, report(QuorumState::Yes), &started(1000));
    let mut machine = stopping(machine);

    let timeline = run_until(&mut machine, 1500, &started(1000));
    let fresh = (1500, publish(CmapState::Running, Some(1500)));
    assert_eq!(timeline.last(), Some(&fresh));

    let effects = machine.step(1510, report(QuorumState::No), &started(1000));
    assert!(effects.contains(&WARNING));
    assert!(run_until(&mut machine, 1610, &started(1000)).contains(&(1610, KILL)));
}

/// Returns the settings of a C program that has 2 s to shut down.
fn in_c() -> Settings {
    Settings {
        uses_c_api: true,
        shutdown_time: Some(ms(2000)),
        ..Settings::default()
    }
}

/// Returns the machine of that program after SIGQUIT at 1010 ms. Its instance has been silent since
/// 1000 ms.
fn quitting() -> Machine {
    let mut machine = machine_with(in_c());
    machine.step(1010, DEFAULT_QUIT, &started(1000));
    machine.tick(1010, &started(1000));
    machine
}

#[test]
fn sigquit_gives_no_time_to_rust_or_python_or_with_an_early_handler() {
    let rust = Settings {
        uses_c_api: false,
        ..in_c()
    };
    let python = Settings {
        is_python: true,
        ..in_c()
    };

    for (settings, sigquit) in [(rust, DEFAULT_QUIT), (python, DEFAULT_QUIT), (in_c(), QUIT)] {
        let mut machine = machine_with(settings);
        machine.step(1010, sigquit, &started(1000));

        let timeline = run_until(&mut machine, 9000, &started(1000));

        assert_eq!(timeline, [(1100, WARNING), (1200, KILL)]);
    }
}

#[test]
fn hang_after_sigquit_is_restarted_without_the_time_and_the_tie() {
    let mut machine = quitting();

    let timeline = run_until(&mut machine, 9000, &started(1000));
    assert_eq!(timeline, [(1200, TIE), (3010, WARNING), (3110, KILL)]);

    let effects = machine.report_exit(3120, killed_by(Signal::KILL), &started(1000));
    assert_eq!(effects, [Effect::Untie, launch(2)]);

    machine.report_launch(3120);
    assert_eq!(machine.excused_until(&started(3120)), None);
}

#[test]
fn second_sigquit_does_not_prolong_the_time_but_a_final_signal_does() {
    for (signal, warned_at) in [(DEFAULT_QUIT, 3010), (TERM, 4010)] {
        let mut machine = quitting();
        run_until(&mut machine, 2010, &started(1000));

        machine.step(2010, signal, &started(1000));

        let timeline = run_until(&mut machine, 9000, &started(1000));
        assert_eq!(timeline, [(warned_at, WARNING), (warned_at + 100, KILL)]);
    }
}

#[test]
fn only_an_error_after_a_silent_interval_is_no_answer_to_sigquit() {
    for (status, now, restarts) in [
        (SUCCESS, 2000, false),
        (killed_by(Signal::QUIT), 2000, false),
        (FAILURE, 1099, false),
        (FAILURE, 1100, true),
        (ExitStatus::Unknown, 1100, true),
    ] {
        let mut machine = quitting();
        run_until(&mut machine, now, &started(1000));

        let effects = machine.report_exit(now, status, &started(1000));

        assert_eq!(effects.contains(&launch(2)), restarts, "{status} at {now}");
    }
}

#[test]
fn sigcont_postpones_the_silence_after_which_an_error_is_no_answer() {
    for (now, restarts) in [(1149, false), (1150, true)] {
        let mut machine = quitting();
        machine.step(1050, handled_signal(Signal::CONT), &started(1000));
        run_until(&mut machine, now, &started(1000));

        let effects = machine.report_exit(now, FAILURE, &started(1000));

        assert_eq!(effects.contains(&launch(2)), restarts, "at {now}");
    }
}

#[test]
fn error_that_a_stalled_supervisor_sees_late_is_an_answer_to_sigquit() {
    let mut sigquit_was_pending = machine_with(in_c());
    sigquit_was_pending.step(1500, DEFAULT_QUIT, &started(1000));
    let mut stalled_at_the_last_moment = quitting();
    run_until(&mut stalled_at_the_last_moment, 1099, &started(1000));

    for mut machine in [quitting(), sigquit_was_pending, stalled_at_the_last_moment] {
        let effects = machine.report_exit(1500, FAILURE, &started(1000));

        assert_eq!(effects, [Effect::Finish(FAILURE)]);
    }
}
