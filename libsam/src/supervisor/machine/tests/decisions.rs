//! Single decisions, with their exact times and log lines. All times are in ms. Instance 1 is made at 1000 ms, and the
//! interval is 100 ms.

use std::time::Duration;

use crate::policy::{Policy, Recovery};
use crate::settings::{HangSignal, RestartDelay, RestartLimit, Rules, Settings};
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogEvent, LogKind, WarnReason};
use crate::supervisor::machine::DaemonizedChild::{Caller, OutOfReach, Silent};
use crate::supervisor::machine::{DaemonizedChild, Effect, Event, EventContext, Machine};
use crate::time::MonotonicTime;

pub const INTERVAL: Duration = ms(100);
pub const PID: Pid = Pid::from_raw(4711);
const DAEMON: Pid = Pid::from_raw(72);
const SUCCESS: ExitStatus = ExitStatus::Exited(0);
pub const EXITED: ExitStatus = ExitStatus::Exited(3);
pub const CRASHED: ExitStatus = ExitStatus::Killed {
    signal: Signal::SEGV,
    core: true,
};
pub const TERM: Event = signal(Signal::TERM);

pub const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub const fn at(ms: u64) -> MonotonicTime {
    MonotonicTime::from_ns(ms * 1_000_000)
}

pub fn view(phase: Phase, since: u64, heartbeat: u64) -> View {
    View {
        phase,
        since: at(since),
        heartbeat: Some(at(heartbeat)),
        ..View::NO_INSTANCE
    }
}

/// Returns the control page of an instance that was started at `since` and has sent no heartbeat after that.
pub fn started(since: u64) -> View {
    view(Phase::Started, since, since)
}

pub const fn signal(signal: Signal) -> Event {
    let received = Received {
        signal,
        value: None,
        by_kernel: false,
        sender: None,
        ends_program: true,
        is_default: false,
    };
    Event::Signal {
        received,
        shared: false,
    }
}

pub fn log(id: u32, pid: Option<Pid>, kind: LogKind) -> Effect {
    Effect::Log(LogEvent::of(id, pid, kind))
}

fn killed_by(signal: Signal) -> ExitStatus {
    ExitStatus::Killed {
        signal,
        core: false,
    }
}

pub fn launch(id: u32) -> Vec<Effect> {
    vec![Effect::Launch {
        id,
        warn_signal: Some(Signal::TERM),
    }]
}

pub fn rules(recovery: Recovery, settings: Settings) -> Rules {
    Rules {
        policy: Policy {
            recovery,
            quorum: false,
            cmap: false,
        },
        interval: Some(INTERVAL),
        settings,
    }
}

pub fn machine_of(rules: Rules) -> Machine {
    let mut machine = Machine::new(rules, Some(Signal::TERM));
    machine.step(1000, Event::Launched(PID), &View::NO_INSTANCE);
    machine
}

fn machine_with(settings: Settings) -> Machine {
    machine_of(rules(Recovery::Restart, settings))
}

pub fn machine() -> Machine {
    machine_with(Settings::default())
}

impl Machine {
    pub fn step(&mut self, now: u64, event: Event, view: &View) -> Vec<Effect> {
        let mut effects = vec![];
        self.handle(
            event,
            EventContext {
                now: at(now),
                view,
                effects: &mut effects,
            },
        );
        // It has a test of its own.
        effects.retain(|effect| !matches!(effect, Effect::ReleaseListeners | Effect::ReleaseAll));
        effects
    }

    /// Lets time pass. An inspection finds nothing.
    pub fn tick(&mut self, now: u64, view: &View) -> Vec<Effect> {
        let mut effects = self.step(now, Event::Tick, view);
        if effects.first() == Some(&Effect::Inspect) {
            effects.remove(0);
            effects.splice(
                ..0,
                self.step(
                    now,
                    Event::Inspected {
                        traced: false,
                        dying: None,
                    },
                    view,
                ),
            );
        }
        effects
    }

    /// Ends the instance, which leaves no daemonized child.
    pub fn end(&mut self, now: u64, status: ExitStatus, view: &View) -> Vec<Effect> {
        match deeds(self.step(now, Event::Died(status), view)) {
            search if search == [Effect::FindDaemonizedChild] => {
                deeds(self.step(now, Event::Searched(DaemonizedChild::None), view))
            }
            effects => effects,
        }
    }

    /// Ends the instance, which was started, and makes the next one at once.
    fn restart(&mut self, now: u64) {
        self.step(now, Event::Died(CRASHED), &started(now));
        self.step(now, Event::Launched(PID), &View::NO_INSTANCE);
    }

    pub fn wakes_at(&self) -> Option<u64> {
        self.wake_at().map(|at| at.as_ns() / 1_000_000)
    }
}

/// Returns the effects without log lines and without the request to clean up after an instance.
pub fn deeds(mut effects: Vec<Effect>) -> Vec<Effect> {
    effects.retain(|effect| !matches!(effect, Effect::Log(_) | Effect::CleanUp(_)));
    effects
}

#[test]
fn loss_is_logged_and_cleaned_up_before_the_restart() {
    let (status, phase) = (CRASHED, Phase::Started);
    let lost = LogKind::Lost {
        status,
        phase,
        reason: None,
        planned: false,
        restarts: true,
    };
    let mut machine = machine();
    let effects = machine.step(1050, Event::Died(CRASHED), &started(1001));
    assert_eq!(
        effects,
        [vec![log(1, Some(PID), lost), Effect::CleanUp(1)], launch(2)].concat()
    );
    let restarted = log(2, Some(PID), LogKind::Restarted { took: ms(5) });
    assert_eq!(
        machine.step(1055, Event::Launched(PID), &View::NO_INSTANCE),
        [restarted]
    );
}

