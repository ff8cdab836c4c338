//! The builder for a supervisor's settings, and `register`.

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

use super::{Error, Instance, LogTarget, Notify, Recovery, Result, Signal, threads};
use crate::instance::session;
use crate::policy::Policy;
use crate::settings::values::{PRIORITIES, TIMES, is_valid_limit};
use crate::settings::{
    Choices, Malformed, RestartLimit, Rules, Settings, SupervisorPriority, on_demand,
};
use crate::sys::{application, program};

/// A builder for a supervisor. [`register`](Self::register) turns the calling process into it.
///
/// A method that names an environment variable sets the default for that variable, so an
/// administrator can override it. sam_environment(7) describes each variable in detail. Times are
/// rounded up to whole milliseconds, and `register` reports any value that is out of range.
///
/// # Examples
///
/// ```no_run
/// use std::time::Duration;
///
/// let instance = libsam::Supervisor::new(Duration::from_secs(2))
///     .name("shop")
///     .log(libsam::LogTarget::Stderr)
///     .restart_limit(10, Duration::from_secs(600))
///     .restart_delay(Duration::from_millis(100), Duration::from_secs(5))
///     .register()?;
/// # libsam::Result::<()>::Ok(())
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is supervised before `register`"]
pub struct Supervisor {
    interval: Option<Duration>,
    policy: Policy,
    /// The arguments of the methods, which `register` checks.
    choices: Choices,
    on_demand: on_demand::Defaults,
}

impl Supervisor {
    /// Creates a supervisor that restarts the program if it dies, or sends no heartbeat for
    /// `interval`.
    ///
    /// A silent instance first receives the [warning signal](Self::warn_signal), which terminates
    /// most programs. SIGKILL follows after another interval. The interval may be from 1 ms to
    /// 24 days.
    ///
    /// Make the interval at least four times the longest pause of a healthy program on a loaded
    /// machine, and send four heartbeats per interval. An interval that is merely longer than the
    /// pause is too short, because it runs from the last heartbeat before the pause to the first
    /// one after it.
    pub fn new(interval: Duration) -> Self {
        Supervisor {
            interval: Some(interval),
            ..Supervisor::without_interval()
        }
    }

    /// Creates a supervisor that restarts the program if it dies, and expects no heartbeats.
    pub fn without_interval() -> Self {
        Supervisor {
            interval: None,
            policy: Policy::default(),
            choices: Choices::default(),
            on_demand: on_demand::Defaults::default(),
        }
    }

    /// Sets what happens when an instance fails. The default is a restart.
    pub fn recovery(mut self, recovery: Recovery) -> Self {
        self.policy.recovery = recovery;
        self
    }

    /// Lets the program run only while its node of a corosync cluster has quorum.
    ///
    /// [`Instance::start`] waits for quorum. An instance that loses quorum is warned and then
    /// killed, even if it sends heartbeats.
    ///
    /// While the local corosync is frozen, it reports no loss of quorum, and the instance keeps
    /// running. A program that must never run on two nodes therefore also needs fencing.
    pub fn quorum(mut self, on: bool) -> Self {
        self.policy.quorum = on;
        self
    }

    /// Publishes the state of the program in cmap, where corosync's watchdog service reads it.
    ///
    /// With [`Recovery::Quit`], that service resets the node when the program fails, except in
    /// the grace period after a restart of corosync, which sam_overview(3) describes.
    pub fn cmap(mut self, on: bool) -> Self {
        self.policy.cmap = on;
        self
    }

