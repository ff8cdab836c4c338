//! The command line.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, Error};
use libsam::engine::values;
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Form {
    /// A table with the columns that fit the terminal.
    #[default]
    Table,
    /// A table with all columns, however wide.
    Wide,
    Json,
    /// Metrics in the Prometheus text format.
    Metrics,
}

/// The number that is printed about one program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Number {
    Program,
    Supervisor,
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
    List {
        form: Form,
        /// The pause between two lists, if the list is printed repeatedly.
        watch: Option<Duration>,
        wanted: Wanted,
    },
    /// List programs as soon as all are found and well, or when the time is over.
    Wait { form: Form, timeout: Duration, wanted: Wanted },
    /// Print one number about one program.
    Print { number: Number, wanted: Wanted },
}

pub fn command() -> Command {
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    // A name that is not UTF-8 is shown in the same way.
    let name = || OsStringValueParser::new().map(|name| name.to_string_lossy().into_owned());
    let of_one = |option: &'static str| {
        let others = ["json", "metrics", "wide", "watch", "wait", "program"];
        Arg::new(option).long(option).value_name("PROGRAM").value_parser(name()).conflicts_with_all(others)
    };
    Command::new("sam-status")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Lists the programs that libsam-rs supervises on this machine")
        .after_help(AFTER_HELP)
        .arg(flag("json").help("Print a JSON array").conflicts_with_all(["metrics", "wide"]))
        .arg(
            flag("metrics")
                .alias("openmetrics")
                .help("Print metrics, for the textfile collector of node_exporter")
                .conflicts_with_all(["watch", "wide"]),
        )
        .arg(flag("wide").help("Print all columns, also beyond the width of the terminal"))
        .arg(
            Arg::new("watch")
                .long("watch")
                .value_name("SECONDS")
                .num_args(0..=1)
                .default_missing_value("2")
                .help("Print the list again every SECONDS (0.1 to 86400, without a number 2)"),
        )
        .arg(
            Arg::new("wait")
                .long("wait")
                .value_name("TIME")
                .value_parser(values::time)
                .conflicts_with_all(["watch", "metrics"])
                .help(
                    "First wait until the programs run and need no attention, at most for TIME, such as 30s",
                ),
        )
        .arg(of_one("pid").help("Print the pid of one program"))
        .arg(
            of_one("supervisor").conflicts_with("pid").help("Print the pid of the supervisor of one program"),
        )
        .arg(Arg::new("user").long("user").value_name("USER").value_parser(user::uid).help(
            "Only programs of this user, a name or a number; without it, a name means your own programs",
        ))
        .arg(
            Arg::new("program")
                .value_name("PROGRAM")
                .num_args(0..)
                .value_parser(name())
                .help("The name of a program or the pid of its supervisor; without one, all are listed"),
        )
}

/// Parses the command line.
///
/// # Errors
/// The command line is invalid, or asks for the help or the version.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Request, Error> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let matches = command().try_get_matches_from(&arguments).map_err(with_tip)?;
    let user = matches.get_one::<Uid>("user").copied();
    for (option, number) in [("pid", Number::Program), ("supervisor", Number::Supervisor)] {
        if let Some(program) = matches.get_one::<String>(option) {
            return Ok(Request::Print { number, wanted: Wanted { user, programs: vec![program.clone()] } });
        }
    }
    let mut programs: Vec<String> = matches.get_many("program").unwrap_or_default().cloned().collect();
    if let Some(&timeout) = matches.get_one("wait") {
        return Ok(Request::Wait { form: form(&matches), timeout, wanted: Wanted { user, programs } });
    }
    let mut watch = None;
    if let Some(text) = matches.get_one::<String>("watch") {
        let is_attached = arguments.iter().any(|argument| *argument == *format!("--watch={text}"));
        if !is_attached && !text.starts_with(|c: char| c.is_ascii_digit() || c == '.' || c == '-') {
            // `--watch counter` means the program.
            programs.insert(0, text.clone());
            watch = Some(Duration::from_secs(2));
        } else {
            watch = Some(seconds(text)?);
        }
    }
    Ok(Request::List { form: form(&matches), watch, wanted: Wanted { user, programs } })
}

/// Adds the long options that may be meant to the error about a short one.
fn with_tip(mut error: Error) -> Error {
    let given = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let command = command();
    let options = command.get_arguments().filter_map(Arg::get_long).map(|long| format!("--{long}"));
    let meant: Vec<String> = options.filter(|option| option[1..3] == given).collect();
    if !meant.is_empty() {
        error.remove(ContextKind::Suggested);
        error.insert(ContextKind::SuggestedArg, ContextValue::Strings(meant));
    }
    error
}

