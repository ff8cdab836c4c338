//! Parses the command line.

use std::time::Duration;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use libsam::engine::settings::values;
use nix::unistd::Uid;
use sam_status::cli::{Wanted, lossy_string};
use sam_status::user;

use crate::messages::NEVER_KILLS;

const AFTER_HELP: &str = "\
Exit status:
  0  the program has stopped
  1  the program has not stopped yet, or its supervisor was killed
  2  an error occurred, or the name is ambiguous or belongs to another PID namespace
  3  the program was not found";

/// The options with which other commands kill a program. clap reports `-KILL` as `-K`.
const FORCE_OPTIONS: [&str; 5] = ["--force", "--kill", "-9", "-K", "-f"];

/// Stop a supervised program for good, and wait until its supervisor has exited
#[derive(Parser)]
#[command(name = "sam-stop", version, after_help = AFTER_HELP)]
pub struct Options {
    /// Stop waiting after TIME, such as 30s, while the stop continues [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = values::time)]
    pub wait: Option<Duration>,
    /// Select a program of USER (a name or UID); by default, a name refers to your own program
    #[arg(long, value_parser = |text: &str| user::uid(text, "sam-stop"))]
    pub user: Option<Uid>,
    /// The program's name or its supervisor's pid
    #[arg(value_parser = lossy_string())]
    pub program: String,
}

impl Options {
    pub fn wanted(&self) -> Wanted {
        Wanted {
            user: self.user,
            programs: vec![self.program.clone()],
            follows_upgrades: true,
            is_strict: true,
            exited_pids: Vec::new(),
        }
    }
}

/// Adds a pointer to the manual if `error` refuses an option that asks for a stop by force.
pub fn with_tip_on_force(mut error: clap::Error) -> clap::Error {
    let refused = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let asks_for_force = refused.is_some_and(|option| FORCE_OPTIONS.contains(&option.as_str()));

    if error.kind() == ErrorKind::UnknownArgument && asks_for_force {
        let tips = ContextValue::StyledStrs(vec![NEVER_KILLS.into()]);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use clap::{Arg, CommandFactory};

    use super::*;

    /// Returns the long options that `--help` shows.
    fn visible_options(command: &mut clap::Command) -> BTreeSet<String> {
        // This adds --help and --version.
        command.build();

        command
            .get_arguments()
            .filter(|option| !option.is_hide_set())
            .filter_map(Arg::get_long)
            .map(str::to_owned)
            .collect()
    }

    /// Returns the options in a completion script of `tool`, where each one follows `marker`.
    fn completed_options(tool: &str, file: &str, marker: &str) -> BTreeSet<String> {
        let path = format!(
            "{}/../{tool}/completions/{file}",
            env!("CARGO_MANIFEST_DIR")
        );
        let script = fs::read_to_string(path).unwrap();

        script
            .split(marker)
            .skip(1)
            .filter_map(|rest| rest.split([' ', '=', '[', '}']).next())
            .filter(|option| !option.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// The scripts for bash need no test, because they take the options from `--help`.
    #[test]
    fn completions_of_all_tools_have_the_visible_options() {
        for mut command in [
            Options::command(),
            sam_restart::cli::Options::command(),
            sam_status::cli::Options::command(),
            sam_run::cli::options::Options::command(),
        ] {
            let visible = visible_options(&mut command);
            let tool = command.get_name();

            // A long option is written as `--name` for zsh, and as `-l name` for fish.
            let zsh = completed_options(tool, &format!("_{tool}"), "--");
            assert_eq!(zsh, visible, "{tool} in zsh");

            let fish = completed_options(tool, &format!("{tool}.fish"), " -l ");
            assert_eq!(fish, visible, "{tool} in fish");
        }
    }
}
