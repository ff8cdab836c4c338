//! Programs must behave the same under a memory checker, and the checker must report nothing.
//!
//! Valgrind checks the supervisor and the instances, including the library. The compiler's
//! sanitizers check the C programs, and how the library uses their buffers.

use super::parallel::map_in_parallel;
use crate::common::host::{Ability, require};
use crate::common::{Built, Program};

/// Returns programs without tight time limits that together call every function, including from
/// threads and callbacks.
fn programs() -> Vec<Program> {
    let calls_in_callback = Program::steps(&[
        "initialize 5000; register; callback { heartbeat; warn_signal USR1; store inside; \
         restore 8; try mark_failed; stop; callback none; finalize; set A }; start; await A",
    ]);
    let data_across_restarts = Program::steps(&[
        "atexit who; on USR1 say warned; initialize 0; store before; warn_signal USR1; register",
        "restore 8; try restore 4; store; fill 8388608; start; exit 1",
        "whole; store small; start; raise KILL",
        "restore 8; start; stop; exit 4",
    ]);
    let calls_in_threads = Program::named("threads");

    vec![calls_in_callback, data_across_restarts, calls_in_threads]
}

/// Returns further programs, which would be too slow under Valgrind.
fn cpu_intensive_programs() -> Vec<Program> {
    let calls_in_signal_handlers = Program::named("interrupted 3");
    let killed_during_stores = Program::steps(&[
        "initialize 0; fill 2097152; register quietly; whole; at 25 exit 0; start; \
         timer KILL 5000 0; repeat 100000 fill 2097152",
    ]);

    vec![calls_in_signal_handlers, killed_during_stores]
}

/// Runs a program without and with a checker. Fails if the checker reports a problem, or if the
/// program behaves differently.
fn assert_checker_finds_nothing(plain: &Program, checked: &Program) {
    let plain = plain.run();
    let checked = checked.run();

    // Every line is a finding, except the library's log and Valgrind's own notes.
    let mut findings = checked.stderr_lines();
    findings.retain(|line| !line.starts_with("sam[") && !line.starts_with("--"));
    assert!(findings.is_empty(), "{findings:#?}: {checked}");

    assert!(plain.left_behind.is_empty(), "{plain}");
    checked.expect(plain.status, &plain.stdout_lines());
}

fn valgrind_finds_no_error_and_no_leak_in_either_process() {
    require(&[Ability::Valgrind]);
    let options = [
        "--leak-check=full",
        "--show-leak-kinds=definite",
        "--errors-for-leak-kinds=definite",
    ];

    map_in_parallel(programs(), |program| {
        let under_valgrind = program.clone().under_valgrind(&options);
        assert_checker_finds_nothing(&program, &under_valgrind);
    });
}

fn sanitizers_find_no_error_in_the_programs() {
    require(&[Ability::Sanitizers]);
    // The Valgrind test looks for leaks.
    let options = [("ASAN_OPTIONS", "detect_leaks=0")];

    map_in_parallel([programs(), cpu_intensive_programs()].concat(), |program| {
        let sanitized = program.clone().built(Built::Sanitized).envs(&options);
        assert_checker_finds_nothing(&program, &sanitized);
    });
}

crate::common::runner::tests![
    valgrind_finds_no_error_and_no_leak_in_either_process,
    sanitizers_find_no_error_in_the_programs,
];
