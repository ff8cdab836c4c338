//! The decisions that differ under sam-run. Times are as in `decisions.rs`.

use std::sync::LazyLock;

use super::decisions::{PID, TERM, at, launch, machine, machine_of, rules, signal, started, view};
use crate::policy::Recovery;
use crate::settings::{RestartDelay, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Signal};
use crate::supervisor::log_event::LogEvent;
use crate::supervisor::machine::{Effect, Event, Machine};
use crate::wrapper::{ExitReport, Wrapper};

const SUCCESS: ExitStatus = ExitStatus::Exited(0);

static WRAPPER: LazyLock<Wrapper> = LazyLock::new(|| Wrapper {
    warn_signal: Some(Signal::TERM),
    stop_signal: Signal::TERM,
    end_signals: vec![Signal::WINCH],
    has_default_delay: true,
    alias: None,
});

fn settings() -> Settings {
    Settings {
        wrapper: Some(&WRAPPER),
        restart_delay: RestartDelay::NONE,
        ..Settings::default()
    }
}

fn wrapped(recovery: Recovery) -> Machine {
    machine_of(rules(recovery, settings()))
}

fn reporting(exit_report: ExitReport) -> View {
    View {
        exit_report,
        ..started(1001)
    }
}

#[test]
fn only_a_wrapper_can_postpone_the_kill_and_only_by_an_interval() {
    let kill = Effect::Send(Signal::KILL);
    for (mut machine, postponed_ms, killed_ms) in [
        (wrapped(Recovery::Restart), 1150, 1250),
        (wrapped(Recovery::Restart), 9999, 1201),
        (machine(), 1150, 1201),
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
    let page = reporting(ExitReport {
        was_silent: true,
        ..ExitReport::NONE
    });
    let after_hang = [Effect::Finish(ExitStatus::Exited(124))];
    assert_eq!(
        wrapped(Recovery::Quit).end(1050, SUCCESS, &page),
        after_hang
    );

    let mut warned = wrapped(Recovery::Quit);
    warned.tick(1101, &started(1001));
    let mut stopped = warned.clone();
    assert_eq!(warned.end(1110, SUCCESS, &started(1001)), after_hang);

    stopped.step(1105, TERM, &page);
    assert_eq!(stopped.end(1110, SUCCESS, &page), [Effect::Finish(SUCCESS)]);
}

#[test]
fn core_dump_of_the_program_is_reported() {
    let crash = |core| ExitStatus::Killed {
        signal: Signal::SEGV,
        core,
    };
    let page = reporting(ExitReport {
        dumped_core: true,
        ..ExitReport::NONE
    });
    let effects = wrapped(Recovery::Restart).step(1050, Event::Died(crash(false)), &page);
    let status = effects.iter().find_map(|effect| match effect {
        Effect::Log(event) => LogEvent::exit_status(event),
        _ => None,
    });
    assert_eq!(status, Some(crash(true)));
}

#[test]
fn wrapper_that_has_seen_sigquit_decides_whether_the_exit_is_final() {
    let exit_report = ExitReport {
        has_judged_quit: true,
        ..ExitReport::NONE
    };
    for (page, next) in [
        (reporting(exit_report), launch(2)),
        (
            View {
                exit_report,
                ..view(Phase::Stopped, 1020, 1001)
            },
            vec![Effect::Finish(SUCCESS)],
        ),
        (started(1001), vec![Effect::Finish(SUCCESS)]),
    ] {
        let mut machine = wrapped(Recovery::Restart);
        machine.step(1010, signal(Signal::QUIT), &started(1001));
        assert_eq!(machine.end(1050, SUCCESS, &page), next, "{page:?}");
    }
}

#[test]
fn wrapper_is_told_of_a_termination_signal_that_is_not_forwarded() {
    let withholding = Settings {
        withhold_signals: true,
        ..settings()
    };
    for told in [Signal::TERM, Signal::QUIT, Signal::WINCH] {
        let mut machine = Machine::new(rules(Recovery::Restart, withholding), None);
        machine.step(0, Event::Launched(PID), &View::NO_INSTANCE);
        let effects = machine.step(1010, signal(told), &started(1001));
        assert!(effects.contains(&Effect::NoteDelivered(told)));
        assert!(
            !effects
                .iter()
                .any(|effect| matches!(effect, Effect::Forward(_)))
        );
        assert_eq!(machine.end_is_final(), told != Signal::QUIT);
    }
}
