use std::collections::BTreeMap;
use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use super::{Error, Instance, LogTarget, Notify, Recovery, Result, Signal};
use crate::instance::session;
use crate::policy::Policy;
use crate::settings::{Malformed, Rules, Settings, environment};
use crate::sys::{application, proc, program};

/// The settings of a supervisor. [`register`](Self::register) makes the calling process that supervisor.
///
/// A method that names an environment variable sets its default. The variable wins, because it is the administrator's;
/// sam_environment(7) has the details of each. Times are rounded up to whole milliseconds, and `register` reports
/// values that are out of range.
///
/// # Examples
/// ```no_run
/// use std::time::Duration;
///
/// let instance = libsam::Supervisor::new(Duration::from_secs(2))
///     .name("shop")
///     .restart_limit(5, Duration::from_secs(60))
///     .register()?;
/// # libsam::Result::<()>::Ok(())
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is supervised before `register`"]
pub struct Supervisor {
    interval: Option<Duration>,
    policy: Policy,
    /// Values of variables. As text they go through the same checks as the environment.
    defaults: BTreeMap<&'static str, String>,
}

impl Supervisor {
    /// Describes a supervisor that restarts the program when it dies, or sends no heartbeat for `interval`.
    ///
    /// A silent instance gets the [warning signal](Self::warn_signal), SIGTERM, which ends most programs. SIGKILL follows
    /// after another interval. The interval may be from 1 ms to 24 days.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// let supervisor = libsam::Supervisor::new(Duration::from_millis(500));
    /// ```
    pub fn new(interval: Duration) -> Self {
        Supervisor {
            interval: Some(interval),
            ..Supervisor::without_interval()
        }
    }

    /// Describes a supervisor that restarts the program when it dies, and expects no heartbeats.
    ///
    /// # Examples
    /// ```
    /// let supervisor = libsam::Supervisor::without_interval();
    /// ```
    pub fn without_interval() -> Self {
        Supervisor {
            interval: None,
            policy: Policy::default(),
            defaults: BTreeMap::new(),
        }
    }

    /// Sets what follows the failure of an instance. The default is a restart.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.recovery(libsam::Recovery::Quit);
    /// ```
    pub fn recovery(mut self, recovery: Recovery) -> Self {
        self.policy.recovery = recovery;
        self
    }

    /// Lets the program work only while its node of a corosync cluster has quorum.
    ///
    /// [`Instance::start`] waits for quorum. An instance that loses it is warned and killed, despite its heartbeats.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.quorum(true);
    /// ```
    pub fn quorum(mut self, on: bool) -> Self {
        self.policy.quorum = on;
        self
    }

    /// Publishes the state of the program in cmap, where the watchdog service of corosync reads it.
    ///
    /// With [`Recovery::Quit`], that service resets the node when the program fails.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.cmap(true);
    /// ```
    pub fn cmap(mut self, on: bool) -> Self {
        self.policy.cmap = on;
        self
    }

    /// Sets the name in the log and in sam-status (`SAM_NAME`). The default is the file name of the program.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.name("shop");
    /// ```
    pub fn name(self, name: impl Into<String>) -> Self {
        self.set("SAM_NAME", name.into())
    }

    /// Sets the destination of the supervisor's log (`SAM_LOG`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.log(libsam::LogTarget::Stderr);
    /// ```
    pub fn log(self, target: LogTarget) -> Self {
        let value = match target {
            LogTarget::Auto => "auto",
            LogTarget::Syslog => "syslog",
            LogTarget::Journal => "journal",
            LogTarget::Stderr => "stderr",
            LogTarget::Off => "off",
        };
        self.set("SAM_LOG", value)
    }

    /// Sets whether the lines of the log on standard error show the time (`SAM_LOG_TIME`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.log_time(true);
    /// ```
    pub fn log_time(self, on: bool) -> Self {
        self.set("SAM_LOG_TIME", on)
    }