#[test]
fn end_is_planned_after_a_termination_signal_or_an_announced_exit_with_0() {
    let unhealthy = View {
        unhealthy: Some(at(1045)),
        ..started(1001)
    };
    let stopped = view(Phase::Stopped, 1001, 1001);
    for (told, page, status, reason, expected) in [
        (false, started(1001), EXITED, None, false),
        (false, stopped, SUCCESS, None, true),
        (
            false,
            view(Phase::Finalized, 1001, 1001),
            SUCCESS,
            None,
            true,
        ),
        (false, stopped, EXITED, None, false),
        (false, stopped, CRASHED, None, false),
        (true, started(1001), EXITED, None, true),
        (true, started(1001), killed_by(Signal::TERM), None, true),
        (true, started(1001), killed_by(Signal::KILL), None, false),
        (false, unhealthy, EXITED, Some(WarnReason::Unhealthy), false),
        (true, unhealthy, EXITED, None, true),
    ] {
        let mut machine = machine();
        if told {
            machine.step(1040, TERM, &started(1001));
        }
        let mut effects = machine.step(1050, Event::Died(status), &page);
        if effects == [Effect::FindDaemonizedChild] {
            effects = machine.step(1050, Event::Searched(DaemonizedChild::None), &page);
        }
        let restarts = !told && page.phase == Phase::Started;
        let lost = LogKind::Lost {
            status,
            phase: page.phase,
            reason,
            planned: expected,
            restarts,
        };
        assert_eq!(effects[0], log(1, Some(PID), lost), "told to end: {told}");
    }
}

#[test]
fn sigquit_is_forgotten_when_the_program_keeps_running() {
    for (status, at_ms, is_final) in [
        (EXITED, 11_000, true),
        (EXITED, 11_020, false),
        (SUCCESS, 91_000, true),
        (SUCCESS, 91_020, false),
    ] {
        let mut machine = machine();
        machine.step(1010, signal(Signal::QUIT), &started(1001));
        let page = view(Phase::Started, 1001, at_ms);
        let next = if is_final {
            vec![Effect::Finish(status)]
        } else {
            launch(2)
        };
        assert_eq!(
            machine.end(at_ms, status, &page),
            next,
            "{status} at {at_ms} ms"
        );
    }
}

#[test]
fn sigquit_ends_a_program_that_exits_or_dies_of_it_and_no_other() {
    let page = started(1001);
    for (status, hangs, is_final) in [
        (SUCCESS, false, true),
        (EXITED, false, true),
        (killed_by(Signal::QUIT), false, true),
        (CRASHED, false, false),
        (killed_by(Signal::KILL), false, false),
        // The exit of a hung program is its answer to the warning.
        (SUCCESS, true, false),
        (EXITED, true, false),
        (killed_by(Signal::QUIT), true, false),
    ] {
        let mut machine = machine();
        let logged = |effects: Vec<Effect>| {
            effects
                .iter()
                .any(|effect| matches!(effect, Effect::Log(_)))
        };
        assert!(logged(machine.step(1010, signal(Signal::QUIT), &page)));
        assert!(
            !logged(machine.step(1011, signal(Signal::QUIT), &page)) && !machine.end_is_final()
        );
        if hangs {
            machine.tick(1101, &page);
        }
        let mut told = machine.clone();
        let next = if is_final {
            vec![Effect::Finish(status)]
        } else {
            launch(2)
        };
        assert_eq!(
            machine.end(1110, status, &page),
            next,
            "{status}, hangs: {hangs}"
        );
        // SIGTERM before or after it is as final as alone.
        told.step(1102, TERM, &page);
        told.step(1103, signal(Signal::QUIT), &page);
        assert_eq!(told.end(1110, status, &page), [Effect::Finish(status)]);
        if !is_final {
            machine.step(1111, Event::Launched(PID), &View::NO_INSTANCE);
            let effects = machine.step(1200, Event::Died(EXITED), &started(1112));
            assert_eq!(deeds(effects), launch(3), "the next instance was not told");
        }
    }
}

#[test]
fn supervisor_lets_go_of_listening_sockets_once_and_when_no_restart_can_follow() {
    for (recovery, event, phase, expected) in [
        (
            Recovery::Restart,
            TERM,
            Phase::Started,
            [false, true, false],
        ),
        (
            Recovery::Restart,
            Event::Aborted,
            Phase::Started,
            [false, true, false],
        ),
        (
            Recovery::Restart,
            Event::Tick,
            Phase::Finalized,
            [false, true, false],
        ),
        (
            Recovery::Restart,
            Event::Tick,
            Phase::Stopped,
            [false, false, true],
        ),
        (
            Recovery::Restart,
            signal(Signal::QUIT),
            Phase::Started,
            [false, false, true],
        ),
        (
            Recovery::Quit,
            Event::Tick,
            Phase::Started,
            [true, false, false],
        ),
    ] {
        let settings = Settings {
            standby: Some(true),
            ..Settings::default()
        };
        let mut machine = Machine::new(rules(recovery, settings), None);
        let page = view(phase, 1001, 1001);
        let events = [
            (Event::Launched(PID), &View::NO_INSTANCE),
            (event, &page),
            (TERM, &page),
        ];
        let lets_go = events.map(|(event, view)| {
            let mut effects = vec![];
            machine.handle(
                event,
                EventContext {
                    now: at(1050),
                    view,
                    effects: &mut effects,
                },
            );
            // New clients are refused before the instance closes its own socket.
            let passed_on = effects
                .iter()
                .position(|effect| matches!(effect, Effect::Forward(_)));
            let let_go = effects
                .iter()
                .position(|effect| *effect == Effect::ReleaseListeners);
            assert!(let_go.is_none() || passed_on.is_none_or(|passed_on| let_go < Some(passed_on)));
            let_go.is_some()
        });
        assert_eq!(lets_go, expected, "{recovery:?}, {event:?}, {phase:?}");
        assert!(
            !machine
                .step(2000, Event::Tick, &page)
                .contains(&Effect::MakeSpare),
            "it would hold them"
        );
    }
}

