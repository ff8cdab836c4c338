//! Records system calls with strace(1), and parses its output.

use super::read_all_files;
use crate::common::tools::Scratch;

/// The system calls of one thread, in order, each as strace prints it.
pub type Trace = Vec<String>;

/// Calls `run` with options for strace, which `run` must start. Returns the trace of each thread.
pub fn record(name: &str, run: impl FnOnce(&[&str])) -> Vec<Trace> {
    let directory = Scratch::new(name);
    let file_prefix = directory.path("calls");
    run(&["-ff", "-qq", "-o", file_prefix.to_str().expect("UTF-8")]);

    let files = read_all_files(&directory);
    files.iter().map(|text| parse_trace(text)).collect()
}

/// Returns the system calls in an output file, without the lines about signals and exits.
fn parse_trace(text: &str) -> Trace {
    text.lines()
        .filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()))
        .map(str::to_owned)
        .collect()
}

/// Returns the index of the first call that starts with `prefix`.
pub fn position(calls: &[String], prefix: &str) -> Option<usize> {
    calls.iter().position(|call| call.starts_with(prefix))
}

/// Returns `true` if the call has one of these names.
pub fn is_one_of(call: &str, names: &[&str]) -> bool {
    call.split_once('(')
        .is_some_and(|(name, _arguments)| names.contains(&name))
}

/// Returns how often a system call was made, according to the table that `strace -c` prints.
pub fn count_in_summary(summary: &str, name: &str) -> usize {
    let row = summary.lines().find(|row| row.ends_with(name)).expect(name);

    // The columns are "% time", "seconds", "usecs/call", "calls", "errors" and "syscall".
    let calls = row.split_whitespace().nth(3).expect(row);
    calls.parse().expect(row)
}
