//! The options of sam-run.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Parser, ValueEnum};
use libsam::engine::settings::Settings;
use libsam::engine::settings::values::{
    restart_delay, restart_limit, signal, signal_or_none, time,
};
use libsam::engine::signal::Signal;

use crate::name::name_of;
use crate::values::{self, Listen, checked_by};

/// The longest silence allowed unless `--interval` sets another: a program that has to send WATCHDOG=1 more often than
/// every 15 s is rare.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);

/// The longest time until READY=1 unless `--start-timeout` sets another, as in systemd.
pub const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(90);

/// Options that users of other supervisors try, by the option that they mean.
const GUESSES: [(&str, &[&str]); 7] = [
    (
        "--restart-limit",
        &[
            "--limit",
            "--retries",
            "--retry",
            "--max-restarts",
            "--max-retries",
        ],
    ),
    (
        "--restart-delay",
        &["--delay", "--backoff", "--restart-sec"],
    ),
    ("--restart", &["-r", "--respawn"]),
    ("--watchdog", &["-w"]),
    (
        "--check",
        &["-c", "--health", "--healthcheck", "--health-cmd"],
    ),
    ("--interval", &["-t", "--timeout"]),
    ("--listen", &["-l", "-p", "--port", "--bind", "--socket"]),
];

/// Adds the option that is meant to the error about an unknown one.
pub fn with_tip(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::UnknownArgument {
        // clap proposes to pass the option as the name of the program.
        error.remove(ContextKind::Suggested);
        let given = error
            .get(ContextKind::InvalidArg)
            .map(ToString::to_string)
            .unwrap_or_default();
        if let Some((meant, _)) = GUESSES
            .iter()
            .find(|(_, guesses)| guesses.contains(&&*given))
        {
            error.insert(
                ContextKind::SuggestedArg,
                ContextValue::String(meant.to_string()),
            );
        }
    }
    error
}

/// The processes whose messages count (sd_notify(3)).
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum NotifyAccess {
    /// The main process of the program, and its descendants that run as the same user.
    Main,
    /// All processes of the program.
    All,
}

/// The end of the program after which it is started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Restart {
    /// After each end.
    Always,
    /// After each end but an exit with status 0.
    OnFailure,
    /// After none.
    Never,
}

/// Runs PROGRAM under the supervision of libsam, and starts it again when it crashes or hangs.
#[derive(Debug, Parser)]
#[command(
    name = "sam-run",
    version,
    override_usage = "sam-run [OPTIONS] -- PROGRAM [ARGUMENT]..."
)]
pub struct Options {
    /// Name in sam-status and the log [default: the name of the program]
    #[arg(short, long)]
    pub name: Option<String>,
    /// Longest silence allowed between two heartbeats, such as 10s [default: 30s with --watchdog or --check]
    #[arg(short, long, value_name = "TIME", value_parser = time)]
    pub interval: Option<Duration>,
    /// Take the program's WATCHDOG=1 messages as heartbeats
    #[arg(long)]
    pub watchdog: bool,
    /// Take exit status 0 of this shell command as a heartbeat
    #[arg(long, value_name = "COMMAND", value_parser = OsStringValueParser::new().try_map(values::check))]
    pub check: Option<OsString>,
    /// Time between two starts of the check [default: a third of the interval]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "check")]
    pub check_every: Option<Duration>,
    /// Time after which a check is killed [default: half the interval]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "check")]
    pub check_timeout: Option<Duration>,
    /// Time after a start in which the check may fail until it has succeeded once
    #[arg(long, value_name = "TIME", value_parser = time, requires = "check", default_value = "30s")]
    pub check_start: Duration,
    /// Processes whose messages count: the main process and others of its user, or all of the program
    #[arg(long, value_name = "WHOSE", default_value = "main", ignore_case = true)]
    pub notify_access: NotifyAccess,
    /// Begin supervision with the program's READY=1
    #[arg(long)]
    pub ready: bool,
    /// Longest time until READY=1 [default: 90s], and from STOPPING=1 to the end [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub start_timeout: Option<Duration>,
    /// Open a socket and pass it to every instance: ADDR:PORT or unix:PATH, after NAME= if it has a name; repeatable
    #[arg(long, value_name = "ADDRESS", value_parser = OsStringValueParser::new().try_map(values::listen))]
    pub listen: Vec<Listen>,
    /// Mode of the Unix sockets of --listen [default: 0666, minus the umask if that denies others read access]
    #[arg(long, value_name = "MODE", value_parser = values::mode, requires = "listen")]
    pub socket_mode: Option<u32>,
    /// Pass the sockets with O_NONBLOCK, as nginx expects them
    #[arg(long)]
    pub non_blocking: bool,
    /// Run the program only while the cluster partition is quorate
    #[arg(long)]
    pub quorum: bool,
    /// Show the state to corosync's watchdog
    #[arg(long)]
    pub cmap: bool,
    /// Ends after which the program is started again
    #[arg(
        long,
        value_name = "WHEN",
        default_value = "always",
        ignore_case = true
    )]
    pub restart: Restart,
    /// Give up after more than N restarts in TIME
    #[arg(long, value_name = "N/TIME", value_parser = checked_by(restart_limit))]
    pub restart_limit: Option<String>,
    /// Wait before a restart, twice as long each time [default: 1ms..10s]
    #[arg(long, value_name = "MIN..MAX", value_parser = checked_by(restart_delay))]
    pub restart_delay: Option<String>,
    /// Signal that replaces SIGTERM for the program
    #[arg(long, value_name = "SIGNAL", value_parser = signal)]
    pub stop_signal: Option<Signal>,
    /// Signal that ends the program for good, as TERM, INT and QUIT do; repeatable
    #[arg(long, value_name = "SIGNAL", value_parser = signal)]
    pub end_signal: Vec<Signal>,
    /// Signal that warns a silent program, or none [default: TERM]
    #[arg(long, value_name = "SIGNAL", value_parser = checked_by(signal_or_none))]
    pub warn_signal: Option<String>,
    /// Signal for a hung program before SIGKILL, such as ABRT
    #[arg(long, value_name = "SIGNAL", value_parser = checked_by(signal))]
    pub hang_signal: Option<String>,
    /// Kill the processes that the program leaves behind. This is always so, and the option is accepted for scripts.
    #[arg(long, hide = true)]
    pub kill_group: bool,
    /// The program and its arguments
    #[arg(value_name = "PROGRAM", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}

