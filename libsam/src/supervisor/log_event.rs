//! The events that the supervisor logs, such as the end of an instance, and the text of their log lines.

use std::fmt;
use std::time::Duration;

use super::restarts::can_exceed;
use crate::error::describe;
use crate::log::Priority::{self, Error, Info, Notice, Warning};
use crate::log::{Entry, LogId};
use crate::policy::Recovery;
use crate::settings::{RestartLimit, Rules};
use crate::shared::control_page::{Phase, View, WorkerName};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::time::MonotonicTime;
use crate::wrapper::Wrapper;

const VERSION: &str = env!("CARGO_PKG_VERSION");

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
    /// The terminal has sent the signal to the instance as well, so the supervisor did not pass it on.
    ByTerminal,
    /// The supervisor did not pass the signal on, because of SAM_FORWARD_SIGNALS=0.
    Withheld,
    /// There was no instance, because the signal arrived during the pause before a restart.
    NoInstance,
}

/// An event that the supervisor writes to the log, such as the end of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEvent {
    /// The id of the instance that the event is about. `None` if it is about corosync.
    pub id: Option<u32>,
    pub pid: Option<Pid>,
    pub kind: LogKind,
    /// The worker thread of a Rust program that has been silent for the longest time.
    pub worker: Option<WorkerName>,
}