#[test]
fn end_before_sam_start_is_final_unless_restart_early_is_set_and_the_instance_is_not_the_first() {
    for (restart_early, id, phase, is_restarted) in [
        (false, 2, Phase::Registered, false),
        (true, 1, Phase::Registered, false),
        (true, 2, Phase::Registered, true),
        (true, 2, Phase::Waiting, true),
        (true, 2, Phase::Stopped, false),
    ] {
        let mut machine = machine_with(Settings {
            restart_early,
            ..Settings::default()
        });
        if id == 2 {
            machine.restart(1100);
        }
        let effects = machine.step(1200, Event::Died(CRASHED), &view(phase, 1101, 1101));
        let next = if is_restarted {
            launch(id + 1)
        } else {
            vec![Effect::Finish(CRASHED)]
        };
        assert_eq!(deeds(effects), next, "{restart_early} {id} {phase:?}");
    }
}

#[test]
fn id_after_the_greatest_int_is_0() {
    let mut machine = machine();
    machine.id = i32::MAX as u32;
    assert_eq!(
        deeds(machine.step(2000, Event::Died(CRASHED), &started(1001))),
        launch(0)
    );
}

#[test]
fn launch_that_fails_is_tried_again_with_growing_pauses() {
    let mut machine = machine();
    let mut now = 1050;
    machine.step(now, Event::Died(CRASHED), &started(1001));
    for pause in [10, 20, 40, 80, 160, 320, 640, 1000, 1000] {
        let effects = machine.step(now, Event::LaunchFailed(libc::EAGAIN), &View::NO_INSTANCE);
        assert_eq!(
            effects,
            [log(
                2,
                None,
                LogKind::LaunchFailed {
                    errno: libc::EAGAIN,
                    pause: ms(pause)
                }
            )]
        );
        assert_eq!(
            machine.tick(now + pause - 1, &View::NO_INSTANCE),
            [],
            "too early"
        );
        now += pause;
        assert_eq!(machine.tick(now, &View::NO_INSTANCE), launch(2));
    }
    // After a success the pauses begin with the first one again.
    machine.step(now, Event::Launched(PID), &View::NO_INSTANCE);
    machine.step(now, Event::Died(CRASHED), &started(now));
    machine.step(now, Event::LaunchFailed(libc::EAGAIN), &View::NO_INSTANCE);
    assert_eq!(machine.wakes_at(), Some(now + 10));
}

#[test]
fn launch_that_is_impossible_ends_the_supervisor_as_the_last_instance_did() {
    let mut machine = machine();
    machine.step(1050, Event::Died(EXITED), &started(1001));
    let effects = machine.step(1051, Event::LaunchImpossible, &View::NO_INSTANCE);
    assert_eq!(
        effects,
        [
            log(2, None, LogKind::NoMoreProcesses),
            Effect::Finish(EXITED)
        ]
    );
}

#[test]
fn restart_beyond_the_limit_ends_the_supervisor_as_the_instance_did() {
    let limit = RestartLimit {
        restarts: 2,
        window: ms(1000),
    };
    let mut machine = machine_with(Settings {
        restart_limit: Some(limit),
        ..Settings::default()
    });
    // The first has left the window when the third comes.
    [1100, 1500, 2100]
        .into_iter()
        .for_each(|now| machine.restart(now));
    let mut stopped = machine.clone();
    let effects = machine.step(2499, Event::Died(EXITED), &started(2200));
    assert_eq!(
        effects[2..],
        [
            log(4, None, LogKind::LimitReached { limit }),
            Effect::Finish(EXITED)
        ]
    );
    let effects = stopped.step(2499, Event::Died(EXITED), &view(Phase::Stopped, 2200, 2200));
    assert_eq!(effects[2..], [Effect::Finish(EXITED)]);
}

#[test]
fn restart_delay_grows_unless_the_instance_was_well_for_a_while() {
    let restart_delay = RestartDelay {
        reset: ms(150),
        ..RestartDelay::between(ms(10), ms(80))
    };
    let mut machine = machine_with(Settings {
        restart_delay,
        ..Settings::default()
    });
    let mut now = 1000;
    // A hung instance lives for 200 ms, and was well for none of them.
    for (id, hangs, lived, pause) in [
        (2, true, 200, 10),
        (3, true, 200, 20),
        (4, false, 149, 40),
        (5, false, 150, 10),
    ] {
        let born = now;
        now += lived;
        if hangs {
            machine.tick(born + 100, &started(born));
            machine.tick(now, &started(born));
        }
        let effects = machine.step(now, Event::Died(CRASHED), &started(born));
        assert_eq!(
            effects[2..],
            [log(id, None, LogKind::Delayed { pause: ms(pause) })]
        );
        assert_eq!(
            machine.tick(now + pause - 1, &View::NO_INSTANCE),
            [],
            "too early"
        );

        let told = LogKind::StopRequested {
            signal: Signal::TERM,
            sender: None,
            delivery: ForwardOutcome::NoInstance,
        };
        let status = killed_by(Signal::TERM);
        let effects = machine.clone().step(now + 1, TERM, &View::NO_INSTANCE);
        assert_eq!(effects, [log(id, None, told), Effect::Finish(status)]);

        now += pause;
        assert_eq!(machine.tick(now, &View::NO_INSTANCE), launch(id));
        machine.step(now, Event::Launched(PID), &View::NO_INSTANCE);
    }
}

