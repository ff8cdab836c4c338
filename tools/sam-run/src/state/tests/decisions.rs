//! Single decisions with their exact times, which are in ms since the start of the program.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport};

use super::{ms, new_state};
use crate::message::Notification::{self, Extend, Interval, Ready, Stopping, Trigger, Watchdog};
use crate::state::Effect::{
    self, CheckAt, Continue, ExplainHowToStop, Heartbeat, Log, Postpone, Send, Start, Stop,
};
use crate::state::health::NO_WATCHDOG;
use crate::state::{Event, Hold, NEVER, Reason, State};

const SUCCESS: ExitStatus = ExitStatus::Exited(0);
const CRASH: ExitStatus = ExitStatus::Killed {
    signal: Signal::SEGV,
    core: false,
};
const QUIT: Event = Event::Signal(Signal::QUIT);
const TERM: Event = Event::Signal(Signal::TERM);
const HUP: Event = Event::Signal(Signal::HUP);
const ONE_DAY_MS: u64 = 86_400_000;

/// One instance of a program under sam-run. The methods take the time of the event in ms, and
/// return the effects.
#[derive(Clone)]
struct Program {
    state: State,
    /// What the agent has reported about the exit.
    report: ExitReport,
}

impl Program {
    fn instance(id: u32, arguments: &str) -> Program {
        Program::ignoring(&[], id, arguments)
    }

    fn first(arguments: &str) -> Program {
        Program::instance(1, arguments)
    }

    fn ignoring(ignored: &[Signal], id: u32, arguments: &str) -> Program {
        Program {
            state: new_state(id, arguments, ignored),
            report: ExitReport::NONE,
        }
    }

    /// Returns the effects of `event`, except for `Show` and `Report`.
    fn handle(&mut self, time_ms: u64, event: Event) -> Vec<Effect> {
        let mut actions = Vec::new();
        for effect in self.state.handle(ms(time_ms), event) {
            match effect {
                Effect::Show(_) => {}
                Effect::Report(report) => self.report = report,
                action => actions.push(action),
            }
        }
        actions
    }

    fn notifies(&mut self, time_ms: u64, notification: Notification) -> Vec<Effect> {
        self.handle(time_ms, Event::Notified(notification))
    }

    fn passes_check(&mut self, time_ms: u64) -> Vec<Effect> {
        let started = ms(time_ms);
        self.handle(time_ms, Event::CheckPassed { started })
    }

    fn exits(&mut self, time_ms: u64, status: ExitStatus) -> Vec<Effect> {
        self.handle(time_ms, Event::Exited(status))
    }

    /// Lets time pass, and returns the effects other than substitute heartbeats.
    fn tick(&mut self, time_ms: u64) -> Vec<Effect> {
        let mut effects = self.handle(time_ms, Event::Tick);
        effects.retain(|&effect| effect != Heartbeat);
        effects
    }

    /// Returns the reason and the deadline of the current excuse.
    fn excuse(&self, time_ms: u64) -> Option<(Reason, Duration)> {
        let excuse = self.state.excuse(ms(time_ms))?;
        Some((excuse.reason, excuse.until))
    }

    fn is_excused(&self, time_ms: u64) -> bool {
        self.state.needs_substitutes(ms(time_ms))
    }

    fn shown(&self) -> Condition {
        self.state.shown
    }
}

#[test]
fn heartbeat_needs_both_watchdog_and_check() {
    let mut program = Program::first("--watchdog --check true");

    assert_eq!(program.notifies(0, Watchdog), []);
    assert_eq!(program.shown(), Condition::Starting);
    assert_eq!(program.passes_check(0), [Heartbeat]);
    assert_eq!(program.shown(), Condition::Running);

    // The order does not matter.
    assert_eq!(program.passes_check(0), []);
    assert_eq!(program.notifies(0, Watchdog), [Heartbeat]);
}

#[test]
fn supervision_of_first_instance_begins_with_ready() {
    let mut program = Program::first("--ready --watchdog");
    assert!(!program.is_excused(0));
    assert_eq!(program.notifies(0, Watchdog), []);

    assert_eq!(program.notifies(0, Ready), [Start]);
    assert_eq!(program.shown(), Condition::Running);
    assert_eq!(program.notifies(0, Watchdog), [Heartbeat]);

    // The start timeout no longer applies.
    assert_eq!(program.tick(100_000), []);
}

