//! State machines, events and control pages for the tests of single decisions.
//!
//! Times are given as plain numbers of milliseconds. Unless a test says otherwise, instance 1 is
//! launched at 1000 ms, the interval is 100 ms, and the warning signal is SIGTERM.

use std::sync::LazyLock;
use std::time::Duration;

use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::{Policy, Recovery};
use crate::settings::{HangSignal, RestartDelay, Rules, Settings};
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::log_event::{ForwardOutcome, LogEvent, LogKind, WarnReason};
use crate::supervisor::machine::{
    DaemonizedChild, Effect, Event, EventContext, Machine, SignOfLife,
};
use crate::time::MonotonicTime;
use crate::wrapper::{ExitReport, LeftoverPolicy, StartEvidence, Wrapper};

pub const INTERVAL: Duration = ms(100);
pub const PID: Pid = Pid::from_raw(4711);

pub const SUCCESS: ExitStatus = ExitStatus::Exited(0);
pub const FAILURE: ExitStatus = ExitStatus::Exited(3);
pub const CRASHED: ExitStatus = ExitStatus::Killed {
    signal: Signal::SEGV,
    core: true,
};

pub const TERM: Event = termination(Signal::TERM);
pub const QUIT: Event = termination(Signal::QUIT);
pub const RESTART: Event = Event::RestartRequested { sender: None };

/// The request for a search if no heartbeat has followed the exit.
pub const SEARCH: Effect = Effect::FindDaemonizedChild(SignOfLife::None);

/// The result of an inspection that finds the instance writing its core file.
pub const FOUND_DYING: Event = Event::Inspected {
    traced: false,
    dying: Some(CRASHED),
};

pub const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub const fn at(ms: u64) -> MonotonicTime {
    MonotonicTime::from_ns(ms * 1_000_000)
}

pub fn killed_by(signal: Signal) -> ExitStatus {
    ExitStatus::Killed {
        signal,
        core: false,
    }
}

/// Returns the control page of an instance that entered `phase` at `since`.
pub fn view(phase: Phase, since: u64, heartbeat: u64) -> View {
    View {
        phase,
        since: at(since),
        heartbeat: Some(at(heartbeat)),
        ..View::NO_INSTANCE
    }
}

/// Returns the control page of an instance that has been silent since `sam_start` at `since`.
pub fn started(since: u64) -> View {
    view(Phase::Started, since, since)
}

