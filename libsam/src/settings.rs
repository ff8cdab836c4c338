//! The settings with which an administrator configures supervision without changing the program.
//! `settings/variables.rs` reads them from the `SAM_*` environment variables.

mod choices;
pub mod missing_unit;
pub mod on_demand;
pub mod values;
mod variables;

use std::time::Duration;

use crate::policy::Policy;
use crate::signal::Signal;
use crate::wrapper::{LeftoverPolicy, Wrapper};

pub use self::choices::Choices;
pub use self::variables::{Malformed, UnknownVariable, variable_names};

/// The destination of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum LogTarget {
    /// The journal if standard error is connected to it, else the syslog daemon if there is one,
    /// else standard error.
    #[default]
    Auto,
    /// The syslog daemon.
    Syslog,
    /// The journal of systemd, with structured fields.
    Journal,
    /// Standard error.
    Stderr,
    /// No log.
    Off,
}

/// A limit on restarts: at most `restarts` within a time of `window`. The supervisor gives up at
/// the next failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RestartLimit {
    pub restarts: usize,
    pub window: Duration,
}

/// The delay before a restart. It begins at `first`, and doubles with each restart up to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RestartDelay {
    pub first: Duration,
    pub last: Duration,
    /// An instance that runs for this long resets the delay to `first`. It is never shorter than
    /// `last`.
    pub reset: Duration,
    /// `true` if only crash loops are delayed: restarts that follow ten quick failures.
    pub only_loops: bool,
}

/// The default of SAM_RESTART_RESET.
const RESET: Duration = Duration::from_secs(10);

impl RestartDelay {
    pub const NONE: RestartDelay = RestartDelay {
        first: Duration::ZERO,
        last: Duration::ZERO,
        reset: RESET,
        only_loops: false,
    };

    /// Returns a delay that applies to every restart, and grows from `first` to `last`.
    pub fn between(first: Duration, last: Duration) -> RestartDelay {
        RestartDelay {
            first,
            last,
            reset: last.max(RESET),
            only_loops: false,
        }
    }
}

impl Default for RestartDelay {
    fn default() -> RestartDelay {
        let between = RestartDelay::between(Duration::from_millis(10), Duration::from_secs(1));
        RestartDelay {
            only_loops: true,
            ..between
        }
    }
}

/// The signal that kills a hung instance in place of SIGKILL, so that the kernel can write a core
/// file. SIGKILL follows if the instance still exists after `timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HangSignal {
    pub signal: Signal,
    pub timeout: Duration,
}

/// The default of SAM_CORE_GRACE, which is enough for a core file of several GB.
const CORE_GRACE: Duration = Duration::from_secs(30);

/// The default of SAM_HANG_GRACE, which is enough for a core file of a few GB.
const HANG_GRACE: Duration = Duration::from_secs(10);

/// The default of SAM_SHUTDOWN_TIME. It leaves the warning and the diagnosis 10 s before systemd's
/// own SIGKILL (DefaultTimeoutStopSec= in systemd-system.conf(5)).
const DEFAULT_SHUTDOWN_TIME: Duration = Duration::from_secs(80);

/// The messages that the supervisor sends to systemd, see sd_notify(3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum Notify {
    /// No messages.
    #[default]
    Nothing,
    /// The state of the program, for `systemctl status`, and keep-alive pings for systemd's
    /// watchdog.
    State,
    /// The messages of `State`, and also `READY=1` and `STOPPING=1`.
    Readiness,
}

/// The real-time priority of the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum SupervisorPriority {
    /// One above the program's, where raising it is safe.
    #[default]
    Auto,
    /// The priority that the program had at `sam_register`.
    Off,
    Fixed(i32),
}

