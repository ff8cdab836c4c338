//! The supervisor exits before cmap shows the program's final state, and leaves that state to a
//! cluster helper.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGSTOP, SIGTERM};

use super::corosync::Node;
use super::exit_wait::expect_wait;
use super::outage::{cluster_helper, wait_for_helper_exit, wait_for_next_helper};
use super::program::Program;
use super::timing::{PUBLISH_TIMEOUT_MS, now_ms};
use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::{CMAP, QUIT, RESTART};
use crate::common::host::{Ability, require};
use crate::common::{Running, eventually};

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
    node.freeze();
    program.send_all(&["silence", "stop", "exit 0"]);
    expect_wait(&node, &mut program);

    node.namespace.signal(program.supervisor, SIGTERM);
    node.thaw();

    program.expect_exit(Exit(0));
    assert!(node.all_keys().is_empty());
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

/// Returns a running program whose exit handler waits for all children, which in the supervisor
/// include the cluster helper.
fn program_that_waits_at_exit(node: &Node, recovery: u32) -> Program {
    let mut program = Program::steps(&node.namespace, &[]);
    // A single wait could reap some other child, and return although the helper is still running.
    program.execute("atexit { who; repeat 5 wait }");
    let mut program = program.register(INTERVAL_MS, recovery | CMAP);
    program.execute_ok(&["start", "beat"]);
    program
}

pub fn exit_handler_that_waits_for_children_returns_after_a_stall() {
    let node = Node::alone();
    // Under QUIT, the supervisor would wait for corosync before it runs the handler.
    let mut program = program_that_waits_at_exit(&node, RESTART);

    node.freeze();
    program.send_all(&["silence", "stop", "exit 0"]);
    program.wait_for_output("in the supervisor");
    node.thaw();

    program.expect_exit(Exit(0));
    assert!(node.all_keys().is_empty());
}

pub fn exit_handler_that_waits_for_children_returns_without_corosync() {
    let mut node = Node::alone();
    let mut program = program_that_waits_at_exit(&node, QUIT);

    node.kill();
    program.execute_ok(&["silence", "stop"]);

    program.exit(0);
    program.wait_for_output("in the supervisor");
}
