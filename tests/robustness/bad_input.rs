//! Conditions that a correct program never causes. Garbage on the control page must neither stop
//! the supervisor nor keep it busy, and running out of memory must not kill the program.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use super::parallel::map_in_parallel;
use crate::common::Status::{Exit, KilledBy};
use crate::common::{Outcome, Program, constants::CS_OK};

/// Runs a program whose first instance overwrites all memory that it shares with the supervisor
/// with `pattern`, executes `calls`, and is then silent for six intervals.
///
/// Fails if the supervisor is busy meanwhile, or if the program exits in an unexpected way.
fn run_with_garbage(pattern: &str, calls: &str) -> Outcome {
    let first_instance = format!(
        "start; scribble {pattern}; {calls}; mark; sleep 9000; idle; say still here; raise KILL"
    );
    let program = Program::steps(&[
        "initialize 1500; store x; register",
        &first_instance,
        "any getsize; any restore 8; store new; restore 8",
    ]);

    let outcome = program.run();

    let lines = outcome.stdout_lines();
    assert!(outcome.left_behind.is_empty(), "{outcome}");
    assert!(!lines.contains(&"the supervisor is busy"), "{outcome}");
    if lines.contains(&"instance 2") {
        // The data store works again.
        assert_eq!(outcome.status, Exit(0), "{outcome}");
        assert_eq!(lines.last(), Some(&"new-----"), "{outcome}");
    } else {
        // The garbage told the supervisor not to restart the program.
        let killed = matches!(outcome.status, KilledBy(SIGTERM | SIGKILL));
        assert!(killed, "{outcome}");
    }
    outcome
}

/// Returns `true` if the supervisor killed the silent instance of [`run_with_garbage`].
fn was_killed_in_time(outcome: &Outcome) -> bool {
    !outcome.stdout_lines().contains(&"still here")
}

fn hang_after_garbage_on_page_is_killed_in_time() {
    // `future N` is a time one hour ahead, with N in the two bits that hold its flags.
    let patterns = [
        "zeros", "ones", "random", "future 0", "future 1", "future 2", "future 3",
    ];

    // After the garbage, the instance starts health checking afresh, so its silence must be
    // noticed.
    let mut outcomes = map_in_parallel(patterns, |pattern| {
        run_with_garbage(pattern, "any stop; try start")
    });

    // The garbage may say that the supervisor has exited, in which case sam_start fails.
    let start_succeeded = format!("sam_start: {CS_OK}");
    outcomes.retain(|outcome| outcome.stdout_lines().contains(&start_succeeded.as_str()));
    assert!(!outcomes.is_empty(), "sam_start failed in every instance");
    for outcome in outcomes {
        assert!(was_killed_in_time(&outcome), "{outcome}");
    }
}

fn garbage_on_page_neither_occupies_supervisor_nor_extends_a_deadline() {
    // `future N` is a time one hour ahead, with N in the two bits that hold its flags.
    let patterns = [
        "ones", "random", "future 0", "future 1", "future 2", "future 3",
    ];

    let outcomes = map_in_parallel(patterns, |pattern| {
        run_with_garbage(pattern, "any heartbeat")
    });

    // Some patterns say that the instance has stopped health checking, so it may stay silent. But
    // one says that it is started, with a heartbeat an hour in the future.
    let transcripts: String = outcomes.iter().map(Outcome::to_string).collect();
    assert!(
        outcomes.iter().any(was_killed_in_time),
        "no silent instance was killed:\n{transcripts}"
    );
}

/// What `c-tests/failing_heap.c` prints when it has survived all its 100 restarts.
const SURVIVED: &str = "instance 101";

/// Runs `c-tests/failing_heap.c` with these arguments, with many features enabled and with a large
/// environment. Returns the only line that it prints: [`SURVIVED`], or which call was refused.
fn run_out_of_memory(arguments: &str) -> String {
    let mut program = Program::named(&format!("failing_heap {arguments}")).envs(&[
        ("SAM_RESTART_LIMIT", "1000/1"),
        ("SAM_KILL_GROUP", "1"),
        ("SAM_STANDBY", "1"),
        ("SAM_NOTIFY", "1"),
        ("NOTIFY_SOCKET", "@libsam-test-nobody"),
    ]);
    for number in 0..200 {
        program = program.envs(&[(&format!("OF_OTHERS_{number}"), "value")]);
    }

    let outcome = program.run();

    assert_eq!(outcome.status, Exit(0), "{arguments}: {outcome}");
    for line in outcome.stderr_lines() {
        assert!(line.starts_with("sam["), "{arguments}: {outcome}");
    }
    let [result] = outcome.stdout_lines()[..] else {
        panic!("{arguments}: expected one line: {outcome}")
    };
    result.to_owned()
}

fn failing_allocator_kills_neither_program_nor_supervisor() {
    // Each number is how many allocations succeed before all further ones fail.
    for allocations in [0, 1, 2, 3, 5, 10, 20, 40] {
        let result = run_out_of_memory(&format!("heap {allocations}"));

        // No call is refused, because the library's static arena is large enough.
        assert_eq!(result, SURVIVED, "after {allocations} allocations");
    }
}

fn full_address_space_kills_neither_program_nor_supervisor() {
    // Each number is how much the address space may still grow. Every run must exit normally, but
    // only the two extremes have a definite result.
    let free_kib = [0, 16, 64, 128, 256, 1024, 16384];

    let results = free_kib.map(|kib| run_out_of_memory(&format!("space {kib}")));

    let [with_least, .., with_most] = &results;
    assert_eq!(with_least, "sam_register is refused", "{results:?}");
    assert_eq!(with_most, SURVIVED, "{results:?}");
}

crate::common::runner::tests![
    hang_after_garbage_on_page_is_killed_in_time,
    garbage_on_page_neither_occupies_supervisor_nor_extends_a_deadline,
    failing_allocator_kills_neither_program_nor_supervisor,
    full_address_space_kills_neither_program_nor_supervisor,
];