#[test]
fn crash_loop_is_delayed_unless_each_instance_succeeds() {
    let loop_of = |status, is_silent| {
        let (mut machine, mut now) = (machine(), 1000);
        (0..12).any(|_| {
            if is_silent {
                machine.tick(now + 100, &started(now));
            }
            now += 150;
            machine.step(now, Event::Died(status), &started(now - 150));
            machine.step(
                now,
                Event::Searched(DaemonizedChild::None),
                &started(now - 150),
            );
            let is_delayed = machine.activity().0 == Activity::Pausing;
            machine.step(now, Event::Launched(PID), &View::NO_INSTANCE);
            is_delayed
        })
    };
    assert!(loop_of(CRASHED, false) && !loop_of(SUCCESS, false) && loop_of(SUCCESS, true));
}

#[test]
fn signal_is_passed_on_unless_the_instance_has_it_already() {
    use ForwardOutcome::{ByTerminal, Forwarded, Withheld};
    for (withhold_signals, by_kernel, shared, signal, now, delivery) in [
        (false, false, false, Signal::HUP, 1500, Forwarded),
        (false, false, false, Signal::INT, 9000, Forwarded),
        (false, true, true, Signal::INT, 9000, ByTerminal),
        (true, false, false, Signal::HUP, 1500, Withheld),
        (true, true, false, Signal::HUP, 9000, Forwarded),
        // The sender may have missed a new instance.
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
        let page = started(now - 1);
        let effects = machine.step(now, Event::Signal { received, shared }, &page);
        let told = log(
            1,
            Some(PID),
            LogKind::StopRequested {
                signal,
                sender: None,
                delivery,
            },
        );
        let mut expected =
            Vec::from_iter((delivery == Forwarded).then_some(Effect::Forward(received)));
        expected.extend(received.ends_program.then_some(told));
        assert_eq!(effects, expected, "{signal} at {now}");
        let again = machine.step(now, Event::Signal { received, shared }, &page);
        assert!(
            !again.iter().any(|effect| matches!(effect, Effect::Log(_))),
            "it is logged once"
        );
    }
}

#[test]
fn restarted_instance_takes_all_signals_when_it_is_started_or_a_second_old() {
    let mut machine = machine();
    assert_eq!(
        machine.takes_signals_from(&View::NO_INSTANCE),
        Some(at(1000)),
        "the first one"
    );
    machine.step(1100, Event::Died(CRASHED), &started(1001));
    assert_eq!(machine.takes_signals_from(&started(1001)), None);
    machine.step(1100, Event::Launched(PID), &View::NO_INSTANCE);
    assert_eq!(
        machine.takes_signals_from(&View::NO_INSTANCE),
        Some(at(2100))
    );
    assert_eq!(machine.takes_signals_from(&started(1101)), Some(at(1100)));
}

#[test]
fn supervisor_stops_with_an_instance_that_a_terminal_has_stopped() {
    // The signal of the terminal arrives at 1010 ms.
    for (arrived, stopped_by, now, expected) in [
        (None, Signal::TSTP, 1012, false),
        (Some(Signal::TSTP), Signal::TSTP, 9000, true),
        (Some(Signal::TTIN), Signal::STOP, 2009, true),
        (Some(Signal::TTOU), Signal::STOP, 2010, false),
    ] {
        let mut machine = machine();
        arrived.map(|arrived| machine.step(1010, signal(arrived), &started(1000)));
        let effects = machine
            .clone()
            .step(now, Event::Stopped(stopped_by), &started(now));
        assert_eq!(
            effects.contains(&Effect::Suspend(Signal::STOP)),
            expected,
            "{arrived:?}, {stopped_by} at {now}"
        );
        machine.step(1011, signal(Signal::CONT), &started(1000));
        assert_eq!(
            machine.step(1012, Event::Stopped(stopped_by), &started(1000)),
            [],
            "continued since"
        );
    }
}

#[test]
fn number_that_is_no_signal_leaves_the_warning_signal_as_it_is() {
    for (stored, number) in [(10, 10), (0, 0), (65, 15), (-1, 15), (64, 64)] {
        let expected = Signal::from_number(number);
        let mut machine = machine();
        let page = View {
            warn_signal: stored,
            ..started(1000)
        };
        let effects = deeds(machine.clone().tick(1100, &page));
        assert_eq!(
            effects,
            expected.map(Effect::Send).into_iter().collect::<Vec<_>>(),
            "{stored}"
        );
        let effects = deeds(machine.step(1050, Event::Died(CRASHED), &page));
        assert_eq!(
            effects,
            [Effect::Launch {
                id: 2,
                warn_signal: expected
            }],
            "the next has the same"
        );
    }
}

