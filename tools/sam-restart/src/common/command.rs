//! The command line, the output and the exit status of a command.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;
use sam_status::cli::{Wanted, parse_options, without_carriage_returns};
use sam_status::listing::Verdict;

use super::target::Target;

/// Parses the command line.
///
/// # Errors
///
/// Fails if the command line is invalid, or asks for the help or the version.
pub fn parse<Options: Parser>() -> Result<Options, clap::Error> {
    parse_options(&without_carriage_returns(std::env::args_os()))
}

/// Calls `act` for the program that is `wanted` by the `parsed` command line. All errors go to
/// `warn`.
pub fn main<Options>(
    parsed: Result<Options, clap::Error>,
    wanted: fn(&Options) -> Wanted,
    act: fn(&Target, &Options) -> Result<Verdict, String>,
    warn: fn(&str),
) -> ExitCode {
    let result = match parsed {
        Ok(options) => match Target::select(&wanted(&options), warn) {
            Ok(target) => act(&target, &options),
            Err(verdict) => Ok(verdict),
        },
        Err(message) => Verdict::after_printing(&message)
            .map_err(|error| format!("cannot write to standard output: {error}")),
    };

    let verdict = result.unwrap_or_else(|message| {
        warn(&message);
        Verdict::Error
    });
    ExitCode::from(verdict as u8)
}

/// Returns the verdict for the result of a wait, and passes its error to `warn`.
pub fn verdict_of_wait(result: Result<(), String>, warn: fn(&str)) -> Verdict {
    match result {
        Ok(()) => Verdict::Healthy,
        Err(message) => {
            warn(&message);
            Verdict::NeedsAttention
        }
    }
}

pub fn print_success(line: &str) {
    // The exit status must report the success, even if nobody reads this line.
    let _ = writeln!(io::stdout(), "{line}");
}

pub fn print_warning(tool: &str, message: &str) {
    // If standard error fails, there is nowhere left to report that.
    let _ = writeln!(io::stderr(), "{tool}: {message}");
}
