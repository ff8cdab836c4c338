//! The environment variables SAM_..., by which an administrator configures supervision without a change of the program.

#![forbid(unsafe_code)]

pub mod values;

use std::fmt;
use std::time::Duration;

use crate::policy::Policy;
use crate::signal::Signal;

use self::values::Parsed;

/// The destination of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum Route {
    /// The first that is there: the journal if standard error goes to it, the syslog daemon, standard error.
    #[default]
    Auto,
    /// The syslog daemon.
    Syslog,
    /// The journal of systemd, with a field for each fact.
    Journal,
    /// Standard error.
    Stderr,
    /// No log.
    Off,
}

/// A limit on restarts: at most `restarts` within a time of `window`. One more failure then ends the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RestartLimit {
    pub restarts: usize,
    pub window: Duration,
}

/// The pauses before restarts. The first pause is `first`, and each further one is twice as long, up to `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RestartDelay {
    pub first: Duration,
    pub last: Duration,
    /// After an instance that ran for at least this time, the next pause is `first` again. Not shorter than `last`.
    pub reset: Duration,
    /// `true` if only crash loops are delayed: restarts that follow ten quick failures.
    pub only_loops: bool,
}

impl RestartDelay {
    const RESET: Duration = Duration::from_secs(10);

    /// Restarts follow at once, for ever.
    pub const NONE: RestartDelay = RestartDelay {
        first: Duration::ZERO,
        last: Duration::ZERO,
        reset: RestartDelay::RESET,
        only_loops: false,
    };

    pub fn between(first: Duration, last: Duration) -> RestartDelay {
        RestartDelay { first, last, reset: RestartDelay::RESET.max(last), only_loops: false }
    }
}

impl Default for RestartDelay {
    fn default() -> RestartDelay {
        let between = RestartDelay::between(Duration::from_millis(10), Duration::from_secs(1));
        RestartDelay { only_loops: true, ..between }
    }
}

/// The signal that ends a hung instance in place of SIGKILL, so that the kernel can write a core file. SIGKILL follows
/// if the instance still exists after `timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HangSignal {
    pub signal: Signal,
    pub timeout: Duration,
}

impl HangSignal {
    /// The default of `timeout`, enough for a core file of some GB.
    const TIMEOUT: Duration = Duration::from_secs(10);
}

/// The messages that the supervisor sends to systemd, see sd_notify(3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum Notify {
    /// No messages.
    #[default]
    Nothing,
    /// The state of the program, for `systemctl status`, and signs of life for the watchdog of systemd.
    State,
    /// The messages of `State`, and two more: the program is ready, and the supervisor is about to end.
    Readiness,
}

/// The settings of one supervisor, from the environment variables that sam_environment(7) explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub struct Settings {
    pub log: Route,
    pub restart_limit: Option<RestartLimit>,
    pub restart_delay: RestartDelay,
    pub restart_early: bool,
    /// `true`: the supervisor always keeps a spare, which is the next instance, forked in advance. `false`: it never
    /// has one. `None`: it forks one only when it warns an instance.
    pub standby: Option<bool>,
    /// The number of the warning signal, 0 for no warning. `None`: the program chooses the signal.
    pub warn_signal: Option<i32>,
    pub hang_signal: Option<HangSignal>,
    /// The time that the kernel has to write the core file of a crashed instance. `None`: the default.
    pub core_grace: Option<Duration>,
    pub debug_hold: bool,
    pub kill_group: bool,
    pub notify: Notify,
    /// `true` if the supervisor passes on only signals that the instance would miss (SAM_FORWARD_SIGNALS=0).
    pub withhold_signals: bool,
    pub wrapper: Option<Wrapper>,
}

/// An instance that runs the program as a descendant, as that of sam-run does. No variable sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Wrapper {
    /// The signal that the program gets as its warning.
    pub warn_signal: Option<Signal>,
}

