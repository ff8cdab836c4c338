//! Tests of whether an exit is final.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::Lapse;

use super::fixtures::{CRASH, Program, SUCCESS, USUAL_STOP_TIMEOUT_MS};
use super::ms;
use crate::notify::message::Notification::{Interval, Stopping, Trigger, Watchdog};
use crate::state::Effect::{ExplainHowToStop, Stop};
use crate::state::Event;

#[test]
fn clean_exit_is_not_final_by_default() {
    assert_eq!(Program::first("").exits(0, SUCCESS), [ExplainHowToStop]);
}

#[test]
fn clean_exit_of_a_later_instance_is_explained_only_if_it_has_run_for_a_second() {
    assert_eq!(Program::instance(2, "").exits(999, SUCCESS), []);
    assert_eq!(
        Program::instance(2, "").exits(1000, SUCCESS),
        [ExplainHowToStop]
    );
}

fn program_restarted_on_failure() -> Program {
    Program::first("--restart on-failure --watchdog")
}

#[test]
fn only_a_clean_exit_is_final_with_restart_on_failure() {
    // Unless the effects include `Stop`, the supervisor restarts the program.
    assert_eq!(program_restarted_on_failure().exits(0, CRASH), []);
    assert_eq!(program_restarted_on_failure().exits(0, SUCCESS), [Stop]);
}

#[test]
fn clean_exit_after_a_warning_is_a_failure() {
    let mut program = program_restarted_on_failure();
    program.handle(0, Event::Warned);

    // There is no `Stop`, so the supervisor restarts the program.
    assert_eq!(program.exits(0, SUCCESS), []);
    assert!(program.report.was_silent);
}

#[test]
fn clean_exit_after_watchdog_trigger_is_a_failure() {
    let mut program = program_restarted_on_failure();
    program.notifies(0, Trigger);

    // There is no `Stop`, so the supervisor restarts the program.
    assert_eq!(program.exits(0, SUCCESS), []);
    assert!(program.report.was_unhealthy);
}

#[test]
fn report_tells_a_lapse_from_a_silence() {
    let (beat, stop) = (Event::Notified(Watchdog), Event::Notified(Stopping));
    let short_interval = Event::Notified(Interval(ms(1000)));
    let (late, failed, slow) = (Lapse::StartTimeout, Lapse::FailedStart, Lapse::SlowShutdown);

    for (arguments, events, lapse) in [
        ("--ready", &[][..], Some(late)),
        ("--pid-file p", &[], Some(late)),
        ("--pid-file p", &[Event::Handover], Some(failed)),
        ("--watchdog", &[stop, beat], Some(slow)),
        ("--stop-timeout 1s", &[stop], Some(slow)),
        // The program has recovered from an earlier warning.
        ("--watchdog", &[Event::Warned, beat, stop], Some(slow)),
        ("--watchdog", &[Event::Warned], None),
        ("--watchdog", &[short_interval], None),
    ] {
        let mut program = Program::first(&format!("--start-timeout 1s {arguments}"));
        for &event in events {
            program.handle(0, event);
        }

        program.tick(5000);
        program.exits(5000, SUCCESS);

        assert!(program.report.was_silent, "{arguments} {events:?}");
        assert_eq!(program.report.lapse, lapse, "{arguments} {events:?}");
    }
}

#[test]
fn clean_exit_soon_after_a_sigterm_warning_is_a_failure_despite_heartbeats() {
    for (arguments, exit_ms, is_final) in [
        // SIGTERM, the default warning signal, explains an exit within the time for a shutdown.
        ("", USUAL_STOP_TIMEOUT_MS, false),
        ("", USUAL_STOP_TIMEOUT_MS + 1, true),
        // SIGUSR1 does not ask for a shutdown, so even a prompt exit is the program's own choice.
        ("--warn-signal USR1", 1000, true),
    ] {
        let mut program = Program::first(&format!("--restart on-failure --watchdog {arguments}"));
        program.handle(0, Event::Warned);
        program.notifies(500, Watchdog);

        let effects = program.exits(exit_ms, SUCCESS);

        assert_eq!(effects == [Stop], is_final);
        assert_eq!(program.report.was_silent, !is_final);
    }
}

#[test]
fn listed_exit_code_is_final_unless_it_answers_a_warning() {
    let mut program = Program::first("--watchdog --no-restart-on 78,143");

    // A listed code stops supervision. Any other code has no effect, so a restart follows.
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(78)), [Stop]);
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(1)), []);

    // 143 is listed too, but here it is the response to the warning's SIGTERM (128 + 15). A
    // heartbeat in between does not change that.
    program.handle(0, Event::Warned);
    program.notifies(1, Watchdog);
    assert_eq!(program.exits(2, ExitStatus::Exited(143)), []);
}
