//! The code that every call returns in every state, with and without an interval, under both policies, with corosync's
//! libsam and with this library.

use std::{collections::BTreeSet, iter::zip};

use crate::common::runner::{Module, Test};
use crate::common::{Library, Program, Status::Exit, TEST_TIMEOUT, has_corosync_libsam};

/// The statements of `c-tests/steps` that lead to each state: not initialized, initialized, registered, started, stopped,
/// finalized.
const STATES: [&str; 6] = [
    "",
    "INITIALIZE",
    "REGISTER",
    "REGISTER; start",
    "REGISTER; start; stop",
    "REGISTER; start; finalize",
];

/// A call and the codes that it returns in each of the `STATES`. `7|9` accepts both.
#[derive(Clone, Copy)]
struct Row {
    call: &'static str,
    codes: &'static str,
    /// The codes of corosync's libsam where they differ, or nothing if they depend on chance.
    original: &'static str,
}

/// Makes a row of codes that both libraries return.
const fn row(call: &'static str, codes: &'static str) -> Row {
    Row {
        call,
        codes,
        original: codes,
    }
}

/// Makes a row for a signal that does not exist, which corosync's libsam accepts.
const fn no_signal(call: &'static str) -> Row {
    Row {
        call,
        codes: "9 7 7 7 7 9",
        original: "9 1 1 1 1 9",
    }
}

/// Makes a row that is not run with corosync's libsam. The size is larger than the buffer, so the result would depend
/// on the memory behind the buffer and on how much memory a process may map.
const fn ours_alone(call: &'static str, codes: &'static str) -> Row {
    Row {
        call,
        codes,
        original: "",
    }
}

const ANY_INTERVAL: &[Row] = &[
    row("initialize 1000 quit", "1 9 9 9 9 9"),
    row("initialize 0", "1 9 9 9 9 9"),
    row("initialize -1", "1 9 9 9 9 9"),
    row("initialize -2147483648", "1 9 9 9 9 9"),
    row("initialize 2147483647 quit", "1 9 9 9 9 9"),
    row("initialize 1000 0", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 3", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 4", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 5", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 8", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 16", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 0x0b", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 0x13", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 0x21", "7 7|9 7|9 7|9 7|9 7|9"),
    row("initialize 1000 -1", "7 7|9 7|9 7|9 7|9 7|9"),
    row("register quietly", "9 1 9 9 9 9"),
    row("register null", "9 1 9 9 9 9"),
    row("start", "9 9 1 9 1 9"),
    row("stop", "9 9 9 1 9 9"),
    row("heartbeat", "9 9 9 1 9 9"),
    row("callback none", "9 9 7 9 7 9"),
    row("try callback none; try callback none", "9 9 7 9 7 9"),
    row("mark_failed", "9 9 7 7 7 9"),
    row("finalize", "9 1 1 1 1 9"),
    row("getsize", "9 1 1 1 1 9"),
    row("getsize null", "7 7 7 7 7 7"),
    row("restore 64", "9 1 1 1 1 9"),
    row("restore 4", "9 1 1 1 1 9"),
    row("restore 3", "9 7 7 7 7 9"),
    row("restore 0", "9 7 7 7 7 9"),
    row("restore null 64", "7 7 7 7 7 7"),
    row("try store; try restore 0", "9 1 1 1 1 9"),
    row("store_size 64", "9 1 1 1 1 9"),
    row("store_size 0", "9 1 1 1 1 9"),
    row("store_size null 0", "9 1 1 1 1 9"),
    row("store_size null 5", "9 1 1 1 1 9"),
    // A process of 32 bits might find room for 2 GiB.
    ours_alone(
        "limit self AS 0x40000000; try store_size SSIZE_MAX 1",
        "9 8 8 8 8 9",
    ),
    ours_alone("store_size SSIZE_MAX", "9|26 26 26 26 26 9|26"),
    ours_alone("store_size SIZE_MAX", "9|26 26 26 26 26 9|26"),
    row("warn_signal USR1", "9 1 1 1 1 9"),
    row("warn_signal 64", "9 1 1 1 1 9"),
    row("warn_signal 0", "9 1 1 1 1 9"),
    no_signal("warn_signal -1"),
    no_signal("warn_signal -2147483648"),
    no_signal("warn_signal 65"),
    no_signal("warn_signal 2147483647"),
];