/// The number of heartbeats that the library sends per interval for a program with a health check callback. One of them
/// may be three quarters of an interval late before the supervisor warns the instance.
pub const HEARTBEATS_PER_INTERVAL: u32 = 4;

/// The rules of one supervisor: the arguments of `sam_initialize`, and the settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Rules {
    pub policy: Policy,
    /// The longest allowed silence between two heartbeats. `None`: no limit.
    pub interval: Option<Duration>,
    pub settings: Settings,
}

/// The error for an environment variable with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed {
    pub variable: &'static str,
    /// The first 100 characters of the value.
    pub value: String,
    /// The accepted forms, such as `expected 0, 1 or ready`.
    pub expected: &'static str,
    /// The destination of the log line about this error.
    pub log: Route,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Malformed { variable, value, expected, .. } = self;
        write!(f, "{variable} is {value:?}, {expected}")
    }
}

/// An environment variable: its name, and a function that returns the settings with its value.
struct Variable(&'static str, fn(Settings, &str) -> Parsed<Settings>);

/// All variables, in the order in which they are read. A variable that refines another one has to follow it, as
/// SAM_HANG_GRACE follows SAM_HANG_SIGNAL.
const TABLE: [Variable; 16] = [
    Variable("SAM_LOG", |to, text| Ok(Settings { log: route(text)?, ..to })),
    Variable("SAM_LOG_TIME", |to, text| values::switch(text).map(|_| to)), // read by log
    Variable("SAM_NAME", |to, _| Ok(to)),                                  // read by sys::program
    Variable("SAM_RESTART_LIMIT", |to, text| {
        let (restarts, window) = values::restart_limit(text)?;
        let restart_limit = Some(RestartLimit { restarts, window });
        // The limit ends a crash loop, and the sooner the better.
        Ok(Settings { restart_limit, restart_delay: RestartDelay::NONE, ..to })
    }),
    Variable("SAM_RESTART_DELAY", |to, text| {
        let (first, last) = values::restart_delay(text)?;
        Ok(Settings { restart_delay: RestartDelay::between(first, last), ..to })
    }),
    Variable("SAM_RESTART_RESET", |mut to, text| {
        to.restart_delay.reset = values::time_or_ms(text)?.max(to.restart_delay.last);
        Ok(to)
    }),
    Variable("SAM_RESTART_EARLY", |to, text| Ok(Settings { restart_early: values::switch(text)?, ..to })),
    Variable("SAM_STANDBY", |to, text| Ok(Settings { standby: Some(values::switch(text)?), ..to })),
    Variable("SAM_KILL_GROUP", |to, text| Ok(Settings { kill_group: values::switch(text)?, ..to })),
    Variable("SAM_WARN_SIGNAL", |to, text| {
        let number = values::signal_or_none(text)?.map_or(0, Signal::number);
        Ok(Settings { warn_signal: Some(number), ..to })
    }),
    Variable("SAM_HANG_SIGNAL", |to, text| {
        let hang_signal = HangSignal { signal: values::signal(text)?, timeout: HangSignal::TIMEOUT };
        Ok(Settings { hang_signal: Some(hang_signal), ..to })
    }),
    Variable("SAM_HANG_GRACE", |to, text| {
        let timeout = values::time_or_ms(text)?;
        Ok(Settings { hang_signal: to.hang_signal.map(|hang| HangSignal { timeout, ..hang }), ..to })
    }),
    Variable("SAM_CORE_GRACE", |to, text| Ok(Settings { core_grace: Some(values::time_or_ms(text)?), ..to })),
    Variable("SAM_DEBUG_HOLD", |to, text| Ok(Settings { debug_hold: values::switch(text)?, ..to })),
    Variable("SAM_FORWARD_SIGNALS", |to, text| {
        Ok(Settings { withhold_signals: !values::switch(text)?, ..to })
    }),
    Variable("SAM_NOTIFY", |to, text| Ok(Settings { notify: notify(text)?, ..to })),
];

/// Returns the names of all SAM_ variables of this library.
pub fn variables() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|variable| variable.0)
}