#[test]
fn silence_and_recovery_are_logged_with_their_lengths() {
    let (signal, then) = (Some(Signal::TERM), Signal::KILL);
    let mut machine = machine();
    let warned = log(
        1,
        Some(PID),
        LogKind::Warned {
            silent: ms(103),
            limit: INTERVAL,
            signal,
            then,
        },
    );
    assert_eq!(
        machine.tick(1103, &started(1000)),
        [warned, Effect::Send(Signal::TERM)]
    );
    let killed = log(
        1,
        Some(PID),
        LogKind::Killed {
            silent: ms(204),
            signal: Signal::KILL,
            grace: None,
        },
    );
    assert_eq!(
        machine.clone().tick(1204, &started(1000)),
        [killed, Effect::Send(Signal::KILL)]
    );
    let recovered = log(
        1,
        Some(PID),
        LogKind::Recovered {
            silent: ms(107),
            at: at(1103),
        },
    );
    assert_eq!(
        machine.tick(1110, &view(Phase::Started, 1000, 1107)),
        [recovered]
    );
}

#[test]
fn heartbeat_counts_also_if_a_slower_thread_overwrites_it() {
    let mut machine = machine();
    machine.tick(1050, &view(Phase::Started, 1000, 1050));
    assert_eq!(machine.tick(1149, &view(Phase::Started, 1000, 1010)), []);
    assert_eq!(
        deeds(machine.tick(1150, &view(Phase::Started, 1000, 1010))),
        [Effect::Send(Signal::TERM)]
    );
}

#[test]
fn failed_health_check_begins_the_recovery_unless_a_heartbeat_has_followed() {
    let mut machine = machine();
    let page = View {
        unhealthy: Some(at(1050)),
        ..started(1060)
    };
    assert_eq!(
        machine.tick(1100, &page),
        [log(1, Some(PID), LogKind::BrieflyUnhealthy)]
    );
    assert_eq!(machine.tick(1110, &page), [], "logged once");
    let page = View {
        unhealthy: Some(at(1120)),
        ..page
    };
    let unhealthy = LogKind::Unhealthy {
        after: ms(90),
        then: Signal::KILL,
    };
    assert_eq!(machine.tick(1130, &page), [log(1, Some(PID), unhealthy)]);
    assert_eq!(
        deeds(machine.tick(1220, &page)),
        [Effect::Send(Signal::KILL)]
    );
}

#[test]
fn late_supervisor_puts_a_deadline_off_once() {
    for (late, more) in [
        (20, 0),
        (25, 0),
        (26, 26),
        (60, 60),
        (100, 100),
        (5000, 100),
    ] {
        let mut machine = machine();
        machine.tick(1099, &started(1000));
        let now = 1100 + late;
        let effects = deeds(machine.tick(now, &started(1000)));
        if more == 0 {
            assert_eq!(effects, [Effect::Send(Signal::TERM)], "{late} ms late");
            continue;
        }
        assert_eq!(
            (effects, machine.wakes_at()),
            (vec![], Some(now + more)),
            "{late} ms late"
        );
        // Late again: once is enough, unless a heartbeat has come.
        let next = now + more + 90;
        assert_eq!(
            deeds(machine.clone().tick(next, &started(1000))),
            [Effect::Send(Signal::TERM)]
        );
        machine.tick(now + 1, &started(now + 1));
        assert_eq!(deeds(machine.tick(now + 200, &started(now + 1))), []);
    }
}

#[test]
fn sigcont_gives_the_instance_an_interval_once() {
    let mut machine = machine();
    let mut sent = vec![];
    for now in 1010..1410 {
        machine.step(now, signal(Signal::CONT), &started(1000));
        sent.extend(
            deeds(machine.tick(now, &started(1000)))
                .into_iter()
                .map(|deed| (now, deed)),
        );
    }
    // Once before the warning, and once after it.
    assert_eq!(
        sent,
        [
            (1110, Effect::Send(Signal::TERM)),
            (1211, Effect::Send(Signal::KILL))
        ]
    );
}

#[test]
fn refused_kill_is_tried_again_each_second_and_logged_once() {
    let mut machine = machine();
    machine.tick(1100, &started(1000));
    let refused = |signal| Event::Refused(signal, libc::EPERM);
    let told = log(
        1,
        Some(PID),
        LogKind::SignalRefused {
            signal: Signal::TERM,
            errno: libc::EPERM,
        },
    );
    assert_eq!(
        machine.step(1100, refused(Signal::TERM), &started(1000)),
        [told]
    );
    assert_eq!(
        machine.wakes_at(),
        Some(1200),
        "a warning is not sent twice"
    );
    machine.tick(1200, &started(1000));
    for now in [1200, 2200, 3200] {
        assert_eq!(machine.step(now, refused(Signal::KILL), &started(1000)), []);
        assert_eq!(machine.tick(now + 999, &started(1000)), [], "too early");
        assert_eq!(
            machine.tick(now + 1000, &started(1000)),
            [Effect::Send(Signal::KILL)]
        );
    }
    assert_eq!(machine.wakes_at(), None, "it was not refused this time");
}

#[test]
fn aborted_instance_gets_sigterm_once_and_sigkill_after_five_seconds() {
    let mut machine = machine();
    let effects = machine.step(1050, Event::Aborted, &started(1040));
    assert_eq!(
        effects,
        [
            log(1, Some(PID), LogKind::Aborted),
            Effect::Send(Signal::TERM)
        ]
    );
    // systemd sends the signal once, but any process may repeat it.
    assert_eq!(machine.step(1060, Event::Aborted, &started(1060)), []);
    let killed = log(1, Some(PID), LogKind::KilledAfterAbort { grace: ms(5000) });
    assert_eq!(
        machine.tick(6050, &started(6050)),
        [killed, Effect::Send(Signal::KILL)]
    );
    let stopped = view(Phase::Stopped, 6051, 6050);
    machine.step(6052, Event::Refused(Signal::KILL, libc::EPERM), &stopped);
    assert_eq!(
        machine.tick(7052, &stopped),
        [Effect::Send(Signal::KILL)],
        "sam_stop does not save it"
    );
}

