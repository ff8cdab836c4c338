//! The runner repeats a failed test only if the host stalled, and never hides a real failure.
//!
//! These tests start the test program again with a single inner test, and simulate stalls by
//! stopping some of its processes.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP, SIGTERM};

use crate::common::runner::{Module, allow_lateness, test_list};
use crate::common::{
    Process, Program, Running, Status, Status::Exit, TEST_TIMEOUT, canary, signal, wait_until,
};

/// The environment variable that selects an inner test.
const INNER_TEST_VARIABLE: &str = "LIBSAM_TEST_INNER";
/// The lateness that [`inner_healthy`] allows. It is below the interval of 6 s, but high because a
/// process may get no CPU time for seconds while other sessions are busy.
const HEALTHY_LATENESS: Duration = Duration::from_secs(4);
/// The lateness that [`inner_faulty`] allows.
const FAULTY_LATENESS: Duration = Duration::from_millis(500);

const PASSED: Status = Exit(0);
const FAILED: Status = Exit(101);

/// An inner test that passes unless its instance is restarted before it receives SIGTERM.
fn inner_healthy() {
    allow_lateness(HEALTHY_LATENESS);

    let script = "on TERM set T; initialize 6000; register; start; pid; beat; await T; exit 0";
    let program = Program::steps(&[script]).start();
    program.wait_for_instance(1);
    println!("supervisor {}", program.pid());

    program.expect_instances(1);
}

/// An inner test that always fails, but only after the host has stalled.
fn inner_faulty() {
    allow_lateness(FAULTY_LATENESS);

    let begin = Instant::now();
    println!("attempt");
    wait_until("a stall", || {
        canary::lateness_since(begin) > FAULTY_LATENESS
    });

    panic!("a fault");
}

/// Starts this test program with the inner test `healthy` or `faulty`.
fn start_inner_test(name: &str) -> Running {
    let mut command = Command::new(env::current_exe().expect("the path of this program"));
    // With one thread, the runner would print the test's name in front of the test's first line.
    command.arg("--test-threads=2");
    command.env(INNER_TEST_VARIABLE, name);
    command.env("SAM_TESTS", "repetition");
    Running::start_with_one_pipe(command)
}

/// Waits for the next line that begins with `start`, and returns the rest of it.
fn next_line_with(inner: &mut Running, start: &str) -> String {
    while let Some(line) = inner.next_line() {
        if let Some(rest) = line.strip_prefix(start) {
            return rest.to_owned();
        }
    }
    panic!("the inner test exited without printing {start:?}");
}

/// Stops the instance of a supervisor, and waits until the supervisor has killed it.
fn stall_instance(supervisor: &str) {
    // The other child, the log writer, is younger.
    let instance = Process::of(supervisor).first_child();

    signal(instance, SIGSTOP);
    wait_until("the stopped instance to be killed", || {
        Process::of(instance).read("stat").is_empty()
    });
}

/// Waits for the inner test, and checks its status and how often it was repeated.
fn assert_result(inner: Running, status: Status, repetitions: usize) {
    let outcome = inner.finish(TEST_TIMEOUT);

    let lines = outcome.stdout_lines();
    let repeated = lines.iter().filter(|line| line.starts_with("repeated "));
    assert_eq!(outcome.status, status, "{outcome}");
    assert_eq!(repeated.count(), repetitions, "{outcome}");
}

fn stall_of_instance_alone_is_a_failure() {
    allow_lateness(HEALTHY_LATENESS);
    let mut inner = start_inner_test("healthy");
    let supervisor = next_line_with(&mut inner, "supervisor ");

    stall_instance(&supervisor);
    signal(supervisor, SIGTERM);

    // The canaries kept running, so the failure counts and the test is not repeated.
    assert_result(inner, FAILED, 0);
}

/// Stalls the instance together with the process that `find_canaries` returns, and asserts that the
/// inner test is repeated once and then passes.
fn assert_stall_repeats_the_test(find_canaries: fn(&Running) -> u32) {
    let mut inner = start_inner_test("healthy");
    let supervisor = next_line_with(&mut inner, "supervisor ");
    let canaries = find_canaries(&inner);

    signal(canaries, SIGSTOP);
    stall_instance(&supervisor);
    signal(canaries, SIGCONT);
    signal(supervisor, SIGTERM);

    // The second attempt is not disturbed.
    let second_supervisor = next_line_with(&mut inner, "supervisor ");
    signal(second_supervisor, SIGTERM);
    assert_result(inner, PASSED, 1);
}

fn stall_of_the_session_repeats_the_test() {
    // The inner test program itself runs the canaries of its session.
    assert_stall_repeats_the_test(Running::pid);
}

fn stall_of_another_session_repeats_the_test() {
    // The first child of a test program is the canary helper.
    assert_stall_repeats_the_test(|inner| Process::of(inner.pid()).first_child() as u32);
}

fn fault_is_reported_even_if_the_host_always_stalls() {
    // The runner gives up after this many attempts.
    const ATTEMPTS: usize = 4;
    let mut inner = start_inner_test("faulty");

    // During every attempt, stop the inner test for longer than it allows.
    for _ in 0..ATTEMPTS {
        next_line_with(&mut inner, "attempt");
        signal(inner.pid(), SIGSTOP);
        thread::sleep(FAULTY_LATENESS + Duration::from_millis(100));
        signal(inner.pid(), SIGCONT);
    }

    // Every attempt but the first is a repetition.
    assert_result(inner, FAILED, ATTEMPTS - 1);
}

/// Returns the inner test if the environment selects one, and otherwise the outer tests.
pub fn tests() -> Module {
    let inner_test: fn() = match env::var(INNER_TEST_VARIABLE).as_deref() {
        Ok("healthy") => inner_healthy,
        Ok(_) => inner_faulty,
        Err(_) => return outer_tests(),
    };
    Module::new(
        module_path!(),
        vec![("inner".to_owned(), Box::new(inner_test))],
    )
}

fn outer_tests() -> Module {
    let tests = test_list![
        stall_of_instance_alone_is_a_failure,
        stall_of_the_session_repeats_the_test,
        stall_of_another_session_repeats_the_test,
        fault_is_reported_even_if_the_host_always_stalls,
    ];
    Module::new(module_path!(), tests)
}
