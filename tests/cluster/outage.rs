//! A corosync that hangs, dies and comes back. Supervision continues meanwhile. When corosync is back, the keys and the
//! quorum state are right.

use nix::sys::signal::Signal;

use super::{CMAP, LATE_MS, QUIT, QUORUM, RESTART, corosync::Node, now_ms, program::Program};
use crate::common::{eventually, wait_until};

const INTERVAL_MS: u64 = 2000;

/// Checks that a crash leads to a restart, and silence to a warning and a restart, each in time, twice.
fn assert_supervised(program: &mut Program) {
    super::measures_time();
    for _ in 0..2 {
        let begin = program.does("time").at_ms;
        program.send_line("raise 11");
        let next = program.hear("register");
        assert!(
            next.at_ms < begin + LATE_MS,
            "the restart after a crash was late"
        );
        program.do_all(&["note"]);
        // With CMAP, sam_start may wait up to 1 s for corosync.
        let start = program.does("start");
        assert!(
            start.number == 1 && start.at_ms < next.at_ms + 1000 + LATE_MS,
            "{start:?}"
        );
        let (warned, _) = program.is_warned_and_replaced(INTERVAL_MS);
        // The interval begins within sam_start, which may have waited for corosync after that.
        assert!(
            warned.at_ms < start.at_ms + INTERVAL_MS + LATE_MS,
            "the warning was late"
        );
        program.do_all(&["start", "beat"]);
    }
}

/// Checks that supervision continues during an outage, and that the keys are right after it.
fn supervision_goes_on(begin: fn(&mut Node), end: fn(&mut Node), logged: &[&str]) {
    let mut node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | CMAP);
    program.do_all(&["start", "beat"]);
    begin(&mut node);
    assert_supervised(&mut program);
    let stop = program.does("time").at_ms;
    program.do_all(&["stop"]);
    assert!(
        program.does("time").at_ms < stop + 1000 + LATE_MS,
        "sam_stop returned late"
    );
    end(&mut node);
    node.wait_for_state(&program, "stopped");
    logged.iter().for_each(|text| program.logs(text));
    program.do_all(&["start", "beat"]);
    node.wait_for_state(&program, "running");
    program.do_all(&["silence", "stop"]);
    program.exit(0);
    node.wait_for_no_keys();
}

pub fn frozen_corosync_delays_no_recovery() {
    supervision_goes_on(|node| node.freeze(), |node| node.thaw(), &[]);
}

pub fn dead_corosync_delays_no_recovery() {
    let logged = [
        "connection to corosync lost",
        "connection to corosync regained",
    ];
    supervision_goes_on(Node::kill, Node::start, &logged);
}

pub fn restarted_corosync_gets_keys_of_running_programs_again() {
    let mut node = Node::alone();
    let mut running = node.register(INTERVAL_MS, RESTART | CMAP);
    running.do_all(&["start", "beat"]);
    let registered = node.register(INTERVAL_MS, QUIT | CMAP);
    let mut over = node.register(INTERVAL_MS, RESTART | CMAP);
    over.exit(0);
    node.kill();
    node.start();
    node.wait_for_state(&running, "running");
    node.wait_for_state(&registered, "stopped");
    assert!(node.keys_of(&over).is_empty());
    node.assert_no_failure();
}

pub fn frozen_corosync_leaves_last_quorum_state_in_force() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | QUORUM | CMAP);
    program.do_all(&["start", "beat"]);
    node.freeze();
    assert_supervised(&mut program);
    assert!(!program.text().contains("refused"));
    node.thaw();
    node.lose_quorum();
    program.hear("register");
    program.send_line("start");
    program.starts_only_with_quorum(&node, 1000);
}

pub fn blocked_or_killed_cluster_helper_is_restarted() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | CMAP);
    program.do_all(&["start", "beat"]);
    let helper = cluster_helper(&node, &program);
    node.freeze();
    wait_until("another cluster helper", || {
        cluster_helper(&node, &program) != helper
    });
    program.logs("no answer from corosync for ");
    node.thaw();
    program.do_all(&["stop"]);
    node.wait_for_state(&program, "stopped");

    // The supervisor also replaces a cluster helper that dies.
    let helper = cluster_helper(&node, &program);
    node.namespace.signal(helper, Signal::SIGKILL);
    program.do_all(&["start", "beat"]);
    node.wait_for_state(&program, "running");
    assert_ne!(cluster_helper(&node, &program), helper);
}

pub fn end_while_corosync_is_frozen_is_published_after_thaw() {
    super::measures_time();
    let node = Node::alone();
    let mut clean = node.register(INTERVAL_MS, RESTART | CMAP);
    let mut failed = node.register(INTERVAL_MS, QUIT | CMAP);
    clean.do_all(&["start", "beat"]);
    failed.do_all(&["start", "beat"]);
    let helpers = [&clean, &failed].map(|program| cluster_helper(&node, program));
    node.freeze();
    let begin = clean.does("time").at_ms;
    clean.do_all(&["silence", "stop"]);
    clean.exit(0);
    let took = now_ms() - begin;
    assert!(
        took < 1000 + INTERVAL_MS + LATE_MS,
        "the end took {took} ms while corosync was frozen"
    );
    failed.send_line("raise 11");
    failed.ends_with(128 + 11);
    node.thaw();
    node.wait_for_state(&failed, "failed");
    wait_until("the keys to go", || node.keys("").len() == 4);
    for helper in helpers {
        wait_until("the end of the cluster helper", || {
            !node.namespace.process(helper).is_alive()
        });
    }
}

/// Waits for the cluster helper, which is the child of the supervisor named sam-corosync, and returns its pid.
fn cluster_helper(node: &Node, program: &Program) -> i32 {
    let supervisor = node.namespace.process(program.supervisor);
    let is_helper = |pid: &i32| node.namespace.process(*pid).status("Name") == "sam-corosync";
    eventually("a cluster helper", || {
        supervisor.children().into_iter().find(is_helper)
    })
}

pub fn cluster_helper_holds_no_pipe_of_application_and_ends_with_supervisor() {
    let node = Node::alone();
    let program = node.register(INTERVAL_MS, RESTART | CMAP | QUORUM);
    let helper = cluster_helper(&node, &program);
    let descriptors = node.namespace.process(helper).descriptors();
    assert!(
        !descriptors
            .iter()
            .any(|(_, file)| file.starts_with("pipe:")),
        "{descriptors:#?}"
    );
    node.namespace.signal(program.supervisor, Signal::SIGKILL);
    wait_until("the end of the cluster helper", || {
        !node.namespace.process(helper).is_alive()
    });
}

pub fn frozen_corosync_makes_quorum_initialize_and_cmap_register_fail() {
    let node = Node::alone();
    node.freeze();
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(1000, RESTART | QUORUM), 5);
    super::cmap::assert_register_fails(&mut program, 9);
    node.thaw();
    program.do_all(&["register", "start"]);
}
