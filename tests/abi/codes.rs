//! The code that each call returns in each state, with libsam-rs and with corosync's libsam.
//!
//! The tables are checked with and without an interval, and under both policies.

use std::collections::BTreeSet;
use std::iter::zip;

use crate::common::constants::{
    CS_ERR_BAD_HANDLE, CS_ERR_INVALID_PARAM, CS_ERR_NO_MEMORY, CS_ERR_TOO_BIG, CS_OK,
};
use crate::common::rows::finish_with_corosync;
use crate::common::runner::{Module, Test};
use crate::common::{Library, Program, Status::Exit, TEST_TIMEOUT, has_corosync_libsam};

/// The states of a session, in the order of the columns of the tables.
const STATES: [&str; 6] = [
    "new",
    "initialized",
    "registered",
    "started",
    "stopped",
    "finalized",
];

/// A cell of the tables: the codes that are acceptable.
type Cell = &'static [i32];
/// One cell for each of the [`STATES`].
type Cells = [Cell; STATES.len()];

const OK: Cell = &[CS_OK];
const BAD: Cell = &[CS_ERR_BAD_HANDLE];
const INVAL: Cell = &[CS_ERR_INVALID_PARAM];
const NOMEM: Cell = &[CS_ERR_NO_MEMORY];
const BIG: Cell = &[CS_ERR_TOO_BIG];
// If both the state and an argument are wrong, either error is acceptable.
const INVAL_OR_BAD: Cell = &[CS_ERR_INVALID_PARAM, CS_ERR_BAD_HANDLE];
const BAD_OR_BIG: Cell = &[CS_ERR_BAD_HANDLE, CS_ERR_TOO_BIG];

/// A call, and the codes that it returns.
#[derive(Clone, Copy)]
struct Row {
    /// A call in the language of `c-tests/steps`. If there are several statements, the code that
    /// counts is that of the last `try`.
    call: &'static str,
    /// Whether a callback is registered right after `sam_register`.
    has_callback: bool,
    libsam_rs: Cells,
    /// `None` if the row is not run with corosync's libsam.
    corosync: Option<Cells>,
}

/// Returns a row in which both libraries return the same codes.
const fn row(call: &'static str, cells: Cells) -> Row {
    Row {
        call,
        has_callback: false,
        libsam_rs: cells,
        corosync: Some(cells),
    }
}

/// Like [`row`], for a session that already has a callback.
const fn with_callback(call: &'static str, cells: Cells) -> Row {
    Row {
        has_callback: true,
        ..row(call, cells)
    }
}

/// Returns a row for `sam_initialize` with a policy that does not exist. In every state but the
/// first, `new`, the call is also made at the wrong time, so either error is acceptable.
const fn invalid_policy(call: &'static str) -> Row {
    let mut cells = [INVAL_OR_BAD; STATES.len()];
    cells[0] = INVAL;
    row(call, cells)
}

/// Returns a row for a signal that does not exist. Corosync's libsam accepts it.
const fn invalid_signal(call: &'static str) -> Row {
    Row {
        corosync: Some([BAD, OK, OK, OK, OK, BAD]),
        ..row(call, [BAD, INVAL, INVAL, INVAL, INVAL, BAD])
    }
}

/// Returns a row for a size that is larger than the buffer.
///
/// It is not run with corosync's libsam, whose result would depend on the memory after the buffer
/// and on how much memory a process may map.
const fn oversized(call: &'static str, cells: Cells) -> Row {
    Row {
        corosync: None,
        ..row(call, cells)
    }
}