/// The kinds of log events. The text in [`LogEvent::line`] explains each of them.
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
    ToldToEnd {
        signal: Signal,
        sender: Option<Pid>,
        delivery: ForwardOutcome,
    },
    PassedOn {
        signal: Signal,
        sender: Option<Pid>,
    },
    GroupEnded {
        ended: usize,
        left: usize,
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

/// A log line: its priority and its id, the journal fields SAM_REASON and SAM_SIGNAL, and the text.
struct LogLine(
    Priority,
    LogId,
    Option<&'static str>,
    Option<Signal>,
    String,
);

/// Makes a `LogLine` from a row of the table below. It is a macro so that rustfmt leaves the layout of the table alone.
macro_rules! line {
    ($priority:ident $id:ident $reason:expr, $signal:expr, $($text:tt)+) => {
        LogLine($priority, LogId::$id, $reason, $signal, format!($($text)+))
    };
}

impl LogEvent {
    /// Makes an event about corosync, quorum or the service manager, which belongs to no single instance.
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

    /// Returns the reason for the end of an instance, as the journal field SAM_REASON has it.
    pub fn reason(&self) -> Option<&'static str> {
        if let LogKind::Lost { status, reason, .. } = self.kind {
            Some(cause(status, reason))
        } else {
            None
        }
    }

    pub fn exit_status(&self) -> Option<ExitStatus> {
        if let LogKind::Lost { status, .. } = self.kind {
            Some(status)
        } else {
            None
        }
    }

    fn line(&self) -> LogLine {
        let it = InstanceLabel(self.id, self.pid);
        match self.kind {
            LogKind::Warned {
                silent,
                limit,
                signal,
                then,
            } => line! { Warning Warned Some("silent"), signal,
            "{it} silent for {} ms (limit {}){}, {}", ms(silent), ms(limit),
            optional(self.worker, |name| format!(" in worker \"{name}\"")),
            warning(signal, then, limit, "without a heartbeat") },
            LogKind::Unhealthy { after, then } => line! { Warning Warned Some("unhealthy"), None,
            "{it} failed its health check, {then} follows in {} ms unless it recovers", ms(after) },
            LogKind::BrieflyUnhealthy => line! { Notice Recovered Some("unhealthy"), None,
            "{it} failed its health check, recovered at once and runs on" },
            LogKind::Recovered { silent, .. } => line! { Notice Recovered None, None,
            "{it} recovered after at most {} ms of silence and runs on", ms(silent) },
            LogKind::QuorumWarning { signal, after } => {
                line! { Warning Warned Some("no-quorum"), signal,
                "{it} must not run without quorum, {}", warning(signal, Signal::KILL, after, "unless it stops") }
            }
            LogKind::Traced { traced: true } => line! { Notice Held Some("debugger"), None,
            "{it} is traced by a debugger, its heartbeats are not checked until that detaches (SAM_DEBUG_HOLD)" },
            LogKind::Traced { traced: false } => line! { Notice Released Some("debugger"), None,
            "{it} is no longer traced by a debugger, its heartbeats are checked again" },
            LogKind::Killed {
                silent,
                signal,
                grace,
            } => line! { Error Killed Some("silent"), Some(signal),
            "{it} still silent after {} ms, sent {signal}{}", ms(silent), optional(grace, |grace|
            format!(" (SAM_HANG_SIGNAL), SIGKILL follows in {} ms", ms(grace))) },
            LogKind::KilledAfterHangSignal { hang_signal, after } => {
                line! { Error Killed Some("silent"), Some(Signal::KILL),
                "{it} did not end within {} ms after {hang_signal} (SAM_HANG_SIGNAL), sent SIGKILL", ms(after) }
            }
            LogKind::Dying { end, grace } => line! { Notice Dying None, end.signal(),
            "{it} {end}, its core file or memory keeps the kernel busy, SIGKILL follows in {} ms", ms(grace) },
            LogKind::KilledWhileDying => line! { Error Killed Some("signal"), Some(Signal::KILL),
            "{it} is still dying, sent SIGKILL, its core file is incomplete (SAM_CORE_GRACE)" },
            LogKind::EndedAfterWarning { reason, grace } => {
                line! { Warning Warned Some(cause(ExitStatus::Unknown, Some(reason))), None,
                "{it} called end() after a warning and still counts as failed, SIGKILL follows in {} s unless it exits",
                grace.as_secs() }
            }
            LogKind::KilledAfterEnd => line! { Error Killed None, Some(Signal::KILL),
            "{it} did not exit after its warning and end(), sent SIGKILL" },
            LogKind::Aborted => line! { Error Aborted Some("aborted"), Some(Signal::TERM),
            "the service manager sent SIGABRT to the supervisor, which sent SIGTERM to {it} and ends with it" },
            LogKind::KilledAfterAbort { grace } => {
                line! { Error Killed Some("aborted"), Some(Signal::KILL),
                "{it} did not end within {} s after SIGTERM, sent SIGKILL, the supervisor ends with it", grace.as_secs() }
            }
            LogKind::KilledForQuorum { warned_by, after } => {
                line! { Error Killed Some("no-quorum"), Some(Signal::KILL),
                "{it} still runs {} ms after the loss of quorum{}, sent SIGKILL", ms(after),
                optional(warned_by, |signal| format!(" and {signal}")) }
            }
            LogKind::SignalRefused { signal, errno } => line! { Error Refused None, Some(signal),
            "{it} cannot be sent {signal}: {}{}, {}", describe(errno), match errno {
                libc::EPERM => " (usually it runs as another user)",
                libc::EAGAIN => " (too many signals are pending)", // the limit of sigqueue(3)
                _ => "",
            }, if signal == Signal::KILL { "it runs on, trying again" } else { "the signal is lost" } },
            LogKind::ToldToEnd {
                signal,
                sender,
                delivery,
            } => {
                line! { Info Stopping Some("signal"), Some(signal),
                "stopping: {signal}{} {}", from(sender), delivered(&it, signal, delivery) }
            }
            LogKind::PassedOn { signal, sender } => {
                line! { Notice PassedOn Some("signal"), Some(signal),
                "{signal}{} passed on to {it}", from(sender) }
            }
            LogKind::Lost {
                status,
                phase,
                reason,
                planned,
                restarts,
            } => {
                let (priority, id, stopped) = if planned {
                    (Info, LogId::Stopped, "stopped: ")
                } else {
                    (Error, LogId::Lost, "")
                };
                let next = if restarts {
                    " and is restarted"
                } else {
                    ", the supervisor ends"
                };
                let text = format!(
                    "{stopped}{it} {status}{}{next}",
                    circumstance(phase, reason, planned)
                );
                LogLine(priority, id, self.reason(), status.signal(), text)
            }
            LogKind::Left { limit } => line! { Notice Left None, None,
            "{it} exited 0 and may have gone into the background, waiting {}for the process that goes on",
            optional(limit, |limit| format!("at most {} ms ", ms(limit))) },
            LogKind::Adopted { before } => line! { Notice Adopted None, None,
            "{} went into the background: it exited 0, pid {} is supervised in its place",
            InstanceLabel(self.id, before), self.pid.map_or(0, Pid::as_raw) },
            LogKind::OutOfReach => line! { Error GaveUp Some("not-a-child"), None,
            "{it} exited 0 and may go on in another process without supervision, the supervisor ends (start it in the foreground)" },
            LogKind::GroupEnded { ended, left: 0 } => line! { Notice GroupEnded None, None,
            "ended {} that {it} left behind", processes(ended) },
            LogKind::GroupEnded { ended, left } => line! { Warning GroupEnded None, None,
            "ended {} that {it} left behind, {} could not be ended", processes(ended), processes(left) },
            LogKind::Restarted { took } => line! { Notice Restarted None, None,
            "restarted as {it} in {}.{} ms", ms(took), took.subsec_micros() % 1000 / 100 },
            LogKind::Delayed { pause } => line! { Notice Delayed None, None,
            "{it} is started in {} ms (restart delay)", ms(pause) },
            LogKind::LaunchFailed { errno, pause } => line! { Error Delayed Some("fork"), None,
            "{it} could not be started: {}{}, next try in {} ms", describe(errno),
            if errno == libc::EAGAIN { " (usually a limit of processes)" } else { "" }, ms(pause) },
            LogKind::LimitReached { limit } => line! { Error GaveUp Some("restart-limit"), None,
            "restart limit reached ({}), the supervisor ends", limit_of(limit) },
            LogKind::NoMoreProcesses => line! { Error GaveUp Some("pid-namespace"), None,
            "{it} cannot be started: process 1 of its PID namespace has ended, the supervisor ends" },
            LogKind::QuorumLost => line! { Warning QuorumLost None, None,
            "quorum lost: a started instance has to stop, and the next one waits until quorum is regained" },
            LogKind::QuorumBack => {
                line! { Notice QuorumBack None, None, "quorum regained: instances may start" }
            }
            LogKind::CorosyncLost { loses_quorum } => line! { Warning CorosyncLost None, None,
            "connection to corosync lost, connecting again, {}",
            if loses_quorum { "it counts as a loss of quorum" } else { "supervision goes on" } },
            LogKind::CorosyncBack => {
                line! { Notice CorosyncBack None, None, "connection to corosync regained" }
            }
            LogKind::NotifyFailed { errno } => line! { Error NotifyFailed None, None,
            "the service manager could not be told the state of the program (SAM_NOTIFY): {}, trying again", describe(errno) },
            LogKind::CorosyncStalled { silent } => line! { Warning CorosyncLost None, None,
            "no answer from corosync for {} ms, connecting again, supervision goes on", ms(silent) },
        }
    }

    /// Returns the event in the terms of the program under a wrapper such as sam-run: with its pid and its warning signal,
    /// and without calls that only the wrapper makes. `None` if the event is about the wrapper alone.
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
            LogKind::GroupEnded { left: 0, .. } => return None,
            _ => {}
        }
        Some(self)
    }

    pub fn entry(&self) -> Entry {
        let LogLine(priority, id, reason, signal, text) = self.line();
        let mut fields = vec![];
        fields.extend(self.id.map(|id| ("INSTANCE", id.to_string())));
        fields.extend(self.pid.map(|pid| ("PID", pid.to_string())));
        fields.extend(reason.map(|reason| ("REASON", reason.to_owned())));
        fields.extend(signal.map(|signal| ("SIGNAL", signal.to_string())));
        match self.exit_status() {
            Some(ExitStatus::Exited(code)) => fields.push(("EXIT_STATUS", code.to_string())),
            Some(ExitStatus::Killed { core, .. }) => {
                fields.push(("CORE", u8::from(core).to_string()))
            }
            _ => {}
        }
        if let LogKind::ToldToEnd { sender, .. } | LogKind::PassedOn { sender, .. } = self.kind {
            fields.extend(sender.map(|sender| ("SENDER_PID", sender.to_string())));
        }
        Entry {
            priority,
            id,
            text,
            fields,
        }
    }
}