/// Returns the event for a signal that counts as a request to terminate the program.
pub const fn termination(signal: Signal) -> Event {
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

/// Returns the event for `signal` from another process. The program has a handler for it.
pub fn handled_signal(signal: Signal) -> Event {
    Event::Signal {
        received: Received::by_supervisor(signal),
        shared: false,
    }
}

/// The event for Ctrl-C, which the terminal has sent to the instance too.
pub const CTRL_C: Event = Event::Signal {
    received: Received {
        signal: Signal::INT,
        value: None,
        by_kernel: true,
        sender: None,
        ends_program: true,
        is_default: true,
    },
    shared: true,
};

/// The event for a SIGQUIT for which the program had no handler at `sam_register`.
pub const DEFAULT_QUIT: Event = Event::Signal {
    received: Received {
        signal: Signal::QUIT,
        value: None,
        by_kernel: false,
        sender: None,
        ends_program: true,
        is_default: true,
    },
    shared: false,
};

/// The event for the SIGHUP of a terminal that has hung up.
pub const HANG_UP: Event = Event::HangUp {
    received: Received {
        signal: Signal::HUP,
        value: None,
        by_kernel: true,
        sender: None,
        ends_program: false,
        is_default: true,
    },
    shared: false,
};

/// Returns a report of the cluster helper. `published` is the state that cmap shows.
pub fn cluster_report(quorum: QuorumState, published: Option<CmapState>) -> Event {
    Event::Corosync(ClusterReport { quorum, published })
}

/// Returns the effect that logs `kind` about the first instance.
pub fn log(kind: LogKind) -> Effect {
    log_about(1, Some(PID), kind)
}

pub fn log_about(id: u32, pid: Option<Pid>, kind: LogKind) -> Effect {
    Effect::Log(LogEvent::of(id, pid, kind))
}

pub fn stop_requested(signal: Signal, delivery: ForwardOutcome) -> LogKind {
    LogKind::StopRequested {
        signal,
        sender: None,
        delivery,
    }
}

pub fn launch(id: u32) -> Effect {
    Effect::Launch {
        id,
        warn_signal: Some(Signal::TERM),
    }
}

/// Returns the effects without the log lines and the cleanup that follows every exit.
pub fn actions(mut effects: Vec<Effect>) -> Vec<Effect> {
    effects.retain(|effect| !matches!(effect, Effect::Log(_) | Effect::CleanUp(_)));
    effects
}

pub fn logs_anything(effects: &[Effect]) -> bool {
    effects
        .iter()
        .any(|effect| matches!(effect, Effect::Log(_)))
}

pub fn rules(recovery: Recovery, settings: Settings) -> Rules {
    let policy = Policy {
        recovery,
        quorum: false,
        cmap: false,
    };
    Rules {
        policy,
        interval: Some(INTERVAL),
        settings,
    }
}

pub fn default_rules() -> Rules {
    rules(Recovery::Restart, Settings::default())
}

/// Returns a state machine that has just launched its first instance.
pub fn machine_of(rules: Rules) -> Machine {
    let mut machine = Machine::new(rules, Some(Signal::TERM));
    machine.report_launch(1000);
    machine
}

pub fn machine_with(settings: Settings) -> Machine {
    machine_of(rules(Recovery::Restart, settings))
}

pub fn machine() -> Machine {
    machine_of(default_rules())
}

/// Returns a state machine with SAM_HANG_SIGNAL=ABRT and a timeout of 700 ms. Its instance has been
/// silent since 1000 ms, and was sent SIGABRT at 1200 ms.
pub fn machine_after_hang_signal(mut rules: Rules) -> Machine {
    rules.settings.hang_signal = Some(HangSignal {
        signal: Signal::ABRT,
        timeout: ms(700),
    });
    let mut machine = machine_of(rules);

    // The warning comes after one interval, and the hang signal after two.
    machine.tick(1100, &started(1000));
    let effects = machine.tick(1200, &started(1000));

    let killed = LogKind::Killed {
        reason: WarnReason::Silent,
        silent: ms(200),
        signal: Signal::ABRT,
        grace: Some(ms(700)),
    };
    assert_eq!(effects[..2], [log(killed), Effect::Send(Signal::ABRT)]);
    machine
}

impl Machine {
    /// Handles `event`, and returns all of its effects.
    pub fn step_unfiltered(&mut self, now: u64, event: Event, view: &View) -> Vec<Effect> {
        let mut effects = vec![];
        let cx = EventContext {
            now: at(now),
            view,
            effects: &mut effects,
        };
        self.handle(event, cx);
        effects
    }

    /// Handles `event`, and returns its effects except for the release of sockets and the note about
    /// the time to shut down, which have tests of their own.
    pub fn step(&mut self, now: u64, event: Event, view: &View) -> Vec<Effect> {
        let mut effects = self.step_unfiltered(now, event, view);
        effects.retain(|effect| {
            !matches!(
                effect,
                Effect::ReleaseListeners | Effect::ReleaseAll | Effect::AllowShutdown(_)
            )
        });
        effects
    }

    /// Advances the time to `now`. If an inspection is requested, it finds nothing unusual, and its
    /// effects replace the request.
    pub fn tick(&mut self, now: u64, view: &View) -> Vec<Effect> {
        let effects = self.step(now, Event::Tick, view);
        let [Effect::Inspect, rest @ ..] = effects.as_slice() else {
            return effects;
        };

        let nothing_found = Event::Inspected {
            traced: false,
            dying: None,
        };
        let mut effects = self.step(now, nothing_found, view);
        effects.extend_from_slice(rest);
        effects
    }

    /// Advances the time to `now`, which must cause an inspection that finds a debugger.
    pub fn tick_traced(&mut self, now: u64, view: &View) -> Vec<Effect> {
        self.tick_with_inspection(now, true, view)
    }

    /// Advances the time to `now`, which must cause an inspection that finds no debugger.
    pub fn tick_untraced(&mut self, now: u64, view: &View) -> Vec<Effect> {
        self.tick_with_inspection(now, false, view)
    }

    fn tick_with_inspection(&mut self, now: u64, traced: bool, view: &View) -> Vec<Effect> {
        let effects = self.step(now, Event::Tick, view);
        assert_eq!(effects[0], Effect::Inspect);

        let inspected = Event::Inspected {
            traced,
            dying: None,
        };
        self.step(now, inspected, view)
    }

    /// Reports that the requested instance has been launched.
    pub fn report_launch(&mut self, now: u64) -> Vec<Effect> {
        self.step(now, Event::Launched(PID), &View::NO_INSTANCE)
    }

    /// Reports the exit of an instance that leaves no daemonized child. Returns the [`actions`].
    pub fn report_exit(&mut self, now: u64, status: ExitStatus, view: &View) -> Vec<Effect> {
        let effects = actions(self.step(now, Event::Died(status), view));
        if effects != [SEARCH] {
            return effects;
        }
        actions(self.step(now, Event::Searched(DaemonizedChild::None), view))
    }

    /// Reports the crash of a started instance, and the immediate launch of the next one.
    pub fn crash_and_restart(&mut self, now: u64) {
        self.step(now, Event::Died(CRASHED), &started(now));
        self.report_launch(now);
    }

    pub fn wake_at_ms(&self) -> Option<u64> {
        self.wake_at().map(|at| at.as_ns() / 1_000_000)
    }
}

pub static WRAPPER: LazyLock<Wrapper> = LazyLock::new(|| Wrapper {
    warn_signal: Some(Signal::TERM),
    stop_signal: Signal::TERM,
    stop_timeout: None,
    start_evidence: Some(StartEvidence::Health),
    end_signals: vec![Signal::WINCH],
    has_default_delay: true,
    alias: None,
    leftovers: LeftoverPolicy::Terminate,
});

pub fn wrapper_settings() -> Settings {
    Settings {
        wrapper: Some(&WRAPPER),
        restart_delay: RestartDelay::NONE,
        ..Settings::default()
    }
}

pub fn wrapped(recovery: Recovery) -> Machine {
    machine_of(rules(recovery, wrapper_settings()))
}

/// Returns the control page of a started wrapper that has left `exit_report` there.
pub fn reporting(exit_report: ExitReport) -> View {
    View {
        exit_report,
        ..started(1001)
    }
}

/// Returns the rules of a program with QUORUM and CMAP.
pub fn clustered(recovery: Recovery) -> Rules {
    let mut rules = rules(recovery, Settings::default());
    rules.policy.quorum = true;
    rules.policy.cmap = true;
    rules
}

pub fn publish(state: CmapState, last_updated_ms: Option<u64>) -> Effect {
    Effect::Publish(CmapRecord {
        state,
        last_updated: last_updated_ms.map(at),
    })
}
