//! The supervisor exits before cmap shows the program's final state, and leaves that state to a
//! cluster helper.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGSTOP, SIGTERM};

use super::corosync::Node;
use super::outage::{
    cluster_helper, is_cluster_helper, wait_for_helper_exit, wait_for_next_helper,
};
use super::program::Program;
use super::timing::{PUBLISH_TIMEOUT_MS, now_ms};
use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::{CMAP, QUIT};
use crate::common::host::{Ability, require};
use crate::common::{Running, eventually, wait_until};

const INTERVAL_MS: u64 = 60_000;

/// Returns a running program whose supervisor has no cluster helper for the next five seconds.
fn program_between_two_helpers(node: &Node) -> Program {
    let mut program = node.register(INTERVAL_MS, QUIT | CMAP);
    program.execute_ok(&["start", "beat"]);

    // The pause before the next helper doubles with each failure, from 100 ms up to 5 s.
    for _ in 0..6 {
        let helper = cluster_helper(node, &program);
        node.namespace.signal(helper, SIGKILL);
        wait_for_next_helper(node, &program, helper);
    }
    let helper = cluster_helper(node, &program);
    node.namespace.signal(helper, SIGKILL);
    wait_for_helper_exit(node, helper);
    program
}

pub fn stop_between_two_helpers_removes_the_keys() {
    let node = Node::alone();
    let mut program = program_between_two_helpers(&node);

    program.execute_ok(&["silence", "stop"]);
    program.exit(0);

    node.wait_for_no_keys();
}

pub fn crash_between_two_helpers_is_published_after_a_stall() {
    let node = Node::alone();
    let mut program = program_between_two_helpers(&node);
    node.freeze();

    let crashed_ms = now_ms();
    program.send("raise SEGV");
    program.expect_exit(KilledBy(SIGSEGV));

    // The supervisor has waited for the state, and again after it has started a helper.
    let elapsed_ms = now_ms() - crashed_ms;
    assert!(elapsed_ms >= 2 * PUBLISH_TIMEOUT_MS, "{elapsed_ms} ms");
    node.thaw();
    node.wait_for_state(&program, "failed");
}

pub fn signal_during_the_wait_for_the_last_helper_does_not_change_the_exit() {
    let node = Node::alone();
    let mut program = program_between_two_helpers(&node);
    let instance = node.namespace.process(program.execute("silence").pid);
    node.freeze();
    program.send_all(&["stop", "exit 0"]);
    wait_until("the instance to exit", || !instance.is_alive());

    // The next helper is the last one. On a slow host, the supervisor may be gone by the signal.
    let supervisor = node.namespace.process(program.supervisor);
    wait_until("the last helper", || {
        let mut children = supervisor.children().into_iter();
        children.any(|pid| is_cluster_helper(&node, pid)) || !supervisor.is_alive()
    });
    node.namespace
        .output(&format!("kill -s TERM {}", program.supervisor));

    program.expect_exit(Exit(0));
}

pub fn stop_while_a_helper_is_being_killed_removes_the_keys() {
    require(&[Ability::Tracing]);
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, QUIT | CMAP);
    program.execute_ok(&["start", "beat"]);

    // A stopped tracer blocks the helper, and then keeps the supervisor from reaping it.
    let helper = cluster_helper(&node, &program);
    let script = format!("strace -qq -o /dev/null -p {helper} & wait");
    let _strace = Running::start_with_one_pipe(node.namespace.command(&["sh", "-c", &script]));
    let tracer = eventually("strace to attach", || {
        let tracer = node.namespace.process(helper).status("TracerPid");
        tracer.parse().ok().filter(|&pid| pid != 0)
    });
    node.namespace.signal(tracer, SIGSTOP);
    node.namespace.signal(helper, SIGSTOP);
    program.wait_for_output("no answer from corosync");

    node.namespace.signal(program.supervisor, SIGTERM);

    program.expect_exit(KilledBy(SIGTERM));
    node.wait_for_no_keys();
}

/// Returns a running program whose exit handler waits for a child, which in the supervisor is the
/// cluster helper.
fn program_that_waits_at_exit(node: &Node) -> Program {
    let mut program = Program::steps(&node.namespace, &[]);
    program.execute("atexit { who; wait }");
    let mut program = program.register(INTERVAL_MS, QUIT | CMAP);
    program.execute_ok(&["start", "beat"]);
    program
}

pub fn exit_handler_that_waits_for_children_returns_after_a_stall() {
    let node = Node::alone();
    let mut program = program_that_waits_at_exit(&node);

    node.freeze();
    program.send_all(&["silence", "stop", "exit 0"]);
    program.wait_for_output("in the supervisor");
    node.thaw();

    program.expect_exit(Exit(0));
    assert!(node.all_keys().is_empty());
}

pub fn exit_handler_that_waits_for_children_returns_without_corosync() {
    let mut node = Node::alone();
    let mut program = program_that_waits_at_exit(&node);

    node.kill();
    program.execute_ok(&["silence", "stop"]);

    program.exit(0);
    program.wait_for_output("in the supervisor");
}