/// Returns the state machine of a supervisor with SAM_HANG_SIGNAL=ABRT and a timeout of 700 ms. The instance was silent
/// since 1000 ms, and was sent SIGABRT at 1200 ms.
pub fn machine_after_hang_signal(rules: Rules) -> Machine {
    let hang_signal = Some(HangSignal {
        signal: Signal::ABRT,
        timeout: ms(700),
    });
    let mut machine = machine_of(Rules {
        settings: Settings {
            hang_signal,
            ..rules.settings
        },
        ..rules
    });
    machine.tick(1100, &started(1000));
    let effects = machine.tick(1200, &started(1000));
    let killed = LogKind::Killed {
        silent: ms(200),
        signal: Signal::ABRT,
        grace: Some(ms(700)),
    };
    assert_eq!(
        effects[..2],
        [log(1, Some(PID), killed), Effect::Send(Signal::ABRT)]
    );
    machine
}

#[test]
fn nothing_saves_an_instance_after_the_hang_signal() {
    let mut machine = machine_after_hang_signal(rules(Recovery::Restart, Settings::default()));
    for page in [
        started(1299),
        view(Phase::Stopped, 1299, 1000),
        view(Phase::Finalized, 1299, 1000),
    ] {
        assert_eq!(
            (machine.tick(1300, &page), machine.wakes_at()),
            (vec![], Some(1900))
        );
    }
    let killed = LogKind::KilledAfterHangSignal {
        hang_signal: Signal::ABRT,
        after: ms(700),
    };
    let effects = machine.tick(1900, &started(1899));
    assert_eq!(
        effects,
        [log(1, Some(PID), killed), Effect::Send(Signal::KILL)]
    );
}

#[test]
fn crashed_instance_is_not_warned_and_has_time_for_its_core_file() {
    let (page, killed) = (started(1000), killed_by(Signal::KILL));
    let settings = Settings {
        core_grace: Some(ms(500)),
        ..Settings::default()
    };
    let after_silence = machine_after_hang_signal(rules(Recovery::Restart, settings));
    for (mut machine, now, reason) in [
        (machine_with(settings), 1100, None),
        (after_silence, 1900, Some(WarnReason::Silent)),
    ] {
        assert_eq!(machine.step(now, Event::Tick, &page), [Effect::Inspect]);
        let dying = machine.step(
            now,
            Event::Inspected {
                traced: false,
                dying: Some(CRASHED),
            },
            &page,
        );
        assert_eq!(
            dying,
            [log(
                1,
                Some(PID),
                LogKind::Dying {
                    end: CRASHED,
                    grace: ms(500)
                }
            )]
        );
        assert_eq!(
            (machine.activity().0, machine.wakes_at()),
            (Activity::Dying, Some(now + 500))
        );
        let lost = LogKind::Lost {
            status: CRASHED,
            phase: Phase::Started,
            reason,
            planned: false,
            restarts: true,
        };
        assert_eq!(
            machine.clone().step(now + 1, Event::Died(killed), &page)[0],
            log(1, Some(PID), lost)
        );
        let late = log(1, Some(PID), LogKind::KilledWhileDying);
        assert_eq!(
            machine.tick(now + 500, &page),
            [late, Effect::Send(Signal::KILL)]
        );
    }
}

#[test]
fn phase_entered_after_the_decision_to_end_the_instance_does_not_count() {
    let mut killed = machine();
    killed.tick(1100, &started(1000));
    killed.tick(1200, &started(1000));
    for machine in [
        machine_after_hang_signal(rules(Recovery::Restart, Settings::default())),
        killed,
    ] {
        for phase in [
            Phase::Stopped,
            Phase::Finalized,
            Phase::Waiting,
            Phase::Registered,
        ] {
            for status in [SUCCESS, CRASHED] {
                let end =
                    |page: View| deeds(machine.clone().step(1300, Event::Died(status), &page));
                assert_eq!(end(view(phase, 1201, 1000)), launch(2), "{phase:?}");
                assert_eq!(
                    end(view(phase, 1200, 1000)),
                    [Effect::Finish(status)],
                    "{phase:?}, before that"
                );
                // To give up is no way to call the recovery off.
                assert_eq!(
                    end(View {
                        marked_failed: true,
                        ..started(1000)
                    }),
                    [Effect::Finish(status)]
                );
            }
        }
    }
}

/// Sends the state machine a tick at `now`, and then the inspection that it asks for.
pub fn look(machine: &mut Machine, now: u64, traced: bool, page: &View) -> Vec<Effect> {
    assert_eq!(machine.step(now, Event::Tick, page)[0], Effect::Inspect);
    machine.step(
        now,
        Event::Inspected {
            traced,
            dying: None,
        },
        page,
    )
}

