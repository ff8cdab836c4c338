//! Parses the command line.

use std::time::Duration;

use clap::Parser;
use libsam::engine::settings::values;
use nix::unistd::Uid;
use sam_status::cli::{Wanted, lossy_string};
use sam_status::user;

const AFTER_HELP: &str = "\
Exit status:
  0  a new instance is running, or with --no-wait, the request was taken
  1  the restart was refused, has failed, or is not complete yet
  2  an error occurred, or the name is ambiguous
  3  the program was not found";

/// Shut down a program that runs under sam-run, start it again, and wait until it is running
#[derive(Parser)]
#[command(name = "sam-restart", version, after_help = AFTER_HELP)]
pub struct Options {
    /// Stop waiting after TIME, such as 30s, while the restart continues [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = wait_time)]
    pub wait: Option<Duration>,
    /// Return as soon as the supervisor has taken the request
    #[arg(long, conflicts_with = "wait")]
    pub no_wait: bool,
    /// Select a program of USER (a name or UID); by default, a name refers to your own program
    #[arg(long, value_parser = |text: &str| user::uid(text, "sam-restart"))]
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
            follows_upgrades: false,
            is_strict: false,
            exited_pids: Vec::new(),
        }
    }
}

fn wait_time(text: &str) -> Result<Duration, String> {
    values::time(text).map_err(|error| match error {
        values::ZERO_TIME => format!("{error}. To return at once, use --no-wait"),
        _ => error.to_owned(),
    })
}
