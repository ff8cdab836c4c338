//! What happens to a supervised program, with libsam-rs and with corosync's libsam.
//!
//! Each subject has a file of rows (see `common/rows.rs`). A row fails if either library does
//! something other than the row says. `make faults` prints all rows as a table. Differences in
//! return codes alone are in `abi/codes.rs`.

mod callbacks;
mod comparison_table;
mod daemon_claims;
mod daemons;
mod data;
mod descriptors;
mod exits;
mod heartbeats;
mod listeners;
mod orphans;
mod real_time;
mod reentrancy;
mod register;
mod restarts;
mod signal_forwarding;
mod signal_state;
mod stalls;
mod warnings;
mod without_pidfd;

use std::{env, thread};

use crate::common::rows::Row;
use crate::common::runner::{Module, Test};

/// How many more rows than CPUs run at a time. The programs sleep most of the time.
const EXTRA_THREADS: usize = 10;

pub fn tests() -> Module {
    // An emulated machine runs only the rows on which both libraries agree.
    let only_shared = env::var_os("SAM_ROWS").is_some_and(|rows| rows == "shared");

    let mut tests: Vec<Test> = Vec::new();
    for (subject, rows) in rows_by_subject() {
        for row in rows {
            if only_shared && !row.is_shared() {
                continue;
            }
            let index = tests.len();
            let name = format!("{subject}::{}", row.name);
            tests.push((name, Box::new(move || check(index, &row))));
        }
    }

    let cpus = thread::available_parallelism().map_or(2, |cpus| cpus.get());
    Module {
        threads: Some(cpus + EXTRA_THREADS),
        at_end: comparison_table::print,
        ..Module::new(module_path!(), tests)
    }
}

fn rows_by_subject() -> Vec<(&'static str, Vec<Row>)> {
    vec![
        ("callbacks", callbacks::rows()),
        ("daemon_claims", daemon_claims::rows()),
        ("daemons", daemons::rows()),
        ("data", data::rows()),
        ("descriptors", descriptors::rows()),
        ("exits", exits::rows()),
        ("heartbeats", heartbeats::rows()),
        ("listeners", listeners::rows()),
        ("orphans", orphans::rows()),
        ("real_time", real_time::rows()),
        ("reentrancy", reentrancy::rows()),
        ("register", register::rows()),
        ("restarts", restarts::rows()),
        ("signal_forwarding", signal_forwarding::rows()),
        ("signal_state", signal_state::rows()),
        ("stalls", stalls::rows()),
        ("warnings", warnings::rows()),
        ("without_pidfd", without_pidfd::rows()),
    ]
}

/// Runs a row, records it in the table at `index`, and checks the results.
fn check(index: usize, row: &Row) {
    let outcomes = row.run();

    comparison_table::record(index, row, &outcomes);
    row.assert_outcomes(&outcomes);
}