#[test]
fn later_instance_is_excused_until_it_is_ready() {
    let mut program = Program::instance(2, "--ready --watchdog");
    assert!(program.is_excused(0));
    assert_eq!(program.notifies(0, Ready), [Heartbeat]);
    assert!(!program.is_excused(0));
}

#[test]
fn check_may_fail_after_a_start_until_it_has_passed_once() {
    let mut program = Program::first("--check true --check-start 20s");
    assert_eq!(program.excuse(0), Some((Reason::FirstCheck, ms(20_000))));
    assert!(!program.is_excused(20_000));

    program.passes_check(5000);
    assert!(!program.is_excused(5001));
}

#[test]
fn long_check_timeout_extends_the_time_for_the_first_check() {
    let program = Program::first("-i 2s --check true --check-timeout 5min");

    assert!(program.is_excused(300_000));
}

#[test]
fn ready_does_not_outweigh_a_check_that_has_never_passed() {
    for arguments in [
        "--check true",
        "--check true --ready",
        "--check true --watchdog",
    ] {
        let mut program = Program::first(arguments);

        program.notifies(0, Ready);
        assert_eq!(program.shown(), Condition::Starting, "{arguments}");

        program.passes_check(100);
        assert_eq!(program.shown(), Condition::Running, "{arguments}");
    }
}

#[test]
fn warning_logs_a_hint_if_the_program_has_never_sent_watchdog() {
    let mut program = Program::first("--watchdog");

    let effects = program.handle(0, Event::Warned);
    assert_eq!(effects, [Log(NO_WATCHDOG), Send(Signal::TERM)]);

    program.notifies(0, Watchdog);
    assert_eq!(program.handle(0, Event::Warned), [Send(Signal::TERM)]);
}

#[test]
fn warning_sends_nothing_if_the_warn_signal_is_none() {
    let mut program = Program::first("--check true --warn-signal none");

    assert_eq!(program.handle(0, Event::Warned), []);
}

#[test]
fn start_that_takes_too_long_gets_the_hang_signal_and_then_sigkill() {
    let mut program = Program::first("--ready --start-timeout 10s --hang-signal ABRT");
    assert_eq!(program.tick(9000), []);
    program.notifies(9000, Extend(ms(50_000)));
    assert_eq!(program.tick(58_999), []);

    let reason = Log("program did not send READY=1 in time");
    assert_eq!(program.tick(59_000), [reason, Send(Signal::ABRT), Continue]);
    assert_eq!(program.tick(68_999), []);
    assert_eq!(program.tick(69_000), [Send(Signal::KILL)]);
    assert_eq!(program.tick(99_000), []);
}

#[test]
fn extension_never_shortens_the_start_timeout() {
    let mut program = Program::first("--ready --start-timeout 10s");
    program.notifies(1, Extend(ms(1)));
    program.notifies(1, Extend(Duration::MAX)); // overflows, and is ignored

    assert_eq!(program.tick(9999), []);
    assert_ne!(program.tick(10_000), []);
}

#[test]
fn watchdog_usec_changes_the_interval_at_once_and_is_a_heartbeat() {
    let mut program = Program::first("--watchdog --interval 2s");
    assert_eq!(program.notifies(1000, Interval(ms(20_000))), [Heartbeat]);
    // The supervisor allows two more seconds after the agent's last heartbeat.
    assert_eq!(
        program.excuse(1000),
        Some((Reason::LongInterval, ms(19_500)))
    );

    program.notifies(19_000, Interval(ms(500)));
    assert!(!program.is_excused(19_000));
    assert_eq!(program.tick(19_499), []);
    assert!(program.tick(19_500).contains(&Send(Signal::KILL)));
}

#[test]
fn short_watchdog_usec_does_not_apply_to_the_check() {
    let mut program = Program::first("--watchdog --check true --interval 30s");
    program.passes_check(0);
    program.notifies(0, Interval(ms(500)));

    program.notifies(400, Watchdog);

    assert_eq!(program.tick(899), []);
}

