//! A restart of corosync must not reset the node, so a grace period follows it. The unit test in
//! `libsam/src/cluster/grace.rs` covers the end of the period.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV};

use super::cmap::last_updated_ms;
use super::corosync::Node;
use super::outage::cluster_helper;
use super::program::{Program, REPORT_WARNINGS};
use crate::common::Status::KilledBy;
use crate::common::constants::{CMAP, QUIT, QUORUM, RESTART};

const INTERVAL_MS: u64 = 3000;

fn start_with_heartbeats(node: &Node, policy: u32) -> Program {
    let mut program = node.register(INTERVAL_MS, policy | CMAP);
    program.execute_ok(&["start", "beat"]);
    program
}

fn crash(program: &mut Program) {
    program.send("raise SEGV");
    program.expect_exit(KilledBy(SIGSEGV));
}

/// Kills the cluster helper, and waits until the next one has written to cmap.
fn replace_cluster_helper(node: &Node, program: &mut Program) {
    node.namespace
        .signal(cluster_helper(node, program), SIGKILL);
    program.execute_ok(&["silence", "stop"]);
    node.wait_for_state(program, "stopped");
    program.execute_ok(&["start", "beat"]);
}

fn logged_periods(program: &Program) -> usize {
    program.output().matches("corosync has lost").count()
}

pub fn programs_that_exit_because_of_a_restart_of_corosync_are_not_reported() {
    let mut node = Node::alone();
    let mut dies_of_warning = start_with_heartbeats(&node, QUIT | QUORUM);
    let mut ignores_warning = start_with_heartbeats(&node, QUIT | QUORUM);
    ignores_warning.execute_ok(&[REPORT_WARNINGS]);
    // These two stand for clients of corosync that notice the restart only later.
    let with_heartbeats = start_with_heartbeats(&node, QUIT);
    let mut with_callback = node.register(INTERVAL_MS, QUIT | CMAP);
    with_callback.execute_ok(&["callback", "start"]);
    let mut clients = [with_heartbeats, with_callback];

    node.restart();
    dies_of_warning.running.wait_for_exit();
    ignores_warning.running.wait_for_exit();
    for client in &mut clients {
        node.wait_for_state(client, "running");
        client.exit(1);
        node.wait_for_state(client, "failed");
    }

    node.assert_no_watchdog_failure_follows(INTERVAL_MS);
    for client in &clients {
        assert_eq!(last_updated_ms(&node, client), 0);
        client.wait_for_output("for 126 s, a failure does not reset the node");
        assert_eq!(logged_periods(client), 1);
    }
}

pub fn period_begins_with_each_restart_and_survives_a_new_cluster_helper() {
    let mut node = Node::alone();
    let mut program = start_with_heartbeats(&node, QUIT);
    for _ in 0..2 {
        node.restart();
        node.wait_for_state(&program, "running");
    }

    replace_cluster_helper(&node, &mut program);
    crash(&mut program);

    node.wait_for_state(&program, "failed");
    node.assert_no_watchdog_failure_follows(INTERVAL_MS);
    assert_eq!(logged_periods(&program), 2);
}

pub fn period_begins_if_a_new_cluster_helper_finds_the_keys_missing() {
    let mut node = Node::alone();
    let mut program = start_with_heartbeats(&node, QUIT);

    node.kill();
    node.namespace
        .signal(cluster_helper(&node, &program), SIGKILL);
    node.start();
    node.wait_for_state(&program, "running");
    crash(&mut program);

    node.wait_for_state(&program, "failed");
    node.assert_no_watchdog_failure_follows(INTERVAL_MS);
}

pub fn supervisor_that_exits_before_the_period_can_begin_says_so() {
    for (policy, command, says_so) in [
        (QUIT, "raise SEGV", true),
        (QUIT, "mark_failed", false),
        (QUIT, "{ stop; exit 1 }", false),
        (RESTART, "mark_failed", false),
    ] {
        let mut node = Node::alone();
        let mut program = start_with_heartbeats(&node, policy);

        node.kill();
        program.send(command);
        // Read the log to its end.
        while program.running.next_line().is_some() {}

        let output = program.output();
        assert_eq!(
            output.contains("does not show the failure yet"),
            says_so,
            "{output}"
        );
    }
}

pub fn failure_in_a_stall_during_the_period_announces_no_reset() {
    let mut node = Node::alone();
    let with_heartbeats = start_with_heartbeats(&node, QUIT);
    let mut with_callback = node.register(INTERVAL_MS, QUIT | CMAP);
    with_callback.execute_ok(&["callback", "start"]);
    let mut programs = [with_heartbeats, with_callback];
    node.restart();
    for program in &programs {
        node.wait_for_state(program, "running");
    }

    node.freeze();
    for program in &mut programs {
        crash(program);
    }
    node.thaw();

    for program in &mut programs {
        node.wait_for_state(program, "failed");
        // Read the log to its end.
        while program.running.next_line().is_some() {}

        let output = program.output();
        assert!(!output.contains("has only stalled"), "{output}");
        assert_eq!(logged_periods(program), 1);
    }
    node.assert_no_watchdog_failure_follows(INTERVAL_MS);
}

pub fn mark_failed_is_reported_during_the_period() {
    for call in ["mark_failed", "fork mark_failed"] {
        let mut node = Node::alone();
        let mut program = start_with_heartbeats(&node, QUIT);
        node.restart();
        node.wait_for_state(&program, "running");

        program.send(call);

        node.wait_for_watchdog_failure(&program);
    }
}

pub fn restart_policy_and_later_registration_get_no_period() {
    let mut node = Node::alone();
    let limited = Program::steps(&node.namespace, &["SAM_RESTART_LIMIT=1/600"]);
    let mut limited = limited.register(INTERVAL_MS, RESTART | CMAP);
    node.restart();
    node.wait_for_state(&limited, "stopped");
    let mut registered_later = start_with_heartbeats(&node, QUIT);

    limited.send_all(&["start", "raise SEGV", "start"]);
    crash(&mut limited);
    crash(&mut registered_later);

    for program in [&limited, &registered_later] {
        node.wait_for_watchdog_failure(program);
        assert_eq!(logged_periods(program), 0);
    }
}

pub fn stall_of_corosync_and_new_cluster_helper_begin_no_period() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, QUIT | CMAP);

    // A helper that is killed during a change of state makes the next one delete the keys.
    node.freeze();
    program.execute_ok(&["start", "beat"]);
    program.wait_for_output("no answer from corosync");
    node.thaw();
    node.wait_for_state(&program, "running");

    replace_cluster_helper(&node, &mut program);
    crash(&mut program);

    node.wait_for_watchdog_failure(&program);
    assert_eq!(logged_periods(&program), 0);
}