fn ms(duration: Duration) -> u128 {
    duration.as_millis()
}

/// Returns the journal field SAM_REASON: why the ended instance was warned or killed, or else how it ended.
fn cause(status: ExitStatus, reason: Option<WarnReason>) -> &'static str {
    match (reason, status) {
        (Some(WarnReason::Silent), _) => "silent",
        (Some(WarnReason::Unhealthy), _) => "unhealthy",
        (Some(WarnReason::NoQuorum), _) => "no-quorum",
        (Some(WarnReason::Aborted), _) => "aborted",
        (None, ExitStatus::Exited(_)) => "exited",
        (None, ExitStatus::Killed { .. }) => "signal",
        (None, ExitStatus::Unknown) => "unknown",
    }
}

fn circumstance(phase: Phase, reason: Option<WarnReason>, planned: bool) -> &'static str {
    match (reason, phase) {
        (Some(WarnReason::Silent), _) => " after its silence",
        (Some(WarnReason::NoQuorum), _) => " after the loss of quorum",
        (Some(WarnReason::Aborted), _) => " after SIGABRT of the service manager",
        (Some(WarnReason::Unhealthy), _) => " after it failed its health check",
        (None, Phase::Registered) => " before sam_start",
        (None, Phase::Waiting) => " before it was ready",
        (None, Phase::Stopped) if !planned => " after sam_stop",
        (None, Phase::Finalized) if !planned => " after sam_finalize",
        (None, _) => "",
    }
}