impl Options {
    /// Returns the longest silence allowed, or `None` if no heartbeats are expected.
    pub fn interval(&self) -> Option<Duration> {
        let default = (self.watchdog || self.check.is_some()).then_some(DEFAULT_INTERVAL);
        self.interval.or(default)
    }

    /// Returns the time between two starts of the check, and the time after which a check is killed.
    pub fn check_times(&self) -> (Duration, Duration) {
        let interval = self.interval().unwrap_or(DEFAULT_INTERVAL);
        (
            self.check_every.unwrap_or(interval / 3),
            self.check_timeout.unwrap_or(interval / 2),
        )
    }

    /// Returns the name in sam-status and the log.
    pub fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| name_of(&self.command))
    }

    /// Returns a second name for sam-status: that of the command which starts the program, such as `env`.
    pub fn alias(&self) -> Option<String> {
        let command = std::path::Path::new(&self.command[0])
            .file_name()?
            .to_string_lossy();
        let is_script = libsam::engine::environment::script::name_in(
            self.command.iter().map(|word| word.as_encoded_bytes()),
        )
        .is_some();
        (self.name.is_none() && !is_script && command != self.name())
            .then(|| command.replace(char::is_control, "?"))
    }

    /// Returns the settings of supervision: those of the options, of the variables, and of sam-run itself, in this order.
    /// `variable` returns the value of a variable.
    ///
    /// # Errors
    /// A variable has an invalid value.
    pub fn settings(&self, variable: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Settings, String> {
        let option = |name: &str| match name {
            "SAM_RESTART_LIMIT" => self.restart_limit.clone(),
            "SAM_RESTART_DELAY" => self.restart_delay.clone(),
            "SAM_WARN_SIGNAL" => self.warn_signal.clone(),
            "SAM_HANG_SIGNAL" => self.hang_signal.clone(),
            // The end of the guard must be that of the agent and of the program.
            "SAM_KILL_GROUP" => Some("1".to_owned()),
            _ => None,
        };
        let default = |name: &str| match name {
            // A program that fails at once is not started a thousand times per second.
            "SAM_RESTART_DELAY" => Some("1..10000"),
            // Feeds the watchdog of the service manager above, too.
            // Without READY=1 of the program, its start is the start of supervision.
            "SAM_NOTIFY" if variable("NOTIFY_SOCKET").is_some() => {
                Some(if self.ready { "1" } else { "ready" })
            }
            _ => None,
        };
        let value = |name: &str| {
            option(name)
                .map(String::into_bytes)
                .or_else(|| variable(name))
                .or_else(|| Some(default(name)?.into()))
        };
        Settings::read(value).map_err(|malformed| malformed.to_string())
    }

    /// Checks what depends on more than one option.
    ///
    /// # Errors
    /// A sentence that says which options do not fit together.
    pub fn check(&self) -> Result<(), String> {
        let has_heartbeats = self.watchdog || self.check.is_some() || self.quorum;
        if self.interval.is_some() && !has_heartbeats {
            return Err("--interval needs --watchdog or --check, which send heartbeats".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(arguments: &str) -> Options {
        let words = ["sam-run"].into_iter().chain(arguments.split(' '));
        Options::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"))
    }

    #[test]
    fn program_keeps_its_own_options() {
        let options = options("-i 5s --watchdog -- ls -l --watchdog");
        assert_eq!(options.command, ["ls", "-l", "--watchdog"]);
        assert_eq!(options.interval(), Some(Duration::from_secs(5)));
        let options = self::options("-i5s --watchdog ls -l --watchdog -- -x");
        assert_eq!(options.command, ["ls", "-l", "--watchdog", "--", "-x"]);
        assert_eq!(options.interval(), Some(Duration::from_secs(5)));
    }

    #[test]
    fn unknown_option_is_no_program_and_gets_a_tip() {
        for (given, meant) in [
            ("--chek", "--check"),
            ("--intervall=5s", "--interval"),
            ("--retries=3", "--restart-limit"),
            ("--limit", "--restart-limit"),
            ("--delay", "--restart-delay"),
            ("-w", "--watchdog"),
        ] {
            let text =
                with_tip(Options::try_parse_from(["sam-run", given, "x"]).unwrap_err()).to_string();
            assert!(
                text.contains(&format!("'{meant}'")) && text.matches("tip:").count() == 1,
                "{text}"
            );
        }
    }

    /// Returns the settings that follow from arguments and variables, such as `SAM_NOTIFY=1`.
    fn settings(arguments: &str, variables: &[&str]) -> Result<Settings, String> {
        let value = |name: &str| {
            variables
                .iter()
                .find_map(|text| text.strip_prefix(name)?.strip_prefix('='))
        };
        options(arguments).settings(|name| Some(value(name)?.into()))
    }

    #[test]
    fn option_has_precedence_over_the_variable_and_both_take_the_same_forms() {
        let delay = |arguments: &str, variables: &[&str]| {
            let delay = settings(arguments, variables).unwrap().restart_delay;
            [delay.first, delay.last].map(|time| time.as_millis())
        };
        assert_eq!(delay("x", &[]), [1, 10_000]);
        assert_eq!(delay("--restart-limit 5/60 x", &[]), [1, 10_000]);
        assert_eq!(delay("x", &["SAM_RESTART_DELAY=0"]), [0, 0]);
        for text in ["100..5000", "100ms..5s"] {
            assert_eq!(
                delay(
                    &format!("--restart-delay {text} x"),
                    &["SAM_RESTART_DELAY=1"]
                ),
                [100, 5000]
            );
            assert_eq!(
                delay("x", &[&format!("SAM_RESTART_DELAY={text}")]),
                [100, 5000]
            );
        }
        assert_eq!(
            settings("x", &["SAM_RESTART_LIMIT=5/60x"])
                .unwrap_err()
                .split(',')
                .next(),
            Some("SAM_RESTART_LIMIT is \"5/60x\"")
        );
        assert!(settings("x", &["SAM_KILL_GROUP=0"]).unwrap().kill_group);
    }

    #[test]
    fn signals_for_a_silent_program_come_from_the_options_or_the_variables() {
        let signals = |arguments, variables: &[&str]| {
            let Settings {
                warn_signal,
                hang_signal,
                ..
            } = settings(arguments, variables).unwrap();
            (
                warn_signal,
                hang_signal.map(|hang| (hang.signal.number(), hang.timeout.as_secs())),
            )
        };
        let variables = [
            "SAM_WARN_SIGNAL=usr1",
            "SAM_HANG_SIGNAL=RTMIN+3",
            "SAM_HANG_GRACE=3s",
        ];
        assert_eq!(signals("x", &[]), (None, None));
        assert_eq!(signals("x", &variables), (Some(10), Some((37, 3))));
        assert_eq!(
            signals("--warn-signal none --hang-signal ABRT x", &variables),
            (Some(0), Some((6, 3)))
        );
    }

    #[test]
    fn service_manager_is_notified_unless_a_variable_says_otherwise() {
        let notify = |arguments, variables: &[&str]| settings(arguments, variables).unwrap().notify;
        let [off, state, ready] =
            ["0", "1", "ready"].map(|value| notify("x", &[&format!("SAM_NOTIFY={value}")]));
        let socket = "NOTIFY_SOCKET=/run/x";
        assert_eq!(
            [notify("x", &[]), notify("x", &[socket, "SAM_NOTIFY=0"])],
            [off, off]
        );
        assert_eq!(
            [notify("x", &[socket]), notify("--ready x", &[socket])],
            [ready, state]
        );
    }

    #[test]
    fn interval_without_heartbeats_is_refused() {
        assert!(options("-i 5s x").check().is_err());
        assert!(options("-i 5s --check true x").check().is_ok());
        assert_eq!(
            options("--check true x").interval(),
            Some(Duration::from_secs(30))
        );
        assert_eq!(options("--quorum x").interval(), None);
    }
}