#[test]
fn silence_of_a_traced_instance_begins_when_the_debugger_detaches() {
    let settings = Settings {
        debug_hold: true,
        ..Settings::default()
    };
    let traced = |traced| log(1, Some(PID), LogKind::Traced { traced });
    let page = started(1000);
    let mut machine = machine_with(settings);
    assert_eq!(
        (look(&mut machine, 1000, false, &page), machine.wakes_at()),
        (vec![], Some(1025))
    );
    assert_eq!(look(&mut machine, 1025, true, &page), [traced(true)]);
    assert_eq!(look(&mut machine, 3000, true, &page), []);
    assert_eq!(look(&mut machine, 3025, false, &page), [traced(false)]);
    assert_eq!(look(&mut machine, 3099, false, &page), []);
    assert_eq!(
        deeds(look(&mut machine, 3100, false, &page)),
        [Effect::Send(Signal::TERM)]
    );
    assert_eq!(look(&mut machine, 3150, true, &page), [traced(true)]);
    assert_eq!(
        machine.activity(),
        (Activity::Held, None),
        "the warning is called off"
    );

    let mut machine = machine_after_hang_signal(rules(Recovery::Restart, Settings::default()));
    machine.rules.settings.debug_hold = true;
    look(&mut machine, 1900, true, &page);
    assert_eq!(machine.activity(), (Activity::Held, None));
    assert_eq!(
        deeds(look(&mut machine, 2599, false, &page)),
        [],
        "a new time to end"
    );
    assert_eq!(
        deeds(look(&mut machine, 2600, false, &page)),
        [Effect::Send(Signal::KILL)]
    );
}

#[test]
fn without_interval_or_debug_hold_no_debugger_is_looked_for() {
    let debug_hold = rules(
        Recovery::Restart,
        Settings {
            debug_hold: true,
            ..Settings::default()
        },
    );
    for rules in [
        Rules {
            interval: None,
            ..debug_hold
        },
        rules(Recovery::Restart, Settings::default()),
    ] {
        let mut machine = machine_of(rules);
        assert_eq!(machine.tick(1050, &started(1000)), []);
        assert_eq!(machine.wakes_at(), rules.interval.map(|_| 1099));
    }
}

#[test]
fn activity_is_what_the_supervisor_does() {
    let mut machine = machine();
    let page = started(1000);
    assert_eq!(machine.activity(), (Activity::Watched, None));
    machine.tick(1100, &page);
    assert_eq!(machine.activity(), (Activity::Warned, Some(at(1200))));
    machine.tick(1200, &page);
    assert_eq!(machine.activity(), (Activity::Ending, None));
    machine.step(1201, Event::Died(CRASHED), &page);
    assert_eq!(machine.activity(), (Activity::Launching, None));
    machine.step(1201, Event::LaunchFailed(libc::EAGAIN), &page);
    assert_eq!(machine.activity(), (Activity::Pausing, Some(at(1211))));
    let machine = machine_after_hang_signal(rules(Recovery::Restart, Settings::default()));
    assert_eq!(machine.activity(), (Activity::Ending, Some(at(1900))));
}

#[test]
fn standby_makes_a_spare_soon_and_again_with_growing_pauses() {
    let settings = Settings {
        standby: Some(true),
        ..Settings::default()
    };
    let mut quit = Machine::new(rules(Recovery::Quit, settings), None);
    assert_eq!(
        quit.step(1000, Event::Launched(PID), &View::NO_INSTANCE),
        [],
        "nothing to restart"
    );
    let mut machine = Machine::new(rules(Recovery::Restart, settings), None);
    assert_eq!(
        machine.step(1000, Event::Launched(PID), &View::NO_INSTANCE),
        [],
        "the instance starts first"
    );
    assert_eq!(machine.tick(1002, &View::NO_INSTANCE), [Effect::MakeSpare]);
    let mut now = 1002;
    for pause in [10, 20, 40, 80, 160, 320, 640, 1000, 1000] {
        assert_eq!(machine.step(now, Event::SpareLost, &View::NO_INSTANCE), []);
        assert_eq!(machine.tick(now + pause - 1, &View::NO_INSTANCE), []);
        now += pause;
        assert_eq!(machine.tick(now, &View::NO_INSTANCE), [Effect::MakeSpare]);
    }
    machine.step(now, Event::SpareMade, &View::NO_INSTANCE);
    machine.step(now, Event::SpareLost, &View::NO_INSTANCE);
    assert_eq!(
        machine.tick(now + 10, &View::NO_INSTANCE),
        [Effect::MakeSpare]
    );
}

#[test]
fn warned_instance_gets_a_spare_if_a_fork_takes_long_and_fits_into_the_interval() {
    for (fork_takes, recovery, standby, expected) in [
        (1, Recovery::Restart, None, false),
        (2, Recovery::Restart, None, true),
        (25, Recovery::Restart, None, true),
        (26, Recovery::Restart, None, false),
        (2, Recovery::Quit, None, false),
        (2, Recovery::Restart, Some(false), false),
    ] {
        let mut machine = Machine::new(
            rules(
                recovery,
                Settings {
                    standby,
                    ..Settings::default()
                },
            ),
            None,
        );
        machine.note_fork(ms(fork_takes));
        machine.step(1000, Event::Launched(PID), &View::NO_INSTANCE);
        assert_eq!(machine.tick(1050, &started(1000)), [], "a healthy instance");
        let effects = machine.tick(1100, &started(1000));
        assert_eq!(
            effects.contains(&Effect::MakeSpare),
            expected,
            "{:?}",
            (fork_takes, recovery, standby)
        );
        machine.step(1110, Event::SpareMade, &started(1000));
        let effects = machine.tick(1150, &started(1149));
        assert_eq!(
            effects.contains(&Effect::DropSpare),
            expected,
            "it has recovered"
        );
        assert_eq!(machine.wakes_at(), Some(1248), "no spare is due");
    }
}

#[test]
fn spare_is_kept_after_two_slow_forks_in_a_row_until_a_termination_signal() {
    for (forks, standby, expected) in [
        ([2, 2], None, true),
        ([1, 50], None, false),
        ([50, 1], None, false),
        ([2, 2], Some(false), false),
    ] {
        let mut machine = machine_with(Settings {
            standby,
            ..Settings::default()
        });
        forks
            .into_iter()
            .for_each(|took| machine.note_fork(ms(took)));
        machine.restart(1010);
        let mut told = machine.clone();
        assert_eq!(
            machine.tick(1012, &started(1011)) == [Effect::MakeSpare],
            expected,
            "{forks:?}"
        );
        assert_eq!(machine.tick(1050, &started(1049)), [], "it stays");
        told.step(1011, TERM, &started(1011));
        assert_eq!(told.tick(1012, &started(1011)), []);
    }
}

