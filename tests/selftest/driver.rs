//! The code that runs programs (`common/running.rs`). It must kill every process that a program
//! has started, and shield programs from the state of the user's shell.

use std::{process::Stdio, time::Duration};

use nix::sys::signal::{SigHandler, Signal, signal};

use crate::common::{Outcome, Process, Running, Status, TEST_TIMEOUT, tools::command};

/// Starts a shell script with one pipe for standard output and standard error.
fn start(script: &str) -> Running {
    let mut shell = command("sh");
    shell.args(["-c", script]).stdin(Stdio::piped());
    Running::start_with_one_pipe(shell)
}

/// A script that starts a process outside the process group and without the pipe, and prints its
/// pid. It waits until sleep(1) is running, because a process has no environment, and therefore no
/// marker, during execve(2).
const START_DETACHED: &str = "setsid sleep 600 >/dev/null 2>&1 &
    until grep -qs '(sleep) S' /proc/$!/stat; do sleep 0.01; done; echo $!";

fn detached_process_is_reported_and_killed() {
    let outcome = start(&format!("{START_DETACHED}; exit 3")).finish(TEST_TIMEOUT);

    let pid = outcome.stdout_lines()[0];
    let description = format!("{pid} (sleep) S");
    assert_eq!(outcome.status, Status::Exit(3), "{outcome}");
    assert_eq!(outcome.left_behind, [description], "{outcome}");
    assert!(!Process::of(pid).is_alive(), "{outcome}");
}

/// The PATH of an ordinary user lacks /usr/sbin.
fn programs_for_administrators_are_found() {
    let outcome = start("command -v chroot").finish(TEST_TIMEOUT);

    assert_eq!(outcome.status, Status::Exit(0), "{outcome}");
}

fn dropped_program_is_killed_with_its_descendants() {
    let mut program = start(&format!("{START_DETACHED}; sleep 600 & echo $!; wait"));
    let detached = program.next_line().unwrap();
    let group_member = program.next_line().unwrap();

    drop(program);

    assert!(!Process::of(&detached).is_alive(), "{detached}");
    assert!(!Process::of(&group_member).is_alive(), "{group_member}");
}

fn program_that_only_sleeps_is_stuck_and_one_that_runs_is_not() {
    let outcome = start("echo asleep; exec sleep 600").finish_when_stuck();
    assert!(outcome.is(Status::TimedOut, &["asleep"]), "{outcome}");
    // The wait was cut short, well before TEST_TIMEOUT.
    assert!(outcome.lifetime < Duration::from_secs(50), "{outcome}");

    // This script outlasts the 4 s after which a program counts as stuck, but it keeps waking up.
    let outcome = start("for i in $(seq 30); do sleep 0.2; done; echo done").finish_when_stuck();
    assert!(outcome.is(Status::Exit(0), &["done"]), "{outcome}");
}

fn lines_to_and_from_program_keep_their_order() {
    let script = "while read -r line; do echo out $line; echo error $line >&2; done; exit 7";
    let mut program = start(script);

    for word in ["one", "two"] {
        program.send_line(word);
        assert_eq!(program.next_line(), Some(format!("out {word}")));
        assert_eq!(program.next_line(), Some(format!("error {word}")));
    }

    assert_eq!(program.unread(), Vec::<String>::new());
}

/// Returns a signal set from the output of `cat /proc/self/status`, without the signals 32 and 33,
/// which the C library reserves (see signal(7)).
fn signal_set(outcome: &Outcome, field: &str) -> u64 {
    // Signal N is bit N - 1.
    const RESERVED: u64 = (1 << 31) | (1 << 32);

    let label = format!("{field}:\t");
    let lines = outcome.stdout_lines();
    let hex = lines.iter().find_map(|line| line.strip_prefix(&label));
    u64::from_str_radix(hex.unwrap(), 16).unwrap() & !RESERVED
}

fn signals_ignored_by_caller_are_reset_in_program() {
    let signals = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGUSR1];
    for ignored in signals {
        // SAFETY: ignoring a signal runs no code.
        unsafe { signal(ignored, SigHandler::SigIgn) }.unwrap();
    }

    let outcome = start("exec cat /proc/self/status").finish(TEST_TIMEOUT);

    for ignored in signals {
        // SAFETY: the default disposition runs no code.
        unsafe { signal(ignored, SigHandler::SigDfl) }.unwrap();
    }
    assert_eq!(signal_set(&outcome, "SigBlk"), 0, "{outcome}");
    assert_eq!(signal_set(&outcome, "SigIgn"), 0, "{outcome}");
}

crate::common::runner::tests![
    detached_process_is_reported_and_killed,
    programs_for_administrators_are_found,
    dropped_program_is_killed_with_its_descendants,
    program_that_only_sleeps_is_stuck_and_one_that_runs_is_not,
    lines_to_and_from_program_keep_their_order,
    signals_ignored_by_caller_are_reset_in_program,
];
