//! Stops a supervised program, and waits for it. See sam-stop(8).

#![forbid(unsafe_code)]

mod cli;
mod decision;
mod exits;
mod messages;
mod stop;

use std::process::ExitCode;

use sam_restart::common::command;
use sam_restart::common::target::Target;
use sam_status::listing::Verdict;

use crate::cli::Options;
use crate::messages::warn;
use crate::stop::Stop;

fn main() -> ExitCode {
    let parsed = command::parse().map_err(cli::with_tip_on_force);
    command::main(parsed, Options::wanted, stop, warn)
}

fn stop(target: &Target, options: &Options) -> Result<Verdict, String> {
    Stop::new(target, options.wait)?.run()
}
