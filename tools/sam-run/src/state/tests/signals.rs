//! Tests of which signals are forwarded and when, and which of them stop supervision.

use libsam::engine::signal::Signal;
use libsam::engine::wrapper::RestartRequest;

use super::fixtures::{HUP, ONE_DAY_MS, Program, QUIT, SUCCESS, TERM};
use super::ms;
use crate::notify::message::Notification::{Ready, Stopping, Trigger, Watchdog};
use crate::state::Effect::{Continue, Heartbeat, Send, Stop};
use crate::state::Event;

#[test]
fn requested_stop_may_take_any_time() {
    let mut program = Program::first("--watchdog --ready --stop-signal HUP --start-timeout 1s");

    // SIGTERM stops supervision, and is forwarded as the stop signal.
    let effects = program.handle(0, TERM);
    assert_eq!(effects, [Stop, Send(Signal::HUP), Continue]);

    // A further request is only forwarded.
    let effects = program.handle(0, Event::Signal(Signal::INT));
    assert_eq!(effects, [Send(Signal::INT), Continue]);

    // Neither a notification nor the passing of time leads to a kill.
    assert_eq!(program.notifies(0, Stopping), []);
    assert_eq!(program.notifies(0, Trigger), []);
    assert_eq!(program.handle(ONE_DAY_MS, Event::Tick), []);
    assert_eq!(program.state.next_tick(ms(ONE_DAY_MS)), None);
}

#[test]
fn sigquit_is_a_stop_request_if_an_option_names_it() {
    for arguments in ["--end-signal QUIT", "--stop-signal QUIT"] {
        let effects = Program::first(arguments).handle(0, QUIT);

        assert_eq!(effects, [Stop, Send(Signal::QUIT), Continue]);
    }
}

#[test]
fn signal_that_is_ignored_does_not_stop_supervision() {
    let mut program = Program::ignoring(&[Signal::QUIT], 1, "--end-signal USR1 --stop-signal QUIT");

    // sam-run has inherited SIGQUIT as ignored, so it only forwards it, despite --stop-signal.
    assert_eq!(program.handle(0, QUIT), [Send(Signal::QUIT)]);

    // SIGUSR1 is not ignored, and stops supervision.
    let effects = program.handle(0, Event::Signal(Signal::USR1));
    assert_eq!(effects, [Stop, Send(Signal::USR1), Continue]);
}

#[test]
fn restarted_program_gets_signals_other_than_job_control_after_one_second() {
    let mut program = Program::instance(2, "");

    // Right after the restart, SIGHUP is held back, but SIGCONT is not.
    assert_eq!(program.handle(0, HUP), []);
    let effects = program.handle(0, Event::Signal(Signal::CONT));
    assert_eq!(effects, [Send(Signal::CONT)]);

    // After one second, that SIGHUP is sent, and a new one is forwarded at once.
    assert_eq!(program.tick(999), []);
    assert_eq!(program.tick(1000), [Send(Signal::HUP)]);
    assert_eq!(program.handle(1000, HUP), [Send(Signal::HUP)]);
}

#[test]
fn restarted_program_with_ready_option_gets_signals_when_it_is_ready() {
    let mut program = Program::instance(2, "--ready");

    // SIGHUP is held back until READY=1, even long after the start.
    assert_eq!(program.handle(5000, HUP), []);
    assert_eq!(
        program.notifies(6000, Ready),
        [Heartbeat, Send(Signal::HUP)]
    );
}

#[test]
fn first_instance_gets_signals_at_once() {
    assert_eq!(Program::first("").handle(0, HUP), [Send(Signal::HUP)]);
}

/// Returns the signals that the program is sent if the supervisor dies after these `events`.
fn signals_at_lost_supervisor(arguments: &str, events: &[Event]) -> Vec<Signal> {
    let mut program = Program::first(arguments);
    for &event in events {
        program.handle(2000, event);
    }

    let effects = program.handle(2000, Event::SupervisorLost);
    assert!(program.state.is_stop_requested());
    let signals = effects.into_iter().filter_map(|effect| match effect {
        Send(signal) => Some(signal),
        _ => None,
    });
    signals.collect()
}

#[test]
fn lost_supervisor_leads_to_the_stop_signal() {
    let recovery = [Event::Warned, Event::Notified(Watchdog)];

    for (arguments, events, signal) in [
        ("", &[][..], Signal::TERM),
        ("--stop-signal USR1", &[], Signal::USR1),
        // The program may have ignored these.
        ("", &[Event::Signal(Signal::INT)], Signal::TERM),
        ("", &[Event::Delivered(Signal::INT)], Signal::TERM),
        (
            "--stop-signal INT",
            &[Event::Delivered(Signal::TERM)],
            Signal::INT,
        ),
        (
            "--watchdog --warn-signal USR1",
            &[Event::Warned],
            Signal::TERM,
        ),
        ("--watchdog", &recovery, Signal::TERM),
    ] {
        let signals = signals_at_lost_supervisor(arguments, events);

        assert_eq!(signals, [signal], "{arguments} {events:?}");
    }
}

#[test]
fn lost_supervisor_does_not_repeat_the_stop_signal() {
    for (arguments, event) in [
        ("", TERM),
        ("--stop-signal USR1", TERM),
        ("--stop-signal HUP", HUP),
        ("", Event::Delivered(Signal::TERM)),
        ("--stop-signal INT", Event::Delivered(Signal::INT)),
        ("", Event::RestartRequested(RestartRequest::Unwarned)),
        ("--watchdog", Event::Warned),
        ("--ready --start-timeout 1s", Event::Tick),
        ("", Event::Exited(SUCCESS)),
    ] {
        let signals = signals_at_lost_supervisor(arguments, &[event]);

        assert_eq!(signals, [], "{arguments} {event:?}");
    }
}

#[test]
fn lost_supervisor_stops_a_restarted_program_although_sigterm_is_ignored() {
    let mut program = Program::ignoring(&[Signal::TERM], 2, "--stop-signal USR1");

    let effects = program.handle(0, Event::SupervisorLost);

    assert_eq!(effects, [Stop, Send(Signal::USR1), Continue]);
}