#[test]
fn look_for_a_crash_precedes_the_deadline_and_is_repeated_by_a_late_supervisor() {
    let (mut machine, page) = (machine(), started(1000));
    assert_eq!(machine.wakes_at(), Some(1099));
    assert_eq!(
        (look(&mut machine, 1099, false, &page), machine.wakes_at()),
        (vec![], Some(1100))
    );
    assert_eq!(
        machine.clone().step(1105, Event::Tick, &page),
        [Effect::Inspect]
    );
    assert_eq!(
        deeds(machine.step(1100, Event::Tick, &page)),
        [Effect::Send(Signal::TERM)]
    );
    assert_eq!(
        machine.step(1200, Event::Tick, &page),
        [Effect::Inspect],
        "again before the kill"
    );
}

#[test]
fn search_for_a_daemonized_child_ends_by_adoption_restart_or_the_end_of_the_supervisor() {
    let (started, registered) = (started(1040), view(Phase::Registered, 0, 0));
    let finish = vec![Effect::Finish(SUCCESS)];
    let adopt = vec![Effect::Adopt(DAEMON)];
    let silent = Silent(Some(DAEMON));
    // The instance exits at 1050 ms. The last column is when the search has its result.
    for (interval, page, daemon, expected, end) in [
        (
            Some(INTERVAL),
            started,
            DaemonizedChild::None,
            launch(2),
            1050,
        ),
        (
            Some(INTERVAL),
            registered,
            DaemonizedChild::None,
            finish.clone(),
            1050,
        ),
        (Some(INTERVAL), started, Caller(DAEMON), adopt.clone(), 1050),
        // A heartbeat is due, and does not come.
        (Some(INTERVAL), started, silent, launch(2), 1150),
        (Some(INTERVAL), started, OutOfReach, launch(2), 1150),
        (
            Some(INTERVAL),
            view(Phase::Started, 1040, 1060),
            OutOfReach,
            finish.clone(),
            1150,
        ),
        // No heartbeat is due. The daemonized child may execute another program for 100 ms.
        (Some(INTERVAL), registered, silent, adopt.clone(), 1150),
        (None, started, silent, adopt, 1150),
        (None, started, OutOfReach, finish, 2050),
    ] {
        let mut machine = machine_of(Rules {
            interval,
            ..rules(Recovery::Restart, Settings::default())
        });
        assert_eq!(
            machine.step(1050, Event::Died(SUCCESS), &page),
            [Effect::FindDaemonizedChild]
        );
        let mut now = 1050;
        let mut effects = deeds(machine.step(now, Event::Searched(daemon), &page));
        while effects.is_empty() {
            now = machine.wakes_at().expect("the next look");
            assert_eq!(machine.tick(now, &page), [Effect::FindDaemonizedChild]);
            effects = deeds(machine.step(now, Event::Searched(daemon), &page));
        }
        assert_eq!(effects, expected, "{daemon:?}, {page:?}");
        assert!((end..end + 200).contains(&now), "{daemon:?} at {now}");
    }
}

#[test]
fn daemonized_child_has_the_rest_of_the_interval() {
    let mut machine = machine();
    machine.step(1050, Event::Died(SUCCESS), &started(1040));
    machine.step(1050, Event::Searched(Silent(None)), &started(1040));
    assert_eq!(
        deeds(machine.step(1120, Event::Searched(Caller(DAEMON)), &started(1040))),
        [Effect::Adopt(DAEMON)]
    );
    assert_eq!(machine.wakes_at(), Some(1139));
}

#[test]
fn exit_with_0_of_a_warned_instance_is_a_loss() {
    let mut machine = machine();
    machine.tick(1100, &started(1000));
    assert_eq!(
        deeds(machine.step(1110, Event::Died(SUCCESS), &started(1000))),
        launch(2)
    );
}

#[test]
fn termination_signal_reaches_the_daemonized_child_or_ends_the_search_after_a_second() {
    let page = view(Phase::Registered, 0, 0);
    let told = LogKind::StopRequested {
        signal: Signal::TERM,
        sender: None,
        delivery: ForwardOutcome::Forwarded,
    };
    // The signal and the exit may cross.
    for signal_first in [false, true] {
        let mut machine = machine();
        if signal_first {
            machine.step(1040, TERM, &page);
        }
        machine.step(1050, Event::Died(SUCCESS), &page);
        machine.step(1051, Event::Searched(Silent(None)), &page);
        if !signal_first {
            assert_eq!(machine.step(1052, TERM, &page), []);
        }
        let effects = deeds(
            machine
                .clone()
                .step(2050, Event::Searched(Silent(None)), &page),
        );
        assert_eq!(effects, [Effect::Finish(SUCCESS)]);
        let effects = machine.step(1054, Event::Searched(Caller(DAEMON)), &page);
        let adopted = log(1, Some(DAEMON), LogKind::Adopted { before: Some(PID) });
        let passed_on = Effect::Forward(Received::by_supervisor(Signal::TERM));
        assert_eq!(
            effects,
            [
                Effect::Adopt(DAEMON),
                adopted,
                passed_on,
                log(1, Some(DAEMON), told)
            ]
        );
    }
}