#[test]
fn allowed_silence_covers_the_period_and_the_timeout_of_the_check() {
    for (arguments, excused_ms) in [
        ("-i 6s --check true", 0),
        ("-i 6s --check true --check-every 1s --check-timeout 2s", 0),
        ("-i 6s --check true --check-every 6s", 4500),
        ("-i 6s --check true --check-timeout 60s", 57_500),
        (
            "-i 6s --check true --check-every 1h --check-timeout 1s --watchdog",
            3_596_500,
        ),
    ] {
        let mut program = Program::first(arguments);
        program.notifies(0, Watchdog);
        assert!(program.passes_check(0).contains(&Heartbeat));

        assert!(!program.is_excused(excused_ms), "{arguments}");
        if excused_ms > 0 {
            assert!(program.is_excused(excused_ms - 1), "{arguments}");
        }
    }
}

#[test]
fn stopping_excuses_silence_for_90_s_and_is_then_warned_with_the_stop_signal() {
    let mut program = Program::first("--watchdog --check true --stop-signal INT");
    program.notifies(1000, Stopping);
    program.notifies(2000, Watchdog);
    program.passes_check(2000);

    assert_eq!(program.excuse(2000), Some((Reason::Stopping, ms(91_000))));
    assert_eq!(program.shown(), Condition::Stopping);
    assert!(program.state.wants_checks());
    assert_eq!(program.handle(120_000, Event::Warned), [Send(Signal::INT)]);
}

#[test]
fn stopping_is_excused_once_per_sign_of_health() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Stopping);
    program.notifies(80_000, Stopping);
    assert!(!program.is_excused(90_000));

    program.notifies(81_000, Ready);
    program.notifies(82_000, Stopping);
    assert!(!program.is_excused(82_000));

    program.notifies(83_000, Watchdog);
    program.notifies(84_000, Stopping);
    assert_eq!(
        program.excuse(84_000),
        Some((Reason::Stopping, ms(174_000)))
    );
}

#[test]
fn ready_after_stopping_brings_the_normal_rules_back() {
    let mut program = Program::first("--check true --start-timeout 10s");
    program.passes_check(0);
    program.notifies(1000, Stopping);

    assert_eq!(program.notifies(2000, Ready), [CheckAt(ms(2000))]);

    assert_eq!(program.excuse(2000), None);
    assert_eq!(program.shown(), Condition::Running);
    assert_eq!(program.tick(11_000), []);
}

#[test]
fn stopping_has_no_limit_without_watchdog_and_check() {
    let mut program = Program::first("");
    program.notifies(0, Stopping);
    // An extension does not create a deadline where there is none.
    program.notifies(0, Extend(ms(1000)));

    assert_eq!(program.state.next_tick(ms(0)), None);
    assert_eq!(program.tick(ONE_DAY_MS), []);
    assert_eq!(program.shown(), Condition::Stopping);
}

#[test]
fn explicit_start_timeout_limits_stopping() {
    for limit_ms in [10_000, 600_000] {
        let mut program = Program::first(&format!("--watchdog --start-timeout {limit_ms}ms"));
        assert_eq!(program.notifies(0, Stopping), []);

        assert!(program.is_excused(limit_ms - 1));
        assert_eq!(program.tick(limit_ms - 1), []);
        assert!(program.tick(limit_ms).contains(&Send(Signal::KILL)));
    }
}

#[test]
fn stop_timeout_limits_every_stop_and_cannot_be_extended() {
    for beginning in [
        TERM,
        Event::Delivered(Signal::INT),
        Event::Notified(Stopping),
    ] {
        let mut program = Program::first("--stop-timeout 10s --hang-signal ABRT");
        program.handle(0, beginning);
        program.notifies(1000, Extend(ms(60_000)));
        program.handle(2000, TERM);

        assert_eq!(program.tick(9999), []);
        assert!(
            program.tick(10_000).contains(&Send(Signal::KILL)),
            "{beginning:?}"
        );

        program.exits(10_001, CRASH);
        assert_eq!(program.state.cleanup_deadline(), Some(ms(10_000)));
    }
}