    /// Allows at most `restarts` within `window`, a whole number of seconds (`SAM_RESTART_LIMIT`).
    ///
    /// One more failure ends the supervisor. There is no limit by default.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.restart_limit(5, Duration::from_secs(60));
    /// ```
    pub fn restart_limit(self, restarts: u32, window: Duration) -> Self {
        self.set(
            "SAM_RESTART_LIMIT",
            format!("{restarts}/{}ms", whole_ms(window)),
        )
    }

    /// Delays restarts, by a time that doubles from `first` up to `longest` (`SAM_RESTART_DELAY`).
    ///
    /// By default the delay begins after ten instances that failed within a second each. It grows from 10 ms to 1 s, and
    /// ends once an instance has been well for ten seconds. If both times are zero, no restart is delayed.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.restart_delay(Duration::from_millis(100), Duration::from_secs(5));
    /// ```
    pub fn restart_delay(self, first: Duration, longest: Duration) -> Self {
        match (whole_ms(first), whole_ms(longest)) {
            (0, 0) => self.set("SAM_RESTART_DELAY", 0),
            (first, longest) => self.set("SAM_RESTART_DELAY", format!("{first}ms..{longest}ms")),
        }
    }

    /// Sets how long an instance has to run until the delay is the first one again (`SAM_RESTART_RESET`, 10 s).
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.restart_reset(Duration::from_secs(60));
    /// ```
    pub fn restart_reset(self, time: Duration) -> Self {
        self.set("SAM_RESTART_RESET", whole_ms(time))
    }

    /// Also restarts an instance that fails before [`Instance::start`], except the first (`SAM_RESTART_EARLY`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.restart_early(true);
    /// ```
    pub fn restart_early(self, on: bool) -> Self {
        self.set("SAM_RESTART_EARLY", on)
    }

    /// Always or never keeps the next instance forked in advance (`SAM_STANDBY`). By default the supervisor decides.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.standby(true);
    /// ```
    pub fn standby(self, on: bool) -> Self {
        self.set("SAM_STANDBY", on)
    }

    /// Kills the processes that an instance leaves behind (`SAM_KILL_GROUP`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.kill_group(true);
    /// ```
    pub fn kill_group(self, on: bool) -> Self {
        self.set("SAM_KILL_GROUP", on)
    }

    /// Sets the signal that warns a silent instance, or `None` for no warning (`SAM_WARN_SIGNAL`).
    ///
    /// The default is SIGTERM, which ends an instance that does not handle it. A heartbeat calls off the kill.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.warn_signal(libsam::Signal::USR1);
    /// ```
    pub fn warn_signal(self, signal: impl Into<Option<Signal>>) -> Self {
        self.set("SAM_WARN_SIGNAL", signal.into().map_or(0, Signal::number))
    }

    /// Ends a hung instance by `signal` in place of SIGKILL, to get a core file (`SAM_HANG_SIGNAL`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.warn_signal(None).hang_signal(libsam::Signal::ABRT);
    /// ```
    pub fn hang_signal(self, signal: Signal) -> Self {
        self.set("SAM_HANG_SIGNAL", signal.number())
    }

    /// Sets the time from the [hang signal](Self::hang_signal) to SIGKILL (`SAM_HANG_GRACE`, 10 s).
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.hang_signal(libsam::Signal::ABRT).hang_grace(Duration::from_secs(30));
    /// ```
    pub fn hang_grace(self, time: Duration) -> Self {
        self.set("SAM_HANG_GRACE", whole_ms(time))
    }

    /// Sets the time that the kernel has to write the core file of a crashed instance (`SAM_CORE_GRACE`).
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.core_grace(Duration::from_secs(120));
    /// ```
    pub fn core_grace(self, time: Duration) -> Self {
        self.set("SAM_CORE_GRACE", whole_ms(time))
    }

