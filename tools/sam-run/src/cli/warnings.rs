//! Warnings about options and variables that are valid, but have no effect or probably not the
//! intended one. They are not errors, because the program can still run with them.

use std::ffi::OsString;
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use libsam::engine::settings::values::{self as setting, restart_delay, switch, time_or_ms};
use libsam::engine::settings::{Notify, Settings, missing_unit, variable_names};
use libsam::engine::signal::Signal;
use libsam::engine::text::quote;
use libsam::engine::wrapper::LeftoverPolicy;

use super::host;
use super::options::{Options, Restart};
use super::program_name::executables_in;
use super::shell_syntax::has_shell_variable;
use super::usage_hints::option_variables;
use super::values::{Address, format_time};

/// A shell reports a death by signal N as this exit code plus N.
const SIGNAL_CODE_BASE: i32 = 128;

/// Returns the warnings about `options`, which were read from `matches`, and about the environment.
/// `variable` returns the value of an environment variable.
pub fn warnings(
    options: &Options,
    matches: &ArgMatches,
    variable: &dyn Fn(&str) -> Option<Vec<u8>>,
) -> Vec<String> {
    // An invalid variable is an error, which the caller reports when it reads the settings.
    let Ok(settings) = options.settings(variable) else {
        return Vec::new();
    };
    let mut review = Review {
        options,
        matches,
        variable,
        settings,
        warnings: Vec::new(),
    };

    review.unsupported_variables();
    review.overridden_variables();
    review.times_without_unit();
    review.start_and_checks();
    review.hang_signals();
    review.restarts();
    review.stopping();
    review.wrappers();
    review.sockets();
    review.names_and_addresses();
    review.warnings
}

struct Review<'a> {
    options: &'a Options,
    matches: &'a ArgMatches,
    variable: &'a dyn Fn(&str) -> Option<Vec<u8>>,
    settings: Settings,
    warnings: Vec<String>,
}

