//! Parses the command line.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, CommandFactory, Error, Parser};
use libsam::engine::settings::values;
use nix::unistd::Uid;

use crate::{metrics, user};

const AFTER_HELP: &str = "\
To restart a program:   kill $(sam-status --pid PROGRAM)
To stop it permanently: kill $(sam-status --supervisor PROGRAM)

Exit status:
  0  all listed programs are healthy
  1  a listed program needs attention
  2  an error occurred, or the name after --pid or --supervisor is ambiguous
  3  no program is listed, or a named program was not found";

const DEFAULT_PAUSE: Duration = Duration::from_secs(2);
const VALID_PAUSES: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(86_400);

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A table with the columns that fit the terminal.
    Table,
    /// A table with all columns, however wide.
    Wide,
    Json,
    Metrics(metrics::Format),
}

/// The programs that the command line asks for.
#[derive(Debug, PartialEq)]
pub struct Wanted {
    /// The value of `--user`. Without it, names refer to the caller's programs and pids to anyone's.
    pub user: Option<Uid>,
    /// Program names and supervisor pids. An empty list selects all programs.
    pub programs: Vec<String>,
}

impl Wanted {
    /// Returns the words that could be pids.
    pub fn pids(&self) -> Vec<u32> {
        self.programs
            .iter()
            .filter_map(|word| word.parse().ok())
            .collect()
    }

    /// Returns whether `--user` is absent or names this user.
    pub fn includes_user(&self, uid: Uid) -> bool {
        self.user.is_none_or(|user| user == uid)
    }
}

#[derive(Debug, PartialEq)]
pub enum Request {
    List { form: Form, timeout: Duration },
    Watch { form: Form, pause: Duration },
    Pid,
    Supervisor,
}

/// List the programs that libsam-rs supervises on this machine
#[derive(Parser)]
#[command(name = "sam-status", version, after_help = AFTER_HELP)]
struct Options {
    /// Print a JSON array
    #[arg(long, group = "form")]
    json: bool,
    /// Print metrics in the Prometheus text format
    #[arg(long, groups = ["form", "mode"])]
    metrics: bool,
    /// Print metrics in the OpenMetrics text format
    #[arg(long, groups = ["form", "mode"])]
    openmetrics: bool,
    /// Print all columns, even if they do not fit the terminal
    #[arg(long, group = "form")]
    wide: bool,
    /// Refresh the list every TIME, such as 5 or 500ms [default: 2s]
    #[arg(long, value_name = "TIME", value_parser = lossy_string(), group = "mode")]
    watch: Option<Option<String>>,
    /// Wait up to TIME, such as 30s, for the programs to be healthy
    #[arg(long, value_name = "TIME", value_parser = values::time, group = "mode")]
    wait: Option<Duration>,
    /// Print only the pid of PROGRAM
    #[arg(long, value_name = "PROGRAM", value_parser = lossy_string(), groups = ["form", "mode"])]
    pid: Option<String>,
    /// Print only the pid of PROGRAM's supervisor
    #[arg(long, value_name = "PROGRAM", value_parser = lossy_string(), groups = ["form", "mode"])]
    supervisor: Option<String>,
    /// Select the programs of USER (a name or UID); by default, names refer to your own programs
    #[arg(long, value_parser = user::uid)]
    user: Option<Uid>,
    /// A program's name or its supervisor's pid [default: all programs]
    #[arg(value_name = "PROGRAM", value_parser = lossy_string())]
    #[arg(conflicts_with_all = ["pid", "supervisor"])]
    programs: Vec<String>,
}

impl Options {
    fn form(&self) -> Form {
        if self.json {
            Form::Json
        } else if self.metrics {
            Form::Metrics(metrics::Format::Prometheus)
        } else if self.openmetrics {
            Form::Metrics(metrics::Format::OpenMetrics)
        } else if self.wide {
            Form::Wide
        } else {
            Form::Table
        }
    }
}

/// Returns a parser that replaces invalid UTF-8 in the same way as the status page's reader.
fn lossy_string() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|word| word.to_string_lossy().into_owned())
}

