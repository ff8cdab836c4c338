//! Tests of whether an exit is final, and of the time that leftover processes get.

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::Lapse;

use super::fixtures::{CRASH, Program, SHUTDOWN_MS, SUCCESS, TERM};
use super::ms;
use crate::notify::message::Notification::{Extend, Interval, Stopping, Trigger, Watchdog};
use crate::state::Effect::{ExplainHowToStop, Heartbeat, Stop};
use crate::state::Event;
use crate::state::silence::Reason;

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
        ("", SHUTDOWN_MS, false),
        ("", SHUTDOWN_MS + 1, true),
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

#[test]
fn leftovers_of_a_crash_get_one_second_which_does_not_count_as_silence() {
    let mut program = Program::first("--watchdog -i 100ms");

    let exit_ms = 1000;
    program.exits(exit_ms, CRASH);

    // The agent sends substitute heartbeats during the cleanup.
    assert_eq!(
        program.excuse(exit_ms),
        Some((Reason::Cleanup, ms(exit_ms + 1000)))
    );
    assert_eq!(program.handle(exit_ms, Event::Tick), [Heartbeat]);

    // A stop request during the cleanup still prevents the restart.
    assert_eq!(program.handle(exit_ms + 1, TERM), [Stop]);
}

#[test]
fn leftovers_of_a_requested_stop_get_five_seconds() {
    let mut program = Program::first("");
    program.handle(0, TERM);

    let exit_ms = 1000;
    program.exits(exit_ms, SUCCESS);

    assert_eq!(program.state.cleanup_deadline(), Some(ms(exit_ms + 5000)));
}

#[test]
fn leftovers_of_a_requested_stop_get_the_rest_of_the_stop_timeout() {
    for timeout_ms in [2000, 30_000] {
        let mut program = Program::first(&format!("--stop-timeout {timeout_ms}ms"));
        program.handle(0, TERM);
        program.exits(1000, SUCCESS);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(timeout_ms)));

        // The timeout is a hard limit.
        program.notifies(1001, Extend(ms(60_000)));
        assert_eq!(program.state.cleanup_deadline(), Some(ms(timeout_ms)));
    }
}

#[test]
fn stop_request_just_after_the_exit_gives_leftovers_the_time_for_a_stop() {
    for (arguments, time_ms) in [("", 5000), ("--stop-timeout 30s", 30_000)] {
        let mut program = Program::first(arguments);
        program.exits(0, CRASH);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(1000)));

        program.handle(10, TERM);

        assert_eq!(program.state.cleanup_deadline(), Some(ms(10 + time_ms)));
    }
}

#[test]
fn extension_before_or_after_the_exit_postpones_the_kill_of_leftovers() {
    let mut program = Program::first("");
    program.handle(0, TERM);

    program.notifies(0, Extend(ms(20_000)));
    program.exits(1000, SUCCESS);
    assert_eq!(program.state.cleanup_deadline(), Some(ms(20_000)));

    program.notifies(19_000, Extend(ms(20_000)));
    assert_eq!(program.state.cleanup_deadline(), Some(ms(39_000)));
}

#[test]
fn only_a_late_sigterm_postpones_the_kill_of_leftovers() {
    for (sigterm_ms, kill_ms) in [(550, 1000), (990, 1390), (3000, 3400)] {
        let mut program = Program::first("--watchdog");
        program.exits(0, CRASH);

        program.state.allow_time_after_sigterm(ms(sigterm_ms));

        assert_eq!(program.state.cleanup_deadline(), Some(ms(kill_ms)));
        assert!(program.is_excused(kill_ms - 1));
    }
}

#[test]
fn late_sigterm_does_not_extend_the_stop_timeout() {
    let mut program = Program::first("--stop-timeout 2s");
    program.handle(0, TERM);
    program.exits(0, SUCCESS);

    program.state.allow_time_after_sigterm(ms(1900));

    assert_eq!(program.state.cleanup_deadline(), Some(ms(2000)));
}

#[test]
fn extension_for_a_job_does_not_delay_the_restart_after_a_crash() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Extend(ms(600_000)));

    program.exits(1000, CRASH);

    assert_eq!(program.state.cleanup_deadline(), Some(ms(2000)));
}
