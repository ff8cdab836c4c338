//! Tests of which signals are forwarded and when, and which of them stop supervision.

use libsam::engine::signal::Signal;

use super::fixtures::{HUP, ONE_DAY_MS, Program, QUIT, TERM};
use super::ms;
use crate::notify::message::Notification::{Ready, Stopping, Trigger};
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