/// Parses the command line.
///
/// # Errors
///
/// Fails if the command line is invalid, or asks for the help or the version.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<(Request, Wanted), Error> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let options = Options::try_parse_from(&arguments).map_err(suggest_long_options)?;
    let form = options.form();
    let mut programs = options.programs;

    let request = if let Some(value) = options.watch {
        let mut pause = DEFAULT_PAUSE;
        match value {
            Some(text) if is_meant_as_pause(&text, &arguments) => pause = parse_pause(&text)?,
            Some(program) => programs.push(program),
            None => {}
        }
        Request::Watch { form, pause }
    } else if let Some(program) = options.pid {
        programs.push(program);
        Request::Pid
    } else if let Some(program) = options.supervisor {
        programs.push(program);
        Request::Supervisor
    } else {
        let timeout = options.wait.unwrap_or_default();
        Request::List { form, timeout }
    };

    let user = options.user;
    Ok((request, Wanted { user, programs }))
}

/// Tells `--watch 5` and `--watch=x` from `--watch counter`, which names a program.
fn is_meant_as_pause(text: &str, arguments: &[OsString]) -> bool {
    let looks_numeric = text.starts_with(|c: char| c.is_ascii_digit() || c == '.' || c == '-');
    let is_attached = arguments.contains(&format!("--watch={text}").into());
    looks_numeric || is_attached
}

/// Parses a time with a unit, or a plain number of seconds.
fn parse_pause(text: &str) -> Result<Duration, Error> {
    let pause = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => values::time(text).ok(),
    };

    match pause {
        Some(pause) if VALID_PAUSES.contains(&pause) => Ok(pause),
        _ => {
            let message = format!(
                "invalid value {text:?} for '--watch [<TIME>]': \
                 expected a time from 100ms to 24h, such as 2s, or a number of seconds"
            );
            Err(Options::command().error(ErrorKind::ValueValidation, message))
        }
    }
}

