//! Memory checkers. Valgrind checks both processes, library included. The sanitizers of the compiler check the C
//! programs, and the use that the library makes of their buffers. Each program must behave as it does without the
//! checker.

use std::thread;

use crate::common::{
    Built, Outcome, Program,
    machine::{Ability, require},
};

/// Programs that together call every function, also in threads and callbacks, and that have no tight time limits.
fn programs() -> Vec<Program> {
    vec![
        Program::steps(&[
            "initialize 5000; register; callback { heartbeat; warn_signal USR1; store inside; restore 8; \
             try mark_failed; stop; callback none; finalize; set A }; start; await A",
        ]),
        Program::steps(&[
            "atexit who; on USR1 say warned; initialize 0; store before; warn_signal USR1; register",
            "restore 8; try restore 4; store; fill 8388608; start; exit 1",
            "whole; store small; start; raise KILL",
            "restore 8; start; stop; exit 4",
        ]),
        Program::named("threads"),
    ]
}

/// Programs that are too slow under Valgrind.
fn fast_programs() -> Vec<Program> {
    let cut_off = "initialize 0; fill 2097152; register quietly; whole; at 25 exit 0; start; \
                   timer KILL 5000 0; repeat 100000 fill 2097152";
    vec![Program::named("interrupted 3"), Program::steps(&[cut_off])]
}

/// Runs each program without and with a checker, all at the same time. Fails if the checker reports a problem or the program
/// behaves differently. A report is a line on standard error that the program does not write itself.
fn compare(programs: Vec<Program>, watched: impl Fn(Program) -> Outcome + Sync) {
    let compare_one = |program: Program| {
        let plain = program.run();
        let outcome = watched(program);
        let mut complaints = outcome.stderr_lines();
        // Valgrind starts its own notes with "--".
        complaints.retain(|line| !line.starts_with("sam[") && !line.starts_with("--"));
        assert!(complaints.is_empty(), "{complaints:#?}: {outcome}");
        plain.expect(outcome.ended, &outcome.stdout_lines());
        assert!(outcome.left_behind.is_empty(), "{outcome}");
    };
    thread::scope(|scope| {
        for program in programs {
            scope.spawn(|| compare_one(program));
        }
    });
}

fn valgrind_finds_no_error_and_no_leak_in_either_process() {
    require(&[Ability::Valgrind]);
    let leaks = [
        "--leak-check=full",
        "--show-leak-kinds=definite",
        "--errors-for-leak-kinds=definite",
    ];
    let valgrind = [&["valgrind", "--quiet"], &leaks[..]].concat();
    compare(programs(), |program| program.wrapped_by(&valgrind).run());
}

fn sanitizers_find_no_error_in_the_programs() {
    require(&[Ability::Sanitizers]);
    // Leaks are Valgrind's part.
    let sanitized = |program: Program| {
        program
            .built(Built::Sanitized)
            .envs(&[("ASAN_OPTIONS", "detect_leaks=0")])
            .run()
    };
    compare([programs(), fast_programs()].concat(), sanitized);
}

crate::common::runner::tests![
    valgrind_finds_no_error_and_no_leak_in_either_process,
    sanitizers_find_no_error_in_the_programs,
];