    /// Spares a silent instance while a debugger traces it (`SAM_DEBUG_HOLD`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.debug_hold(cfg!(debug_assertions));
    /// ```
    pub fn debug_hold(self, on: bool) -> Self {
        self.set("SAM_DEBUG_HOLD", on)
    }

    /// Passes the supervisor's signals on to the instance, which is the default (`SAM_FORWARD_SIGNALS`).
    ///
    /// Turn it off where the service manager signals all processes of the program.
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.forward_signals(false);
    /// ```
    pub fn forward_signals(self, on: bool) -> Self {
        self.set("SAM_FORWARD_SIGNALS", on)
    }

    /// Sets the messages that the supervisor sends to systemd (`SAM_NOTIFY`).
    ///
    /// # Examples
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.notify(libsam::Notify::Readiness);
    /// ```
    pub fn notify(self, messages: Notify) -> Self {
        let value = match messages {
            Notify::Nothing => "0",
            Notify::State => "1",
            Notify::Readiness => "ready",
        };
        self.set("SAM_NOTIFY", value)
    }

    /// Makes this process the supervisor, and returns in a forked copy of it: once now, and once after each restart.
    ///
    /// Each instance begins with the memory and the descriptors that the process has at this call. So read the
    /// configuration and bind sockets before it, and start threads after it. Standard output is flushed first; flush
    /// a `BufWriter` of your own, or each instance writes its contents again.
    ///
    /// The supervisor never returns. It ends with the exit code or the signal of its last instance.
    ///
    /// # Errors
    /// No process is left behind after an error, and the call may be repeated with the same settings.
    ///
    /// - [`Error::Threads`] or [`Error::Epoll`] if the process cannot be forked safely. These checks need `/proc`.
    /// - [`Error::Variable`] or [`Error::InvalidArgument`] for an invalid setting of the environment or the program.
    /// - [`Error::Corosync`] if [`quorum`](Self::quorum) or [`cmap`](Self::cmap) is set, and corosync is not there.
    /// - [`Error::AlreadyRegistered`] in an instance, and [`Error::Namespace`] after unshare(2).
    /// - [`Error::System`] if the system refuses a process, memory or a descriptor.
    ///
    /// # Examples
    /// ```no_run
    /// println!("printed once");
    /// let instance = libsam::Supervisor::without_interval().register()?;
    /// println!("printed by each instance, now by number {}", instance.id());
    /// # libsam::Result::<()>::Ok(())
    /// ```
    pub fn register(self) -> Result<Instance> {
        if session::current().is_some_and(|session| session.is_registered()) {
            return Err(Error::AlreadyRegistered);
        }
        let settings = self.settings(program::variable)?;
        require_one_thread()?;
        if let Some(fd) = application::epoll_descriptor() {
            return Err(Error::Epoll(fd));
        }
        // A standard output that cannot be written is no reason to run unsupervised.
        let _ = io::stdout().flush();
        self.register_with(settings)
    }

    fn register_with(self, settings: Settings) -> Result<Instance> {
        let rules = Rules {
            policy: self.policy,
            interval: self.interval.map(checked_interval).transpose()?,
            settings,
        };
        environment::set_defaults(self.defaults.into_iter().collect());
        let failed = Error::during("start the supervisor");
        let session = match session::current() {
            None => session::open(rules, rules.interval.is_some()).map_err(&failed)?,
            Some(session) if !session.is_registered() && session.rules == rules => session,
            Some(_) => return Err(Error::AlreadyRegistered),
        };
        Ok(Instance::new(session, session.register().map_err(failed)?))
    }

    fn set(mut self, variable: &'static str, value: impl ToString) -> Self {
        self.defaults.insert(variable, value.to_string());
        self
    }

    fn default(&self, variable: &str) -> Option<Vec<u8>> {
        self.defaults
            .get(variable)
            .map(|value| value.clone().into_bytes())
    }

