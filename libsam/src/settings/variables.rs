//! The table of `SAM_*` environment variables. To add a variable, add an entry to [`TABLE`] and a
//! field to [`Settings`].

use std::fmt;
use std::time::Duration;

use super::values::{self, Parsed};
use super::{Choices, LogTarget, Notify, Settings, SupervisorPriority};
use crate::printable::quote;
use crate::signal::Signal;

/// An environment variable.
struct Variable {
    name: &'static str,
    /// Parses a value, and stores it.
    apply: fn(&mut Choices, &str) -> Parsed<()>,
}

/// All variables. SAM_LOG comes first, because it selects the log for an error in the others.
const TABLE: &[Variable] = &[
    Variable {
        name: "SAM_LOG",
        apply: |choices, text| {
            choices.simple.log = parse_log_target(text)?;
            Ok(())
        },
    },
    // The next two are only validated here. The module `on_demand` reads them.
    Variable {
        name: "SAM_LOG_TIME",
        apply: |_, text| {
            values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_NAME",
        apply: |_, _| Ok(()),
    },
    Variable {
        name: "SAM_RESTART_LIMIT",
        apply: |choices, text| {
            choices.simple.restart_limit = Some(values::restart_limit(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_RESTART_DELAY",
        apply: |choices, text| {
            choices.restart_delay = Some(values::restart_delay(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_RESTART_RESET",
        apply: |choices, text| {
            choices.restart_reset = Some(values::time_or_ms(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_RESTART_EARLY",
        apply: |choices, text| {
            choices.simple.restart_early = values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_STANDBY",
        apply: |choices, text| {
            choices.simple.standby = Some(values::switch(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_KILL_GROUP",
        apply: |choices, text| {
            choices.simple.kill_group = values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_WORKER_WAIT",
        apply: |choices, text| {
            choices.simple.worker_wait = Some(values::time_or_zero(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_SHUTDOWN_TIME",
        apply: |choices, text| {
            choices.simple.shutdown_time = Some(values::time_or_zero(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_START_TIMEOUT",
        apply: |choices, text| {
            choices.simple.start_timeout = parse_start_timeout(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_WARN_SIGNAL",
        apply: |choices, text| {
            let signal = values::signal_or_none(text)?;
            choices.simple.warn_signal = Some(signal.map_or(0, Signal::number));
            Ok(())
        },
    },
    Variable {
        name: "SAM_HANG_SIGNAL",
        apply: |choices, text| {
            choices.hang_signal = Some(values::signal(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_HANG_GRACE",
        apply: |choices, text| {
            choices.hang_grace = Some(values::time_or_ms(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_CORE_GRACE",
        apply: |choices, text| {
            choices.simple.core_grace = Some(values::time_or_ms(text)?);
            Ok(())
        },
    },
    Variable {
        name: "SAM_DEBUG_HOLD",
        apply: |choices, text| {
            choices.simple.debug_hold = values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_FORWARD_SIGNALS",
        apply: |choices, text| {
            choices.simple.withhold_signals = !values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_PROCESS_GROUP",
        apply: |choices, text| {
            choices.simple.process_group = values::switch(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_NOTIFY",
        apply: |choices, text| {
            choices.simple.notify = parse_notify(text)?;
            Ok(())
        },
    },
    Variable {
        name: "SAM_PRIORITY",
        apply: |choices, text| {
            choices.simple.priority = parse_priority(text)?;
            Ok(())
        },
    },
];

fn parse_log_target(text: &str) -> Parsed<LogTarget> {
    let expected = "expected auto, syslog, journal, stderr or off";
    values::parse(text, expected, |text| match text {
        "auto" => Some(LogTarget::Auto),
        "syslog" => Some(LogTarget::Syslog),
        "journal" => Some(LogTarget::Journal),
        "stderr" => Some(LogTarget::Stderr),
        "off" => Some(LogTarget::Off),
        _ => None,
    })
}

fn parse_start_timeout(text: &str) -> Parsed<Option<Duration>> {
    let expected = "expected a time from 1ms to 24h, such as 30s or 1m30s, or 0 for no limit";
    values::parse(text, expected, |text| match text {
        "0" | "none" | "off" => Some(None),
        _ => values::time_or_ms(text).ok().map(Some),
    })
}

fn parse_notify(text: &str) -> Parsed<Notify> {
    values::parse(text, "expected 0, 1 or ready", |text| {
        if text == "ready" {
            Some(Notify::Readiness)
        } else if values::is_on(text)? {
            Some(Notify::State)
        } else {
            Some(Notify::Nothing)
        }
    })
}

fn parse_priority(text: &str) -> Parsed<SupervisorPriority> {
    let expected = "expected auto, off or a real-time priority from 1 to 99";
    values::parse(text, expected, |text| match text {
        "auto" => Some(SupervisorPriority::Auto),
        "off" => Some(SupervisorPriority::Off),
        _ => match text.parse() {
            Ok(number) if values::PRIORITIES.contains(&number) => {
                Some(SupervisorPriority::Fixed(number))
            }
            _ => None,
        },
    })
}

impl Settings {
    /// Reads all settings. `environment` returns the value of a variable, or `None` if the variable
    /// is not set.
    pub fn read(environment: impl Fn(&str) -> Option<Vec<u8>>) -> Result<Settings, Malformed> {
        let choices = Choices::default().with_environment(environment)?;
        Ok(choices.settings())
    }
}

impl Choices {
    /// Returns these choices, overridden by the variables that `environment` has a value for.
    pub fn with_environment(
        mut self,
        environment: impl Fn(&str) -> Option<Vec<u8>>,
    ) -> Result<Choices, Malformed> {
        for variable in TABLE {
            let Some(value) = environment(variable.name) else {
                continue;
            };

            // No parser accepts the replacement character, so invalid UTF-8 is still an error.
            let text = String::from_utf8_lossy(&value);
            if let Err(expected) = (variable.apply)(&mut self, &text) {
                return Err(Malformed {
                    variable: variable.name,
                    value: text.chars().take(100).collect(),
                    expected,
                    log: self.simple.log,
                });
            }
        }
        Ok(self)
    }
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
    pub log: LogTarget,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = quote(&self.value);
        write!(f, "{} is {value}, {}", self.variable, self.expected)
    }
}

/// Returns the names of all variables.
pub fn variable_names() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|variable| variable.name)
}

/// A variable that begins with `SAM_` but is not one of ours.
#[derive(Debug, PartialEq, Eq)]
pub struct UnknownVariable<'a> {
    name: &'a str,
    /// The closest known name, if this looks like a typo.
    pub suggestion: Option<&'static str>,
}

impl<'a> UnknownVariable<'a> {
    /// Returns `None` if `name` is a known variable, or lacks the prefix.
    pub fn recognize(name: &'a str) -> Option<Self> {
        let suffix = name.strip_prefix("SAM_")?;
        let (distance, closest) = variable_names()
            .map(|known| (strsim::levenshtein(name, known), known))
            .min()?;
        if distance == 0 {
            return None;
        }

        // A typo changes at most a third of the characters after the prefix. Names that differ
        // more, such as SAM_HOME, belong to other programs.
        let is_typo = 3 * distance <= suffix.len();
        Some(UnknownVariable {
            name,
            suggestion: is_typo.then_some(closest),
        })
    }
}

impl fmt::Display for UnknownVariable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ignoring unknown variable {}", self.name)?;
        if let Some(known) = self.suggestion {
            write!(f, " (did you mean {known}?)")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::settings::{HangSignal, RestartDelay};

    /// Reads an environment such as `SAM_LOG=off SAM_NOTIFY=1`.
    fn read(environment: &str) -> Result<Settings, Malformed> {
        Settings::read(|name| {
            let prefix = format!("{name}=");
            let value = environment
                .split(' ')
                .find_map(|pair| pair.strip_prefix(&prefix))?;
            Some(value.into())
        })
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Asserts that `environment` has the same effect on the default settings as `change`.
    #[track_caller]
    fn assert_sets(environment: &str, change: impl FnOnce(&mut Settings)) {
        let mut expected = Settings::default();
        change(&mut expected);
        assert_eq!(read(environment), Ok(expected), "{environment}");
    }

    #[test]
    fn empty_environment_and_default_values_change_nothing() {
        let defaults = Settings::default();
        assert_eq!(defaults.log, LogTarget::Auto);
        assert_eq!(defaults.notify, Notify::Nothing);

        for environment in [
            "",
            // SAM_HANG_GRACE has no effect without SAM_HANG_SIGNAL.
            "SAM_LOG=auto SAM_NOTIFY=0 SAM_FORWARD_SIGNALS=1 SAM_HANG_GRACE=250",
            "SAM_DEBUG_HOLD=0 SAM_KILL_GROUP=0 SAM_PROCESS_GROUP=0 SAM_RESTART_EARLY=0",
        ] {
            assert_eq!(read(environment), Ok(defaults), "{environment}");
        }
    }

    #[test]
    fn variable_changes_its_setting_and_no_other() {
        assert_sets("SAM_LOG=syslog", |s| s.log = LogTarget::Syslog);
        assert_sets("SAM_LOG=journal", |s| s.log = LogTarget::Journal);
        assert_sets("SAM_LOG=stderr", |s| s.log = LogTarget::Stderr);
        assert_sets("SAM_LOG=off", |s| s.log = LogTarget::Off);

        assert_sets("SAM_DEBUG_HOLD=1", |s| s.debug_hold = true);
        assert_sets("SAM_KILL_GROUP=1", |s| s.kill_group = true);
        assert_sets("SAM_PROCESS_GROUP=1", |s| s.process_group = true);
        assert_sets("SAM_RESTART_EARLY=1", |s| s.restart_early = true);
        assert_sets("SAM_FORWARD_SIGNALS=0", |s| s.withhold_signals = true);
        assert_sets("SAM_STANDBY=0", |s| s.standby = Some(false));
        assert_sets("SAM_STANDBY=1", |s| s.standby = Some(true));
        assert_sets("SAM_CORE_GRACE=2s", |s| s.core_grace = Some(ms(2000)));
        assert_sets("SAM_SHUTDOWN_TIME=2s", |s| s.shutdown_time = Some(ms(2000)));
        assert_sets("SAM_SHUTDOWN_TIME=0", |s| s.shutdown_time = Some(ms(0)));
        assert_sets("SAM_WORKER_WAIT=2s", |s| s.worker_wait = Some(ms(2000)));
        assert_sets("SAM_WORKER_WAIT=0s", |s| s.worker_wait = Some(ms(0)));

        assert_sets("SAM_WARN_SIGNAL=KILL", |s| {
            s.warn_signal = Some(libc::SIGKILL)
        });
        assert_sets("SAM_WARN_SIGNAL=64", |s| s.warn_signal = Some(64));
        assert_sets("SAM_WARN_SIGNAL=0", |s| s.warn_signal = Some(0));
        assert_sets("SAM_WARN_SIGNAL=none", |s| s.warn_signal = Some(0));

        assert_sets("SAM_NOTIFY=on", |s| s.notify = Notify::State);
        assert_sets("SAM_NOTIFY=Ready", |s| s.notify = Notify::Readiness);
    }

    #[test]
    fn hang_signal_has_ten_seconds_unless_a_grace_time_is_set() {
        let signal = Signal::ABRT;
        for (environment, timeout) in [
            ("SAM_HANG_SIGNAL=6", ms(10_000)),
            ("SAM_HANG_SIGNAL=ABRT SAM_HANG_GRACE=250", ms(250)),
        ] {
            let expected = HangSignal { signal, timeout };
            assert_sets(environment, |s| s.hang_signal = Some(expected));
        }
    }

    #[test]
    fn restart_delay_follows_from_limit_delay_and_reset() {
        let limit_and_delay = "SAM_RESTART_LIMIT=5/60 SAM_RESTART_DELAY=100";
        let long_reset = "SAM_RESTART_DELAY=1..500 SAM_RESTART_RESET=2000";
        let short_reset = "SAM_RESTART_DELAY=1..500 SAM_RESTART_RESET=100";

        for (environment, first_ms, last_ms, reset_ms, only_loops) in [
            // By default, only crash loops are delayed.
            ("", 10, 1000, 10_000, true),
            ("SAM_RESTART_RESET=60000", 10, 1000, 60_000, true),
            // A limit turns off the default delay, but not one that is set explicitly.
            ("SAM_RESTART_LIMIT=5/60", 0, 0, 10_000, false),
            (limit_and_delay, 100, 100, 10_000, false),
            ("SAM_RESTART_DELAY=0", 0, 0, 10_000, false),
            // The reset time is never shorter than the longest delay.
            ("SAM_RESTART_DELAY=1..60000", 1, 60_000, 60_000, false),
            (long_reset, 1, 500, 2000, false),
            (short_reset, 1, 500, 500, false),
        ] {
            let delay = read(environment).unwrap().restart_delay;

            let expected = RestartDelay {
                first: ms(first_ms),
                last: ms(last_ms),
                reset: ms(reset_ms),
                only_loops,
            };
            assert_eq!(delay, expected, "{environment}");
        }
    }

    #[test]
    fn misspelt_variable_gets_a_suggestion() {
        for (name, nearest) in [
            ("SAM_RESTART_LIMT", "SAM_RESTART_LIMIT"),
            ("SAM_RESTARTS_DELAY", "SAM_RESTART_DELAY"),
            ("SAM_WARNSIGNAL", "SAM_WARN_SIGNAL"),
            ("SAM_LOGS", "SAM_LOG"),
        ] {
            let unknown = UnknownVariable::recognize(name).unwrap();
            assert_eq!(unknown.suggestion, Some(nearest));
            assert_eq!(
                unknown.to_string(),
                format!("ignoring unknown variable {name} (did you mean {nearest}?)")
            );
        }
    }

    #[test]
    fn variable_of_another_program_gets_no_suggestion() {
        for name in [
            "SAM_CLI_TELEMETRY",
            "SAM_HOME",
            "SAM_DIR",
            "SAM_PORT",
            "SAM_MODE",
        ] {
            let unknown = UnknownVariable::recognize(name).unwrap();
            assert_eq!(unknown.suggestion, None, "{name}");
        }
    }

    #[test]
    fn known_variable_and_one_without_the_prefix_are_not_reported() {
        for name in ["SAM_LOG", "SAMBA", "LOG"] {
            assert_eq!(UnknownVariable::recognize(name), None);
        }
    }

    #[test]
    fn invalid_value_is_rejected_with_the_accepted_forms() {
        for (variable, value, accepted) in [
            ("SAM_LOG", "stdout", "auto, syslog, journal, stderr or off"),
            ("SAM_RESTART_LIMIT", "5", "N/TIME, such as 5/60"),
            (
                "SAM_RESTART_DELAY",
                "20..10",
                "TIME or MIN..MAX, such as 500",
            ),
            ("SAM_RESTART_RESET", "0", "or a number of ms"),
            ("SAM_HANG_SIGNAL", "0", "such as USR1, SIGRTMIN+3 or 10"),
            ("SAM_WARN_SIGNAL", "65", "or 0 or none for no signal"),
            ("SAM_HANG_GRACE", "1..2", "or a number of ms"),
            ("SAM_CORE_GRACE", "25h", "or a number of ms"),
            ("SAM_SHUTDOWN_TIME", "60", "a time with a unit"),
            ("SAM_WORKER_WAIT", "25h", "or 0 to turn it off"),
            ("SAM_NOTIFY", "2", "0, 1 or ready"),
            ("SAM_PRIORITY", "0", "from 1 to 99"),
            ("SAM_PRIORITY", "100", "from 1 to 99"),
            ("SAM_RESTART_EARLY", "2", "1, yes, true or on"),
            ("SAM_DEBUG_HOLD", "2", "1, yes, true or on"),
            ("SAM_KILL_GROUP", "2", "1, yes, true or on"),
            ("SAM_PROCESS_GROUP", "own", "1, yes, true or on"),
            ("SAM_STANDBY", "2", "1, yes, true or on"),
            ("SAM_FORWARD_SIGNALS", "2", "1, yes, true or on"),
        ] {
            // No variable in this table accepts an empty value either.
            for value in [value, ""] {
                let error = read(&format!("{variable}={value}")).expect_err(value);

                assert_eq!(error.variable, variable);
                assert_eq!(error.value, value);
                assert!(error.expected.contains(accepted), "{error}");
            }
        }
    }

    #[test]
    fn value_that_is_not_utf8_is_refused() {
        let error = Settings::read(|_| Some(b"off\xff".into())).unwrap_err();
        assert_eq!(error.value, "off\u{fffd}");
    }

    #[test]
    fn error_names_variable_value_and_accepted_forms_on_one_short_line() {
        // Control characters are escaped.
        let error = read("SAM_RESTART_DELAY=1\n\x1b[2J").unwrap_err();
        assert_eq!(
            error.to_string(),
            "SAM_RESTART_DELAY is \"1\\n\\u{1b}[2J\", expected TIME or MIN..MAX, \
             such as 500 or 100ms..5s, from 1ms to 24h, or 0 for no delay"
        );

        // Only the first 100 characters of a value are shown. The rest is the fixed text.
        let long = read(&format!("SAM_LOG={}", "x".repeat(100_000))).unwrap_err();
        assert!(long.to_string().len() < 220, "{long}");
    }

    #[test]
    fn error_keeps_the_combining_marks_of_the_value() {
        let error = read("SAM_LOG=नहीं").unwrap_err().to_string();
        assert!(error.starts_with("SAM_LOG is \"नहीं\", "), "{error}");
    }

    #[test]
    fn error_goes_to_the_log_that_sam_log_selects() {
        let error = read("SAM_LOG=stderr SAM_RESTART_DELAY=").unwrap_err();
        assert_eq!(error.log, LogTarget::Stderr);

        // If SAM_LOG itself is invalid, the error goes to the default log.
        assert_eq!(read("SAM_LOG=stdout").unwrap_err().log, LogTarget::Auto);
    }
}
