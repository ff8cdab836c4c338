//! `sam_mark_failed` in a forked worker ends the instance, unless that is already ending.

use nix::sys::signal::Signal::{SIGKILL, SIGQUIT, SIGTERM, SIGUSR1};

use super::corosync::Node;
use super::program::{Program, REPORT_WARNINGS};
use super::timing::{measures_time, now_ms, observe_for};
use crate::common::Status::KilledBy;
use crate::common::constants::{CMAP, QUIT, RESTART};
use crate::common::host::{Ability, require};
use crate::common::wait_until;

const KILL_MESSAGE: &str = "was marked as failed (sam_mark_failed), sent SIGKILL";

/// Forks a worker that executes `statement` on SIGUSR1, and returns its pid.
fn fork_worker(program: &mut Program, statement: &str) -> i32 {
    program.send(&format!(
        "fork {{ on USR1 {statement}; say worker; sleep }}"
    ));
    program.wait_for_report("worker").pid
}

/// Lets the worker make its call, and gives the supervisor time to kill the instance by mistake.
fn trigger(node: &Node, worker: i32) {
    node.namespace.signal(worker, SIGUSR1);
    wait_until("the worker to die", || {
        !node.namespace.process(worker).is_alive()
    });
    observe_for(500);
}

fn assert_reported_without_kill(node: &Node, program: &Program) {
    node.wait_for_state(program, "failed");
    node.wait_for_watchdog_failure(program);
    assert!(!program.output().contains(KILL_MESSAGE));
}

pub fn instance_is_killed_and_reported_in_every_phase() {
    measures_time();
    let node = Node::alone();
    let mut programs = Vec::new();

    for (interval_ms, policy, before_register, commands) in [
        (2000, QUIT, None, vec!["start", "beat"]),
        (2000, RESTART, None, vec!["callback", "start"]),
        (2000, RESTART, None, vec!["start", "stop"]),
        (0, RESTART, None, vec!["start"]),
        (0, QUIT, None, vec![]),
        // The handler keeps the supervisor from its event loop while the instance already runs.
        (0, QUIT, Some("atfork_parent sleep 1000"), vec![]),
    ] {
        let mut program = Program::steps(&node.namespace, &[]);
        if let Some(statement) = before_register {
            program.execute(statement);
        }
        let mut program = program.register(interval_ms, policy | CMAP);
        program.execute_ok(&commands);

        let called_ms = now_ms();
        program.send("fork mark_failed");

        // A supervisor that the call does not wake would notice it too, when it checks its cluster
        // helper 5 s after sam_register.
        program.wait_for_output(KILL_MESSAGE);
        let elapsed_ms = now_ms() - called_ms;
        assert!(elapsed_ms < 2500, "killed after {elapsed_ms} ms");
        program.expect_exit(KilledBy(SIGKILL));
        programs.push(program);
    }

    for program in &programs {
        node.wait_for_watchdog_failure(program);
    }
}

pub fn instance_that_has_finalized_is_left_alone() {
    // With sam_stop, the worker replaces the phase that the instance has stored.
    for statement in ["mark_failed", "{ stop; mark_failed }"] {
        let node = Node::alone();
        let mut program = node.register(0, RESTART | CMAP);
        program.execute_ok(&["start"]);
        let worker = fork_worker(&mut program, statement);
        program.execute_ok(&["finalize"]);

        trigger(&node, worker);

        program.exit(0);
        assert_reported_without_kill(&node, &program);
    }
}

pub fn instance_that_was_asked_to_stop_is_left_alone() {
    for signal in [SIGTERM, SIGQUIT] {
        let node = Node::alone();
        let mut program = node.register(2000, RESTART | CMAP);
        program.execute_ok(&["on TERM say drains", "on QUIT say drains", "start", "beat"]);
        let worker = fork_worker(&mut program, "mark_failed");
        node.namespace.signal(program.supervisor, signal);
        program.wait_for_report("drains");

        trigger(&node, worker);

        program.exit(0);
        assert_reported_without_kill(&node, &program);
    }
}

pub fn instance_that_handles_its_hang_signal_is_left_alone() {
    let node = Node::alone();
    let settings = ["SAM_HANG_SIGNAL=ABRT", "SAM_HANG_GRACE=60000"];
    let mut program = Program::steps(&node.namespace, &settings).register(1000, RESTART | CMAP);
    let worker = fork_worker(&mut program, "mark_failed");
    program.execute_ok(&[REPORT_WARNINGS, "on ABRT say aborted", "start"]);
    program.wait_for_report("aborted");

    trigger(&node, worker);

    program.exit(3);
    assert_reported_without_kill(&node, &program);
}

pub fn instance_that_dumps_core_is_left_alone() {
    require(&[Ability::CoreFiles]);
    let node = Node::alone();
    let with_core_files = ["env", "--chdir=/run", "prlimit", "--core=unlimited"];
    let mut program = Program::steps(&node.namespace, &with_core_files).register(0, RESTART | CMAP);
    let worker = fork_worker(&mut program, "mark_failed");
    // `space` makes the core dump slow.
    let instance = program.execute("space").pid;
    let is_dumping = || node.namespace.process(instance).status("CoreDumping") == "1";
    program.send_all(&["start", "raise SEGV"]);
    wait_until("the core dump", is_dumping);

    trigger(&node, worker);

    assert!(is_dumping());
    node.namespace.signal(instance, SIGKILL);
    assert_reported_without_kill(&node, &program);
}
