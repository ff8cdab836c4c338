//! The command line.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, CommandFactory, Error, Parser};
use libsam::engine::settings::values;
use nix::unistd::Uid;

use crate::user;

const AFTER_HELP: &str = "\
To restart a program: kill $(sam-status --pid PROGRAM)
To stop it for good:  kill $(sam-status --supervisor PROGRAM)

Exit status:
  0  no listed program needs attention
  1  a listed program needs attention
  2  an error, or a name that must mean one program means several
  3  no program is listed, or a named one was not found";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A table with the columns that fit the terminal.
    Table,
    /// A table with all columns, however wide.
    Wide,
    Json,
    /// Metrics in the Prometheus text format.
    Metrics,
}

/// The programs that the command line asks for.
#[derive(Debug, PartialEq)]
pub struct Wanted {
    /// The user whose programs are meant. `None`: names mean programs of the user who asks, and pids those of any user.
    pub user: Option<Uid>,
    /// The names of programs and pids of supervisors. If empty, all programs are meant.
    pub programs: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub enum Request {
    List { form: Form, timeout: Duration },
    Watch { form: Form, pause: Duration },
    Pid,
    Supervisor,
}

/// Lists the programs that libsam-rs supervises on this machine
#[derive(Parser)]
#[command(name = "sam-status", version, after_help = AFTER_HELP)]
struct Options {
    /// Print a JSON array
    #[arg(long, group = "form")]
    json: bool,
    /// Print metrics, for the textfile collector of node_exporter
    #[arg(long, alias = "openmetrics", groups = ["form", "mode"])]
    metrics: bool,
    /// Print all columns, also beyond the width of the terminal
    #[arg(long, group = "form")]
    wide: bool,
    /// Print the list again every SECONDS (0.1 to 86400, without a number 2)
    #[arg(long, value_name = "SECONDS", value_parser = name(), group = "mode")]
    watch: Option<Option<String>>,
    /// First wait until the programs run and need no attention, at most for TIME, such as 30s
    #[arg(long, value_name = "TIME", value_parser = values::time, group = "mode")]
    wait: Option<Duration>,
    /// Print the pid of one program
    #[arg(long, value_name = "PROGRAM", value_parser = name(), groups = ["form", "mode"])]
    pid: Option<String>,
    /// Print the pid of the supervisor of one program
    #[arg(long, value_name = "PROGRAM", value_parser = name(), groups = ["form", "mode"])]
    supervisor: Option<String>,
    /// Only programs of this user, a name or a number; without it, a name means your own programs
    #[arg(long, value_parser = user::uid)]
    user: Option<Uid>,
    /// The name of a program or the pid of its supervisor; without one, all are listed
    #[arg(value_name = "PROGRAM", value_parser = name(), conflicts_with_all = ["pid", "supervisor"])]
    programs: Vec<String>,
}

/// Returns a parser that changes a name that is not UTF-8 as the list does.
fn name() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|name| name.to_string_lossy().into_owned())
}

/// Parses the command line.
///
/// # Errors
/// The command line is invalid, or asks for the help or the version.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<(Request, Wanted), Error> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let Options {
        json,
        metrics,
        wide,
        watch,
        wait,
        pid,
        supervisor,
        user,
        mut programs,
    } = Options::try_parse_from(&arguments).map_err(with_tip)?;
    let forms = [
        (json, Form::Json),
        (metrics, Form::Metrics),
        (wide, Form::Wide),
    ];
    let form = forms
        .into_iter()
        .find_map(|(is_set, form)| is_set.then_some(form))
        .unwrap_or(Form::Table);
    let is_pause = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_digit() || c == '.' || c == '-')
            || arguments.contains(&format!("--watch={text}").into())
    };
    let (request, program) = match watch {
        Some(Some(text)) if is_pause(&text) => (
            Request::Watch {
                form,
                pause: seconds(&text)?,
            },
            None,
        ),
        // `--watch counter` means the program.
        Some(program) => (
            Request::Watch {
                form,
                pause: Duration::from_secs(2),
            },
            program,
        ),
        None if pid.is_some() => (Request::Pid, pid),
        None if supervisor.is_some() => (Request::Supervisor, supervisor),
        None => (
            Request::List {
                form,
                timeout: wait.unwrap_or_default(),
            },
            None,
        ),
    };
    programs.extend(program);
    Ok((request, Wanted { user, programs }))
}

/// Adds the long options that may be meant to the error about a short one.
fn with_tip(mut error: Error) -> Error {
    let given = error
        .get(ContextKind::InvalidArg)
        .map(ToString::to_string)
        .unwrap_or_default();
    let command = Options::command();
    let options = command
        .get_arguments()
        .filter_map(Arg::get_long)
        .map(|long| format!("--{long}"));
    let meant: Vec<String> = options.filter(|option| option[1..3] == given).collect();
    if !meant.is_empty() {
        error.remove(ContextKind::Suggested);
        error.insert(ContextKind::SuggestedArg, ContextValue::Strings(meant));
    }
    error
}

/// Parses a number of seconds from 0.1 to 86400, which is a day. Fractions are allowed.
fn seconds(text: &str) -> Result<Duration, Error> {
    let seconds = text
        .parse::<f64>()
        .ok()
        .filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| {
        let message =
            format!("invalid value {text:?} for '--watch [<SECONDS>]': expected 0.1 to 86400");
        Options::command().error(ErrorKind::ValueValidation, message)
    })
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
        assert_eq!(parsed(&["--metrics"]), list(Form::Metrics, None, &[]));
        assert_eq!(parsed(&["--openmetrics"]), parsed(&["--metrics"]));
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
        for wrong in [
            "--watch=0",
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