    fn settings(&self, environment: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Settings> {
        // The defaults are read alone first, so that the environment neither hides a bad one nor is blamed for it.
        Settings::read(|name| self.default(name)).map_err(|malformed| {
            Error::InvalidArgument(format!("the program's default for {malformed}"))
        })?;
        Settings::read(|name| environment(name).or_else(|| self.default(name))).map_err(
            |Malformed {
                 variable,
                 value,
                 expected,
                 ..
             }| Error::Variable {
                name: variable,
                value,
                expected,
            },
        )
    }
}

fn whole_ms(time: Duration) -> u128 {
    time.as_nanos().div_ceil(1_000_000)
}

fn checked_interval(interval: Duration) -> Result<Duration> {
    match i32::try_from(whole_ms(interval)) {
        Ok(ms @ 1..) => Ok(Duration::from_millis(ms as u64)),
        _ => Err(Error::InvalidArgument(format!(
            "the interval is {interval:?}, expected 1 ms to 24 days, or Supervisor::without_interval"
        ))),
    }
}

fn require_one_thread() -> Result<()> {
    // A thread still exists for a moment after `join` or `thread::scope` has returned.
    let deadline = Instant::now() + Duration::from_secs(1);
    while let threads @ 2.. = proc::threads().len() {
        if Instant::now() > deadline {
            return Err(Error::Threads(threads));
        }
        thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::variables;

    #[test]
    fn each_variable_has_a_method_with_the_same_effect() {
        let (new, s) = (Supervisor::without_interval, Duration::from_secs);
        let rows = [
            (new().log(LogTarget::Journal), "SAM_LOG", "journal"),
            (new().log_time(true), "SAM_LOG_TIME", "1"),
            (new().name("shop"), "SAM_NAME", "shop"),
            (new().restart_limit(5, s(60)), "SAM_RESTART_LIMIT", "5/60"),
            (
                new().restart_delay(Duration::from_micros(1), s(2)),
                "SAM_RESTART_DELAY",
                "1ms..2s",
            ),
            (new().restart_delay(s(0), s(0)), "SAM_RESTART_DELAY", "0"),
            (new().restart_reset(s(30)), "SAM_RESTART_RESET", "30s"),
            (new().restart_early(true), "SAM_RESTART_EARLY", "1"),
            (new().standby(false), "SAM_STANDBY", "0"),
            (new().kill_group(true), "SAM_KILL_GROUP", "1"),
            (new().warn_signal(Signal::USR1), "SAM_WARN_SIGNAL", "USR1"),
            (new().warn_signal(None), "SAM_WARN_SIGNAL", "none"),
            (new().hang_signal(Signal::ABRT), "SAM_HANG_SIGNAL", "ABRT"),
            (
                new().hang_signal(Signal::ABRT).hang_grace(s(3)),
                "SAM_HANG_GRACE",
                "3s",
            ),
            (new().core_grace(s(4)), "SAM_CORE_GRACE", "4s"),
            (new().debug_hold(true), "SAM_DEBUG_HOLD", "1"),
            (new().forward_signals(false), "SAM_FORWARD_SIGNALS", "0"),
            (new().notify(Notify::State), "SAM_NOTIFY", "1"),
            (new().notify(Notify::Readiness), "SAM_NOTIFY", "ready"),
        ];
        assert_eq!(
            variables().find(|name| rows.iter().all(|row| row.1 != *name)),
            None
        );
        for (supervisor, variable, value) in rows {
            assert!(supervisor.default(variable).is_some(), "{variable}");
            let overridden = supervisor.settings(|name| (name == variable).then(|| value.into()));
            assert_eq!(
                supervisor.settings(|_| None).unwrap(),
                overridden.unwrap(),
                "{variable}"
            );
        }
    }

    #[test]
    fn methods_set_the_policy() {
        let new = Supervisor::without_interval;
        let policies = [
            new(),
            new().quorum(true),
            new().recovery(Recovery::Quit).cmap(true),
        ];
        assert_eq!(
            policies.map(|built| built.policy.to_string()),
            ["restart", "restart+quorum", "quit+cmap"]
        );
    }
}
