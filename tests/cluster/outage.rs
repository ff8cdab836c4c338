//! Supervision continues while corosync is frozen or dead. Once corosync is back, the keys and the
//! quorum state are correct again.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGSTOP, SIGTERM};

use super::corosync::{Node, PROGRAM_KEYS};
use super::program::{Program, REPORT_WARNINGS};
use super::timing::{PUBLISH_TIMEOUT_MS, TOLERANCE_MS, measures_time, now_ms};
use crate::common::constants::{CMAP, CS_OK, QUIT, QUORUM, RESTART};
use crate::common::{Status::KilledBy, eventually, wait_until};

const INTERVAL_MS: u64 = 2000;

/// Checks twice that a crash and a hang each lead to a timely restart. Before and after this
/// function, the current instance is started and sends heartbeats.
fn assert_recovers_in_time(program: &mut Program) {
    measures_time();
    // The second round shows that the supervisor is still responsive after the first.
    for _ in 0..2 {
        // The instance crashes, and is replaced at once.
        let crashed_ms = program.now_ms();
        program.send("raise SEGV");
        let restarted_ms = program.wait_for_report("register").at_ms;
        assert!(
            restarted_ms < crashed_ms + TOLERANCE_MS,
            "the restart after a crash was late"
        );

        // The new instance starts, but sends no heartbeats.
        program.execute_ok(&[REPORT_WARNINGS]);
        let start = program.execute("start");
        assert_eq!(start.value, CS_OK);
        assert!(
            start.at_ms < restarted_ms + PUBLISH_TIMEOUT_MS + TOLERANCE_MS,
            "sam_start returned late"
        );

        // The interval begins before sam_start waits for corosync, so there is no lower bound.
        let warning = program.expect_replacement(INTERVAL_MS).warning;
        assert!(
            warning.at_ms < start.at_ms + INTERVAL_MS + TOLERANCE_MS,
            "the warning was late"
        );
        program.execute_ok(&["start", "beat"]);
    }
}

/// A way to make corosync unavailable.
struct Outage {
    begin: fn(&mut Node),
    end: fn(&mut Node),
    /// What the library must log about it.
    log_messages: &'static [&'static str],
}

/// Checks that supervision continues during an outage, and that the keys are correct after it.
fn assert_supervision_survives(outage: Outage) {
    let mut node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | CMAP);
    program.execute_ok(&["start", "beat"]);

    // During the outage, restarts and sam_stop do not wait long for corosync.
    (outage.begin)(&mut node);
    assert_recovers_in_time(&mut program);
    let called_ms = program.now_ms();
    program.execute_ok(&["stop"]);
    assert!(
        program.now_ms() < called_ms + PUBLISH_TIMEOUT_MS + TOLERANCE_MS,
        "sam_stop returned late"
    );

    // After the outage, cmap shows the sam_stop that corosync has missed.
    (outage.end)(&mut node);
    node.wait_for_state(&program, "stopped");
    for message in outage.log_messages {
        program.wait_for_output(message);
    }

    // Later changes are published as usual.
    program.execute_ok(&["start", "beat"]);
    node.wait_for_state(&program, "running");
    program.execute_ok(&["silence", "stop"]);
    program.exit(0);
    node.wait_for_no_keys();
}

pub fn frozen_corosync_delays_no_recovery() {
    assert_supervision_survives(Outage {
        begin: |node| node.freeze(),
        end: |node| node.thaw(),
        log_messages: &[],
    });
}

pub fn dead_corosync_delays_no_recovery() {
    assert_supervision_survives(Outage {
        begin: Node::kill,
        end: Node::start,
        log_messages: &[
            "connection to corosync lost",
            "connection to corosync regained",
        ],
    });
}

pub fn restarted_corosync_gets_keys_of_running_programs_again() {
    let mut node = Node::alone();
    let mut started = node.register(INTERVAL_MS, RESTART | CMAP);
    started.execute_ok(&["start", "beat"]);
    let registered = node.register(INTERVAL_MS, QUIT | CMAP);
    let mut exited = node.register(INTERVAL_MS, RESTART | CMAP);
    exited.exit(0);

    node.kill();
    node.start();

    node.wait_for_state(&started, "running");
    node.wait_for_state(&registered, "stopped");
    assert!(node.keys_of(&exited).is_empty());
    node.assert_no_watchdog_failure();
}

pub fn frozen_corosync_leaves_last_quorum_state_in_force() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | QUORUM | CMAP);
    program.execute_ok(&["start", "beat"]);

    // New instances can still start, because the node was quorate.
    node.freeze();
    assert_recovers_in_time(&mut program);
    assert!(!program.output().contains("refused"));

    // Afterwards, a loss of quorum is noticed again: the instance is replaced, and the next one
    // blocks in sam_start.
    node.thaw();
    node.lose_quorum();
    program.wait_for_report("register");
    program.send("start");
    program.expect_start_only_with_quorum(&node, 1000);
}

/// Waits until the supervisor has a cluster helper, and returns the helper's pid.
pub fn cluster_helper(node: &Node, program: &Program) -> i32 {
    let supervisor = node.namespace.process(program.supervisor);
    eventually("a cluster helper", || {
        let mut children = supervisor.children().into_iter();
        children.find(|&pid| is_cluster_helper(node, pid))
    })
}

