//! After a clean stop under CMAP and QUIT, the supervisor waits for a stalled corosync to remove the
//! keys. A service manager may kill the cluster helper as soon as the supervisor has exited, and a
//! "running" that stayed in cmap would reset the node.

use nix::sys::signal::Signal::{SIGSEGV, SIGTERM};

use super::corosync::Node;
use super::outage::cluster_helper;
use super::program::Program;
use super::timing::{TOLERANCE_MS, measures_time, now_ms, observe_for};
use crate::common::Status::{self, Exit, KilledBy};
use crate::common::constants::{CMAP, QUIT, RESTART};
use crate::common::wait_until;

/// An interval that outlasts every test.
const LONG_INTERVAL_MS: u64 = 600_000;

const WAIT_MESSAGE: &str = "corosync has not removed the program's keys yet";
const CLEAN_STOP: &str = "{ stop; exit 0 }";

fn running_program(node: &Node, interval_ms: u64, recovery: u32) -> Program {
    let mut program = node.register(interval_ms, recovery | CMAP);
    program.execute_ok(&["start", "beat"]);
    node.wait_for_state(&program, "running");
    program
}

/// Waits until the supervisor has either exited or logged that it waits. Returns that log line.
fn wait_message(node: &Node, program: &mut Program) -> Option<String> {
    let supervisor = node.namespace.process(program.supervisor);
    wait_until("the supervisor to wait or to exit", || {
        program.output().contains(WAIT_MESSAGE) || !supervisor.is_alive()
    });

    // The line of a supervisor that has exited may still be in the pipe.
    std::iter::from_fn(|| program.running.next_line()).find(|line| line.contains(WAIT_MESSAGE))
}

/// Checks that the supervisor logs that it waits for the removal of the keys, and returns the line.
#[track_caller]
pub fn expect_wait(node: &Node, program: &mut Program) -> String {
    wait_message(node, program).expect("the supervisor has exited without logging a wait")
}

/// Sends `command`, and checks that the supervisor exits with `status` and neither waits nor says so.
#[track_caller]
fn assert_exits_without_wait(node: &Node, program: &mut Program, command: &str, status: Status) {
    measures_time();
    let sent_ms = now_ms();
    program.send(command);

    assert_eq!(wait_message(node, program), None);
    program.expect_exit(status);
    let elapsed_ms = now_ms() - sent_ms;
    assert!(elapsed_ms < TOLERANCE_MS, "the exit took {elapsed_ms} ms");
}

/// Calls `stop` while corosync is frozen. Checks that the supervisor stays for as long as the keys
/// do, and then exits with `status`.
fn assert_supervisor_outlasts_keys(stop: impl Fn(&Node, &mut Program), status: Status) {
    let node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, QUIT);
    let helper = cluster_helper(&node, &program);
    node.freeze();

    stop(&node, &mut program);

    let message = expect_wait(&node, &mut program);
    assert!(message.contains("can reset the node"), "{message}");
    observe_for(2000);
    assert!(node.namespace.process(program.supervisor).is_alive());

    node.thaw();
    program.expect_exit(status);
    // systemd does this under KillMode=mixed. The helper may have exited already.
    node.namespace.output(&format!("kill -s KILL {helper}"));
    assert!(node.all_keys().is_empty());
    assert_eq!(program.output().matches(WAIT_MESSAGE).count(), 1);
}

pub fn exit_after_sam_stop_in_a_stall_waits_until_the_keys_are_removed() {
    assert_supervisor_outlasts_keys(|_, program| program.send(CLEAN_STOP), Exit(0));
}

pub fn sigterm_in_a_stall_waits_until_the_keys_are_removed() {
    assert_supervisor_outlasts_keys(
        |node, program| node.namespace.signal(program.supervisor, SIGTERM),
        KilledBy(SIGTERM),
    );
}

