//! Tests of the agent's state machine.
//!
//! Most modules test single decisions with their exact times, and are named after the file that
//! makes those decisions. `search` tries every sequence of events up to a given length.

mod cleanup;
mod daemon;
mod deadlines;
mod exit;
mod first_pid;
mod fixtures;
mod handover;
mod health;
mod late_start;
mod leftovers;
mod notifications;
mod quit;
mod restart;
mod search;
mod signals;
mod silence;
mod unnamed_daemon;

use std::time::Duration;

use clap::Parser;
use libsam::engine::signal::Signal;

use super::{Rules, State, Time};
use crate::cli::options::Options;

impl State {
    /// Returns the time at which the processes that the program has left behind are killed.
    fn cleanup_deadline(&self) -> Option<Time> {
        self.cleanup().map(|cleanup| cleanup.until)
    }
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Returns the state of the instance `id` under `sam-run ARGUMENTS`.
fn new_state(id: u32, arguments: &str, ignored: &[Signal]) -> State {
    let command_line = format!("sam-run {arguments} program");
    let options = Options::try_parse_from(command_line.split_whitespace())
        .unwrap_or_else(|error| panic!("{error}"));

    let settings = options.settings(|_| None).unwrap();
    let wrapper = options.wrapper(&settings, |_| None, ignored);
    State::new(Rules::new(&options, &settings, &wrapper, id, ignored))
}
