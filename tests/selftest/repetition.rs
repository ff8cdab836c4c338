//! The runner of the tests: it runs a test again only if the machine was late, and never forgives a fault for good. The
//! tests here run this program again with an inner test, and stop processes of it.

use std::time::{Duration, Instant};
use std::{env, iter, process::Command, thread};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP, SIGTERM};

use crate::common::runner::{Module, Test, allow_lateness};
use crate::common::{
    Process, Program, Running, Status, Status::Exit, TEST_TIMEOUT, canary, signal, wait_until,
};

/// The variable that names the inner test.
const INNER: &str = "LIBSAM_TEST_INNER";
/// The lateness that a test with a healthy program allows, which is warned after an interval of 6 s. Beside busy sessions
/// a process may get no processor for seconds.
const ALLOWED: Duration = Duration::from_secs(4);
/// The lateness that the test without a program allows.
const ALLOWED_WITHOUT: Duration = Duration::from_millis(500);

/// Expects a healthy program to be left alone until it is told to end.
fn healthy_program_is_left_alone() {
    allow_lateness(ALLOWED);
    let script = "on TERM set A; initialize 6000; register; start; pid; beat; await A; exit 0";
    let program = Program::steps(&[script]).start();
    program.instance(1);
    println!("supervisor {}", program.pid());
    program.expect_instances(1);
}

/// Finds a fault each time, and waits until the machine was late.
fn fault_is_there() {
    allow_lateness(ALLOWED_WITHOUT);
    let begin = Instant::now();
    println!("attempt");
    wait_until("a late machine", || {
        canary::lateness_since(begin) > ALLOWED_WITHOUT
    });
    panic!("a fault");
}

/// Starts this program with an inner test.
fn start(inner: &str) -> Running {
    let mut command = Command::new(env::current_exe().expect("the path of this program"));
    command.env(INNER, inner).env("SAM_TESTS", "repetition");
    Running::start_with_one_pipe(command)
}

/// Waits for a line that begins with `start`, and returns the rest.
fn next(inner: &mut Running, start: &str) -> String {
    let rest = iter::from_fn(|| inner.next_line())
        .find_map(|line| Some(line.strip_prefix(start)?.to_owned()));
    rest.unwrap_or_else(|| panic!("the inner test ended without a line {start:?}"))
}

/// Stops an instance until its supervisor has killed it.
fn stall_instance(supervisor: &str) {
    // The process that writes the log is younger.
    let instance = Process::of(supervisor).first_child();
    signal(instance, SIGSTOP);
    wait_until("the kill of the stopped instance", || {
        Process::of(instance).read("stat").is_empty()
    });
}

/// Fails unless the inner test ended like this, after so many repetitions.
fn expect(inner: Running, ended: Status, repeated: usize) {
    let outcome = inner.finish(TEST_TIMEOUT);
    let seen = outcome
        .stdout_lines()
        .iter()
        .filter(|line| line.starts_with("repeated "))
        .count();
    assert_eq!((outcome.ended, seen), (ended, repeated), "{outcome}");
}

/// The exit status of a test program with a test that failed.
const FAILED: Status = Exit(101);

fn stall_of_instance_alone_is_a_failure() {
    allow_lateness(ALLOWED);
    let mut inner = start("healthy");
    let supervisor = next(&mut inner, "supervisor ");
    stall_instance(&supervisor);
    signal(supervisor, SIGTERM);
    expect(inner, FAILED, 0);
}

/// Stalls an instance together with the canaries in a process.
fn stall_with(canaries: fn(&Running) -> u32) {
    let mut inner = start("healthy");
    let supervisor = next(&mut inner, "supervisor ");
    let canaries = canaries(&inner);
    signal(canaries, SIGSTOP);
    stall_instance(&supervisor);
    signal(canaries, SIGCONT);
    signal(supervisor, SIGTERM);
    signal(next(&mut inner, "supervisor "), SIGTERM);
    expect(inner, Exit(0), 1);
}

fn stall_of_the_session_repeats_the_test() {
    stall_with(Running::pid);
}

fn stall_of_another_session_repeats_the_test() {
    stall_with(|inner| Process::of(inner.pid()).first_child() as u32);
}

fn fault_is_found_on_a_late_machine() {
    let mut inner = start("fault");
    for _ in 0..4 {
        next(&mut inner, "attempt");
        signal(inner.pid(), SIGSTOP);
        thread::sleep(ALLOWED_WITHOUT + Duration::from_millis(100));
        signal(inner.pid(), SIGCONT);
    }
    expect(inner, FAILED, 3);
}

pub fn tests() -> Module {
    let tests: &[(&str, fn())] = match env::var(INNER).as_deref() {
        Ok("healthy") => &[(
            "healthy_program_is_left_alone",
            healthy_program_is_left_alone,
        )],
        Ok(_) => &[("fault_is_there", fault_is_there)],
        Err(_) => &[
            (
                "stall_of_instance_alone_is_a_failure",
                stall_of_instance_alone_is_a_failure,
            ),
            (
                "stall_of_the_session_repeats_the_test",
                stall_of_the_session_repeats_the_test,
            ),
            (
                "stall_of_another_session_repeats_the_test",
                stall_of_another_session_repeats_the_test,
            ),
            (
                "fault_is_found_on_a_late_machine",
                fault_is_found_on_a_late_machine,
            ),
        ],
    };
    let tests = tests
        .iter()
        .map(|(name, body)| -> Test { ((*name).to_owned(), Box::new(body)) });
    Module::new(module_path!(), tests.collect())
}