#[test]
fn warned_program_can_postpone_its_kill_but_not_cancel_it() {
    let mut program = Program::first("--watchdog");
    program.notifies(0, Watchdog);
    program.handle(30_000, Event::Warned);
    program.notifies(30_001, Stopping);
    assert_eq!(program.handle(30_001, Event::Tick), []);

    for hold in [Hold::CoreDump, Hold::Debugger] {
        assert_eq!(program.handle(30_002, Event::Held(Some(hold))), [Postpone]);
    }
    assert_eq!(program.handle(30_002, Event::Held(Some(Hold::Exiting))), []);

    program.notifies(31_000, Extend(ms(60_000)));
    assert_eq!(program.handle(31_000, Event::Tick), [Postpone]);
    assert!(!program.is_excused(91_000));
}

#[test]
fn requested_stop_may_take_any_time() {
    let mut program = Program::first("--watchdog --ready --stop-signal HUP --start-timeout 1s");

    let effects = program.handle(0, TERM);
    assert_eq!(effects, [Stop, Send(Signal::HUP), Continue]);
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
fn sigquit_is_a_stop_request_if_stopping_follows_within_10_s_and_before_a_warning() {
    let mut program = Program::first("--watchdog");
    assert_eq!(program.handle(0, QUIT), [Send(Signal::QUIT), Continue]);

    assert_eq!(program.clone().notifies(10_000, Stopping), [Stop]);
    assert_eq!(program.clone().notifies(10_001, Stopping), []);

    program.handle(1, Event::Warned);
    assert_eq!(program.notifies(2, Stopping), []);
}

/// Returns a healthy program for which SIGQUIT has arrived at 5000 ms and awaits the probe.
fn program_awaiting_probe() -> Program {
    let mut program = Program::first("--check true");
    program.passes_check(0);
    assert_eq!(program.handle(5000, QUIT), [CheckAt(ms(5000))]);
    program
}

#[test]
fn sigquit_after_a_failed_probe_excuses_nothing() {
    let mut program = program_awaiting_probe();

    let effects = program.handle(5100, Event::CheckFailed);

    assert_eq!(effects, [Send(Signal::QUIT), Continue]);
    assert_eq!(program.excuse(5100), None);
}

#[test]
fn sigquit_waits_one_second_for_a_slow_probe_and_then_excuses_90_s() {
    let mut program = program_awaiting_probe();

    assert_eq!(program.tick(5999), []);
    assert!(program.tick(6000).contains(&Send(Signal::QUIT)));

    // The slow check began before the signal was forwarded, and says nothing about its effect.
    program.handle(8000, Event::CheckPassed { started: ms(5000) });
    assert_eq!(program.excuse(8000), Some((Reason::Quit, ms(96_000))));
}

#[test]
fn sigquit_after_a_passed_probe_lets_the_program_drain_without_a_limit() {
    let mut program = program_awaiting_probe();

    let forwarded = [Heartbeat, Send(Signal::QUIT), Continue, CheckAt(ms(6100))];
    assert_eq!(program.passes_check(5100), forwarded);
    assert_eq!(program.excuse(5100), Some((Reason::Draining, NEVER)));

    // An impatient second SIGQUIT does not cut the drain short.
    program.handle(7000, QUIT);
    program.handle(7100, Event::CheckFailed);
    program.tick(3_600_000);
    assert!(program.is_excused(3_600_000));
    assert_eq!(program.shown(), Condition::Stopping);

    assert_eq!(program.exits(3_600_000, SUCCESS), [Stop]);
}

#[test]
fn check_that_passes_after_sigquit_withdraws_the_excuse() {
    let mut program = program_awaiting_probe();
    program.passes_check(5100);

    program.passes_check(6100);

    assert_eq!(program.excuse(6100), None);
    assert_eq!(program.shown(), Condition::Running);
}

/// Returns a program that got SIGQUIT at 0 ms, and may be shutting down.
fn program_after_sigquit() -> Program {
    let mut program = Program::first("--watchdog");
    program.handle(0, QUIT);
    assert_eq!(program.excuse(0), Some((Reason::Quit, ms(90_000))));

    // This heartbeat may have been sent before the program reacted, so the excuse remains.
    program.notifies(500, Watchdog);
    assert!(program.is_excused(501));
    program
}

#[test]
fn exit_after_sigquit_is_final_if_it_is_clean_or_prompt() {
    let killed_by_sigquit = ExitStatus::Killed {
        signal: Signal::QUIT,
        core: true,
    };
    for (time_ms, status, is_final) in [
        (80_000, SUCCESS, true),
        (10_000, ExitStatus::Exited(2), true),
        (10_001, ExitStatus::Exited(2), false),
        (20_000, killed_by_sigquit, true),
        (1000, CRASH, false),
    ] {
        let effects = program_after_sigquit().exits(time_ms, status);

        assert_eq!(
            effects.contains(&Stop),
            is_final,
            "{status} at {time_ms} ms"
        );
    }
}

#[test]
fn exit_after_sigquit_and_a_warning_is_a_failure() {
    let mut program = program_after_sigquit();
    program.handle(120_000, Event::Warned);

    assert_eq!(program.exits(120_001, SUCCESS), []);

    assert!(program.report.was_silent);
    assert!(program.report.has_judged_quit);
}

#[test]
fn exit_after_sigquit_and_a_later_heartbeat_is_not_final() {
    let mut program = program_after_sigquit();

    program.notifies(1500, Watchdog);

    assert!(!program.is_excused(1501));
    assert_eq!(program.exits(2000, SUCCESS), [ExplainHowToStop]);
}

#[test]
fn signal_that_is_ignored_does_not_stop_supervision() {
    let mut program = Program::ignoring(&[Signal::QUIT], 1, "--end-signal USR1 --stop-signal QUIT");

    assert_eq!(program.handle(0, QUIT), [Send(Signal::QUIT)]);

    let effects = program.handle(0, Event::Signal(Signal::USR1));
    assert_eq!(effects, [Stop, Send(Signal::USR1), Continue]);
}

#[test]
fn restarted_program_gets_signals_other_than_job_control_after_one_second() {
    let mut program = Program::instance(2, "");

    assert_eq!(program.handle(0, HUP), []);
    let effects = program.handle(0, Event::Signal(Signal::CONT));
    assert_eq!(effects, [Send(Signal::CONT)]);

    assert_eq!(program.tick(999), []);
    assert_eq!(program.tick(1000), [Send(Signal::HUP)]);
    assert_eq!(program.handle(1000, HUP), [Send(Signal::HUP)]);
}

#[test]
fn restarted_program_with_ready_option_gets_signals_when_it_is_ready() {
    let mut program = Program::instance(2, "--ready");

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

#[test]
fn clean_exit_is_final_only_on_request_and_without_a_warning() {
    assert_eq!(Program::first("").exits(0, SUCCESS), [ExplainHowToStop]);

    let on_failure = || Program::first("--restart on-failure --watchdog");
    assert_eq!(on_failure().exits(0, CRASH), []);
    assert_eq!(on_failure().exits(0, SUCCESS), [Stop]);

    let mut warned = on_failure();
    warned.handle(0, Event::Warned);
    assert_eq!(warned.exits(0, SUCCESS), []);
    assert!(warned.report.was_silent);

    let mut failed = on_failure();
    failed.notifies(0, Trigger);
    assert_eq!(failed.exits(0, SUCCESS), []);
    assert!(failed.report.was_unhealthy);
}

#[test]
fn clean_exit_soon_after_a_sigterm_warning_is_a_failure_despite_heartbeats() {
    for (arguments, exit_ms, is_final) in [
        ("", 90_000, false),
        ("", 90_001, true),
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
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(78)), [Stop]);
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(1)), []);

    program.handle(0, Event::Warned);
    program.notifies(1, Watchdog);
    assert_eq!(program.exits(2, ExitStatus::Exited(143)), []);
}

#[test]
fn leftovers_of_a_crash_get_one_second_which_does_not_count_as_silence() {
    let mut program = Program::first("--watchdog -i 100ms");

    program.exits(1000, CRASH);

    assert_eq!(program.excuse(1000), Some((Reason::Cleanup, ms(2000))));
    assert_eq!(program.handle(1000, Event::Tick), [Heartbeat]);
    assert_eq!(program.handle(1001, TERM), [Stop]);
}

#[test]
fn leftovers_of_a_requested_stop_get_five_seconds() {
    let mut program = Program::first("");
    program.handle(0, TERM);

    program.exits(1000, SUCCESS);

    assert_eq!(program.state.cleanup_deadline(), Some(ms(6000)));
}
