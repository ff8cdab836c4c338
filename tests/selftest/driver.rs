//! The test driver (`tests/common`): it ends every process that a program has started, and it protects programs from
//! the settings of the caller of the tests.

use std::{process::Stdio, time::Duration};

use nix::sys::signal::{SigHandler, Signal, signal};

use crate::common::{Process, Running, Status, TEST_TIMEOUT, tools::command};

/// Starts a shell script with one pipe for standard output and standard error.
fn start(script: &str) -> Running {
    let mut shell = command("sh");
    shell.args(["-c", script]).stdin(Stdio::piped());
    Running::start_with_one_pipe(shell)
}

/// Starts a process that leaves the group and the pipe, and prints its pid. The shell waits until sleep(1) has begun,
/// because a process has no environment, and so no mark, during exec.
const LEAVES: &str = "setsid sleep 600 >/dev/null 2>&1 &
    until grep -qs '(sleep) S' /proc/$!/stat; do sleep 0.01; done; echo $!";

fn process_that_left_group_and_pipe_is_reported_and_ended() {
    let outcome = start(&format!("{LEAVES}; exit 3")).finish(TEST_TIMEOUT);
    let pid = outcome.stdout_lines()[0];
    assert_eq!(outcome.ended, Status::Exit(3), "{outcome}");
    assert_eq!(
        outcome.left_behind,
        [format!("{pid} (sleep) S")],
        "{outcome}"
    );
    assert!(!Process::of(pid).is_alive(), "{outcome}");
}

fn dropped_program_is_ended_with_its_descendants() {
    let mut program = start(&format!("{LEAVES}; sleep 600 & echo $!; wait"));
    let pids = [program.next_line().unwrap(), program.next_line().unwrap()];
    drop(program);
    assert!(
        !pids.iter().any(|pid| Process::of(pid).is_alive()),
        "{pids:?}"
    );
}

fn program_that_only_sleeps_is_stuck_and_one_that_runs_is_not() {
    let outcome = start("echo asleep; exec sleep 600").finish_when_stuck();
    assert!(
        outcome.is(Status::TimedOut, &["asleep"]) && outcome.lived < Duration::from_secs(50),
        "{outcome}"
    );
    let outcome = start("for i in $(seq 30); do sleep 0.2; done; echo done").finish_when_stuck();
    assert!(outcome.is(Status::Exit(0), &["done"]), "{outcome}");
}

fn lines_to_and_from_program_keep_their_order() {
    let mut program =
        start("while read -r line; do echo out $line; echo error $line >&2; done; exit 7");
    for word in ["one", "two"] {
        program.send_line(word);
        assert_eq!(program.next_line(), Some(format!("out {word}")));
        assert_eq!(program.next_line(), Some(format!("error {word}")));
    }
    assert_eq!(program.unread(), [""; 0]);
}

fn signals_ignored_by_caller_are_reset_in_program() {
    let handle = |how: SigHandler| {
        for number in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGUSR1] {
            // SAFETY: neither ignoring a signal nor its default disposition runs code.
            unsafe { signal(number, how) }.unwrap();
        }
    };
    handle(SigHandler::SigIgn);
    let outcome = start("exec cat /proc/self/status").finish(TEST_TIMEOUT);
    handle(SigHandler::SigDfl);
    // Signals 32 and 33 are reserved for the C library (signal(7)).
    let reserved = 3_u64 << 31;
    for name in ["SigBlk:\t", "SigIgn:\t"] {
        let set = outcome
            .stdout_lines()
            .into_iter()
            .find_map(|line| line.strip_prefix(name))
            .unwrap();
        assert_eq!(
            u64::from_str_radix(set, 16).unwrap() & !reserved,
            0,
            "{outcome}"
        );
    }
}

crate::common::runner::tests![
    process_that_left_group_and_pipe_is_reported_and_ended,
    dropped_program_is_ended_with_its_descendants,
    program_that_only_sleeps_is_stuck_and_one_that_runs_is_not,
    lines_to_and_from_program_keep_their_order,
    signals_ignored_by_caller_are_reset_in_program,
];