/// Extends the error about an unknown short option with the long options that have its letter.
fn suggest_long_options(mut error: Error) -> Error {
    let Some(given) = error.get(ContextKind::InvalidArg).map(ToString::to_string) else {
        return error;
    };

    let suggestions: Vec<String> = Options::command()
        .get_arguments()
        .filter_map(Arg::get_long)
        .filter(|long| given.strip_prefix('-') == long.get(..1))
        .map(|long| format!("--{long}"))
        .collect();
    if !suggestions.is_empty() {
        error.remove(ContextKind::Suggested);
        error.insert(
            ContextKind::SuggestedArg,
            ContextValue::Strings(suggestions),
        );
    }
    error
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    fn parsed(words: &[&str]) -> Result<(Request, Wanted), ErrorKind> {
        parse(["sam-status"].iter().chain(words).map(OsString::from)).map_err(|error| error.kind())
    }

    fn wanted(user: Option<u32>, programs: &[&str]) -> Wanted {
        let programs = programs.iter().map(|&word| word.to_owned()).collect();
        Wanted {
            user: user.map(Uid::from_raw),
            programs,
        }
    }

    fn list(
        form: Form,
        watch: Option<f64>,
        programs: &[&str],
    ) -> Result<(Request, Wanted), ErrorKind> {
        let watch = watch.map(|seconds| Request::Watch {
            form,
            pause: Duration::from_secs_f64(seconds),
        });
        Ok((
            watch.unwrap_or(Request::List {
                form,
                timeout: Duration::ZERO,
            }),
            wanted(None, programs),
        ))
    }

    #[test]
    fn options_and_names_are_parsed() {
        assert_eq!(parsed(&[]), list(Form::Table, None, &[]));
        assert_eq!(
            parsed(&["daemon", "--json", "--watch=0.5", "123"]),
            list(Form::Json, Some(0.5), &["daemon", "123"])
        );
        assert_eq!(parsed(&["--wide"]), list(Form::Wide, None, &[]));
        for (option, format) in [
            ("--metrics", metrics::Format::Prometheus),
            ("--openmetrics", metrics::Format::OpenMetrics),
        ] {
            assert_eq!(parsed(&[option]), list(Form::Metrics(format), None, &[]));
        }
    }

    #[test]
    fn watch_takes_a_number_but_no_name() {
        assert_eq!(parsed(&["--watch"]), list(Form::Table, Some(2.0), &[]));
        assert_eq!(parsed(&["--watch", "3"]), list(Form::Table, Some(3.0), &[]));
        assert_eq!(
            parsed(&["--watch", "3", "daemon"]),
            list(Form::Table, Some(3.0), &["daemon"])
        );
        assert_eq!(
            parsed(&["--watch", "daemon"]),
            list(Form::Table, Some(2.0), &["daemon"])
        );
        assert_eq!(
            parsed(&["--watch", "--json"]),
            list(Form::Json, Some(2.0), &[])
        );
        for (time, seconds) in [("3s", 3.0), ("500ms", 0.5), ("1min", 60.0), ("0.1", 0.1)] {
            assert_eq!(
                parsed(&["--watch", time]),
                list(Form::Table, Some(seconds), &[])
            );
        }
        for wrong in [
            "--watch=0",
            "--watch=99ms",
            "--watch=nan",
            "--watch=1e9",
            "--watch=-1",
            "--watch=x",
        ] {
            assert_eq!(parsed(&[wrong]), Err(ErrorKind::ValueValidation), "{wrong}");
        }
    }

    #[test]
    fn number_is_printed_about_one_program() {
        let print = |request| Ok((request, wanted(None, &["daemon"])));
        assert_eq!(parsed(&["--pid", "daemon"]), print(Request::Pid));
        assert_eq!(parsed(&["--supervisor=daemon"]), print(Request::Supervisor));
        for wrong in [
            &["--pid"][..],
            &["--pid", "a", "b"],
            &["--pid", "a", "--supervisor", "a"],
        ] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn user_is_given_by_name_or_number() {
        for (user, uid) in [("root", 0), ("0", 0), ("4000000001", 4_000_000_001)] {
            let expected = (Request::Pid, wanted(Some(uid), &["daemon"]));
            assert_eq!(
                parsed(&["--user", user, "--pid", "daemon"]),
                Ok(expected),
                "{user}"
            );
        }
        for wrong in ["nobody-has-this-name", "-1", "4294967296", ""] {
            assert_eq!(
                parsed(&[&format!("--user={wrong}")]),
                Err(ErrorKind::ValueValidation),
                "{wrong}"
            );
        }
    }

    #[test]
    fn help_and_version_have_short_options_and_wrong_options_are_refused() {
        assert_eq!(parsed(&["-h"]), Err(ErrorKind::DisplayHelp));
        assert_eq!(parsed(&["--help"]), Err(ErrorKind::DisplayHelp));
        assert_eq!(parsed(&["-V"]), Err(ErrorKind::DisplayVersion));
        assert!(
            parse(["sam-status".into(), "-w".into()])
                .unwrap_err()
                .to_string()
                .contains("'--watch'")
        );
        for wrong in [
            &["--jsonn"][..],
            &["-j"],
            &["--json=yes"],
            &["--json", "--metrics"],
        ] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }

    /// bash takes the options from `--help`.
    #[test]
    fn completions_of_sam_status_and_sam_run_have_the_visible_options() {
        for mut command in [Options::command(), sam_run::options::Options::command()] {
            command.build();
            let name = command.get_name();
            let visible = command
                .get_arguments()
                .filter(|option| !option.is_hide_set());
            let visible: BTreeSet<&str> = visible.filter_map(Arg::get_long).collect();
            for (file, before) in [(format!("_{name}"), "--"), (format!("{name}.fish"), " -l ")] {
                let path = format!(
                    "{}/../{name}/completions/{file}",
                    env!("CARGO_MANIFEST_DIR")
                );
                let script = fs::read_to_string(path).unwrap();
                let options = script
                    .split(before)
                    .skip(1)
                    .filter_map(|rest| rest.split([' ', '=', '[', '}']).next());
                assert_eq!(
                    options
                        .filter(|option| !option.is_empty())
                        .collect::<BTreeSet<_>>(),
                    visible,
                    "{file}"
                );
            }
        }
    }
}