/// The rows that do not depend on the interval. Four bytes of data are stored beforehand.
#[rustfmt::skip]
const ANY_INTERVAL: &[Row] = &[
    //                                           new    init   reg    start  stop   final
    row("initialize 1000 quit",                 [OK,    BAD,   BAD,   BAD,   BAD,   BAD]),
    row("initialize 0",                         [OK,    BAD,   BAD,   BAD,   BAD,   BAD]),
    row("initialize -1",                        [OK,    BAD,   BAD,   BAD,   BAD,   BAD]),
    row("initialize -2147483648",               [OK,    BAD,   BAD,   BAD,   BAD,   BAD]),
    row("initialize 2147483647 quit",           [OK,    BAD,   BAD,   BAD,   BAD,   BAD]),
    invalid_policy("initialize 1000 0"),
    invalid_policy("initialize 1000 3"),
    invalid_policy("initialize 1000 4"),
    invalid_policy("initialize 1000 5"),
    invalid_policy("initialize 1000 8"),
    invalid_policy("initialize 1000 16"),
    invalid_policy("initialize 1000 0x0b"),
    invalid_policy("initialize 1000 0x13"),
    invalid_policy("initialize 1000 0x21"),
    invalid_policy("initialize 1000 -1"),

    //                                           new    init   reg    start  stop   final
    row("register quietly",                     [BAD,   OK,    BAD,   BAD,   BAD,   BAD]),
    row("register null",                        [BAD,   OK,    BAD,   BAD,   BAD,   BAD]),
    row("start",                                [BAD,   BAD,   OK,    BAD,   OK,    BAD]),
    row("stop",                                 [BAD,   BAD,   BAD,   OK,    BAD,   BAD]),
    row("heartbeat",                            [BAD,   BAD,   BAD,   OK,    BAD,   BAD]),
    row("callback none",                        [BAD,   BAD,   INVAL, BAD,   INVAL, BAD]),
    row("try callback none; try callback none", [BAD,   BAD,   INVAL, BAD,   INVAL, BAD]),
    row("mark_failed",                          [BAD,   BAD,   INVAL, INVAL, INVAL, BAD]),
    row("finalize",                             [BAD,   OK,    OK,    OK,    OK,    BAD]),

    //                                           new    init   reg    start  stop   final
    row("getsize",                              [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("getsize null",                         [INVAL, INVAL, INVAL, INVAL, INVAL, INVAL]),
    row("restore 64",                           [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("restore 4",                            [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("restore 3",                            [BAD,   INVAL, INVAL, INVAL, INVAL, BAD]),
    row("restore 0",                            [BAD,   INVAL, INVAL, INVAL, INVAL, BAD]),
    row("restore null 64",                      [INVAL, INVAL, INVAL, INVAL, INVAL, INVAL]),
    row("try store; try restore 0",             [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("store_size 64",                        [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("store_size 0",                         [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("store_size null 0",                    [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("store_size null 5",                    [BAD,   OK,    OK,    OK,    OK,    BAD]),
    // Without the limit of 1 GiB, a 32-bit process might find room for SSIZE_MAX - 1 bytes.
    oversized("limit self AS 0x40000000; try store_size SSIZE_MAX 1",
                                                [BAD,   NOMEM, NOMEM, NOMEM, NOMEM, BAD]),
    oversized("store_size SSIZE_MAX",      [BAD_OR_BIG, BIG,   BIG,   BIG,   BIG,   BAD_OR_BIG]),
    oversized("store_size SIZE_MAX",       [BAD_OR_BIG, BIG,   BIG,   BIG,   BIG,   BAD_OR_BIG]),

    //                                           new    init   reg    start  stop   final
    row("warn_signal USR1",                     [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("warn_signal 64",                       [BAD,   OK,    OK,    OK,    OK,    BAD]),
    row("warn_signal 0",                        [BAD,   OK,    OK,    OK,    OK,    BAD]),
    invalid_signal("warn_signal -1"),
    invalid_signal("warn_signal -2147483648"),
    invalid_signal("warn_signal 65"),
    invalid_signal("warn_signal 2147483647"),
];

/// The rows for an interval other than 0.
#[rustfmt::skip]
const WITH_INTERVAL: &[Row] = &[
    //                                                     new  init reg  start stop final
    row("callback",                                       [BAD, BAD, OK,  BAD,  OK,  BAD]),
    with_callback("callback",                             [BAD, BAD, OK,  BAD,  OK,  BAD]),
    with_callback("callback none",                        [BAD, BAD, OK,  BAD,  OK,  BAD]),
    with_callback("try callback none; try callback none", [BAD, BAD, OK,  BAD,  OK,  BAD]),
    with_callback("heartbeat",                            [BAD, BAD, BAD, OK,   BAD, BAD]),
];

/// The rows for an interval of 0.
const WITHOUT_INTERVAL: &[Row] = &[row("callback", [BAD, BAD, INVAL, BAD, INVAL, BAD])];

impl Row {
    /// Returns the call whose code the row lists.
    fn last_call(&self) -> &str {
        let split = self.call.rsplit_once("try ");
        split.map_or(self.call, |(_, call)| call)
    }

    /// Returns the statements that make the call and print its code.
    fn statements(&self) -> String {
        if self.call.contains(';') {
            self.call.to_owned()
        } else {
            format!("try {}", self.call)
        }
    }

    /// Returns a script that makes the call in each state, each time in a new process. The output
    /// for each state is followed by the line `next`.
    fn script(&self, initialize: &str) -> String {
        let initialized = format!("{initialize}; store keep");
        let mut registered = format!("{initialized}; register quietly");
        if self.has_callback {
            registered += "; callback";
        }
        let started = format!("{registered}; start");
        let stopped = format!("{started}; stop");
        let finalized = format!("{started}; finalize");

        // These are in the order of `STATES`. The state `new` needs no setup.
        let setups = [
            "",
            &initialized,
            &registered,
            &started,
            &stopped,
            &finalized,
        ];

        let call = self.statements();
        setups
            .map(|setup| format!("fork {{ {setup}; {call}; any finalize }}; wait; say next"))
            .join("; ")
    }
}

/// Returns all codes that the tables list for a command of `c-tests/steps`.
pub fn returned_by(command: &str) -> BTreeSet<i32> {
    let mut codes = BTreeSet::new();
    for row in [ANY_INTERVAL, WITH_INTERVAL, WITHOUT_INTERVAL].concat() {
        if row.last_call().starts_with(command) {
            codes.extend(row.libsam_rs.concat());
        }
    }
    codes
}

/// Runs a script of [`Row::script`], and returns the code that was printed in each state.
fn observed_codes(script: &str, library: Library) -> Vec<Option<i32>> {
    let program = Program::steps(&[script]);
    let outcome = match library {
        Library::Corosync => finish_with_corosync("abi::codes", &program),
        _ => program.start_with(library).finish(TEST_TIMEOUT),
    };

    assert_eq!(outcome.status, Exit(0), "{outcome}");
    assert!(outcome.left_behind.is_empty(), "{outcome}");
    if library != Library::Corosync {
        // `wait` prints this if a child has failed.
        assert!(!outcome.text().contains("the child ended"), "{outcome}");
    }

    let lines = outcome.stdout_lines();
    let lines_by_state = lines.split(|line| *line == "next");
    lines_by_state.take(STATES.len()).map(last_code).collect()
}

/// Returns the code in the last line of the form `FUNCTION: CODE`.
fn last_code(lines: &[&str]) -> Option<i32> {
    let (_function, code) = lines.iter().rev().find_map(|line| line.split_once(": "))?;
    code.parse().ok()
}

/// Runs a row with one library, and describes each code that differs from `expected`.
fn mismatches(row: &Row, initialize: &str, library: Library, expected: Cells) -> Vec<String> {
    let observed = observed_codes(&row.script(initialize), library);
    let callback = if row.has_callback {
        " with a callback"
    } else {
        ""
    };

    let mut mismatches = Vec::new();
    for (state, (acceptable, code)) in zip(STATES, zip(expected, observed)) {
        if !code.is_some_and(|code| acceptable.contains(&code)) {
            mismatches.push(format!(
                "{library:?}, {state}{callback}: `{}` returned {code:?}, expected {acceptable:?}",
                row.call
            ));
        }
    }
    mismatches
}

/// Compares both libraries with the tables, in sessions that begin with `initialize`.
fn calls_return_listed_codes(initialize: &str, interval_rows: &[Row]) {
    let mut errors = Vec::new();
    for row in ANY_INTERVAL.iter().chain(interval_rows) {
        if let Some(expected) = row.corosync {
            if has_corosync_libsam() {
                errors.extend(mismatches(row, initialize, Library::Corosync, expected));
            }
        }
        errors.extend(mismatches(
            row,
            initialize,
            Library::LibsamRs,
            row.libsam_rs,
        ));
    }

    assert!(errors.is_empty(), "{initialize}:\n{}", errors.join("\n"));
}

pub fn tests() -> Module {
    let sessions = [
        ("initialize 10000 quit", WITH_INTERVAL),
        ("initialize 0 quit", WITHOUT_INTERVAL),
        // A negative interval sets no deadline. A callback is accepted, but never called.
        ("initialize -1 quit", WITH_INTERVAL),
        ("initialize 10000", WITH_INTERVAL),
        ("initialize 0", WITHOUT_INTERVAL),
    ];

    let mut tests: Vec<Test> = Vec::new();
    for (initialize, interval_rows) in sessions {
        let name = format!("calls_return_listed_codes after {initialize}");
        let body = Box::new(move || calls_return_listed_codes(initialize, interval_rows));
        tests.push((name, body));
    }
    Module::new(module_path!(), tests)
}
