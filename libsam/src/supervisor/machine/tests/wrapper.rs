//! The decisions that differ under sam-run.

use std::sync::LazyLock;

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::Settings;
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Pid, Signal};
use crate::supervisor::machine::{Effect, Event, Machine};
use crate::wrapper::{ExitReport, LeftoverPolicy, StopSignal, Wrapper};

#[test]
fn only_a_wrapper_can_postpone_the_kill_and_only_by_an_interval() {
    let kill = Effect::Send(Signal::KILL);
    // The instance is warned at 1101 ms, so the kill is normally due 100 ms later.
    for (mut machine, postponed_ms, killed_ms) in [
        (wrapped(Recovery::Restart), 1150, 1150 + 100),
        // A request with a time in the future is forged, and is ignored.
        (wrapped(Recovery::Restart), 9999, 1101 + 100),
        // A request from an instance that is not a wrapper is ignored too.
        (machine(), 1150, 1101 + 100),
    ] {
        machine.tick(1101, &started(1001));
        let page = View {
            postponed: Some(at(postponed_ms)),
            ..started(1001)
        };

        assert!(!machine.tick(killed_ms - 1, &page).contains(&kill));
        assert!(machine.tick(killed_ms, &page).contains(&kill));
    }
}

#[test]
fn exit_status_0_after_a_hang_becomes_124_unless_a_stop_was_requested() {
    let exit_124 = [Effect::Finish(ExitStatus::Exited(124))];
    let was_silent = reporting(ExitReport {
        was_silent: true,
        ..ExitReport::NONE
    });

    // The wrapper has noticed the hang.
    let mut machine = wrapped(Recovery::Quit);
    assert_eq!(machine.report_exit(1050, SUCCESS, &was_silent), exit_124);

    // The supervisor has noticed the hang.
    let mut machine = wrapped(Recovery::Quit);
    machine.tick(1101, &started(1001));
    let mut terminated = machine.clone();
    assert_eq!(machine.report_exit(1110, SUCCESS, &started(1001)), exit_124);

    // After SIGTERM, the same exit keeps its status.
    terminated.step(1105, TERM, &was_silent);
    let effects = terminated.report_exit(1110, SUCCESS, &was_silent);
    assert_eq!(effects, [Effect::Finish(SUCCESS)]);
}

#[test]
fn core_dump_of_the_program_is_reported() {
    let page = reporting(ExitReport {
        dumped_core: true,
        ..ExitReport::NONE
    });
    let died_without_core = Event::Died(killed_by(Signal::SEGV));

    let effects = wrapped(Recovery::Restart).step(1050, died_without_core, &page);

    let logged_status = effects.iter().find_map(|effect| match effect {
        Effect::Log(event) => event.exit_status(),
        _ => None,
    });
    assert_eq!(logged_status, Some(CRASHED));
}

#[test]
fn wrapper_that_has_seen_sigquit_decides_whether_the_exit_is_final() {
    let exit_report = ExitReport {
        has_judged_quit: true,
        ..ExitReport::NONE
    };
    let judged_and_stopped = View {
        exit_report,
        ..view(Phase::Stopped, 1020, 1001)
    };

    for (page, expected) in [
        // If the wrapper has judged the exit, it is final only in the phase Stopped.
        (reporting(exit_report), launch(2)),
        (judged_and_stopped, Effect::Finish(SUCCESS)),
        // Without its judgement, an exit with 0 counts as the answer to SIGQUIT.
        (started(1001), Effect::Finish(SUCCESS)),
    ] {
        let mut machine = wrapped(Recovery::Restart);
        machine.step(1010, QUIT, &started(1001));

        let effects = machine.report_exit(1050, SUCCESS, &page);

        assert_eq!(effects, [expected], "{page:?}");
    }
}

#[test]
fn wrapper_is_notified_of_a_termination_signal_that_is_not_forwarded() {
    let withholding = Settings {
        withhold_signals: true,
        ..wrapper_settings()
    };

    // SIGWINCH is one of this wrapper's `end_signals`.
    for signal in [Signal::TERM, Signal::QUIT, Signal::WINCH] {
        let mut machine = Machine::new(rules(Recovery::Restart, withholding), None);
        // The signal arrives more than a second later, because a new instance would still get it.
        machine.report_launch(0);

        let effects = machine.step(1010, termination(signal), &started(1001));

        let forwards = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Forward(_)));
        assert!(!forwards);
        assert!(effects.contains(&Effect::NoteStopSignal(StopSignal {
            signal,
            was_forwarded: false
        })));
        // A program may survive SIGQUIT, so that signal alone does not rule out a restart.
        assert_eq!(machine.end_is_final(), signal != Signal::QUIT);
    }
}