impl Review<'_> {
    /// Returns the values of an option, such as `--listen`, or of a variable, as they were written.
    fn values(&self, name: &str) -> Vec<String> {
        let Some(option) = name.strip_prefix("--") else {
            let value = (self.variable)(name);
            return value
                .iter()
                .map(|value| String::from_utf8_lossy(value).into_owned())
                .collect();
        };

        let id = option.replace('-', "_");
        if self.matches.value_source(&id) != Some(ValueSource::CommandLine) {
            return Vec::new();
        }
        let values = self.matches.get_raw(&id).into_iter().flatten();
        values
            .map(|value| value.to_string_lossy().into_owned())
            .collect()
    }

    fn is_given(&self, name: &str) -> bool {
        !self.values(name).is_empty()
    }

    fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// Warns about each of the options and variables in `names` that is given.
    fn no_effect(&mut self, names: &[&str], reason: &str) {
        for name in names {
            if self.is_given(name) && !self.options.overrides(name) {
                self.warn(format!("{name} has no effect {reason}"));
            }
        }
    }

    /// Warns if the switch `name`, which sam-run ignores, is set to anything but on.
    fn always_on(&mut self, name: &str, reason: &str) {
        let values = self.values(name);
        if values.iter().any(|text| switch(text) != Ok(true)) {
            self.warn(format!("{name} is ignored: {reason}"));
        }
    }

    /// Warns if SAM_KILL_GROUP contradicts the policy for leftover processes.
    fn kill_group(&mut self) {
        let name = "SAM_KILL_GROUP";
        match self.options.leftover_policy() {
            LeftoverPolicy::Terminate => self.always_on(
                name,
                "sam-run terminates the processes that the program leaves behind, unless you use \
                 --keep-leftovers",
            ),
            LeftoverPolicy::Keep => {
                if self
                    .values(name)
                    .iter()
                    .any(|text| switch(text) != Ok(false))
                {
                    self.warn(format!(
                        "{name} is ignored, because --keep-leftovers overrides it"
                    ));
                }
            }
        }
    }

    fn unsupported_variables(&mut self) {
        for (name, option) in option_variables() {
            // SAM_START_TIMEOUT limits the time until `sam_start`, which the program never calls.
            let applies =
                variable_names().any(|known| known == name) && name != "SAM_START_TIMEOUT";
            if self.is_given(&name) && !applies {
                self.warn(format!("{name} is ignored: use the option {option}"));
            }
        }

        self.kill_group();
        self.always_on(
            "SAM_PROCESS_GROUP",
            "sam-run always runs the program in its own process group",
        );
        self.no_effect(
            &["SAM_RESTART_EARLY"],
            "under sam-run: --restart and --ready decide whether a failed start is repeated",
        );
        self.no_effect(
            &["SAM_SHUTDOWN_TIME"],
            "under sam-run: --stop-timeout limits a shutdown",
        );
        self.no_effect(
            &["SAM_WORKER_WAIT"],
            "under sam-run, which terminates or keeps leftover processes itself",
        );
        if self.settings.notify != Notify::Nothing && !self.is_given("NOTIFY_SOCKET") {
            self.no_effect(
                &["SAM_NOTIFY"],
                "without NOTIFY_SOCKET, which systemd sets for Type=notify",
            );
        }
    }

    fn overridden_variables(&mut self) {
        let options = self.options;
        let is_name_chosen = options.name.as_ref().is_some_and(|name| !is_blank(name));
        if is_name_chosen {
            self.overridden("SAM_NAME", "--name", |text| {
                setting::name(text.as_bytes()).to_vec()
            });
        }
        self.overridden(
            "SAM_RESTART_LIMIT",
            "--restart-limit",
            setting::restart_limit,
        );
        self.overridden("SAM_RESTART_DELAY", "--restart-delay", restart_delay);
        self.overridden("SAM_WARN_SIGNAL", "--warn-signal", setting::signal_or_none);
        self.overridden("SAM_HANG_SIGNAL", "--hang-signal", setting::signal);
    }

    /// Warns if a variable and its option are both given, and differ in meaning.
    fn overridden<T: PartialEq>(&mut self, variable: &str, option: &str, parse: fn(&str) -> T) {
        if let ([ignored], [used]) = (&self.values(variable)[..], &self.values(option)[..]) {
            if parse(ignored) != parse(used) {
                self.warn(format!(
                    "{variable} is ignored, because {option} overrides it"
                ));
            }
        }
    }

    /// A plain number is in milliseconds here, but in seconds in systemd's `RestartSec=`.
    fn times_without_unit(&mut self) {
        for name in [
            "--restart-delay",
            "SAM_RESTART_DELAY",
            "SAM_RESTART_RESET",
            "SAM_HANG_GRACE",
            "SAM_CORE_GRACE",
        ] {
            let Some(text) = self.values(name).pop() else {
                continue;
            };
            let Ok((first, last)) = restart_delay(&text) else {
                continue;
            };

            // Plain numbers are the usual form of the variables, and large ones are unambiguous.
            let is_customary = name.starts_with("SAM_") && last >= Duration::from_secs(1);
            if is_customary || self.options.overrides(name) || !may_mean_seconds(&text, first, last)
            {
                continue;
            }

            let meaning = if first == last {
                format!("{}ms", first.as_millis())
            } else {
                format!("{}ms..{}ms", first.as_millis(), last.as_millis())
            };
            self.warn(missing_unit::warning(name, text.trim(), &meaning));
        }
    }

    fn start_and_checks(&mut self) {
        let options = self.options;
        match options.start_timeout {
            Some(_) if options.ready => {}
            Some(_) if options.pid_file.is_some() && !options.has_check() => {}
            Some(_) if !options.has_check() => {
                self.no_effect(
                    &["--start-timeout"],
                    "on the start without --ready, --pid-file or a check",
                );
            }
            Some(timeout) if timeout != options.check_start => self.warn(format!(
                "--start-timeout has no effect on the start: the program has {} to pass its first \
                 check, which --check-start sets",
                format_time(options.check_start)
            )),
            _ => {}
        }

        let times = options.check_times();
        let period = times.every + times.timeout;
        if options.has_check() && options.interval.is_some_and(|interval| interval < period) {
            self.warn(format!(
                "--interval is raised to {}, the sum of --check-every and --check-timeout",
                format_time(period)
            ));
        }
    }

    fn hang_signals(&mut self) {
        let options = self.options;
        let expects_heartbeats = options.watchdog || options.has_check();
        if !expects_heartbeats && !options.quorum {
            let reason = "without --watchdog, --check or --check-http, which detect a hang";
            self.no_effect(&["--warn-signal", "SAM_WARN_SIGNAL"], reason);
        }

        // The hang signal is also sent when a start or a shutdown takes too long.
        if !expects_heartbeats && !options.ready && options.start_timeout.is_none() {
            let reason = "on a hung program without --watchdog, --check or --check-http";
            self.no_effect(&["--hang-signal", "SAM_HANG_SIGNAL"], reason);
        }
        if self.settings.hang_signal.is_none() {
            self.no_effect(&["SAM_HANG_GRACE"], "without --hang-signal");
        }
    }

    fn restarts(&mut self) {
        let options = self.options;
        if options.restart == Restart::Never {
            let reason = "with --restart never";
            self.no_effect(&["--restart-limit", "--restart-delay"], reason);
            self.no_effect(
                &[
                    "SAM_RESTART_LIMIT",
                    "SAM_RESTART_DELAY",
                    "SAM_RESTART_RESET",
                ],
                reason,
            );
            if self.settings.standby == Some(true) {
                self.no_effect(&["SAM_STANDBY"], reason);
            }

            let reason = if options.cmap {
                "with --restart never: under --cmap, such an exit still counts as a failure, and \
                 can reset the node"
            } else {
                reason
            };
            self.no_effect(&["--no-restart-on"], reason);
            return;
        }

        let reset = self.settings.restart_delay.reset;
        if self
            .values("SAM_RESTART_RESET")
            .iter()
            .any(|text| time_or_ms(text) != Ok(reset))
        {
            self.warn(format!(
                "SAM_RESTART_RESET is raised to the longest restart delay, {}: shorten that with \
                 --restart-delay",
                format_time(reset)
            ));
        }

        for &code in &options.no_restart_on {
            if let Some(signal) = Signal::from_number(i32::from(code) - SIGNAL_CODE_BASE) {
                self.warn(format!(
                    "--no-restart-on {code} matches only the exit code {code}, not a program that \
                     is killed by a signal ({signal})"
                ));
            }
        }
    }

    fn stopping(&mut self) {
        for signal in &self.options.end_signal {
            if [Signal::KILL, Signal::STOP, Signal::CHLD].contains(signal) {
                self.warn(format!("--end-signal {signal} has no effect, because sam-run cannot forward that signal"));
            }
        }
        if self.settings.withhold_signals {
            let reason = "on a SIGTERM that SAM_FORWARD_SIGNALS=0 keeps from the program";
            self.no_effect(&["--stop-signal"], reason);
        }
    }

    /// Warns about wrappers that remain the main process, and mishandle its signals.
    fn wrappers(&mut self) {
        for name in executables_in(&self.options.command) {
            let problem = match name.as_str() {
                // They ignore signals from their own process group, which the agent has joined.
                "sudo" | "sudo-rs" => {
                    "ignores the signals that sam-run forwards, so a server in the foreground can \
                     be neither stopped nor reloaded"
                }
                "runuser" => {
                    "forwards no reload signal, and kills a server in the foreground that needs \
                     more than 2 s to stop"
                }
                _ => continue,
            };
            self.warn(format!("{name} {problem}: change the user with setpriv"));
        }
    }

    fn sockets(&mut self) {
        let mut addresses = self.options.listen.iter().map(|listen| &listen.address);
        if !addresses.any(|address| matches!(address, Address::Unix(_))) {
            self.no_effect(&["--socket-mode"], "without a Unix socket in --listen");
        }
        if self.options.listen.is_empty() && !self.is_given("LISTEN_FDS") {
            self.no_effect(&["--non-blocking"], "without --listen");
        }
    }

    fn names_and_addresses(&mut self) {
        if self.options.name.as_ref().is_some_and(is_blank) {
            self.no_effect(&["--name"], "with an empty name");
        }

        for name in [
            "--name",
            "SAM_NAME",
            "--listen",
            "--check-http",
            "--pid-file",
        ] {
            for text in self.values(name) {
                if has_shell_variable(&text) {
                    self.warn(format!(
                        "{name} {} is used as it is: sam-run does not expand variables",
                        quote(&text)
                    ));
                }
            }
        }

        let Some(url) = &self.options.check_http else {
            return;
        };
        match host::ipv4_address(&url.host) {
            Some(address) if address.to_string() != url.host => {
                self.warn(format!("{} in --check-http means {address}", url.host));
            }
            _ => {}
        }
    }
}