const WITH_INTERVAL: &[Row] = &[
    row("callback", "9 9 1 9 1 9"),
    row("after a callback: callback", "9 9 1 9 1 9"),
    row("after a callback: callback none", "9 9 1 9 1 9"),
    row(
        "after a callback: try callback none; try callback none",
        "9 9 1 9 1 9",
    ),
    row("after a callback: heartbeat", "9 9 9 1 9 9"),
];

const WITHOUT_INTERVAL: &[Row] = &[row("callback", "9 9 7 9 7 9")];

/// Returns the codes that the tables have for a command.
pub fn returned_by(command: &str) -> BTreeSet<i32> {
    let tables = [ANY_INTERVAL, WITH_INTERVAL, WITHOUT_INTERVAL].concat();
    let is_of = |row: &&Row| {
        row.call
            .rsplit(": ")
            .next()
            .unwrap()
            .rsplit("try ")
            .next()
            .unwrap()
            .starts_with(command)
    };
    let codes = tables
        .iter()
        .filter(is_of)
        .flat_map(|row| row.codes.split([' ', '|']));
    codes.map(|code| code.parse().expect("a code")).collect()
}

/// Makes a call in every state, each time in a process of its own. Returns the codes.
fn codes(row: &Row, library: Library, initialize: &str) -> Vec<String> {
    let (callback, call) = match row.call.strip_prefix("after a callback: ") {
        Some(call) => ("; callback", call),
        None => ("", row.call),
    };
    // A row with several statements says itself which of them print their codes.
    let call = if call.contains(';') {
        call.to_owned()
    } else {
        format!("try {call}")
    };
    let initialize = format!("{initialize}; store keep");
    let register = format!("{initialize}; register quietly{callback}");
    let in_state = |state: &str| {
        let state = state
            .replace("INITIALIZE", &initialize)
            .replace("REGISTER", &register);
        format!("fork {{ {state}; {call}; any finalize }}; wait; say next")
    };
    let outcome = Program::steps(&[&STATES.map(in_state).join("; ")])
        .start_with(library)
        .finish(TEST_TIMEOUT);
    assert!(
        outcome.ended == Exit(0) && outcome.left_behind.is_empty(),
        "{outcome}"
    );
    let says = outcome.stdout_lines();
    assert!(
        library == Library::Corosync || !outcome.text().contains("the child ended"),
        "{outcome}"
    );
    let of_state = |lines: &[&str]| {
        lines
            .iter()
            .rev()
            .find_map(|line| Some(line.split_once(": ")?.1.to_owned()))
    };
    says.split(|line| *line == "next")
        .take(STATES.len())
        .map(|lines| of_state(lines).unwrap_or_default())
        .collect()
}

/// Compares the codes of both libraries with the tables.
fn check(initialize: &str) {
    let more = if initialize.starts_with("initialize 0") {
        WITHOUT_INTERVAL
    } else {
        WITH_INTERVAL
    };
    let mut wrong = Vec::new();
    for row in ANY_INTERVAL.iter().chain(more) {
        let theirs = (has_corosync_libsam() && !row.original.is_empty())
            .then_some((Library::Corosync, row.original));
        for (library, expected) in theirs.into_iter().chain([(Library::LibsamRs, row.codes)]) {
            let seen = codes(row, library, initialize);
            let is_expected =
                |(expected, seen): (&str, &String)| expected.split('|').any(|code| code == seen);
            if !zip(expected.split(' '), &seen).all(is_expected) {
                wrong.push(format!(
                    "{library:?} {}: {}, expected {expected}",
                    row.call,
                    seen.join(" ")
                ));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{initialize}, states {STATES:?}:\n{}",
        wrong.join("\n")
    );
}

pub fn tests() -> Module {
    // A negative interval sets no deadline. A callback is accepted, but never called.
    let tests = ["10000 quit", "0 quit", "-1 quit", "10000", "0"].map(|arguments| -> Test {
        let initialize = format!("initialize {arguments}");
        (
            format!("calls_return_listed_codes after {initialize}"),
            Box::new(move || check(&initialize)),
        )
    });
    Module::new(module_path!(), tests.into())
}
