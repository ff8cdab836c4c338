//! What the engine knows about sam-run, and the rules that apply in both.
//!
//! Under sam-run, the instance is a *wrapper*: it calls the library on behalf of a program that
//! runs as its descendant. Users care about the program, so the supervisor and sam-status report
//! on the program instead of the wrapper.
//!
//! sam-run puts a [`Wrapper`] into the settings before it registers. From then on, the two sides
//! use these words of the control page, which the supervisor ignores for any other instance:
//!
//! | Word | Written by | Meaning |
//! |---|---|---|
//! | `Program` | wrapper | the pid of the program's main process |
//! | `Condition` | wrapper | a [`Condition`], which sam-status shows |
//! | `Postponed` | wrapper | when it last asked to postpone the kill of a warned program |
//! | `LateStart` | wrapper | when it kills a program that is shutting down after its start timeout |
//! | `ExitReport` | wrapper | an [`ExitReport`]: what its own exit status cannot tell |
//! | `Evidence` | wrapper | the failed check and the last `STATUS=`, for the diagnosis of a hang |
//! | `StopSignal` | supervisor | a [`StopSignal`]: the latest termination signal, and whether it was forwarded |
//! | `RestartRequest` | supervisor | a [`RestartRequest`]: the program is to shut down for a restart |
//!
//! Either side wakes the other with SIGCHLD after it has written `Program`, `StopSignal` or
//! `RestartRequest`.

use std::ffi::CStr;
use std::time::Duration;

use crate::signal::{ExitStatus, Signal};

/// The process name of the instance under sam-run, by which sam-status recognises sam-run under
/// any file name.
pub const GUARD_NAME: &CStr = c"sam-guard";

/// The exit code of sam-run if it gives up on a hung program that then exited with 0, or on one that
/// has shut down after its start timeout. timeout(1) uses the same code.
pub const EXIT_AFTER_HANG: i32 = 124;

/// The time after SIGQUIT in which any exit counts as the answer to that signal.
pub const QUIT_ANSWER_TIME: Duration = Duration::from_secs(10);

/// Returns `true` if an exit with `status`, `elapsed` after SIGQUIT, counts as obeying that signal.
///
/// A successful exit or a death by SIGQUIT always counts. Any other exit code may be an unrelated
/// failure, so it counts only if it follows soon.
pub fn is_answer_to_quit(status: ExitStatus, elapsed: Duration) -> bool {
    match status {
        ExitStatus::Exited(0) => true,
        ExitStatus::Killed { signal, .. } => signal == Signal::QUIT,
        ExitStatus::Exited(_) | ExitStatus::Unknown => elapsed <= QUIT_ANSWER_TIME,
    }
}

/// The longest that a program is assumed to take to exit where no setting says so. It is the default
/// of systemd's `DefaultTimeoutStopSec=`.
pub const USUAL_STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// The time between a warning and the kill if there is no interval.
pub const DEFAULT_WARNING_GRACE: Duration = Duration::from_secs(1);

/// The age below which an instance is new, and may not have installed its signal handlers yet.
pub const NEW_INSTANCE_AGE: Duration = Duration::from_secs(1);

/// The longest time from the fork of a daemon to the exit of its parent, unless the parent waits
/// for the daemon to become ready. The parent in daemon(3) exits right after the fork.
pub const MAX_DAEMON_AGE: Duration = Duration::from_secs(2);

/// The time that a daemonized child has to show what it is after its parent has exited, by leaving
/// the session or by calling `sam_start`. The child of daemon(3) needs about 100 µs.
pub const DAEMON_GRACE: Duration = Duration::from_secs(1);

/// The longest wait for killed processes to exit. The kernel may hold one indefinitely, for example
/// if a disk does not respond.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause before a message is sent again after the service manager's queue was full.
pub const NOTIFY_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The settings of a supervisor whose instance is a wrapper.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Wrapper {
    /// The signal that warns a silent program.
    pub warn_signal: Option<Signal>,
    /// The signal that the program gets in place of SIGTERM.
    pub stop_signal: Signal,
    /// The time after the stop signal at which the wrapper kills the program.
    pub stop_timeout: Option<Duration>,
    /// What ends [`Condition::Starting`]. With `None`, the program is running at once.
    pub start_evidence: Option<StartEvidence>,
    /// The signals that stop the program for good, in addition to SIGTERM and SIGINT.
    pub end_signals: Vec<Signal>,
    /// `true` unless the user has chosen a restart delay.
    pub has_default_delay: bool,
    /// A second name by which sam-status finds the program.
    pub alias: Option<String>,
    pub leftovers: LeftoverPolicy,
}