    /// Sets the name that the log and sam-status show (`SAM_NAME`).
    ///
    /// The default is the file name of the program.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.on_demand.name = Some(name.into());
        self
    }

    /// Sets where the supervisor writes its log (`SAM_LOG`).
    pub fn log(mut self, target: LogTarget) -> Self {
        self.choices.simple.log = target;
        self
    }

    /// Sets whether log lines on standard error have a timestamp (`SAM_LOG_TIME`).
    pub fn log_time(mut self, on: bool) -> Self {
        self.on_demand.log_time = Some(on);
        self
    }

    /// Allows at most `restarts` within `window`, which must be a whole number of seconds
    /// (`SAM_RESTART_LIMIT`).
    ///
    /// After one more failure, the supervisor exits. By default there is no limit.
    ///
    /// A limit turns the default delay off, so set [`restart_delay`](Self::restart_delay) too, as
    /// in [the example](Self#examples). Otherwise a short outage of a database can use up all
    /// restarts within milliseconds.
    ///
    /// The limit may never be reached unless `window` covers, for each of the `restarts`, the delay,
    /// the time until the failure shows, and two intervals for a hang. The time until the failure
    /// shows includes the start, or the whole [`start_timeout`](Self::start_timeout) if the start
    /// hangs, and one more interval with [`Instance::start_with`].
    pub fn restart_limit(mut self, restarts: u32, window: Duration) -> Self {
        self.choices.simple.restart_limit = Some(RestartLimit {
            restarts: restarts as usize,
            window: round_up(window),
        });
        self
    }

    /// Delays each restart by a time that doubles from `first` up to `longest`
    /// (`SAM_RESTART_DELAY`).
    ///
    /// If both times are zero, restarts are never delayed. By default, only a crash loop is
    /// delayed: after ten instances have each failed within a second, the delay grows from 10 ms to
    /// 1 s, until an instance has been healthy for ten seconds. With a
    /// [`restart_limit`](Self::restart_limit), the default is no delay.
    pub fn restart_delay(mut self, first: Duration, longest: Duration) -> Self {
        self.choices.restart_delay = Some((round_up(first), round_up(longest)));
        self
    }

    /// Sets how long an instance must run to reset the restart delay (`SAM_RESTART_RESET`).
    ///
    /// The default is 10 s.
    pub fn restart_reset(mut self, time: Duration) -> Self {
        self.choices.restart_reset = Some(round_up(time));
        self
    }

    /// Also restarts an instance that fails before [`Instance::start`], unless it is the first one
    /// (`SAM_RESTART_EARLY`).
    pub fn restart_early(mut self, on: bool) -> Self {
        self.choices.simple.restart_early = on;
        self
    }

    /// Sets whether the supervisor keeps a spare, which is the next instance forked in advance
    /// (`SAM_STANDBY`).
    ///
    /// By default it keeps one only if forks are slow.
    pub fn standby(mut self, on: bool) -> Self {
        self.choices.simple.standby = Some(on);
        self
    }

    /// Kills the processes that an instance leaves behind (`SAM_KILL_GROUP`).
    pub fn kill_group(mut self, on: bool) -> Self {
        self.choices.simple.kill_group = on;
        self
    }

    /// Delays the restart after a failure until the processes that the instance has forked have
    /// exited or executed another program, but for `time` at most (`SAM_WORKER_WAIT`).
    ///
    /// By default, and with a time of zero, the restart does not wait.
    pub fn worker_wait(mut self, time: Duration) -> Self {
        self.choices.simple.worker_wait = Some(round_up(time));
        self
    }

    /// Sets how long an instance may shut down without heartbeats after the supervisor has received
    /// SIGTERM or SIGINT (`SAM_SHUTDOWN_TIME`).
    ///
    /// The default is 80 s. With a time of zero, heartbeats are due as at any other time.
    pub fn shutdown_time(mut self, time: Duration) -> Self {
        self.choices.simple.shutdown_time = Some(round_up(time));
        self
    }

    /// Treats an instance as hung if it has not called [`Instance::start`] within `time`
    /// (`SAM_START_TIMEOUT`).
    ///
    /// Waiting for quorum does not count. By default there is no limit.
    pub fn start_timeout(mut self, time: Duration) -> Self {
        self.choices.simple.start_timeout = Some(round_up(time));
        self
    }

    /// Sets the signal that warns a silent instance, or `None` for no warning (`SAM_WARN_SIGNAL`).
    ///
    /// The default is SIGTERM. An instance that survives the signal has one more interval in which
    /// a heartbeat cancels the kill.
    ///
    /// If the program handles SIGTERM, choose a signal that it does not handle. Otherwise the
    /// warning starts a graceful shutdown, and the restart has to wait for the slowest request.
    ///
    /// # Examples
    ///
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// let supervisor = supervisor.warn_signal(libsam::Signal::USR1);
    /// ```
    pub fn warn_signal(mut self, signal: impl Into<Option<Signal>>) -> Self {
        self.choices.simple.warn_signal = Some(signal.into().map_or(0, Signal::number));
        self
    }

    /// Kills a hung instance with `signal` instead of SIGKILL, for example to get a core dump
    /// (`SAM_HANG_SIGNAL`).
    ///
    /// # Examples
    ///
    /// ```
    /// # let supervisor = libsam::Supervisor::without_interval();
    /// // Turn off the warning, which would terminate the instance first.
    /// let supervisor = supervisor.warn_signal(None).hang_signal(libsam::Signal::ABRT);
    /// ```
    pub fn hang_signal(mut self, signal: Signal) -> Self {
        self.choices.hang_signal = Some(signal);
        self
    }

    /// Sets the time between the [hang signal](Self::hang_signal) and SIGKILL (`SAM_HANG_GRACE`).
    ///
    /// The default is 10 s.
    pub fn hang_grace(mut self, time: Duration) -> Self {
        self.choices.hang_grace = Some(round_up(time));
        self
    }

    /// Sets how long the kernel may take to write the core dump of a crashed instance
    /// (`SAM_CORE_GRACE`).
    ///
    /// The default is 30 s.
    pub fn core_grace(mut self, time: Duration) -> Self {
        self.choices.simple.core_grace = Some(round_up(time));
        self
    }

    /// Ignores missed heartbeats while a debugger is attached to the instance (`SAM_DEBUG_HOLD`).
    pub fn debug_hold(mut self, on: bool) -> Self {
        self.choices.simple.debug_hold = on;
        self
    }

    /// Sets whether the supervisor forwards signals to the instance (`SAM_FORWARD_SIGNALS`).
    ///
    /// It does by default. Turn forwarding off if the service manager signals every process of the
    /// program.
    pub fn forward_signals(mut self, on: bool) -> Self {
        self.choices.simple.withhold_signals = !on;
        self
    }

    /// Sets which messages the supervisor sends to systemd (`SAM_NOTIFY`).
    ///
    /// Use this instead of a crate such as sd-notify. By default, systemd accepts messages only
    /// from the process that it started, which is the supervisor.
    pub fn notify(mut self, messages: Notify) -> Self {
        self.choices.simple.notify = messages;
        self
    }

    /// Gives the supervisor a fixed real-time priority from 1 to 99, or with `None` never raises it
    /// (`SAM_PRIORITY`). By default, it runs one above a real-time program where that is safe.
    pub fn priority(mut self, priority: Option<u8>) -> Self {
        self.choices.simple.priority = match priority {
            Some(number) => SupervisorPriority::Fixed(number.into()),
            None => SupervisorPriority::Off,
        };
        self
    }

    /// Turns this process into the supervisor, and returns in a forked copy of it: once now, and
    /// once after each restart.
    ///
    /// Each instance starts with the memory and file descriptors that the process has at this call.
    /// Bind sockets before the call, and start threads and connect to other servers after it. If
    /// the program can reload its configuration, read that after the call too, or a restart undoes
    /// every reload.
    ///
    /// Standard output is flushed first. Flush any `BufWriter` of your own, or each instance will
    /// write its contents again.
    ///
    /// The call never returns in the supervisor, which exits with the exit code or signal of its
    /// last instance.
    ///
    /// # Errors
    ///
    /// An error leaves no process behind, and the call may be repeated with the same settings.
    ///
    /// - [`Error::Threads`] if the process has other threads.
    /// - [`Error::Epoll`] if the process has an epoll descriptor. This check needs `/proc`.
    /// - [`Error::InvalidArgument`] if a method of this builder was given an invalid value.
    /// - [`Error::Variable`] if an environment variable has an invalid value.
    /// - [`Error::Corosync`] if [`quorum`](Self::quorum) or [`cmap`](Self::cmap) is enabled and
    ///   corosync is unavailable.
    /// - [`Error::AlreadyRegistered`] if this process is already an instance.
    /// - [`Error::Namespace`] after unshare(2) of a time or PID namespace.
    /// - [`Error::System`] if the system is out of processes, memory or descriptors, or offers no
    ///   way to find out whether the process has other threads.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// println!("printed once");
    /// let instance = libsam::Supervisor::without_interval().register()?;
    /// println!("printed by instance {}", instance.id());
    /// # libsam::Result::<()>::Ok(())
    /// ```
    pub fn register(self) -> Result<Instance> {
        if session::current().is_some_and(|session| session.is_registered()) {
            return Err(Error::AlreadyRegistered);
        }

        // This comes first because another thread could be changing the environment.
        threads::require_single_thread()?;
        if let Some(fd) = application::epoll_descriptor() {
            return Err(Error::Epoll(fd));
        }

        let rules = Rules {
            policy: self.policy,
            settings: self.settings(program::variable)?,
            interval: self.interval.map(checked_interval).transpose()?,
        };
        on_demand::set_defaults(self.on_demand);

        // An unwritable standard output is no reason to run unsupervised.
        let _ = io::stdout().flush();

        let failed = Error::during("start the supervisor");
        let accepts_callbacks = rules.interval.is_some();
        let session = match session::current() {
            None => session::open(rules, accepts_callbacks).map_err(&failed)?,
            // An earlier call failed after it had opened the session.
            Some(session) if session.rules == rules => session,
            Some(_) => return Err(Error::AlreadyRegistered),
        };

        // SAFETY: `require_single_thread` has found no other thread, and this one has started none.
        #[allow(unsafe_code)]
        let registered = unsafe { session.register(&|| {}) };
        let id = registered.map_err(failed)?;
        Ok(Instance::new(session, id))
    }

    /// Returns the settings of this builder, overridden by those of `environment`.
    fn settings(&self, environment: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Settings> {
        // The arguments are checked first, so that the environment cannot hide a bad one.
        check_arguments(&self.choices)?;

        let choices = self.choices.with_environment(environment);
        Ok(choices.map_err(invalid_variable)?.settings())
    }
}

