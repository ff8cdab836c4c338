//! What happens to a supervised program, with libsam-rs and with corosync's libsam.
//!
//! Each subject has a file of rows (see `common/rows.rs`). A row fails if either library does
//! something other than the row says. `make faults` prints all rows as a table. Differences in
//! return codes alone are in `abi/codes.rs`.

mod callbacks;
mod daemons;
mod data;
mod descriptors;
mod exits;
mod heartbeats;
mod listeners;
mod log;
mod orphans;
mod real_time;
mod reentrancy;
mod register;
mod restarts;
mod signals;
mod stalls;
mod warnings;

use std::{collections::BTreeMap, env, sync::Mutex, thread};

use crate::common::rows::{Row, compares_all};
use crate::common::runner::{Module, Test};

/// The printed table, by the place of each row: its name, and a cell for each library.
static TABLE: Mutex<BTreeMap<usize, [String; 3]>> = Mutex::new(BTreeMap::new());

pub fn tests() -> Module {
    let subjects = [
        ("callbacks", callbacks::rows()),
        ("daemons", daemons::rows()),
        ("data", data::rows()),
        ("descriptors", descriptors::rows()),
        ("exits", exits::rows()),
        ("heartbeats", heartbeats::rows()),
        ("listeners", listeners::rows()),
        ("log", log::rows()),
        ("orphans", orphans::rows()),
        ("real_time", real_time::rows()),
        ("reentrancy", reentrancy::rows()),
        ("register", register::rows()),
        ("restarts", restarts::rows()),
        ("signals", signals::rows()),
        ("stalls", stalls::rows()),
        ("warnings", warnings::rows()),
    ];
    // An emulated machine runs only the rows on which both libraries agree.
    let only_shared = env::var_os("SAM_ROWS").is_some_and(|rows| rows == "shared");

    let mut tests: Vec<Test> = Vec::new();
    for (subject, rows) in subjects {
        for row in rows {
            if only_shared && !row.is_shared() {
                continue;
            }
            let place = tests.len();
            let name = format!("{subject}::{}", row.name);
            tests.push((name, Box::new(move || check(place, &row))));
        }
    }

    // More threads than CPUs, because the programs sleep most of the time.
    let threads = thread::available_parallelism().map_or(2, |cpus| cpus.get()) + 10;
    Module {
        threads: Some(threads),
        at_end: print,
        ..Module::new(module_path!(), tests)
    }
}

/// Runs a row and adds it to the table.
fn check(place: usize, row: &Row) {
    let outcomes = row.run();
    let verdict = |outcome| if row.holds(outcome) { "holds" } else { "fails" };
    let cell = |outcome| format!("{}: {}", verdict(outcome), row.describe(outcome));
    let theirs = outcomes.0.as_ref().map_or("not run".to_owned(), cell);
    TABLE
        .lock()
        .unwrap()
        .insert(place, [row.name.clone(), theirs, cell(&outcomes.1)]);
    row.judge(&outcomes);
}

/// If both libraries ran in every row, prints the table, then in how many rows each does not do what this library promises.
fn print() {
    if !compares_all() {
        return;
    }
    let table = TABLE.lock().unwrap();
    let column = |index: usize| table.values().map(move |line| &line[index]);
    let [names, cells] =
        [0, 1].map(|index| column(index).map(String::len).max().unwrap_or_default());
    println!("{:names$}  {:cells$}  ours", "scenario", "libsam4");
    for [name, theirs, ours] in table.values() {
        println!("{name:names$}  {theirs:cells$}  {ours}");
    }
    let [theirs, ours] = [1, 2].map(|index| {
        column(index)
            .filter(|cell| cell.starts_with("fails"))
            .count()
    });
    println!(
        "\n{} scenarios; libsam4 fails {theirs}, ours fails {ours}",
        table.len()
    );
}