pub fn wait_ends_after_one_interval_and_leaves_the_keys_to_the_helper() {
    const INTERVAL_MS: u64 = 4000;
    measures_time();
    let node = Node::alone();
    let mut program = running_program(&node, INTERVAL_MS, QUIT);
    node.freeze();
    program.execute_ok(&["silence", "stop"]);

    let sent_ms = now_ms();
    program.exit(0);

    let elapsed_ms = now_ms() - sent_ms;
    assert!(
        (INTERVAL_MS..2 * INTERVAL_MS).contains(&elapsed_ms),
        "the exit took {elapsed_ms} ms"
    );
    node.thaw();
    node.wait_for_no_keys();
}

/// To be quick, this reads the limit from the log instead of waiting for it.
pub fn wait_is_limited_to_a_minute() {
    measures_time();
    let node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, QUIT);
    node.freeze();

    program.send(CLEAN_STOP);

    // The line is written after the first second of the wait.
    let message = expect_wait(&node, &mut program);
    let (_, limit) = message.split_once("waiting at most ").expect(&message);
    let (limit_ms, _) = limit.split_once(" ms more").expect(&message);
    let limit_ms: u64 = limit_ms.parse().expect(&message);
    assert!((55_000..=59_000).contains(&limit_ms), "{message}");
}

pub fn wait_ends_when_corosync_dies() {
    measures_time();
    let mut node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, QUIT);
    node.freeze();
    program.send(CLEAN_STOP);
    expect_wait(&node, &mut program);

    let killed_ms = now_ms();
    node.kill();

    program.expect_exit(Exit(0));
    let elapsed_ms = now_ms() - killed_ms;
    assert!(elapsed_ms < TOLERANCE_MS, "the exit took {elapsed_ms} ms");
}

pub fn failure_in_a_stall_does_not_wait() {
    let node = Node::alone();
    let mut crashing = running_program(&node, LONG_INTERVAL_MS, QUIT);
    let mut exiting = running_program(&node, LONG_INTERVAL_MS, QUIT);
    node.freeze();

    assert_exits_without_wait(&node, &mut crashing, "raise SEGV", KilledBy(SIGSEGV));
    assert_exits_without_wait(&node, &mut exiting, "exit 1", Exit(1));
}

pub fn stop_in_a_stall_does_not_wait_under_restart() {
    let node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, RESTART);
    node.freeze();

    assert_exits_without_wait(&node, &mut program, CLEAN_STOP, Exit(0));
}

pub fn stop_in_a_stall_does_not_wait_without_an_interval() {
    let node = Node::alone();
    let mut program = running_program(&node, 0, QUIT);
    node.freeze();

    assert_exits_without_wait(&node, &mut program, CLEAN_STOP, Exit(0));
}

pub fn stop_does_not_wait_if_corosync_answers() {
    let node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, QUIT);

    assert_exits_without_wait(&node, &mut program, CLEAN_STOP, Exit(0));
}

pub fn stop_does_not_wait_if_corosync_is_dead() {
    let mut node = Node::alone();
    let mut program = running_program(&node, LONG_INTERVAL_MS, QUIT);
    node.kill();

    assert_exits_without_wait(&node, &mut program, CLEAN_STOP, Exit(0));
}

/// After 10 s without corosync, the helper pauses for a second between its attempts to connect. The
/// supervisor logs its wait after a second, so the announcement of its exit has to end that pause.
pub fn stop_does_not_wait_if_corosync_has_long_been_dead() {
    // Whether the pause or that second ends first is a matter of chance.
    const PROGRAMS: usize = 6;
    let mut node = Node::alone();
    let mut programs: [Program; PROGRAMS] =
        std::array::from_fn(|_| running_program(&node, LONG_INTERVAL_MS, QUIT));
    node.kill();
    observe_for(11_000);

    for program in &mut programs {
        assert_exits_without_wait(&node, program, CLEAN_STOP, Exit(0));
    }
}