/// Checks that the arguments of the builder are within the ranges that the variables have.
fn check_arguments(choices: &Choices) -> Result<()> {
    if let Some(limit) = choices.simple.restart_limit {
        check_limit(limit)?;
    }
    if let Some((first, longest)) = choices.restart_delay {
        check_delay(first, longest)?;
    }
    check_time("restart_reset", choices.restart_reset)?;
    check_time("start_timeout", choices.simple.start_timeout)?;
    check_time("hang_grace", choices.hang_grace)?;
    check_time("core_grace", choices.simple.core_grace)?;
    check_time_or_zero("worker_wait", choices.simple.worker_wait)?;
    check_time_or_zero("shutdown_time", choices.simple.shutdown_time)?;

    match choices.simple.priority {
        SupervisorPriority::Fixed(number) if !PRIORITIES.contains(&number) => {
            Err(invalid_argument("priority", number, "1 to 99"))
        }
        _ => Ok(()),
    }
}

fn check_limit(limit: RestartLimit) -> Result<()> {
    if is_valid_limit(&limit) {
        return Ok(());
    }
    Err(invalid_argument(
        "restart_limit",
        format_args!("{}/{}ms", limit.restarts, whole_ms(limit.window)),
        "1 to 100000 restarts, and a window of whole seconds up to 365 days",
    ))
}