/// What becomes of the other processes of a wrapped program when its main process is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LeftoverPolicy {
    Terminate,
    /// They keep running as children of the supervisor, and none of them counts as the program any
    /// more.
    Keep,
}

/// What shows that a wrapped program has started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StartEvidence {
    /// Many daemons write the file first, and can still fail afterwards.
    PidFile,
    /// A check that passes, `READY=1` or a heartbeat.
    Health,
}

impl Wrapper {
    /// Returns `true` if the program counts as starting until it gives a sign of health.
    pub fn checks_health(&self) -> bool {
        self.start_evidence == Some(StartEvidence::Health)
    }

    /// Returns `true` if a program that was told to shut down has obeyed with `status`.
    ///
    /// Every exit code counts, because many programs answer the stop signal with 1 or 143.
    pub fn is_clean_shutdown(&self, status: ExitStatus) -> bool {
        !status.is_crash() || status.signal() == Some(self.stop_signal)
    }

    /// Returns the signal that requests a restart, unless the user has made it an end signal.
    pub fn restart_signal(&self) -> Option<Signal> {
        restart_signal().filter(|signal| !self.end_signals.contains(signal))
    }

    /// Returns the signal that the program receives when the wrapper is warned. A program that is
    /// stuck in its shutdown receives the stop signal again, which may select a faster shutdown.
    pub fn warn_signal_for(&self, is_stopping: bool) -> Option<Signal> {
        match self.warn_signal {
            Some(_) if is_stopping => Some(self.stop_signal),
            signal => signal,
        }
    }
}

/// Returns the number of the signal by which the supervisor warns a wrapper.
///
/// No other process is likely to send it, so the wrapper can tell a warning from a forwarded
/// signal.
pub fn warning_signal() -> i32 {
    libc::SIGRTMAX() - 1
}

/// Returns the signal by which sam-restart asks the supervisor of a wrapper for a restart.
///
/// It is the one signal that the supervisor cannot forward anyway, because the wrapper would take it
/// for a warning. A supervisor whose status page does not announce restarts would forward it, so it
/// must never be sent to one.
pub fn restart_signal() -> Option<Signal> {
    Signal::from_number(warning_signal())
}

/// A termination signal that the supervisor has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopSignal {
    pub signal: Signal,
    /// `true` if the supervisor has sent the signal on to the wrapper. Otherwise the program is
    /// expected to have received it directly.
    pub was_forwarded: bool,
}

impl StopSignal {
    pub fn to_word(self) -> u64 {
        ((self.signal.number() as u64) << 1) | u64::from(self.was_forwarded)
    }

    pub fn from_word(word: u64) -> Option<StopSignal> {
        Some(StopSignal {
            signal: Signal::from_number(i32::try_from(word >> 1).ok()?)?,
            was_forwarded: word & 1 != 0,
        })
    }
}

/// The supervisor's request to shut the program down for a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RestartRequest {
    Unwarned = 1,
    /// A warning is in force. The wrapper cannot know that by itself, because a heartbeat does not
    /// cancel the warning for a loss of quorum.
    AfterWarning = 2,
}

impl RestartRequest {
    pub fn from_number(number: u64) -> Option<RestartRequest> {
        [RestartRequest::Unwarned, RestartRequest::AfterWarning]
            .into_iter()
            .find(|&request| request as u64 == number)
    }
}

/// The condition of a wrapped program. In every condition but `Running`, the heartbeats may come
/// from the wrapper, and do not show that the program is healthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Condition {
    Running = 0,
    /// The program has not yet shown that it is working.
    Starting = 1,
    /// The program is shutting down, or has exited.
    Stopping = 2,
    /// A debugger traces the program (SAM_DEBUG_HOLD).
    Held = 3,
}

impl Condition {
    pub const ALL: [Condition; 4] = [
        Condition::Running,
        Condition::Starting,
        Condition::Stopping,
        Condition::Held,
    ];
}

/// A failure that has the same consequences as a silence, although no heartbeat need be missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lapse {
    /// The program was shut down because it had not sent READY=1 or written its pid file in time.
    StartTimeout = 1,
    /// The program has exited during its start, and no daemon has taken over.
    FailedStart = 2,
    /// The program was killed because it had not exited in time after STOPPING=1.
    SlowShutdown = 3,
}

