//! Input that no program should produce. Garbage on the control page neither stops nor occupies the supervisor, and memory
//! that runs out does not end the program.

use std::thread;

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use crate::common::{
    Outcome, Program,
    Status::{Exit, KilledBy},
};

/// Runs instances that write these patterns to all memory that they share with the supervisor, do `then`, and are silent for
/// six intervals. Returns the outcomes, and whether the supervisor ended the silence. Fails if a supervisor is busy or ends
/// otherwise than it may.
fn scribble(patterns: &[&str], then: &str) -> Vec<(Outcome, bool)> {
    let run = |pattern| {
        let instance = format!(
            "start; scribble {pattern}; {then}; mark; sleep 9000; idle; say still here; raise KILL"
        );
        let next = "any getsize; any restore 8; store new; restore 8";
        let outcome =
            Program::steps(&["initialize 1500; store x; register", &instance, next]).run();
        let said = outcome.stdout_lines();
        assert!(
            outcome.left_behind.is_empty() && !said.contains(&"the supervisor is busy"),
            "{outcome}"
        );
        match said.contains(&"instance 2") {
            true => assert!(
                outcome.ended == Exit(0) && said.last() == Some(&"new-----"),
                "{outcome}"
            ),
            false => assert!(
                [KilledBy(SIGTERM), KilledBy(SIGKILL)].contains(&outcome.ended),
                "{outcome}"
            ),
        }
        let is_on_time = !said.contains(&"still here");
        (outcome, is_on_time)
    };
    // All at the same time, because they sleep most of the time.
    thread::scope(|scope| {
        let running: Vec<_> = patterns
            .iter()
            .map(|pattern| scope.spawn(move || run(pattern)))
            .collect();
        running
            .into_iter()
            .map(|one| one.join().expect("no thread panics"))
            .collect()
    })
}

fn hang_after_garbage_on_page_is_ended_on_time() {
    let patterns = [
        "zeros", "ones", "random", "future 0", "future 1", "future 2", "future 3",
    ];
    let mut outcomes = scribble(&patterns, "any stop; try start");
    // The garbage may mean that the supervisor has ended, so the calls may fail.
    outcomes.retain(|(outcome, _)| outcome.stdout_lines().contains(&"sam_start: 1"));
    assert!(!outcomes.is_empty(), "sam_start failed in every instance");
    outcomes
        .iter()
        .for_each(|(outcome, is_on_time)| assert!(is_on_time, "{outcome}"));
}

fn garbage_on_page_neither_occupies_supervisor_nor_extends_a_deadline() {
    let patterns = [
        "ones", "random", "future 0", "future 1", "future 2", "future 3",
    ];
    // A pattern may say that the instance has stopped. One of them says that it is started and active for another hour.
    let outcomes = scribble(&patterns, "any heartbeat");
    let seen: String = outcomes
        .iter()
        .map(|(outcome, _)| outcome.to_string())
        .collect();
    assert!(
        outcomes.iter().any(|(_, is_on_time)| *is_on_time),
        "no silence was ended:\n{seen}"
    );
}

/// Runs a program that gets no more memory after some allocations, with all settings on and 200 variables of others in
/// its environment. Returns its line: the instance after 100 restarts, or the call that was refused.
fn run_until_memory_is_short(limit: &str) -> String {
    let others: Vec<String> = (0..200)
        .map(|number| format!("OF_OTHERS_{number}"))
        .collect();
    let others: Vec<(&str, &str)> = others.iter().map(|name| (name.as_str(), "value")).collect();
    let settings = [
        ("SAM_RESTART_LIMIT", "1000/1"),
        ("SAM_KILL_GROUP", "1"),
        ("SAM_STANDBY", "1"),
        ("SAM_NOTIFY", "1"),
        ("NOTIFY_SOCKET", "@libsam-test-nobody"),
    ];
    let outcome = Program::named(&format!("failing_heap {limit}"))
        .envs(&settings)
        .envs(&others)
        .run();
    let foreign: Vec<_> = outcome
        .stderr_lines()
        .into_iter()
        .filter(|line| !line.starts_with("sam["))
        .collect();
    assert!(
        outcome.ended == Exit(0) && outcome.stdout_lines().len() == 1,
        "{limit}: {outcome}"
    );
    assert!(foreign.is_empty(), "{limit}: {foreign:#?}");
    outcome.stdout_lines()[0].to_owned()
}

fn failing_allocator_ends_neither_program_nor_supervisor() {
    for allocations in [0, 1, 2, 3, 5, 10, 20, 40] {
        // The library's own blocks suffice.
        let last = run_until_memory_is_short(&format!("heap {allocations}"));
        assert_eq!(last, "instance 101", "{allocations}");
    }
}

fn full_address_space_ends_neither_program_nor_supervisor() {
    let last = [0, 16, 64, 128, 256, 1024, 16384]
        .map(|kib| run_until_memory_is_short(&format!("space {kib}")));
    assert_eq!(last.first().unwrap(), "sam_register is refused", "{last:?}");
    assert_eq!(last.last().unwrap(), "instance 101", "{last:?}");
}

crate::common::runner::tests![
    hang_after_garbage_on_page_is_ended_on_time,
    garbage_on_page_neither_occupies_supervisor_nor_extends_a_deadline,
    failing_allocator_ends_neither_program_nor_supervisor,
    full_address_space_ends_neither_program_nor_supervisor,
];
