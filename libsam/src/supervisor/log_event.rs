//! The events that the supervisor logs, such as the exit of an instance.
//!
//! `text.rs` words each event, and `fields.rs` gives it a priority, an id and journal fields.

mod fields;
mod notices;
mod text;

use std::time::Duration;

pub use self::fields::instance_fields;
pub use self::notices::{diagnosis, started, threads_left};
pub use self::text::InstanceLabel;
use crate::settings::RestartLimit;
use crate::shared::control_page::{Phase, View, WorkerName};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::time::MonotonicTime;
use crate::wrapper::Wrapper;

/// The reason for which an instance was warned or killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WarnReason {
    /// The instance sent no heartbeat for longer than the interval.
    Silent,
    /// The health check function of the instance returned "unhealthy".
    Unhealthy,
    /// The cluster partition lost quorum, without which the instance must not run.
    NoQuorum,
    /// The service manager sent SIGABRT to the supervisor.
    Aborted,
}

/// The way in which a signal for the program reached the instance, or the reason why it did not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardOutcome {
    Forwarded,
    /// The terminal has sent the signal to the instance as well, so the supervisor did not pass it
    /// on.
    ByTerminal,
    /// The supervisor did not pass the signal on, because of SAM_FORWARD_SIGNALS=0.
    Withheld,
    /// There was no instance, because the signal arrived during the pause before a restart.
    NoInstance,
}

/// An event that the supervisor writes to the log, such as the exit of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEvent {
    /// The id of the instance that the event is about. `None` if it is about corosync.
    pub id: Option<u32>,
    pub pid: Option<Pid>,
    pub kind: LogKind,
    /// The worker thread of a Rust program that has been silent for the longest time.
    pub worker: Option<WorkerName>,
}

/// The kinds of log events. Their wording in `text.rs` explains each of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogKind {
    Warned {
        silent: Duration,
        limit: Duration,
        signal: Option<Signal>,
        then: Signal,
    },
    Unhealthy {
        after: Duration,
        then: Signal,
    },
    BrieflyUnhealthy,
    Recovered {
        silent: Duration,
        at: MonotonicTime,
    },
    Killed {
        silent: Duration,
        signal: Signal,
        grace: Option<Duration>,
    },
    KilledAfterHangSignal {
        hang_signal: Signal,
        after: Duration,
    },
    Dying {
        end: ExitStatus,
        grace: Duration,
    },
    KilledWhileDying,
    EndedAfterWarning {
        reason: WarnReason,
        grace: Duration,
    },
    KilledAfterEnd,
    Aborted,
    KilledAfterAbort {
        grace: Duration,
    },
    Traced {
        traced: bool,
    },
    SignalRefused {
        signal: Signal,
        errno: i32,
    },
    StopRequested {
        signal: Signal,
        sender: Option<Pid>,
        delivery: ForwardOutcome,
    },
    PassedOn {
        signal: Signal,
        sender: Option<Pid>,
    },
    GroupEnded {
        killed: usize,
        survived: usize,
    },
    QuorumWarning {
        signal: Option<Signal>,
        after: Duration,
    },
    KilledForQuorum {
        warned_by: Option<Signal>,
        after: Duration,
    },
    QuorumLost,
    QuorumBack,
    CorosyncLost {
        loses_quorum: bool,
    },
    CorosyncBack,
    CorosyncStalled {
        silent: Duration,
    },
    Lost {
        status: ExitStatus,
        phase: Phase,
        reason: Option<WarnReason>,
        planned: bool,
        restarts: bool,
    },
    Left {
        limit: Option<Duration>,
    },
    Adopted {
        before: Option<Pid>,
    },
    OutOfReach,
    NoMoreProcesses,
    Restarted {
        took: Duration,
    },
    LaunchFailed {
        errno: i32,
        pause: Duration,
    },
    Delayed {
        pause: Duration,
    },
    LimitReached {
        limit: RestartLimit,
    },
    NotifyFailed {
        errno: i32,
    },
}

impl LogEvent {
    /// Makes an event about corosync, quorum or the service manager, which belongs to no single
    /// instance.
    pub const fn of_no_instance(kind: LogKind) -> LogEvent {
        LogEvent {
            id: None,
            pid: None,
            kind,
            worker: None,
        }
    }

    pub const fn of(id: u32, pid: Option<Pid>, kind: LogKind) -> LogEvent {
        LogEvent {
            id: Some(id),
            pid,
            kind,
            worker: None,
        }
    }

    pub fn exit_status(&self) -> Option<ExitStatus> {
        if let LogKind::Lost { status, .. } = self.kind {
            Some(status)
        } else {
            None
        }
    }

    /// Returns the event in the terms of the program under a wrapper such as sam-run: with its pid
    /// and its warning signal, and without calls that only the wrapper makes. `None` if the event
    /// is about the wrapper alone.
    pub fn for_wrapped_program(mut self, wrapper: &Wrapper, view: &View) -> Option<LogEvent> {
        // The program of a new instance has no pid yet, see `StartLine`.
        if !matches!(self.kind, LogKind::Restarted { .. }) {
            self.pid = self.pid.and(view.program.map(Pid::from_raw));
        }
        match &mut self.kind {
            LogKind::Warned { signal, .. }
            | LogKind::QuorumWarning { signal, .. }
            | LogKind::KilledForQuorum {
                warned_by: signal, ..
            } => *signal = wrapper.warn_signal_for(view.stopping),
            LogKind::Lost {
                phase: phase @ (Phase::Registered | Phase::Waiting),
                ..
            } => *phase = Phase::Waiting,
            LogKind::Lost { phase, .. } => *phase = Phase::Started,
            LogKind::GroupEnded { survived: 0, .. } => return None,
            _ => {}
        }
        Some(self)
    }
}