impl Lapse {
    const fn from_number(number: u16) -> Option<Lapse> {
        match number {
            1 => Some(Lapse::StartTimeout),
            2 => Some(Lapse::FailedStart),
            3 => Some(Lapse::SlowShutdown),
            _ => None,
        }
    }
}

/// What the supervisor cannot tell from the exit status of a wrapper.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ExitReport {
    /// The program dumped core. The wrapper dies of the same signal, but without a core dump.
    pub dumped_core: bool,
    /// The program exited, or was killed, because it was silent or because of a [`Lapse`].
    pub was_silent: bool,
    /// That lapse, if there was one.
    pub lapse: Option<Lapse>,
    /// The program was killed because it had declared itself failed.
    pub was_unhealthy: bool,
    /// The wrapper has decided whether the exit is a response to SIGQUIT. If it is, the wrapper has
    /// stopped health checking.
    pub has_judged_quit: bool,
    /// The wrapper has applied the [`LeftoverPolicy`], so the supervisor need not.
    pub has_cleaned_up: bool,
    /// The last SIGHUP that reached the program's process group directly has reported that the
    /// terminal is gone, see `ControllingTerminal::is_hang_up`. The supervisor misses that signal,
    /// because the kernel sends it only to the foreground process group.
    pub saw_hang_up: bool,
    /// The program had left the session, so the loss of the terminal does not concern it.
    pub had_left_session: bool,
    /// The program exited, or could not be executed, before any [`RestartRequest`] had reached it.
    pub precedes_restart_request: bool,
}

impl ExitReport {
    /// The report of a wrapper that has nothing to add.
    pub const NONE: ExitReport = ExitReport::from_bits(0);

    /// The report of a wrapper that could not start its program.
    pub const NOT_STARTED: ExitReport = ExitReport::from_bits(Self::PRECEDES_RESTART_REQUEST);

    // The bits of the word on the control page.
    const DUMPED_CORE: u16 = 1 << 0;
    const WAS_SILENT: u16 = 1 << 1;
    const WAS_UNHEALTHY: u16 = 1 << 2;
    const HAS_JUDGED_QUIT: u16 = 1 << 3;
    const HAS_CLEANED_UP: u16 = 1 << 4;
    const SAW_HANG_UP: u16 = 1 << 5;
    const HAD_LEFT_SESSION: u16 = 1 << 6;
    const PRECEDES_RESTART_REQUEST: u16 = 1 << 7;
    /// The number of the lapse is stored above those bits.
    const LAPSE_SHIFT: u32 = 8;

    pub const fn from_bits(bits: u16) -> ExitReport {
        ExitReport {
            dumped_core: bits & Self::DUMPED_CORE != 0,
            was_silent: bits & Self::WAS_SILENT != 0,
            lapse: Lapse::from_number(bits >> Self::LAPSE_SHIFT),
            was_unhealthy: bits & Self::WAS_UNHEALTHY != 0,
            has_judged_quit: bits & Self::HAS_JUDGED_QUIT != 0,
            has_cleaned_up: bits & Self::HAS_CLEANED_UP != 0,
            saw_hang_up: bits & Self::SAW_HANG_UP != 0,
            had_left_session: bits & Self::HAD_LEFT_SESSION != 0,
            precedes_restart_request: bits & Self::PRECEDES_RESTART_REQUEST != 0,
        }
    }

    pub fn to_bits(self) -> u16 {
        let lapse = self.lapse.map_or(0, |lapse| lapse as u16);
        let bit_if = |is_set, bit| if is_set { bit } else { 0 };
        bit_if(self.dumped_core, Self::DUMPED_CORE)
            | bit_if(self.was_silent, Self::WAS_SILENT)
            | bit_if(self.was_unhealthy, Self::WAS_UNHEALTHY)
            | bit_if(self.has_judged_quit, Self::HAS_JUDGED_QUIT)
            | bit_if(self.has_cleaned_up, Self::HAS_CLEANED_UP)
            | bit_if(self.saw_hang_up, Self::SAW_HANG_UP)
            | bit_if(self.had_left_session, Self::HAD_LEFT_SESSION)
            | bit_if(
                self.precedes_restart_request,
                Self::PRECEDES_RESTART_REQUEST,
            )
            | (lapse << Self::LAPSE_SHIFT)
    }
}