fn is_blank(name: &OsString) -> bool {
    setting::name(name.as_encoded_bytes()).is_empty()
}

/// Returns `true` if `text`, which was parsed as `first..last`, has a plain number that was read as
/// milliseconds and would be valid as seconds too.
fn may_mean_seconds(text: &str, first: Duration, last: Duration) -> bool {
    let text = String::from_utf8_lossy(setting::name(text.as_bytes())).to_ascii_lowercase();
    let (min, max) = text.split_once("..").unwrap_or((&text, &text));
    let plain_ms = |text: &str| text.trim().parse().ok().map(Duration::from_millis);

    if plain_ms(max).is_some() {
        return !last.is_zero();
    }
    // The minimum of `30..1min` is in milliseconds, because 30 minutes would exceed the maximum.
    plain_ms(min) == Some(first) && first * 1000 <= last && !max.contains("ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the warnings about a line such as `SAM_LOG=off --ready`.
    fn warnings_about(line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let first_option = words.iter().position(|word| word.starts_with('-'));
        let (variables, options) = words.split_at(first_option.unwrap_or(words.len()));

        let arguments = [&["sam-run"], options, &["program"]].concat();
        let (options, matches) = Options::read(arguments).unwrap();
        let variable = |name: &str| {
            let prefix = format!("{name}=");
            let value = variables.iter().find_map(|word| word.strip_prefix(&prefix));
            value.map(Vec::from)
        };
        assert!(options.settings(variable).is_ok(), "{line}");
        warnings(&options, &matches, &variable)
    }

    /// Asserts that each line gets one warning, which contains the text beside it.
    #[track_caller]
    fn assert_warns(rows: &[(&str, &str)]) {
        for (line, expected) in rows {
            let warnings = warnings_about(line);
            assert_eq!(warnings.len(), 1, "{line}: {warnings:?}");
            assert!(warnings[0].contains(expected), "{line}: {warnings:?}");
        }
    }

    #[test]
    fn settings_that_do_what_they_say_get_no_warning() {
        for line in [
            "SAM_LOG=stderr SAM_KILL_GROUP=yes SAM_NAME=web SAM_STANDBY=0 SAM_NOTIFY=0",
            "SAM_PROCESS_GROUP=1",
            "SAM_PORT=80 SAM_HOME=/x SAM_VERSION=1 SAM_CLI_TELEMETRY=0",
            "SAM_RESTART_DELAY=100..5000 SAM_RESTART_RESET=60000",
            "SAM_RESTART_LIMIT=5/60 SAM_NAME='web' --restart-limit 5/min --name web",
            "SAM_HANG_GRACE=3s --hang-signal ABRT --warn-signal none --watchdog",
            "SAM_NOTIFY=1 NOTIFY_SOCKET=/run/x LISTEN_FDS=1 --non-blocking",
            "--restart-delay 0",
            "--restart-delay 5ms",
            "--restart-delay 1..5s",
            "--restart-delay 100..5s",
            "--restart-delay 1..5000ms",
            "--no-restart-on 0,78,128,255",
            "--restart never --cmap",
            "--cmap --no-restart-on 78",
            "--restart on-failure --cmap --no-restart-on 78",
            "--quorum --warn-signal USR1",
            "--pid-file /run/x.pid --start-timeout 5s",
            "--ready --start-timeout 5s --check true --check-start 1s",
            "--check true --start-timeout 5min --check-every 1min",
            "--check-http 127.0.0.1/$metadata -i 10s --check-every 5s",
            "--listen /run/x --socket-mode 600 --non-blocking --end-signal HUP",
        ] {
            assert_eq!(warnings_about(line), [""; 0], "{line}");
        }
    }

    #[test]
    fn variable_that_resembles_an_option_gets_the_name_of_that_option() {
        assert_warns(&[
            (
                "SAM_INTERVAL=5s",
                "SAM_INTERVAL is ignored: use the option --interval",
            ),
            ("SAM_INTERVAL_MS=5000", "use the option --interval"),
            ("SAM_CHECK_HTTP=:80", "use the option --check-http"),
            ("SAM_STOP_TIMEOUT=5s", "use the option --stop-timeout"),
            ("SAM_START_TIMEOUT=5s", "use the option --start-timeout"),
            ("SAM_MAX_RESTARTS=5", "use the option --restart-limit"),
        ]);
    }

    #[test]
    fn variable_that_is_overridden_or_unsupported_is_named() {
        assert_warns(&[
            ("SAM_KILL_GROUP=0", "SAM_KILL_GROUP is ignored"),
            ("SAM_PROCESS_GROUP=0", "SAM_PROCESS_GROUP is ignored"),
            ("SAM_RESTART_EARLY=0", "SAM_RESTART_EARLY has no effect"),
            ("SAM_SHUTDOWN_TIME=5s", "SAM_SHUTDOWN_TIME has no effect"),
            ("SAM_WORKER_WAIT=5s", "SAM_WORKER_WAIT has no effect"),
            ("SAM_NOTIFY=ready", "without NOTIFY_SOCKET"),
            ("SAM_NAME=a --name b", "SAM_NAME is ignored, because --name"),
            (
                "SAM_RESTART_DELAY=5 --restart-delay 1s",
                "because --restart-delay",
            ),
            (
                "SAM_RESTART_LIMIT=x --restart-limit 5/60",
                "because --restart-limit",
            ),
            (
                "SAM_WARN_SIGNAL=0 --warn-signal HUP --watchdog",
                "because --warn-signal",
            ),
            (
                "SAM_HANG_SIGNAL=3 --hang-signal ABRT --watchdog",
                "because --hang-signal",
            ),
            (
                "SAM_RESTART_RESET=2s",
                "raised to the longest restart delay, 10s",
            ),
        ]);
    }

    #[test]
    fn plain_number_that_may_mean_seconds_is_explained() {
        assert_warns(&[
            ("--restart-delay 5", "--restart-delay 5 means 5ms,"),
            ("--restart-delay 1..60", "means 1ms..60ms,"),
            ("--restart-delay 1s..3600", "means 1000ms..3600ms,"),
            ("--restart-delay 30..1min", "means 30ms..60000ms,"),
            ("SAM_RESTART_DELAY=\"5\"", "means 5ms,"),
            ("SAM_CORE_GRACE=60", "SAM_CORE_GRACE 60 means 60ms,"),
            (
                "SAM_HANG_GRACE=30 --hang-signal ABRT --watchdog",
                "means 30ms,",
            ),
        ]);
    }

    #[test]
    fn setting_that_other_options_make_pointless_is_named() {
        assert_warns(&[
            (
                "--start-timeout 5min --watchdog",
                "without --ready, --pid-file or a check",
            ),
            (
                "--start-timeout 5s --check true",
                "30s to pass its first check",
            ),
            (
                "--start-timeout 5min --check true --check-start 1s",
                "1s to pass",
            ),
            (
                "--check true -i 10s --check-every 1min",
                "--interval is raised to 65s",
            ),
            (
                "--warn-signal USR1",
                "--warn-signal has no effect without --watchdog",
            ),
            ("SAM_HANG_SIGNAL=ABRT", "SAM_HANG_SIGNAL has no effect"),
            ("SAM_HANG_GRACE=3s --watchdog", "without --hang-signal"),
            (
                "--restart no --restart-delay 1s",
                "--restart-delay has no effect",
            ),
            (
                "--restart no --no-restart-on 139",
                "--no-restart-on has no effect",
            ),
            (
                "SAM_RESTART_LIMIT=5/60 --restart no",
                "SAM_RESTART_LIMIT has no",
            ),
            (
                "SAM_FORWARD_SIGNALS=0 --stop-signal QUIT",
                "--stop-signal has no",
            ),
            ("--listen 80 --socket-mode 600", "without a Unix socket"),
            ("--non-blocking", "without --listen"),
        ]);
    }

    #[test]
    fn no_restart_on_is_said_to_reset_the_node_only_with_cmap() {
        let danger = "still counts as a failure, and can reset the node";

        assert_warns(&[("--cmap --restart never --no-restart-on 78", danger)]);
        assert_eq!(
            warnings_about("--restart never --no-restart-on 78"),
            ["--no-restart-on has no effect with --restart never"]
        );
    }

    #[test]
    fn value_that_is_easily_misread_is_explained() {
        assert_warns(&[
            ("--no-restart-on 78,139", "killed by a signal (SIGSEGV)"),
            ("--end-signal KILL", "--end-signal SIGKILL has no effect"),
            ("--name=", "with an empty name"),
            ("--listen /run/${APP}.sock", "does not expand variables"),
            ("--pid-file /run/$APP.pid", "does not expand variables"),
            ("--check-http :80/$PAGE", "does not expand variables"),
            ("--check-http 127.0.0.010", "means 127.0.0.8"),
        ]);
    }
}