fn delivered(subject: &InstanceLabel, signal: Signal, delivery: ForwardOutcome) -> String {
    let how = match delivery {
        ForwardOutcome::Forwarded => format!("passed on to {subject}"),
        ForwardOutcome::ByTerminal => format!("sent to {subject} by the terminal"),
        ForwardOutcome::Withheld => format!("not passed on to {subject} (SAM_FORWARD_SIGNALS=0)"),
        ForwardOutcome::NoInstance => {
            return format!(
                "arrived while no instance ran, {subject} is not started, the supervisor ends"
            );
        }
    };
    how + match signal {
        Signal::QUIT => ", no restart will follow if it exits or dies of that",
        _ => ", no restart will follow when it ends",
    }
}

/// Returns the part of a log line that names the warning signal, and the signal `then` that follows `after` this time.
fn warning(signal: Option<Signal>, then: Signal, after: Duration, unless: &str) -> String {
    let sent = match signal {
        Some(Signal::KILL) => return "sent SIGKILL, which is its warning signal".to_owned(),
        Some(signal) => format!("sent {signal}"),
        None => "no warning signal is set".to_owned(),
    };
    format!("{sent}, {then} follows in {} ms {unless}", ms(after))
}

fn from(sender: Option<Pid>) -> String {
    optional(sender, |sender| format!(" from process {sender}"))
}

fn processes(number: usize) -> String {
    format!("{number} process{}", if number == 1 { "" } else { "es" })
}

fn limit_of(RestartLimit { restarts, window }: RestartLimit) -> String {
    format!(
        "{restarts} restart{} within {} s",
        if restarts == 1 { "" } else { "s" },
        window.as_secs()
    )
}

fn optional<T>(value: Option<T>, text: impl FnOnce(T) -> String) -> String {
    value.map_or_else(String::new, text)
}

impl fmt::Display for LogEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogLine(.., text) = self.line();
        f.write_str(&text)
    }
}

/// The instance that a log line is about, by its id and pid. Shown as `instance 4 (pid 456)`.
pub struct InstanceLabel(pub Option<u32>, pub Option<Pid>);

impl fmt::Display for InstanceLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "instance {}", self.0.unwrap_or(0))?;
        self.1.map_or(Ok(()), |pid| write!(f, " (pid {pid})"))
    }
}

/// Returns the first log line of a supervisor, with its policy and settings. `pid` is the first instance.
pub fn started(rules: &Rules, pid: Pid) -> Entry {
    let Rules {
        policy,
        interval,
        settings,
    } = *rules;
    let pid = settings.wrapper.is_none().then_some(pid);
    let mut text = format!(
        "supervising {}: policy {policy}, ",
        InstanceLabel(Some(1), pid)
    );
    text += &interval.map_or("no interval".to_owned(), |interval| {
        format!("interval {} ms", ms(interval))
    });
    let restarts = policy.recovery == Recovery::Restart;
    if let Some(limit) = settings.restart_limit.filter(|_| restarts) {
        text += &format!(", at most {}", limit_of(limit));
    }
    let delay = settings.restart_delay;
    if restarts && !delay.only_loops && !delay.last.is_zero() {
        text += &format!(
            ", restart delay {}..{} ms",
            delay.first.as_millis(),
            delay.last.as_millis()
        );
        if settings
            .restart_limit
            .is_some_and(|limit| !can_exceed(limit, delay))
        {
            text += " (too long to ever reach the limit)";
        }
    }
    text += &format!(", libsam-rs {VERSION}");
    let mut fields = vec![("INSTANCE", "1".to_owned())];
    fields.extend(pid.map(|pid| ("PID", pid.to_string())));
    fields.extend([
        ("POLICY", policy.to_string()),
        (
            "INTERVAL_MS",
            interval.unwrap_or_default().as_millis().to_string(),
        ),
        ("VERSION", VERSION.to_owned()),
    ]);
    Entry {
        priority: Info,
        id: LogId::Started,
        text,
        fields,
    }
}

/// Returns the log line with the diagnosis `text` of a silent instance.
pub fn diagnosis(id: u32, pid: Option<Pid>, text: &str) -> Entry {
    let mut fields = vec![("INSTANCE", id.to_string())];
    fields.extend(pid.map(|pid| ("PID", pid.to_string())));
    Entry {
        priority: Warning,
        id: LogId::Diagnosis,
        text: format!("instance {id} was stuck: {text}"),
        fields,
    }
}

/// Returns the log line about threads that were started before `sam_register`. They stay in the supervisor.
pub fn threads_left(threads: usize) -> Entry {
    let (were, do_not) = if threads == 1 {
        ("thread was", "does not")
    } else {
        ("threads were", "do not")
    };
    let text = format!(
        "{threads} {were} started before sam_register and {do_not} exist in the instances: the program should start \
         threads after sam_register"
    );
    Entry {
        priority: Notice,
        id: LogId::Threads,
        text,
        fields: vec![("THREADS", threads.to_string())],
    }
}
