//! The CMAP policy: the keys that a program has in cmap after each call, restart and exit.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGTERM};

use super::corosync::Node;
use super::program::{Program, REPORT_WARNINGS};
use super::timing::{PUBLISH_TIMEOUT_MS, now_ms};
use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::{CMAP, CS_OK, QUIT, QUORUM, RESTART};
use crate::common::{Built, build, wait_until};

/// Returns the key `last_updated`, converted from nanoseconds.
pub fn last_updated_ms(node: &Node, program: &Program) -> u64 {
    let value = &node.keys_of(program)["last_updated"];
    let digits = value.strip_prefix("(u64) = ").expect("a u64");
    let nanoseconds: u64 = digits.parse().unwrap();
    nanoseconds / 1_000_000
}

/// Executes commands, and checks that cmap shows `state` as soon as they have returned.
pub fn assert_state_after(node: &Node, program: &mut Program, commands: &[&str], state: &str) {
    program.execute_ok(commands);

    let actual = &node.keys_of(program)["state"];
    assert_eq!(*actual, format!("(str) = {state}"), "after {commands:?}");
}

pub fn keys_follow_every_call_and_restart() {
    let node = Node::alone();
    let before_ms = now_ms();

    // sam_register creates the keys.
    let mut program = node.register(4000, RESTART | CMAP);
    assert_eq!(node.keys_of(&program)["state"], "(str) = stopped");
    assert_eq!(node.keys_of(&program)["poll_period"], "(u64) = 4000");
    assert_eq!(node.keys_of(&program)["recovery"], "(str) = restart");
    assert_eq!(last_updated_ms(&node, &program), 0);

    // sam_start sets last_updated, and heartbeats advance it.
    assert_state_after(&node, &mut program, &["callback", "start"], "running");
    let started_ms = last_updated_ms(&node, &program);
    assert!(
        (before_ms..=now_ms()).contains(&started_ms),
        "last_updated is {started_ms} ms, but sam_start was called after {before_ms} ms"
    );
    wait_until("a later heartbeat", || {
        last_updated_ms(&node, &program) > started_ms + 500
    });
    let latest_ms = last_updated_ms(&node, &program);
    assert!(latest_ms <= now_ms(), "last_updated is in the future");

    // sam_stop and sam_start change the state.
    assert_state_after(&node, &mut program, &["stop"], "stopped");
    assert_state_after(&node, &mut program, &["start"], "running");

    // The next instance is stopped until it calls sam_start.
    program.send("raise KILL");
    assert_eq!(program.wait_for_report("instance").value, 2);
    node.wait_for_state(&program, "stopped");
    assert_state_after(&node, &mut program, &["start"], "running");

    // The keys outlive sam_finalize, and are removed when the program exits.
    assert_state_after(&node, &mut program, &["stop", "finalize"], "stopped");
    program.exit(3);
    node.wait_for_no_keys();
}

pub fn program_built_for_corosyncs_libsam_runs_unchanged() {
    let node = Node::alone();
    let program = Program::start(&node.namespace, &[], build(Built::WithCorosync, "steps"));
    let mut program = program.register(1500, RESTART | QUORUM | CMAP);

    // The program has loaded libsam-rs, not the library that it was linked with.
    let maps = node.namespace.process(program.supervisor).read("maps");
    assert!(maps.contains("/lib/libsam.so.4.4.0"), "{maps}");
    assert!(!maps.contains("libcorosync_common"), "{maps}");

    let commands = ["start", REPORT_WARNINGS, "beat"];
    assert_state_after(&node, &mut program, &commands, "running");

    // Without quorum, instance 1 is replaced, and instance 2 blocks in sam_start.
    node.lose_quorum();
    program.wait_for_report("warned");
    assert_eq!(program.wait_for_report("instance").value, 2);
    program.send_all(&["start", "mark_failed"]);
    node.wait_for_state(&program, "waiting for quorum");

    // sam_start returns. The queued sam_mark_failed then makes the supervisor kill the instance.
    node.regain_quorum();
    assert_eq!(program.wait_for_report("start").value, CS_OK);
    program.expect_exit(KilledBy(SIGKILL));
    node.wait_for_state(&program, "failed");
}

pub fn last_updated_is_time_of_heartbeat_not_of_publication() {
    let node = Node::alone();
    let mut program = node.register(6000, QUIT | CMAP);

    let before_ms = now_ms();
    program.execute_ok(&["start"]);
    let after_ms = now_ms();

    // The supervisor publishes the keys four times per interval, so again after 1.5 s and 3 s.
    // There is no heartbeat, so last_updated must remain the time of sam_start.
    while now_ms() < after_ms + 3500 {
        assert_eq!(node.keys_of(&program)["state"], "(str) = running");
        let shown_ms = last_updated_ms(&node, &program);
        assert!(
            (before_ms..=after_ms).contains(&shown_ms),
            "last_updated is {shown_ms} ms, expected {before_ms} to {after_ms} ms"
        );
    }
}

