//! Programs that log through libqb, as corosync's client libraries do. The probe and the cluster
//! helper inherit the program's log targets, but neither their descriptors nor libqb's thread.

use std::fs;

use super::corosync::Node;
use crate::common::constants::{CMAP, QUORUM, RESTART};
use crate::common::{Built, Running, Status::Exit, build};

const POLICIES: [u32; 3] = [RESTART | CMAP, RESTART | QUORUM, RESTART | CMAP | QUORUM];

/// Runs `libqb_log` to its end, and checks that corosync has survived.
fn run_with_log(node: &Node, kind: &str, policy: u32) {
    let program = build(Built::WithLibsamRs, "libqb_log");
    let words = [program.to_str().unwrap(), kind, &policy.to_string()];
    let mut running = Running::start_with_one_pipe(node.namespace.command(&words));

    running.wait_for_stdout("stopped");
    assert_eq!(running.wait_for_exit(), Exit(0));
    node.namespace.run("corosync-quorumtool -s");
}

/// Checks that the log file gets the lines of both instances and of the supervisor.
fn assert_own_lines_arrive(kind: &str) {
    for policy in POLICIES {
        let node = Node::alone();

        run_with_log(&node, kind, policy);

        let log = fs::read_to_string(node.namespace.outside_path("/run/debug.log")).unwrap();
        // libqb logs too, for example when the program opens its blackbox.
        let own_lines = log.lines().filter_map(|line| line.split_once("own line: "));
        assert_eq!(
            Vec::from_iter(own_lines.map(|(_, text)| text)),
            ["instance 1", "instance 2", "supervisor"]
        );
    }
}

pub fn debug_log_in_a_file_works_and_leaves_corosync_intact() {
    assert_own_lines_arrive("file");
}

pub fn debug_log_with_a_filter_function_works_and_leaves_corosync_intact() {
    assert_own_lines_arrive("function");
}

pub fn debug_log_with_the_deprecated_hook_works_and_leaves_corosync_intact() {
    assert_own_lines_arrive("hook");
}

pub fn program_starts_while_the_logging_thread_is_writing() {
    let node = Node::alone();
    for policy in POLICIES {
        run_with_log(&node, "thread", policy);
    }
}