fn check_delay(first: Duration, longest: Duration) -> Result<()> {
    let is_off = first.is_zero() && longest.is_zero();
    let is_range = TIMES.contains(&first) && TIMES.contains(&longest) && first <= longest;
    if is_off || is_range {
        return Ok(());
    }
    Err(invalid_argument(
        "restart_delay",
        format_args!("{}ms..{}ms", whole_ms(first), whole_ms(longest)),
        "two times from 1 ms to 24 hours, the shorter one first, or both zero",
    ))
}

fn check_time(method: &str, time: Option<Duration>) -> Result<()> {
    match time {
        Some(time) if !TIMES.contains(&time) => Err(invalid_argument(
            method,
            format_args!("{}ms", whole_ms(time)),
            "1 ms to 24 hours",
        )),
        _ => Ok(()),
    }
}

fn check_time_or_zero(method: &str, time: Option<Duration>) -> Result<()> {
    check_time(method, time.filter(|time| !time.is_zero()))
}

fn invalid_argument(method: &str, value: impl Display, expected: &str) -> Error {
    Error::InvalidArgument(format!(
        "Supervisor::{method} was given {value}, expected {expected}"
    ))
}

fn invalid_variable(malformed: Malformed) -> Error {
    Error::Variable {
        name: malformed.variable,
        value: malformed.value,
        expected: malformed.expected,
    }
}