/// The settings of one supervisor, from the environment variables that sam_environment(7) explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub struct Settings {
    pub log: LogTarget,
    pub restart_limit: Option<RestartLimit>,
    pub restart_delay: RestartDelay,
    pub restart_early: bool,
    /// The time in which a new instance has to call `sam_start`, if there is a limit.
    pub start_timeout: Option<Duration>,
    /// Whether to keep a spare, which is the next instance forked in advance. With `None`, the
    /// supervisor decides.
    pub standby: Option<bool>,
    /// The number of the warning signal, or 0 for no warning. With `None`, the program chooses the
    /// signal.
    pub warn_signal: Option<i32>,
    pub hang_signal: Option<HangSignal>,
    /// SAM_CORE_GRACE, if it is set. Use [`Settings::core_grace`] to read it.
    pub core_grace: Option<Duration>,
    /// SAM_SHUTDOWN_TIME, if it is set. Use [`Settings::shutdown_time`] to read it.
    pub shutdown_time: Option<Duration>,
    /// SAM_WORKER_WAIT, if it is set. It applies only if [`Settings::waits_for_workers`].
    pub worker_wait: Option<Duration>,
    pub debug_hold: bool,
    pub kill_group: bool,
    /// `true` if each instance leads a process group of its own.
    pub process_group: bool,
    pub notify: Notify,
    pub priority: SupervisorPriority,
    /// `true` if the supervisor forwards only signals that the instance would otherwise miss
    /// (SAM_FORWARD_SIGNALS=0).
    pub withhold_signals: bool,
    /// Set by `sam_initialize`, not by a variable.
    pub uses_c_api: bool,
    /// Set by the library of the Python package, which uses the C API too.
    pub is_python: bool,
    /// Set by sam-run, not by a variable.
    pub wrapper: Option<&'static Wrapper>,
}

/// The number of heartbeats that the library sends per interval for a program with a health check
/// callback. One of them may be three quarters of an interval late before the supervisor warns the
/// instance.
pub const HEARTBEATS_PER_INTERVAL: u32 = 4;

/// The rules of one supervisor: the arguments of `sam_initialize`, and the settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Rules {
    pub policy: Policy,
    /// The longest allowed silence between two heartbeats, or `None` for no limit.
    pub interval: Option<Duration>,
    pub settings: Settings,
}

impl Settings {
    /// Returns the signals that sam-run was told to treat like SIGTERM.
    pub fn end_signals(&self) -> &'static [Signal] {
        self.wrapper.map_or(&[], |wrapper| &wrapper.end_signals)
    }

    /// Returns the wrapper's policy for leftover processes, if there is a wrapper.
    pub fn leftover_policy(&self) -> Option<LeftoverPolicy> {
        Some(self.wrapper?.leftovers)
    }

    /// Returns the signal that requests a restart. Only the supervisor of a wrapper has one.
    pub fn restart_signal(&self) -> Option<Signal> {
        self.wrapper?.restart_signal()
    }

    /// Returns the time that the kernel has to write the core file of a crashed instance.
    pub fn core_grace(&self) -> Duration {
        self.core_grace.unwrap_or(CORE_GRACE)
    }

    /// Returns how long an instance may be silent after a request to stop, or `None` if it gets no
    /// extra time. A wrapper has its own rules for a stop.
    pub fn shutdown_time(&self) -> Option<Duration> {
        let time = self.shutdown_time.unwrap_or(DEFAULT_SHUTDOWN_TIME);
        (self.wrapper.is_none() && !time.is_zero()).then_some(time)
    }

    /// Returns `true` for a program that may have been written for corosync's libsam.
    pub fn is_c_program(&self) -> bool {
        self.uses_c_api && !self.is_python
    }

    /// Returns `true` if the restart after a failure waits for the forks of the failed instance.
    /// That is the default only for C programs, which may rely on it from corosync's libsam. The
    /// workers of a Python pool outlive a crash.
    pub fn waits_for_workers(&self) -> bool {
        let is_wanted = match self.worker_wait {
            Some(time) => !time.is_zero(),
            None => self.is_c_program(),
        };
        is_wanted && self.wrapper.is_none() && !self.kill_group
    }
}