fn form(matches: &ArgMatches) -> Form {
    let forms = [("json", Form::Json), ("metrics", Form::Metrics), ("wide", Form::Wide)];
    let chosen = forms.into_iter().find(|(name, _)| matches.get_flag(name));
    chosen.map_or(Form::Table, |(_, form)| form)
}

/// Parses a number of seconds from 0.1 to 86400, which is a day. Fractions are allowed.
fn seconds(text: &str) -> Result<Duration, Error> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| {
        let message = format!("invalid value {text:?} for '--watch [<SECONDS>]': expected 0.1 to 86400");
        command().error(ErrorKind::ValueValidation, message)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use clap::CommandFactory;

    use super::*;

    fn parsed(words: &[&str]) -> Result<Request, ErrorKind> {
        parse(["sam-status"].iter().chain(words).map(OsString::from)).map_err(|error| error.kind())
    }

    fn wanted(user: Option<u32>, programs: &[&str]) -> Wanted {
        let programs = programs.iter().map(|&word| word.to_owned()).collect();
        Wanted { user: user.map(Uid::from_raw), programs }
    }

    fn list(form: Form, watch: Option<f64>, programs: &[&str]) -> Result<Request, ErrorKind> {
        let wanted = wanted(None, programs);
        Ok(Request::List { form, watch: watch.map(Duration::from_secs_f64), wanted })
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
        assert_eq!(parsed(&["--watch", "3", "daemon"]), list(Form::Table, Some(3.0), &["daemon"]));
        assert_eq!(parsed(&["--watch", "daemon"]), list(Form::Table, Some(2.0), &["daemon"]));
        assert_eq!(parsed(&["--watch", "--json"]), list(Form::Json, Some(2.0), &[]));
        for wrong in ["--watch=0", "--watch=nan", "--watch=1e9", "--watch=-1", "--watch=x"] {
            assert_eq!(parsed(&[wrong]), Err(ErrorKind::ValueValidation), "{wrong}");
        }
    }

    #[test]
    fn number_is_printed_about_one_program() {
        let print = |number| Ok(Request::Print { number, wanted: wanted(None, &["daemon"]) });
        assert_eq!(parsed(&["--pid", "daemon"]), print(Number::Program));
        assert_eq!(parsed(&["--supervisor=daemon"]), print(Number::Supervisor));
        for wrong in [&["--pid"][..], &["--pid", "a", "b"], &["--pid", "a", "--supervisor", "a"]] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn user_is_given_by_name_or_number() {
        for (user, uid) in [("root", 0), ("0", 0), ("4000000001", 4_000_000_001)] {
            let expected = Request::Print { number: Number::Program, wanted: wanted(Some(uid), &["daemon"]) };
            assert_eq!(parsed(&["--user", user, "--pid", "daemon"]), Ok(expected), "{user}");
        }
        for wrong in ["nobody-has-this-name", "-1", "4294967296", ""] {
            assert_eq!(parsed(&[&format!("--user={wrong}")]), Err(ErrorKind::ValueValidation), "{wrong}");
        }
    }

    #[test]
    fn help_and_version_have_short_options_and_wrong_options_are_refused() {
        assert_eq!(parsed(&["-h"]), Err(ErrorKind::DisplayHelp));
        assert_eq!(parsed(&["--help"]), Err(ErrorKind::DisplayHelp));
        assert_eq!(parsed(&["-V"]), Err(ErrorKind::DisplayVersion));
        assert!(parse(["sam-status".into(), "-w".into()]).unwrap_err().to_string().contains("'--watch'"));
        for wrong in [&["--jsonn"][..], &["-j"], &["--json=yes"], &["--json", "--metrics"]] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }

    /// bash takes the options from `--help`.
    #[test]
    fn completions_of_sam_status_and_sam_run_have_the_visible_options() {
        for mut command in [command(), sam_run::options::Options::command()] {
            command.build();
            let name = command.get_name();
            let visible = command.get_arguments().filter(|option| !option.is_hide_set());
            let visible: BTreeSet<&str> = visible.filter_map(Arg::get_long).collect();
            for (file, before) in [(format!("_{name}"), "--"), (format!("{name}.fish"), " -l ")] {
                let path = format!("{}/../{name}/completions/{file}", env!("CARGO_MANIFEST_DIR"));
                let script = fs::read_to_string(path).unwrap();
                let options =
                    script.split(before).skip(1).filter_map(|rest| rest.split([' ', '=', '[', '}']).next());
                assert_eq!(
                    options.filter(|option| !option.is_empty()).collect::<BTreeSet<_>>(),
                    visible,
                    "{file}"
                );
            }
        }
    }
}