pub fn is_cluster_helper(node: &Node, pid: i32) -> bool {
    node.namespace.process(pid).status("Name") == "sam-corosync"
}

/// Waits until the supervisor has replaced the cluster helper with the pid `previous`.
pub fn wait_for_next_helper(node: &Node, program: &Program, previous: i32) {
    wait_until("another cluster helper", || {
        cluster_helper(node, program) != previous
    });
}

pub fn wait_for_helper_exit(node: &Node, helper: i32) {
    let process = node.namespace.process(helper);
    wait_until("the cluster helper to exit", || !process.is_alive());
}

pub fn blocked_or_killed_cluster_helper_is_restarted() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | CMAP);
    program.execute_ok(&["start", "beat"]);

    // A helper that is blocked by a frozen corosync is replaced, and the new one publishes the
    // state.
    let blocked_helper = cluster_helper(&node, &program);
    node.freeze();
    wait_for_next_helper(&node, &program, blocked_helper);
    program.wait_for_output("no answer from corosync for ");
    node.thaw();
    program.execute_ok(&["stop"]);
    node.wait_for_state(&program, "stopped");

    // The same is true of a helper that is killed.
    let killed_helper = cluster_helper(&node, &program);
    node.namespace.signal(killed_helper, SIGKILL);
    program.execute_ok(&["start", "beat"]);
    node.wait_for_state(&program, "running");
    assert_ne!(cluster_helper(&node, &program), killed_helper);
    assert!(!program.output().contains("cannot be reached"));
}

/// Without an interval, the supervisor has no timer that would make up for a lost SIGCHLD.
pub fn blocked_cluster_helper_is_restarted_if_another_thread_takes_sigchld() {
    // Which thread gets the signal is a matter of chance.
    const PROGRAMS: usize = 6;
    let node = Node::alone();
    let mut programs = Vec::new();
    for _ in 0..PROGRAMS {
        let mut program = Program::steps(&node.namespace, &[]);
        program.execute("thread sleep");
        let mut program = program.register(0, QUIT | QUORUM);
        program.execute_ok(&["start"]);

        let helper = cluster_helper(&node, &program);
        node.namespace.signal(helper, SIGSTOP);
        programs.push(program);
    }

    node.lose_quorum();

    for program in &mut programs {
        program.expect_exit(KilledBy(SIGTERM));
    }
}

pub fn long_freeze_is_logged_once_and_so_is_its_end() {
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | CMAP);
    program.execute_ok(&["start", "beat"]);

    node.freeze();
    for _ in 0..2 {
        let blocked_helper = cluster_helper(&node, &program);
        wait_for_next_helper(&node, &program, blocked_helper);
    }
    assert!(!program.output().contains("regained"));
    node.thaw();

    program.wait_for_output("connection to corosync regained");
    assert_eq!(program.output().matches("no answer from").count(), 1);
}

/// The client libraries leak memory whenever they are unloaded. `make soak` measures that.
pub fn cluster_helper_keeps_the_client_libraries_loaded_during_an_outage() {
    let mut node = Node::alone();
    let program = node.register(INTERVAL_MS, RESTART | QUORUM | CMAP);
    let helper = node.namespace.process(cluster_helper(&node, &program));

    node.kill();
    program.wait_for_output("it is not running");

    for _ in 0..10 {
        let maps = helper.read("maps");
        assert!(maps.contains("libquorum") && maps.contains("libcmap"));
    }
}

pub fn exit_while_corosync_is_frozen_is_published_after_thaw() {
    measures_time();
    let node = Node::alone();
    let mut exiting = node.register(INTERVAL_MS, RESTART | CMAP);
    let mut crashing = node.register(INTERVAL_MS, QUIT | CMAP);
    exiting.execute_ok(&["start", "beat"]);
    crashing.execute_ok(&["start", "beat"]);
    let helpers = [&exiting, &crashing].map(|program| cluster_helper(&node, program));

    // Both supervisors exit without waiting for corosync to come back.
    node.freeze();
    let stopping_ms = exiting.now_ms();
    exiting.execute_ok(&["silence", "stop"]);
    exiting.exit(0);
    let elapsed_ms = now_ms() - stopping_ms;
    assert!(
        elapsed_ms < PUBLISH_TIMEOUT_MS + INTERVAL_MS + TOLERANCE_MS,
        "the exit took {elapsed_ms} ms while corosync was frozen"
    );
    crashing.send("raise SEGV");
    crashing.expect_exit(KilledBy(SIGSEGV));

    // Their helpers publish the final states, and then exit too.
    node.thaw();
    node.wait_for_state(&crashing, "failed");
    wait_until("only the crashed program to have keys", || {
        node.all_keys().len() == PROGRAM_KEYS.len()
    });
    for helper in helpers {
        wait_for_helper_exit(&node, helper);
    }
}

pub fn cluster_helper_holds_no_pipe_of_application_and_exits_with_supervisor() {
    let node = Node::alone();
    let program = node.register(INTERVAL_MS, RESTART | CMAP | QUORUM);
    let helper = cluster_helper(&node, &program);

    for (path, target) in node.namespace.process(helper).descriptors() {
        assert!(!target.starts_with("pipe:"), "{path:?} is {target}");
    }

    node.namespace.signal(program.supervisor, SIGKILL);
    wait_for_helper_exit(&node, helper);
}