#[test]
fn program_ends_with_its_terminal_unless_it_has_left_the_session() {
    let hung_up = killed_by(Signal::HUP);

    for (supervisor_saw_it, saw_hang_up, had_left_session, expected) in [
        (true, false, false, Effect::Finish(hung_up)),
        (false, true, false, Effect::Finish(hung_up)),
        (false, false, false, launch(2)),
        (true, true, true, launch(2)),
    ] {
        let mut machine = wrapped(Recovery::Restart);
        if supervisor_saw_it {
            machine.step(1010, HANG_UP, &started(1001));
        }
        let report = ExitReport {
            saw_hang_up,
            had_left_session,
            ..ExitReport::NONE
        };

        let effects = machine.report_exit(1020, hung_up, &reporting(report));

        assert_eq!(effects, [expected], "{report:?}");
    }
}

/// Returns the control page of a wrapper whose program has survived it, and the event for that.
fn survivor() -> (View, Event) {
    let program = Pid::from_raw(4800);
    let page = View {
        program: Some(program.as_raw()),
        ..started(1001)
    };
    (page, Event::Replaced(program))
}

#[test]
fn restart_waits_for_a_program_that_has_survived_sigkill() {
    let (page, survived) = survivor();
    let mut machine = wrapped(Recovery::Restart);

    assert_eq!(machine.step(1050, survived, &page), []);
    assert_eq!(machine.tick(900_000, &page), []);
    assert_eq!(machine.activity(), (Activity::Ending, None));
    assert_eq!(machine.wake_at_ms(), None);

    let effects = machine.report_exit(900_001, killed_by(Signal::KILL), &page);
    assert!(effects.contains(&launch(2)), "{effects:?}");
}

#[test]
fn survivor_is_not_awaited_if_no_restart_can_follow() {
    let (page, survived) = survivor();
    let finish = Effect::Finish(killed_by(Signal::KILL));

    for (recovery, events) in [
        (Recovery::Quit, vec![survived]),
        (Recovery::Restart, vec![TERM, survived]),
        (Recovery::Restart, vec![survived, TERM]),
        (Recovery::Restart, vec![survived, Event::Aborted]),
    ] {
        let mut machine = wrapped(recovery);
        let mut effects = Vec::new();
        for &event in &events {
            effects = machine.step(1050, event, &page);
        }
        assert!(effects.contains(&finish), "{events:?}: {effects:?}");
    }
}

fn keeping_leftovers(recovery: Recovery) -> Machine {
    static KEEPING: LazyLock<Wrapper> = LazyLock::new(|| Wrapper {
        leftovers: LeftoverPolicy::Keep,
        ..WRAPPER.clone()
    });
    let settings = Settings {
        wrapper: Some(&KEEPING),
        ..wrapper_settings()
    };
    machine_of(rules(recovery, settings))
}

#[test]
fn kept_leftovers_are_not_searched_for_a_daemon() {
    let mut machine = keeping_leftovers(Recovery::Restart);

    let effects = machine.step(1050, Event::Died(ExitStatus::Exited(0)), &started(1001));

    assert!(effects.contains(&launch(2)), "{effects:?}");
}

#[test]
fn main_process_among_kept_leftovers_is_killed_and_awaited() {
    let (page, survived) = survivor();
    let mut machine = keeping_leftovers(Recovery::Restart);

    assert_eq!(
        machine.step(1050, survived, &page),
        [Effect::Send(Signal::KILL)]
    );
    assert!(!machine.tick(900_000, &page).contains(&launch(2)));
    assert_eq!(machine.wake_at_ms(), None);

    let effects = machine.report_exit(900_001, killed_by(Signal::KILL), &page);
    assert!(effects.contains(&launch(2)), "{effects:?}");
}

#[test]
fn last_main_process_among_kept_leftovers_is_awaited_for_a_second() {
    let (page, survived) = survivor();
    let mut machine = keeping_leftovers(Recovery::Quit);

    assert_eq!(
        machine.step(1050, survived, &page),
        [Effect::Send(Signal::KILL)]
    );
    assert_eq!(machine.tick(2049, &page), []);
    assert_eq!(machine.wake_at_ms(), Some(2050));

    let effects = machine.tick(2050, &page);
    assert!(effects.contains(&Effect::Finish(killed_by(Signal::KILL))));
}
