//! Single decisions with their exact times, which are in ms since the start of the program.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::{Condition, ExitReport};

use super::{ms, new_state};
use crate::message::Statement::{self, Extend, Interval, Ready, Stopping, Trigger, Watchdog};
use crate::state::Effect::{
    self, CheckAt, Continue, ExplainHowToStop, Heartbeat, Log, Postpone, Send, Start, Stop,
};
use crate::state::{Event, Hold, NEVER, NO_WATCHDOG, Reason, State};

const SUCCESS: ExitStatus = ExitStatus::Exited(0);
const CRASH: ExitStatus = ExitStatus::Killed {
    signal: Signal::SEGV,
    core: false,
};
const QUIT: Event = Event::Signal(Signal::QUIT);
const TERM: Event = Event::Signal(Signal::TERM);

#[derive(Clone)]
struct Program {
    state: State,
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

    /// Returns the effects of `event`, except for what is only reported.
    fn at(&mut self, time_ms: u64, event: Event) -> Vec<Effect> {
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

    fn says(&mut self, time_ms: u64, statement: Statement) -> Vec<Effect> {
        self.at(time_ms, Event::Said(statement))
    }

    fn passes_check(&mut self, time_ms: u64) -> Vec<Effect> {
        self.at(
            time_ms,
            Event::CheckPassed {
                started: ms(time_ms),
            },
        )
    }

    fn exits(&mut self, time_ms: u64, status: ExitStatus) -> Vec<Effect> {
        self.at(time_ms, Event::Exited(status))
    }

    /// Lets time pass, and returns the effects other than substitute heartbeats.
    fn tick(&mut self, time_ms: u64) -> Vec<Effect> {
        let mut effects = self.at(time_ms, Event::Tick);
        effects.retain(|&effect| effect != Heartbeat);
        effects
    }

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
fn heartbeat_needs_every_source() {
    let mut program = Program::first("--watchdog --check true");
    assert_eq!(program.says(0, Watchdog), []);
    assert_eq!(program.shown(), Condition::Starting);
    assert_eq!(program.passes_check(0), [Heartbeat]);
    assert_eq!(program.shown(), Condition::Running);
    assert_eq!(program.passes_check(0), []);
    assert_eq!(program.says(0, Watchdog), [Heartbeat]);
}

#[test]
fn supervision_of_first_instance_begins_with_ready() {
    let mut program = Program::first("--ready --watchdog");
    assert!(!program.is_excused(0));
    assert_eq!(program.says(0, Watchdog), []);
    assert_eq!(program.says(0, Ready), [Start]);
    assert_eq!(program.shown(), Condition::Running);
    assert_eq!(program.says(0, Watchdog), [Heartbeat]);
    assert_eq!(program.tick(100_000), []);
}

#[test]
fn later_instance_is_excused_until_it_is_ready() {
    let mut program = Program::instance(2, "--ready --watchdog");
    assert!(program.is_excused(0));
    assert_eq!(program.says(0, Ready), [Heartbeat]);
    assert!(!program.is_excused(0));
}

#[test]
fn check_may_fail_after_a_start_until_it_has_passed_once() {
    let mut program = Program::first("--check true --check-start 20s");
    assert_eq!(program.excuse(0), Some((Reason::FirstCheck, ms(20_000))));
    assert!(!program.is_excused(20_000));
    program.passes_check(5000);
    assert!(!program.is_excused(5001));

    assert!(Program::first("-i 2s --check true --check-timeout 5min").is_excused(300_000));
}

#[test]
fn ready_does_not_outweigh_a_check_that_has_never_passed() {
    for arguments in [
        "--check true",
        "--check true --ready",
        "--check true --watchdog",
    ] {
        let mut program = Program::first(arguments);
        program.says(0, Ready);
        assert_eq!(program.shown(), Condition::Starting, "{arguments}");
        program.passes_check(100);
        assert_eq!(program.shown(), Condition::Running, "{arguments}");
    }
}

#[test]
fn warning_says_if_no_heartbeat_ever_came() {
    let mut program = Program::first("--watchdog");
    assert_eq!(
        program.at(0, Event::Warned),
        [Log(NO_WATCHDOG), Send(Signal::TERM)]
    );
    program.says(0, Watchdog);
    assert_eq!(program.at(0, Event::Warned), [Send(Signal::TERM)]);
    assert_eq!(
        Program::first("--check true --warn-signal none").at(0, Event::Warned),
        []
    );
}

#[test]
fn start_that_takes_too_long_gets_the_hang_signal_and_then_sigkill() {
    let mut program = Program::first("--ready --start-timeout 10s --hang-signal ABRT");
    assert_eq!(program.tick(9000), []);
    program.says(9000, Extend(ms(50_000)));
    assert_eq!(program.tick(58_999), []);

    let reason = Log("program did not send READY=1 in time");
    assert_eq!(program.tick(59_000), [reason, Send(Signal::ABRT), Continue]);
    assert_eq!(program.tick(68_999), []);
    assert_eq!(program.tick(69_000), [Send(Signal::KILL)]);
    assert_eq!(program.tick(99_000), []);
}

#[test]
fn extension_never_makes_a_time_shorter() {
    let mut program = Program::first("--ready --start-timeout 10s");
    program.says(1, Extend(ms(1)));
    program.says(1, Extend(Duration::MAX));
    assert_eq!(program.tick(9999), []);
    assert_ne!(program.tick(10_000), []);
}

#[test]
fn watchdog_usec_changes_the_interval_at_once_and_is_a_heartbeat() {
    let mut program = Program::first("--watchdog --interval 2s");
    assert_eq!(program.says(1000, Interval(ms(20_000))), [Heartbeat]);
    // The supervisor allows two more seconds after the agent's last heartbeat.
    assert_eq!(
        program.excuse(1000),
        Some((Reason::LongInterval, ms(19_500)))
    );

    program.says(19_000, Interval(ms(500)));
    assert!(!program.is_excused(19_000));
    assert_eq!(program.tick(19_499), []);
    assert!(program.tick(19_500).contains(&Send(Signal::KILL)));
}

#[test]
fn short_watchdog_usec_does_not_apply_to_the_check() {
    let mut program = Program::first("--watchdog --check true --interval 30s");
    program.passes_check(0);
    program.says(0, Interval(ms(500)));
    program.says(400, Watchdog);
    assert_eq!(program.tick(899), []);
}

#[test]
fn silence_has_room_for_the_pause_and_the_time_of_the_check() {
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
        program.says(0, Watchdog);
        assert!(program.passes_check(0).contains(&Heartbeat));
        assert!(!program.is_excused(excused_ms), "{arguments}");
        assert!(
            excused_ms == 0 || program.is_excused(excused_ms - 1),
            "{arguments}"
        );
    }
}

#[test]
fn stopping_excuses_silence_for_90_s_and_is_then_warned_with_the_stop_signal() {
    let mut program = Program::first("--watchdog --check true --stop-signal INT");
    program.says(1000, Stopping);
    program.says(2000, Watchdog);
    program.passes_check(2000);
    assert_eq!(program.excuse(2000), Some((Reason::Stopping, ms(91_000))));
    assert_eq!(program.shown(), Condition::Stopping);
    assert!(program.state.wants_checks());
    assert_eq!(program.at(120_000, Event::Warned), [Send(Signal::INT)]);
}

#[test]
fn stopping_is_excused_once_per_sign_of_health() {
    let mut program = Program::first("--watchdog");
    program.says(0, Stopping);
    program.says(80_000, Stopping);
    assert!(!program.is_excused(90_000));

    program.says(81_000, Ready);
    program.says(82_000, Stopping);
    assert!(!program.is_excused(82_000));

    program.says(83_000, Watchdog);
    program.says(84_000, Stopping);
    assert_eq!(
        program.excuse(84_000),
        Some((Reason::Stopping, ms(174_000)))
    );
}

#[test]
fn ready_after_stopping_brings_the_normal_rules_back() {
    let mut program = Program::first("--check true --start-timeout 10s");
    program.passes_check(0);
    program.says(1000, Stopping);
    assert_eq!(program.says(2000, Ready), [CheckAt(ms(2000))]);
    assert_eq!(
        (program.excuse(2000), program.shown()),
        (None, Condition::Running)
    );
    assert_eq!(program.tick(11_000), []);
}

#[test]
fn stopping_has_no_limit_without_watchdog_and_check() {
    let mut program = Program::first("");
    program.says(0, Stopping);
    // An extension makes no limit where there is none.
    program.says(0, Extend(ms(1000)));
    assert_eq!(program.state.next_tick(ms(0)), None);
    assert_eq!(
        (program.tick(86_400_000), program.shown()),
        (vec![], Condition::Stopping)
    );
}

#[test]
fn explicit_start_timeout_limits_stopping() {
    for limit_ms in [10_000, 600_000] {
        let mut program = Program::first(&format!("--watchdog --start-timeout {limit_ms}ms"));
        assert_eq!(program.says(0, Stopping), []);
        assert!(program.is_excused(limit_ms - 1));
        assert_eq!(program.tick(limit_ms - 1), []);
        assert!(program.tick(limit_ms).contains(&Send(Signal::KILL)));
    }
}

#[test]
fn stop_timeout_limits_every_stop_and_cannot_be_extended() {
    for beginning in [TERM, Event::Delivered(Signal::INT), Event::Said(Stopping)] {
        let mut program = Program::first("--stop-timeout 10s --hang-signal ABRT");
        program.at(0, beginning);
        program.says(1000, Extend(ms(60_000)));
        program.at(2000, TERM);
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
    program.says(0, Watchdog);
    program.at(30_000, Event::Warned);
    program.says(30_001, Stopping);
    assert_eq!(program.at(30_001, Event::Tick), []);

    for hold in [Hold::CoreDump, Hold::Debugger] {
        assert_eq!(program.at(30_002, Event::Held(Some(hold))), [Postpone]);
    }
    assert_eq!(program.at(30_002, Event::Held(Some(Hold::Exiting))), []);

    program.says(31_000, Extend(ms(60_000)));
    assert_eq!(program.at(31_000, Event::Tick), [Postpone]);
    assert!(!program.is_excused(91_000));
}

#[test]
fn requested_stop_may_take_any_time() {
    let mut program = Program::first("--watchdog --ready --stop-signal HUP --start-timeout 1s");
    assert_eq!(program.at(0, TERM), [Stop, Send(Signal::HUP), Continue]);
    assert_eq!(
        program.at(0, Event::Signal(Signal::INT)),
        [Send(Signal::INT), Continue]
    );
    assert_eq!(program.says(0, Stopping), []);
    assert_eq!(program.says(0, Trigger), []);
    assert_eq!(program.at(86_400_000, Event::Tick), []);
    assert_eq!(program.state.next_tick(ms(86_400_000)), None);
}

#[test]
fn sigquit_is_a_stop_request_if_an_option_names_it_or_stopping_follows() {
    for arguments in ["--end-signal QUIT", "--stop-signal QUIT"] {
        assert_eq!(
            Program::first(arguments).at(0, QUIT),
            [Stop, Send(Signal::QUIT), Continue]
        );
    }

    let mut program = Program::first("--watchdog");
    assert_eq!(program.at(0, QUIT), [Send(Signal::QUIT), Continue]);
    assert_eq!(program.clone().says(10_001, Stopping), []);
    assert_eq!(program.clone().says(10_000, Stopping), [Stop]);
    program.at(1, Event::Warned);
    assert_eq!(program.says(2, Stopping), []);
}

#[test]
fn check_before_sigquit_decides_how_much_time_the_program_gets() {
    let mut program = Program::first("--check true");
    program.passes_check(0);
    assert_eq!(program.at(5000, QUIT), [CheckAt(ms(5000))]);

    let mut hung = program.clone();
    assert_eq!(
        hung.at(5100, Event::CheckFailed),
        [Send(Signal::QUIT), Continue]
    );
    assert_eq!(hung.excuse(5100), None);

    let mut unknown = program.clone();
    assert_eq!(unknown.tick(5999), []);
    assert!(unknown.tick(6000).contains(&Send(Signal::QUIT)));
    // The slow check began before the signal was forwarded, and says nothing about its effect.
    unknown.at(8000, Event::CheckPassed { started: ms(5000) });
    assert_eq!(unknown.excuse(8000), Some((Reason::Quit, ms(96_000))));

    let forwarded = [Heartbeat, Send(Signal::QUIT), Continue, CheckAt(ms(6100))];
    assert_eq!(program.passes_check(5100), forwarded);
    assert_eq!(program.excuse(5100), Some((Reason::Draining, NEVER)));

    let mut java = program.clone();
    java.passes_check(6100);
    assert_eq!(
        (java.excuse(6100), java.shown()),
        (None, Condition::Running)
    );

    // An impatient second SIGQUIT does not cut the drain short.
    program.at(7000, QUIT);
    program.at(7100, Event::CheckFailed);
    program.tick(3_600_000);
    assert!(program.is_excused(3_600_000));
    assert_eq!(program.shown(), Condition::Stopping);
    assert_eq!(program.exits(3_600_000, SUCCESS), [Stop]);
}

#[test]
fn exit_after_sigquit_is_final_if_it_is_clean_or_prompt_and_nothing_came_between() {
    let mut program = Program::first("--watchdog");
    program.at(0, QUIT);
    assert_eq!(program.excuse(0), Some((Reason::Quit, ms(90_000))));
    // A heartbeat may have been on its way.
    program.says(500, Watchdog);
    assert!(program.is_excused(501));

    let died_of_it = ExitStatus::Killed {
        signal: Signal::QUIT,
        core: true,
    };
    for (time_ms, status, is_final) in [
        (80_000, SUCCESS, true),
        (10_000, ExitStatus::Exited(2), true),
        (10_001, ExitStatus::Exited(2), false),
        (20_000, died_of_it, true),
        (1000, CRASH, false),
    ] {
        let effects = program.clone().exits(time_ms, status);
        assert_eq!(
            effects.contains(&Stop),
            is_final,
            "{status} at {time_ms} ms"
        );
    }

    let mut warned = program.clone();
    warned.at(120_000, Event::Warned);
    assert_eq!(warned.exits(120_001, SUCCESS), []);
    assert!(warned.report.was_silent && warned.report.has_judged_quit);

    program.says(1500, Watchdog);
    assert!(!program.is_excused(1501));
    assert_eq!(program.exits(2000, SUCCESS), [ExplainHowToStop]);
}

#[test]
fn signal_that_is_ignored_does_not_stop_supervision() {
    let mut program = Program::ignoring(&[Signal::QUIT], 1, "--end-signal USR1 --stop-signal QUIT");
    assert_eq!(program.at(0, QUIT), [Send(Signal::QUIT)]);
    assert_eq!(
        program.at(0, Event::Signal(Signal::USR1)),
        [Stop, Send(Signal::USR1), Continue]
    );
}

#[test]
fn restarted_program_gets_its_signals_when_it_has_handlers() {
    let hangup = Event::Signal(Signal::HUP);
    let mut program = Program::instance(2, "");
    assert_eq!(program.at(0, hangup), []);
    assert_eq!(
        program.at(0, Event::Signal(Signal::CONT)),
        [Send(Signal::CONT)]
    );
    assert_eq!(program.tick(999), []);
    assert_eq!(program.tick(1000), [Send(Signal::HUP)]);
    assert_eq!(program.at(1000, hangup), [Send(Signal::HUP)]);

    let mut program = Program::instance(2, "--ready");
    assert_eq!(program.at(5000, hangup), []);
    assert_eq!(program.says(6000, Ready), [Heartbeat, Send(Signal::HUP)]);

    assert_eq!(Program::first("").at(0, hangup), [Send(Signal::HUP)]);
}

#[test]
fn clean_exit_is_final_only_on_request_and_without_a_warning() {
    assert_eq!(Program::first("").exits(0, SUCCESS), [ExplainHowToStop]);

    let on_failure = || Program::first("--restart on-failure --watchdog");
    assert_eq!(on_failure().exits(0, CRASH), []);
    assert_eq!(on_failure().exits(0, SUCCESS), [Stop]);

    let mut warned = on_failure();
    warned.at(0, Event::Warned);
    assert_eq!(warned.exits(0, SUCCESS), []);
    assert!(warned.report.was_silent);

    let mut failed = on_failure();
    failed.says(0, Trigger);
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
        program.at(0, Event::Warned);
        program.says(500, Watchdog);
        assert_eq!(program.exits(exit_ms, SUCCESS) == [Stop], is_final);
        assert_eq!(program.report.was_silent, !is_final);
    }
}

#[test]
fn listed_exit_code_is_final_unless_it_answers_a_warning() {
    let mut program = Program::first("--watchdog --no-restart-on 78,143");
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(78)), [Stop]);
    assert_eq!(program.clone().exits(0, ExitStatus::Exited(1)), []);

    program.at(0, Event::Warned);
    program.says(1, Watchdog);
    assert_eq!(program.exits(2, ExitStatus::Exited(143)), []);
}

#[test]
fn leftovers_get_one_second_or_five_after_a_requested_stop_and_that_is_not_silence() {
    let mut crashed = Program::first("--watchdog -i 100ms");
    crashed.exits(1000, CRASH);
    assert_eq!(crashed.excuse(1000), Some((Reason::Cleanup, ms(2000))));
    assert_eq!(crashed.at(1000, Event::Tick), [Heartbeat]);
    assert_eq!(crashed.at(1001, TERM), [Stop]);

    let mut stopped = Program::first("");
    stopped.at(0, TERM);
    stopped.exits(1000, SUCCESS);
    assert_eq!(stopped.state.cleanup_deadline(), Some(ms(6000)));
}