/// Returns `time` in milliseconds, rounded up.
fn whole_ms(time: Duration) -> u128 {
    time.as_nanos().div_ceil(1_000_000)
}

/// Rounds `time` up to whole milliseconds.
fn round_up(time: Duration) -> Duration {
    u64::try_from(whole_ms(time)).map_or(time, Duration::from_millis)
}

/// Rounds `interval` up to whole milliseconds, and checks that it is in the range of
/// `sam_initialize`: from 1 ms to `i32::MAX` ms, which is a little over 24 days.
fn checked_interval(interval: Duration) -> Result<Duration> {
    match i32::try_from(whole_ms(interval)) {
        Ok(ms @ 1..) => Ok(Duration::from_millis(ms as u64)),
        _ => Err(invalid_argument(
            "new",
            format_args!("{}ms", whole_ms(interval)),
            "1 ms to 24 days (or use Supervisor::without_interval)",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::variable_names;

    #[test]
    fn each_variable_has_a_method_with_the_same_effect() {
        let new = Supervisor::without_interval;
        let s = Duration::from_secs;
        let rows = [
            (new().log(LogTarget::Journal), "SAM_LOG", "journal"),
            (new().restart_limit(5, s(60)), "SAM_RESTART_LIMIT", "5/60"),
            (
                // Times are rounded up to whole milliseconds.
                new().restart_delay(Duration::from_micros(1), s(2)),
                "SAM_RESTART_DELAY",
                "1ms..2s",
            ),
            (new().restart_delay(s(0), s(0)), "SAM_RESTART_DELAY", "0"),
            (new().restart_reset(s(30)), "SAM_RESTART_RESET", "30s"),
            (new().restart_early(true), "SAM_RESTART_EARLY", "1"),
            (new().standby(false), "SAM_STANDBY", "0"),
            (new().kill_group(true), "SAM_KILL_GROUP", "1"),
            (new().worker_wait(s(5)), "SAM_WORKER_WAIT", "5s"),
            (new().worker_wait(s(0)), "SAM_WORKER_WAIT", "0"),
            (new().shutdown_time(s(8)), "SAM_SHUTDOWN_TIME", "8s"),
            (new().shutdown_time(s(0)), "SAM_SHUTDOWN_TIME", "0"),
            (new().start_timeout(s(30)), "SAM_START_TIMEOUT", "30s"),
            (new().warn_signal(Signal::USR1), "SAM_WARN_SIGNAL", "USR1"),
            (new().warn_signal(None), "SAM_WARN_SIGNAL", "none"),
            (new().hang_signal(Signal::ABRT), "SAM_HANG_SIGNAL", "ABRT"),
            (
                // The grace time has no effect without a hang signal.
                new().hang_signal(Signal::ABRT).hang_grace(s(3)),
                "SAM_HANG_GRACE",
                "3s",
            ),
            (new().core_grace(s(4)), "SAM_CORE_GRACE", "4s"),
            (new().debug_hold(true), "SAM_DEBUG_HOLD", "1"),
            (new().forward_signals(false), "SAM_FORWARD_SIGNALS", "0"),
            (new().priority(Some(20)), "SAM_PRIORITY", "20"),
            (new().priority(None), "SAM_PRIORITY", "off"),
            (new().notify(Notify::State), "SAM_NOTIFY", "1"),
            (new().notify(Notify::Readiness), "SAM_NOTIFY", "ready"),
        ];

        // The table must cover every variable, except the two that are not part of `Settings`, and
        // the one for programs that cannot be changed to call setpgid(2) themselves.
        let without_method = ["SAM_NAME", "SAM_LOG_TIME", "SAM_PROCESS_GROUP"];
        let covered = rows.each_ref().map(|(_, variable, _)| *variable);
        for variable in variable_names() {
            assert!(
                without_method.contains(&variable) || covered.contains(&variable),
                "no row for {variable}"
            );
        }

        // The variable overrides the method, which changes nothing if the two mean the same.
        for (supervisor, variable, value) in rows {
            assert_ne!(supervisor.choices, Choices::default(), "{variable}");
            let environment = |name: &str| (name == variable).then(|| value.into());
            let from_method = supervisor.settings(|_| None).unwrap();
            let from_variable = supervisor.settings(environment).unwrap();
            assert_eq!(from_method, from_variable, "{variable}");
        }
    }

    #[test]
    fn invalid_argument_is_reported_under_the_name_of_its_method() {
        let new = Supervisor::without_interval;
        let zero = Duration::ZERO;
        let second = Duration::from_secs(1);
        for (supervisor, beginning) in [
            (new().restart_limit(0, second), "restart_limit was given 0/"),
            (
                new().restart_delay(2 * second, second),
                "restart_delay was given 2000ms..1000ms, expected two times",
            ),
            (new().restart_reset(zero), "restart_reset was given 0ms"),
            (new().hang_grace(zero), "hang_grace was given 0ms"),
            // Only the first digit of this huge number is compared.
            (new().core_grace(Duration::MAX), "core_grace was given 1"),
            (new().worker_wait(Duration::MAX), "worker_wait was given 1"),
            (
                new().shutdown_time(Duration::MAX),
                "shutdown_time was given 1",
            ),
            (
                new().priority(Some(100)),
                "priority was given 100, expected 1 to 99",
            ),
        ] {
            let text = supervisor.settings(|_| None).unwrap_err().to_string();
            assert!(
                text.starts_with(&format!("Supervisor::{beginning}")),
                "{text}"
            );
            assert!(!text.contains("SAM_"), "{text}");
        }
    }

    #[test]
    fn name_and_log_time_are_kept_for_the_log() {
        let supervisor = Supervisor::without_interval().name("shop").log_time(true);

        assert_eq!(supervisor.on_demand.name.as_deref(), Some("shop"));
        assert_eq!(supervisor.on_demand.log_time, Some(true));
    }

    #[test]
    fn variable_overrides_its_method_and_leaves_related_methods_in_force() {
        let s = Duration::from_secs;
        let supervisor = Supervisor::without_interval()
            .restart_delay(s(1), s(2))
            .restart_reset(s(30))
            .hang_signal(Signal::USR1)
            .hang_grace(s(3));
        let environment = |name: &str| match name {
            "SAM_RESTART_LIMIT" => Some("5/60".into()),
            "SAM_HANG_SIGNAL" => Some("ABRT".into()),
            _ => None,
        };

        let settings = supervisor.settings(environment).unwrap();

        let delay = settings.restart_delay;
        assert_eq!([delay.first, delay.last, delay.reset], [s(1), s(2), s(30)]);
        let hang = settings.hang_signal.unwrap();
        assert_eq!((hang.signal, hang.timeout), (Signal::ABRT, s(3)));
    }

    #[test]
    fn invalid_argument_is_replaced_by_a_later_call_but_not_by_a_variable() {
        let invalid = Supervisor::without_interval().priority(Some(0));
        let environment = |name: &str| (name == "SAM_PRIORITY").then(|| "5".into());

        let result = invalid.settings(environment);

        assert!(matches!(result, Err(Error::InvalidArgument(_))));
        assert!(invalid.priority(Some(5)).settings(|_| None).is_ok());
    }

    #[test]
    fn methods_set_the_policy() {
        let new = Supervisor::without_interval;
        for (supervisor, expected) in [
            (new(), "restart"),
            (new().quorum(true), "restart+quorum"),
            (new().recovery(Recovery::Quit).cmap(true), "quit+cmap"),
        ] {
            assert_eq!(supervisor.policy.to_string(), expected);
        }
    }
}
