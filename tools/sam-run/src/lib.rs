//! Supervises a program that does not use libsam, see sam-run(1).
//!
//! ```text
//! supervisor ──▶ guard ──▶ agent ──▶ program
//! ```
//!
//! The process that the user starts opens what all instances share, and then becomes the
//! supervisor. Each instance is a [`guard`], whose child, the [`agent`], runs the program.

#![deny(unsafe_code)]

mod agent;
mod channel;
pub mod check;
pub mod cli;
mod guard;
mod inherited;
mod listen;
mod log;
mod named;
pub mod notify;
mod pid_file;
mod setup;
mod state;
#[allow(unsafe_code)]
mod sys;
mod teardown;

use std::convert::Infallible;
use std::ffi::OsString;

use clap::ArgMatches;
use libsam::engine::environment::variable;
use libsam::engine::policy::{Policy, Recovery};
use libsam::engine::settings::{Rules, Settings};
use libsam::engine::signal::without_write_signals;
use libsam::engine::{self, wrapper};

use crate::cli::exit_code::FAILED;
use crate::cli::options::{Options, Restart};
use crate::cli::usage_hints::{
    StrayWord, append_tip, find_stray_word, typing_tip, with_tip, with_typing_tip,
    with_visible_words,
};
use crate::cli::warnings::warnings;
use crate::setup::Setup;

/// Runs sam-run. Returns an exit code only if no supervisor was started.
///
/// The calling process must have only one thread.
pub fn start(arguments: &[OsString]) -> i32 {
    let (options, matches) = match Options::read(arguments).map_err(with_tip) {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() => {
            let error = with_visible_words(with_typing_tip(error, arguments));
            let _ = without_write_signals(|| error.print());
            return FAILED;
        }
        Err(help_or_version) => {
            let _ = help_or_version.print();
            return 0;
        }
    };

    // `supervise` returns only if it fails.
    let Err(error) = validate(&options, &matches, arguments)
        .map_err(|message| append_tip(message, typing_tip(arguments, None)))
        .and_then(|()| supervise(options, arguments));
    log::print(error);
    FAILED
}

fn validate(options: &Options, matches: &ArgMatches, arguments: &[OsString]) -> Result<(), String> {
    match find_stray_word(arguments, &options.command) {
        Some(StrayWord::Error(text)) => return Err(text),
        Some(StrayWord::Warning(text)) => warn(&text),
        None => {}
    }

    if cfg!(target_feature = "crt-static") && (options.quorum || options.cmap) {
        return Err(
            "--quorum and --cmap need the sam-run that is not static: this one cannot load \
             corosync's client libraries"
                .to_owned(),
        );
    }
    options.validate()?;

    for text in warnings(options, matches, &variable) {
        warn(&text);
    }
    Ok(())
}

fn warn(text: &str) {
    log::print(format_args!("warning: {text}"));
}

/// Becomes the supervisor, and runs a guard in each instance.
fn supervise(options: Options, arguments: &[OsString]) -> Result<Infallible, String> {
    let setup: &'static Setup = Box::leak(Box::new(Setup::open(options, arguments)?));
    let options = &setup.options;

    let recovery = match options.restart {
        Restart::Always | Restart::OnFailure => Recovery::Restart,
        Restart::Never => Recovery::Quit,
    };
    let rules = Rules {
        policy: Policy {
            recovery,
            quorum: options.quorum,
            cmap: options.cmap,
        },
        interval: options.interval(),
        settings: Settings {
            // The agent sends the user's warning signal to the program.
            warn_signal: Some(wrapper::warning_signal()),
            wrapper: Some(&setup.wrapper),
            ..setup.settings
        },
    };

    match sys::register(rules, &|| setup.remove_files()) {
        Ok((session, instance)) => {
            engine::log::log_panics();
            guard::run(setup, session, instance)
        }
        Err(error) => {
            setup.remove_files();
            Err(format!("{error:?}"))
        }
    }
}
