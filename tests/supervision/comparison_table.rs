//! The table that `make faults` prints, which compares both libraries row by row.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::common::rows::{Outcomes, Row, compares_all};
use crate::common::{Outcome, lock};

/// The rows that have run so far. They finish in any order, so the key is their position.
static TABLE: Mutex<BTreeMap<usize, Entry>> = Mutex::new(BTreeMap::new());

struct Entry {
    name: String,
    corosync: Cell,
    libsam_rs: Cell,
}

/// The result of a row with one library, measured against what libsam-rs promises.
struct Cell {
    failed: bool,
    text: String,
}

impl Cell {
    fn new(row: &Row, outcome: Option<&Outcome>) -> Cell {
        let Some(outcome) = outcome else {
            return Cell {
                failed: false,
                text: "not run".to_owned(),
            };
        };

        let failed = !row.is_correct(outcome);
        let verdict = if failed { "fails" } else { "holds" };
        let text = format!("{verdict}: {}", row.summarize(outcome));
        Cell { failed, text }
    }
}

/// Adds the results of a row to the table.
pub fn record(index: usize, row: &Row, outcomes: &Outcomes) {
    let entry = Entry {
        name: row.name.clone(),
        corosync: Cell::new(row, outcomes.corosync.as_ref()),
        libsam_rs: Cell::new(row, Some(&outcomes.libsam_rs)),
    };
    lock(&TABLE).insert(index, entry);
}

/// Prints the table and the number of failures of each library, if both ran in every row.
pub fn print() {
    if !compares_all() {
        return;
    }
    let table = lock(&TABLE);

    let mut name_width = 0;
    let mut cell_width = 0;
    for entry in table.values() {
        name_width = name_width.max(entry.name.len());
        cell_width = cell_width.max(entry.corosync.text.len());
    }

    println!(
        "{:name_width$}  {:cell_width$}  ours",
        "scenario", "libsam4"
    );
    for entry in table.values() {
        println!(
            "{:name_width$}  {:cell_width$}  {}",
            entry.name, entry.corosync.text, entry.libsam_rs.text
        );
    }

    println!(
        "\n{} scenarios; libsam4 fails {}, ours fails {}",
        table.len(),
        table.values().filter(|row| row.corosync.failed).count(),
        table.values().filter(|row| row.libsam_rs.failed).count()
    );
}