pub fn instance_lost_without_restart_leaves_state_failed() {
    let node = Node::alone();
    let killed = KilledBy(SIGKILL);

    let cases = [
        (QUIT, vec!["start", "raise SEGV"], KilledBy(SIGSEGV)),
        (QUIT, vec!["start", "exit 0"], Exit(0)),
        (QUIT, vec!["start", "mark_failed"], killed),
        (RESTART, vec!["start", "mark_failed"], killed),
        (RESTART, vec!["mark_failed"], killed),
        (RESTART, vec!["start", "stop", "mark_failed"], killed),
    ];
    for (policy, commands, status) in cases {
        let mut program = node.register(10_000, policy | CMAP);
        let before_ms = now_ms();

        program.send_all(&commands);

        program.expect_exit(status);
        program.wait_for_output(", the supervisor ends");
        let names_mark = program.output().contains(" after sam_mark_failed, ");
        assert_eq!(
            names_mark,
            commands.contains(&"mark_failed"),
            "{commands:?}"
        );
        node.wait_for_state(&program, "failed");
        assert!(last_updated_ms(&node, &program) >= before_ms);
        let recovery = if policy == QUIT { "quit" } else { "restart" };
        let keys = node.keys_of(&program);
        assert_eq!(keys["recovery"], format!("(str) = {recovery}"));
    }
}

pub fn exit_while_health_checking_is_stopped_removes_keys() {
    let node = Node::alone();

    let cases = [
        (QUIT, vec!["exit 4"], Exit(4)),
        (QUIT, vec!["start", "stop", "raise TERM"], KilledBy(SIGTERM)),
        (QUIT, vec!["start", "finalize", "exit 0"], Exit(0)),
        (RESTART, vec!["raise SEGV"], KilledBy(SIGSEGV)),
        (RESTART, vec!["start", "stop", "exit 0"], Exit(0)),
        (RESTART, vec!["start", "finalize", "exit 5"], Exit(5)),
    ];
    for (policy, commands, status) in cases {
        let mut program = node.register(0, policy | CMAP);

        program.send_all(&commands);

        program.expect_exit(status);
        node.wait_for_no_keys();
    }
}

pub fn exit_after_sigterm_to_supervisor_removes_keys() {
    let node = Node::alone();

    let cases = [
        (QUIT, vec!["start", "beat", "on TERM exit 0"], Exit(0)),
        (RESTART, vec!["start", "beat", "on TERM exit 0"], Exit(0)),
        (RESTART, vec!["start", "beat"], KilledBy(SIGTERM)),
    ];
    for (policy, commands, status) in cases {
        let mut program = node.register(2000, policy | CMAP);
        program.execute_ok(&commands);

        node.namespace.signal(program.supervisor, SIGTERM);

        program.expect_exit(status);
        node.wait_for_no_keys();
    }
}

/// Returns a program that has yet to register, and whose pid has the keys of a failed process.
pub fn program_with_stale_keys(node: &Node) -> Program {
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(4000, RESTART | CMAP), CS_OK);
    let pid = program.supervisor;
    let stale_keys = [
        "recovery str quit",
        "poll_period u64 1000",
        "last_updated u64 5",
        "state str failed",
    ];
    for key in stale_keys {
        let set_key = format!("corosync-cmapctl -s resources.process.{pid}.{key}");
        node.namespace.run(&set_key);
    }
    program
}

pub fn keys_of_earlier_process_with_same_pid_are_replaced() {
    let node = Node::alone();
    let mut program = program_with_stale_keys(&node);
    let pid = program.supervisor;

    let commands = ["register", "callback", "start"];
    assert_state_after(&node, &mut program, &commands, "running");

    assert_eq!(node.keys_of(&program)["recovery"], "(str) = restart");
    // The watchdog service tracks the program as a new resource only if the old key was deleted.
    node.wait_for_log(&format!("resource \"{pid}\" deleted from cmap!"));
}

/// Checks that each call waits for a frozen corosync until its timeout, and then succeeds.
fn assert_calls_time_out(node: &Node, interval_ms: u64) {
    // The program rounds the times before and after the call, which may lose 1 ms each. The upper
    // bound allows for a busy host.
    const SHORTEST_MS: u64 = PUBLISH_TIMEOUT_MS - 2;
    const LONGEST_MS: u64 = SHORTEST_MS + 5000;
    let mut program = node.register(interval_ms, RESTART | CMAP);
    program.execute_ok(&[REPORT_WARNINGS]);

    node.freeze();
    // sam_start is called again so that sam_finalize has a state to change.
    for call in ["start", "stop", "start", "finalize"] {
        let called_ms = program.now_ms();
        let report = program.execute(call);

        let elapsed_ms = report.at_ms - called_ms;
        assert_eq!(report.value, CS_OK, "{call}");
        assert!(
            (SHORTEST_MS..LONGEST_MS).contains(&elapsed_ms),
            "{call} took {elapsed_ms} ms"
        );
    }
    assert!(
        !program.output().contains("warned"),
        "warned while a call waited for corosync"
    );

    node.thaw();
    node.wait_for_state(&program, "stopped");
    program.exit(0);
    node.wait_for_no_keys();
}

/// Checks that `sam_start` and `sam_finalize` return only once cmap shows the new state.
fn assert_calls_publish_state(node: &Node, interval_ms: u64) {
    let mut program = node.register(interval_ms, RESTART | CMAP);

    let commands = [REPORT_WARNINGS, "start", "beat"];
    assert_state_after(node, &mut program, &commands, "running");
    assert_state_after(node, &mut program, &["silence", "finalize"], "stopped");

    program.exit(0);
    node.wait_for_no_keys();
}

pub fn start_stop_and_finalize_return_when_the_state_is_readable_or_after_a_second() {
    let node = Node::alone();
    // With 800 ms, a call that times out takes longer than the interval. That must not count as
    // silence.
    for interval_ms in [0, 800] {
        assert_calls_time_out(&node, interval_ms);
        assert_calls_publish_state(&node, interval_ms);
    }
}
