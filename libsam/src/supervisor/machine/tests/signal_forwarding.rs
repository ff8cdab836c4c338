//! Signal forwarding, job control, and what else follows from a signal to the supervisor.

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::{RestartDelay, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{Received, Signal};
use crate::supervisor::log_event::ForwardOutcome::{Forwarded, Shared, Withheld};
use crate::supervisor::machine::{Effect, Event, Machine};
use crate::wrapper::StopSignal;

/// Returns the event for `signal`. `is_default` is `true` if the program had left it at `SIG_DFL`.
fn arrival_of(signal: Signal, is_default: bool) -> Event {
    let received = Received {
        is_default,
        ..Received::by_supervisor(signal)
    };
    Event::Signal {
        received,
        shared: false,
    }
}

#[test]
fn signal_is_forwarded_unless_the_instance_already_has_it() {
    for (withhold_signals, by_kernel, shared, signal, now, delivery) in [
        // A signal from another process is forwarded.
        (false, false, false, Signal::HUP, 1500, Forwarded),
        (false, false, false, Signal::INT, 9000, Forwarded),
        // The terminal or systemd has sent this one to the instance too.
        (false, true, true, Signal::INT, 9000, Shared),
        (false, false, true, Signal::TERM, 9000, Shared),
        // With SAM_FORWARD_SIGNALS=0, a signal is withheld unless it comes from the kernel.
        (true, false, false, Signal::HUP, 1500, Withheld),
        (true, true, false, Signal::HUP, 9000, Forwarded),
        // The sender may have missed an instance that is less than a second old.
        (true, false, false, Signal::TERM, 1999, Forwarded),
        (true, false, false, Signal::TERM, 2000, Withheld),
    ] {
        let mut machine = machine_with(Settings {
            withhold_signals,
            ..Settings::default()
        });
        let received = Received {
            by_kernel,
            ..Received::by_supervisor(signal)
        };
        let event = Event::Signal { received, shared };

        // The signal arrives twice, to check that a request to stop is logged only once.
        let first = machine.step(now, event, &started(now - 1));
        let second = machine.step(now, event, &started(now - 1));

        let mut expected = vec![];
        if delivery == Forwarded {
            expected.push(Effect::Forward(received));
        }
        if received.ends_program {
            expected.push(log(stop_requested(signal, delivery)));
        }
        assert_eq!(first, expected, "{signal} at {now} ms");
        assert!(!logs_anything(&second), "{signal} was logged twice");
    }
}

#[test]
fn wrapper_is_told_after_each_stop_signal_whether_it_was_forwarded() {
    for signal in [Signal::TERM, Signal::QUIT] {
        for shared in [false, true] {
            let mut machine = wrapped(Recovery::Restart);
            let received = Received {
                ends_program: true,
                ..Received::by_supervisor(signal)
            };
            let event = Event::Signal { received, shared };

            let effects = actions(machine.step(1010, event, &started(1001)));

            let note = Effect::NoteStopSignal(StopSignal {
                signal,
                was_forwarded: !shared,
            });
            // The guard relies on the order: it looks for the signal when it finds the note.
            let expected = if shared {
                vec![note]
            } else {
                vec![Effect::Forward(received), note]
            };
            assert_eq!(effects, expected, "{signal}, shared: {shared}");
        }
    }
}

#[test]
fn restarted_instance_receives_all_signals_once_started_or_a_second_old() {
    let registered = View::NO_INSTANCE;

    // The first instance receives them from its launch.
    let mut machine = machine();
    assert_eq!(machine.takes_signals_from(&registered), Some(at(1000)));

    // Between two instances, nobody receives them.
    machine.step(1100, Event::Died(CRASHED), &started(1001));
    assert_eq!(machine.takes_signals_from(&started(1001)), None);

    // The next instance receives them a second after its launch, or at once after sam_start.
    machine.report_launch(1100);
    assert_eq!(machine.takes_signals_from(&registered), Some(at(2100)));
    assert_eq!(machine.takes_signals_from(&started(1101)), Some(at(1100)));
}

#[test]
fn supervisor_stops_with_an_instance_that_a_terminal_has_stopped() {
    for (from_terminal, stopped_by, now, expected) in [
        // Only the instance has received the signal.
        (None, Signal::TSTP, 1012, false),
        // The supervisor has received one too, at 1010 ms. A stop by job control counts at any
        // time.
        (Some(Signal::TSTP), Signal::TSTP, 9000, true),
        // A stop by SIGSTOP counts only within a second.
        (Some(Signal::TTIN), Signal::STOP, 2009, true),
        (Some(Signal::TTOU), Signal::STOP, 2010, false),
    ] {
        let stopped = Event::Stopped(stopped_by);
        let mut machine = machine();
        if let Some(signal) = from_terminal {
            machine.step(1010, handled_signal(signal), &started(1000));
        }

        let effects = machine.clone().step(now, stopped, &started(now));
        let suspends = effects.contains(&Effect::Suspend(Signal::STOP));
        assert_eq!(suspends, expected, "{from_terminal:?} at {now} ms");

        // SIGCONT cancels the signal from the terminal.
        machine.step(1011, handled_signal(Signal::CONT), &started(1000));
        assert_eq!(machine.step(1012, stopped, &started(1000)), []);
    }
}

#[test]
fn only_a_default_job_control_signal_stops_a_supervisor_without_an_instance() {
    let page = started(1001);
    let mut machine = machine_with(Settings {
        restart_delay: RestartDelay::between(ms(500), ms(500)),
        ..Settings::default()
    });
    // The crash begins the restart delay, during which there is no instance.
    machine.step(1010, Event::Died(CRASHED), &page);

    for signal in Signal::JOB_CONTROL {
        let if_handled = machine.step(1020, arrival_of(signal, false), &page);
        let if_default = machine.step(1020, arrival_of(signal, true), &page);

        assert_eq!(if_handled, []);
        assert_eq!(if_default, [Effect::Suspend(signal)]);
    }
}

#[test]
fn exit_handlers_are_skipped_after_a_signal_that_is_fatal_by_default() {
    let signal_ms = 1010;
    for (signal, is_default, exit_ms, expected) in [
        // A termination signal counts forever, unless the program has a handler for it.
        (Signal::TERM, true, 1_000_000, false),
        (Signal::QUIT, true, 1_000_000, false),
        (Signal::TERM, false, 1020, true),
        // SIGHUP may mean "reload", so it counts only for ten seconds.
        (Signal::HUP, true, signal_ms + 10_000, false),
        (Signal::HUP, true, signal_ms + 10_001, true),
        // SIGWINCH is ignored by default.
        (Signal::WINCH, true, 1020, true),
    ] {
        let mut machine = machine();

        machine.step(signal_ms, arrival_of(signal, is_default), &started(1001));

        let runs_handlers = machine.runs_exit_handlers(at(exit_ms));
        assert_eq!(runs_handlers, expected, "{signal}, exit at {exit_ms} ms");
    }
}

/// Returns `true` if `effects` release the listening sockets. Asserts that this precedes any
/// forwarded signal, so that new clients are refused once the instance closes its own socket.
fn releases_listeners(effects: &[Effect]) -> bool {
    let mut has_forwarded = false;
    for effect in effects {
        match effect {
            Effect::Forward(_) => has_forwarded = true,
            Effect::ReleaseListeners => {
                assert!(!has_forwarded, "{effects:?}");
                return true;
            }
            _ => {}
        }
    }
    false
}

#[test]
fn listening_sockets_are_released_once_as_soon_as_no_restart_can_follow() {
    use Recovery::{Quit, Restart};

    // The last column says whether they are released at the launch, at `event`, and at SIGTERM.
    for (recovery, event, phase, expected) in [
        (Restart, TERM, Phase::Started, [false, true, false]),
        (
            Restart,
            Event::Aborted,
            Phase::Started,
            [false, true, false],
        ),
        (Restart, Event::Tick, Phase::Finalized, [false, true, false]),
        // A restart may still follow sam_stop (and a new sam_start), or SIGQUIT.
        (Restart, Event::Tick, Phase::Stopped, [false, false, true]),
        (Restart, QUIT, Phase::Started, [false, false, true]),
        (Quit, Event::Tick, Phase::Started, [true, false, false]),
    ] {
        let settings = Settings {
            standby: Some(true),
            ..Settings::default()
        };
        let mut machine = Machine::new(rules(recovery, settings), None);
        let page = view(phase, 1001, 1001);

        let effects = [
            machine.step_unfiltered(1050, Event::Launched(PID), &View::NO_INSTANCE),
            machine.step_unfiltered(1050, event, &page),
            machine.step_unfiltered(1050, TERM, &page),
        ];
        let released = effects.map(|effects| releases_listeners(&effects));
        assert_eq!(released, expected, "{recovery:?}, {event:?}, {phase:?}");

        // A spare would keep the sockets open.
        let effects = machine.step(2000, Event::Tick, &page);
        assert!(!effects.contains(&Effect::MakeSpare));
    }
}

#[test]
fn hang_up_is_forwarded_and_prevents_a_restart_only_if_the_instance_dies_of_it() {
    let hung_up = killed_by(Signal::HUP);
    let reload = handled_signal(Signal::HUP);

    for (events, status, expected) in [
        (&[HANG_UP][..], hung_up, Effect::Finish(hung_up)),
        (&[reload, HANG_UP], hung_up, Effect::Finish(hung_up)),
        (&[reload], hung_up, launch(2)),
        // The program has survived the hang-up.
        (&[HANG_UP, reload], hung_up, launch(2)),
        (&[HANG_UP], CRASHED, launch(2)),
        (&[HANG_UP], FAILURE, launch(2)),
    ] {
        let mut machine = machine();
        for &event in events {
            let effects = machine.step(1010, event, &started(1001));
            assert!(matches!(effects[..], [Effect::Forward(_)]), "{effects:?}");
        }

        let effects = machine.report_exit(1020, status, &started(1001));

        assert_eq!(effects, [expected], "{events:?}, {status}");
    }
}