/// An environment variable that begins with SAM_ but is unknown to this library. A log line names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unknown {
    pub name: String,
    /// The variable of this library with the most similar name.
    pub nearest: &'static str,
    /// `true` if the name looks like a misspelt `nearest`, and not like a variable of another program.
    pub is_near: bool,
}

impl Unknown {
    pub fn of(name: &str) -> Option<Unknown> {
        if !name.starts_with("SAM_") || variables().any(|known| known == name) {
            return None;
        }
        let (distance, nearest) = variables().map(|known| (distance(name, known), known)).min()?;
        // A third of the letters: SAM_HOME and the like belong to other programs.
        let is_near = 3 * distance <= name.len() - "SAM_".len();
        Some(Unknown { name: name.to_owned(), nearest, is_near })
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unknown { name, nearest, is_near } = self;
        write!(f, "{name} is no variable of libsam-rs and has no effect")?;
        if *is_near { write!(f, ", {nearest} may be meant") } else { Ok(()) }
    }
}

/// Returns the number of letters that have to be changed, added or removed to turn `a` into `b`.
fn distance(a: &str, b: &str) -> usize {
    // The distances between the beginning of `a` and each beginning of `b`.
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, to) in b.bytes().enumerate() {
            let changed = diagonal + usize::from(from != to);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

impl Settings {
    /// Reads all settings. `environment` returns the value of a variable, or `None` if the variable is not set.
    ///
    /// # Errors
    /// Returns the first variable whose value is invalid.
    pub fn read(environment: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Settings, Malformed> {
        let mut settings = Settings::default();
        for Variable(variable, set) in TABLE {
            let Some(value) = environment(variable) else { continue };
            // Where this replaces something, no row accepts the replacement.
            let text = String::from_utf8_lossy(&value);
            settings = set(settings, &text).map_err(|expected| {
                let value = text.chars().take(100).collect();
                Malformed { variable, value, expected, log: settings.log }
            })?;
        }
        Ok(settings)
    }
}

fn route(text: &str) -> Parsed<Route> {
    values::parse(text, "expected auto, syslog, journal, stderr or off", |text| match text {
        "auto" => Some(Route::Auto),
        "syslog" => Some(Route::Syslog),
        "journal" => Some(Route::Journal),
        "stderr" => Some(Route::Stderr),
        "off" => Some(Route::Off),
        _ => None,
    })
}

fn notify(text: &str) -> Parsed<Notify> {
    values::parse(text, "expected 0, 1 or ready", |text| match text {
        "ready" => Some(Notify::Readiness),
        _ => values::is_on(text).map(|on| if on { Notify::State } else { Notify::Nothing }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &[u8])]) -> Result<Settings, Malformed> {
        Settings::read(|name| {
            variables.iter().find(|(variable, _)| *variable == name).map(|(_, value)| value.to_vec())
        })
    }

    fn read_one(name: &str, value: &str) -> Result<Settings, Malformed> {
        read(&[(name, value.as_bytes())])
    }

    #[test]
    fn without_variables_the_log_goes_where_it_is_read_and_there_are_no_limits() {
        let settings = read(&[]).unwrap();
        let expected = Settings {
            log: Route::Auto,
            restart_limit: None,
            restart_delay: RestartDelay::default(),
            hang_signal: None,
            core_grace: None,
            warn_signal: None,
            debug_hold: false,
            kill_group: false,
            notify: Notify::Nothing,
            restart_early: false,
            standby: None,
            withhold_signals: false,
            wrapper: None,
        };
        assert_eq!(settings, expected);
    }

    #[test]
    fn sam_log_has_five_routes() {
        for (value, route) in [
            ("auto", Route::Auto),
            ("syslog", Route::Syslog),
            ("journal", Route::Journal),
            ("stderr", Route::Stderr),
            ("off", Route::Off),
        ] {
            assert_eq!(read_one("SAM_LOG", value).unwrap().log, route);
        }
    }

    #[test]
    fn crash_loop_is_delayed_unless_a_limit_ends_it_or_the_delay_is_set() {
        let delay = |variables: &[(&str, &[u8])]| read(variables).unwrap().restart_delay;
        let limit: (&str, &[u8]) = ("SAM_RESTART_LIMIT", b"5/60");
        assert!(delay(&[]).only_loops);
        assert_eq!(delay(&[limit]), RestartDelay::NONE);
        assert_eq!(delay(&[("SAM_RESTART_DELAY", b"0")]), RestartDelay::NONE);
        let set = RestartDelay::between(Duration::from_millis(100), Duration::from_millis(100));
        assert_eq!(delay(&[limit, ("SAM_RESTART_DELAY", b"100")]), set);
        assert_eq!(delay(&[("SAM_RESTART_RESET", b"60000")]).reset, Duration::from_secs(60));
    }

    #[test]
    fn restart_delay_is_reset_after_ten_seconds_or_as_set_but_not_before_the_longest_delay() {
        let reset = |delay: &str, reset: &str| {
            let delay = ("SAM_RESTART_DELAY", delay.as_bytes());
            let settings = match reset {
                "" => read(&[delay]),
                reset => read(&[delay, ("SAM_RESTART_RESET", reset.as_bytes())]),
            };
            settings.unwrap().restart_delay.reset.as_millis()
        };
        assert_eq!([reset("1..500", ""), reset("1..60000", "")], [10_000, 60_000]);
        assert_eq!([reset("1..500", "2000"), reset("1..500", "100")], [2000, 500]);
    }

    #[test]
    fn hang_signal_has_a_grace() {
        let alone = read_one("SAM_HANG_SIGNAL", "6").unwrap().hang_signal;
        assert_eq!(alone, Some(HangSignal { signal: Signal::ABRT, timeout: Duration::from_secs(10) }));
        let both = read(&[("SAM_HANG_SIGNAL", b"ABRT"), ("SAM_HANG_GRACE", b"250")]).unwrap();
        let expected = HangSignal { signal: Signal::ABRT, timeout: Duration::from_millis(250) };
        assert_eq!(both.hang_signal, Some(expected));
        assert_eq!(read_one("SAM_HANG_GRACE", "250").unwrap().hang_signal, None);
    }

    #[test]
    fn switch_is_on_or_off() {
        let variables = ["SAM_DEBUG_HOLD", "SAM_KILL_GROUP", "SAM_RESTART_EARLY"];
        let switched = |variable, value| {
            let settings = read_one(variable, value).unwrap();
            [settings.debug_hold, settings.kill_group, settings.restart_early]
        };
        for variable in variables {
            assert_eq!(switched(variable, "1"), variables.map(|other| other == variable), "{variable}");
            assert_eq!(switched(variable, "0"), [false; 3], "{variable}");
        }
        for (value, standby) in [("0", Some(false)), ("1", Some(true))] {
            assert_eq!(read_one("SAM_STANDBY", value).unwrap().standby, standby);
        }
    }

    #[test]
    fn warn_signal_has_a_name_or_a_number_or_is_none() {
        for (value, number) in [("USR1", 10), ("KILL", 9), ("64", 64), ("0", 0), ("none", 0)] {
            assert_eq!(read_one("SAM_WARN_SIGNAL", value).unwrap().warn_signal, Some(number), "{value}");
        }
    }

    #[test]
    fn notify_is_off_or_state_or_readiness() {
        for (value, notify) in [("0", Notify::Nothing), ("on", Notify::State), ("Ready", Notify::Readiness)] {
            assert_eq!(read_one("SAM_NOTIFY", value).unwrap().notify, notify);
        }
    }

    #[test]
    fn forward_signals_0_withholds_signals() {
        assert!(read_one("SAM_FORWARD_SIGNALS", "0").unwrap().withhold_signals);
        assert!(!read_one("SAM_FORWARD_SIGNALS", "1").unwrap().withhold_signals);
    }

    #[test]
    fn misspelt_variable_is_named_with_the_right_name() {
        for (name, nearest) in [
            ("SAM_RESTART_LIMT", "SAM_RESTART_LIMIT"),
            ("SAM_RESTARTS_DELAY", "SAM_RESTART_DELAY"),
            ("SAM_WARNSIGNAL", "SAM_WARN_SIGNAL"),
            ("SAM_LOGS", "SAM_LOG"),
        ] {
            let unknown = Unknown::of(name).unwrap();
            assert_eq!((unknown.nearest, unknown.is_near), (nearest, true));
        }
        for of_others in ["SAM_CLI_TELEMETRY", "SAM_HOME", "SAM_DIR", "SAM_PORT", "SAM_MODE"] {
            assert!(!Unknown::of(of_others).unwrap().is_near, "{of_others}");
        }
        assert_eq!([Unknown::of("SAM_LOG"), Unknown::of("SAMBA"), Unknown::of("LOG")], [None, None, None]);
    }

    #[test]
    fn value_that_is_not_understood_is_refused_with_the_accepted_forms() {
        for (variable, value, accepted) in [
            ("SAM_LOG", "stdout", "auto, syslog, journal, stderr or off"),
            ("SAM_RESTART_LIMIT", "5", "N/TIME, such as 5/60"),
            ("SAM_RESTART_DELAY", "20..10", "TIME or MIN..MAX, such as 500"),
            ("SAM_RESTART_RESET", "0", "or a number of ms"),
            ("SAM_HANG_SIGNAL", "0", "such as USR1, SIGRTMIN+3 or 10"),
            ("SAM_WARN_SIGNAL", "65", "or 0 or none for no signal"),
            ("SAM_HANG_GRACE", "1..2", "or a number of ms"),
            ("SAM_CORE_GRACE", "25h", "or a number of ms"),
            ("SAM_NOTIFY", "2", "0, 1 or ready"),
            ("SAM_RESTART_EARLY", "2", "1, yes, true or on"),
            ("SAM_DEBUG_HOLD", "2", "1, yes, true or on"),
            ("SAM_KILL_GROUP", "2", "1, yes, true or on"),
            ("SAM_STANDBY", "2", "1, yes, true or on"),
            ("SAM_FORWARD_SIGNALS", "2", "1, yes, true or on"),
        ] {
            for value in [value, ""] {
                let error = read_one(variable, value).expect_err(value);
                assert_eq!((error.variable, error.value.as_str()), (variable, value));
                assert!(error.expected.contains(accepted), "{error}");
            }
        }
    }

    #[test]
    fn value_that_is_not_utf8_is_refused() {
        let error = read(&[("SAM_LOG", b"off\xff")]).unwrap_err();
        assert_eq!(error.value, "off\u{fffd}");
    }

    #[test]
    fn complaint_names_variable_value_and_accepted_forms_on_one_short_line() {
        let error = read(&[("SAM_RESTART_DELAY", b"1\n\x1b[2J")]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "SAM_RESTART_DELAY is \"1\\n\\u{1b}[2J\", expected TIME or MIN..MAX, such as 500 or 100ms..5s, from 1ms to 24h, \
             or 0 for no delay"
        );
        let long = read_one("SAM_LOG", &"x".repeat(100_000)).unwrap_err();
        assert!(long.to_string().len() < 220, "{long}");
    }

    #[test]
    fn complaint_goes_to_the_route_of_the_log() {
        let error = read(&[("SAM_LOG", b"stderr"), ("SAM_RESTART_DELAY", b"")]).unwrap_err();
        assert_eq!(error.log, Route::Stderr);
        assert_eq!(read_one("SAM_LOG", "stdout").unwrap_err().log, Route::Auto);
    }
}
