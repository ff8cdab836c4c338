//! The keys in cmap after each step of a program.

use nix::sys::signal::Signal::SIGTERM;

use super::{
    CMAP, QUIT, QUORUM, RESTART, corosync::Node, namespace::Namespace, now_ms, program::Program,
};
use crate::common::{Built, build, wait_until};

/// Returns the value of `last_updated`, which cmap has in ns.
fn last_updated_ms(node: &Node, program: &Program) -> u64 {
    let value = &node.keys_of(program)["last_updated"];
    value
        .strip_prefix("(u64) = ")
        .expect("last_updated is a u64")
        .parse::<u64>()
        .unwrap()
        / 1_000_000
}

/// Lets the program execute commands. The state must be readable as soon as they return.
fn assert_state_after(node: &Node, program: &mut Program, commands: &[&str], state: &str) {
    program.do_all(commands);
    assert_eq!(
        node.keys_of(program)["state"],
        format!("(str) = {state}"),
        "after {commands:?}"
    );
}

pub fn keys_follow_every_call_and_restart() {
    let node = Node::alone();
    let before = now_ms();
    let mut program = node.register(4000, RESTART | CMAP);
    assert_eq!(node.keys_of(&program)["state"], "(str) = stopped");
    assert_eq!(node.keys_of(&program)["poll_period"], "(u64) = 4000");
    assert_eq!(node.keys_of(&program)["recovery"], "(str) = restart");
    assert_eq!(
        last_updated_ms(&node, &program),
        0,
        "last_updated before sam_start"
    );

    assert_state_after(&node, &mut program, &["callback", "start"], "running");
    let first = last_updated_ms(&node, &program);
    assert!(
        (before..=now_ms()).contains(&first),
        "{first} ms, sam_start was called after {before} ms"
    );
    wait_until("a later heartbeat", || {
        last_updated_ms(&node, &program) > first + 500
    });
    let later = last_updated_ms(&node, &program);
    assert!(later <= now_ms(), "last_updated must not be in the future");

    assert_state_after(&node, &mut program, &["stop"], "stopped");
    assert_state_after(&node, &mut program, &["start"], "running");

    program.send_line("raise 9");
    assert_eq!(program.hear("instance").number, 2);
    node.wait_for_state(&program, "stopped");
    assert_state_after(&node, &mut program, &["start"], "running");
    assert_state_after(&node, &mut program, &["stop", "finalize"], "stopped");
    program.exit(3);
    node.wait_for_no_keys();
}

pub fn program_built_for_corosyncs_libsam_runs_unchanged() {
    let node = Node::alone();
    let program = Program::start(&node.namespace, &[], build(Built::WithCorosync, "steps"));
    let mut program = program.register(1500, RESTART | QUORUM | CMAP);
    let maps = node.namespace.process(program.supervisor).read("maps");
    assert!(
        maps.contains("/lib/libsam.so.4.4.0") && !maps.contains("libcorosync_common"),
        "{maps}"
    );
    assert_state_after(&node, &mut program, &["start", "note", "beat"], "running");
    node.lose_quorum();
    program.hear("warned");
    assert_eq!(program.hear("instance").number, 2);
    program.tell_all(&["start", "mark_failed"]);
    node.wait_for_state(&program, "waiting for quorum");
    node.regain_quorum();
    assert_eq!(program.hear("start").number, 1);
    program.ends_with(128 + 9);
    node.wait_for_state(&program, "failed");
}

pub fn last_updated_is_time_of_heartbeat_not_of_publication() {
    let node = Node::alone();
    let mut program = node.register(6000, QUIT | CMAP);
    let begin = now_ms();
    program.do_all(&["start"]);
    let end = now_ms();
    // The supervisor publishes the keys again after 1.5 s and 3 s. Without a heartbeat, last_updated must not change.
    while now_ms() < end + 3500 {
        assert_eq!(node.keys_of(&program)["state"], "(str) = running");
        let shown = last_updated_ms(&node, &program);
        assert!(
            (begin..=end).contains(&shown),
            "last_updated is {shown} ms, expected {begin} to {end} ms"
        );
    }
}

pub fn instance_lost_without_restart_leaves_state_failed() {
    let node = Node::alone();
    for (policy, steps, status) in [
        (QUIT, vec!["start", "raise 11"], 128 + 11),
        (QUIT, vec!["start", "exit 0"], 0),
        (QUIT, vec!["start", "mark_failed"], 128 + 9),
        (RESTART, vec!["start", "mark_failed"], 128 + 9),
        (RESTART, vec!["mark_failed"], 128 + 9),
        (RESTART, vec!["start", "stop", "mark_failed"], 128 + 9),
    ] {
        let mut program = node.register(10000, policy | CMAP);
        let before = now_ms();
        program.tell_all(&steps);
        program.ends_with(status);
        node.wait_for_state(&program, "failed");
        assert!(last_updated_ms(&node, &program) >= before);
        let recovery = if policy == QUIT {
            "(str) = quit"
        } else {
            "(str) = restart"
        };
        assert_eq!(node.keys_of(&program)["recovery"], recovery);
    }
}

pub fn orderly_end_removes_keys() {
    let node = Node::alone();
    for (policy, steps, status) in [
        (QUIT, vec!["exit 4"], 4),
        (QUIT, vec!["start", "stop", "raise 15"], 128 + 15),
        (QUIT, vec!["start", "finalize", "exit 0"], 0),
        (RESTART, vec!["raise 11"], 128 + 11),
        (RESTART, vec!["start", "stop", "exit 0"], 0),
        (RESTART, vec!["start", "finalize", "exit 5"], 5),
    ] {
        let mut program = node.register(0, policy | CMAP);
        program.tell_all(&steps);
        program.ends_with(status);
        node.wait_for_no_keys();
    }
}

pub fn end_after_sigterm_to_supervisor_removes_keys() {
    let node = Node::alone();
    for (policy, handler, status) in [
        (QUIT, "leave", 0),
        (RESTART, "leave", 0),
        (RESTART, "beat", 128 + 15),
    ] {
        let mut program = node.register(2000, policy | CMAP);
        program.do_all(&["start", "beat", handler]);
        node.namespace.signal(program.supervisor, SIGTERM);
        program.ends_with(status);
        node.wait_for_no_keys();
    }
}

pub fn keys_of_earlier_process_with_same_pid_are_replaced() {
    let node = Node::alone();
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(4000, RESTART | CMAP), 1);
    for key in [
        "recovery str quit",
        "last_updated u64 5",
        "state str failed",
    ] {
        node.namespace.must(&format!(
            "corosync-cmapctl -s resources.process.{}.{key}",
            program.supervisor
        ));
    }
    assert_state_after(
        &node,
        &mut program,
        &["register", "callback", "start"],
        "running",
    );
    assert_eq!(node.keys_of(&program)["recovery"], "(str) = restart");
    // The watchdog service tracks the state as a new resource only if the old key was deleted.
    node.logs(&format!(
        "resource \"{}\" deleted from cmap!",
        program.supervisor
    ));
}

/// Checks that `sam_register` with CMAP returns `code` in the calling process.
pub fn assert_register_fails(program: &mut Program, code: i64) {
    assert_eq!(program.initialize(1000, RESTART | CMAP), 1);
    let register = program.does("register");
    assert_eq!((register.number, register.pid), (code, program.supervisor));
}

pub fn policies_that_need_corosync_are_refused_without_it() {
    let machine = Namespace::new();
    let mut program = Program::steps(&machine, &[]);
    // A failed sam_initialize leaves no session open, so the next call may succeed.
    for policy in [QUIT | QUORUM, RESTART | QUORUM, QUIT | QUORUM | CMAP] {
        assert_eq!(
            program.initialize(1000, policy),
            2,
            "CS_ERR_LIBRARY from libquorum"
        );
    }
    assert_register_fails(&mut program, 9);
    assert_eq!(program.does("start").pid, program.supervisor);
    assert_eq!(machine.process(program.supervisor).children(), [0; 0]);
    for policy in [QUIT, RESTART] {
        Program::steps(&machine, &[])
            .register(10_000, policy)
            .do_all(&["start", "stop"]);
    }
}

pub fn failed_fork_of_first_instance_leaves_no_key_and_no_process() {
    crate::common::machine::require_programs(&["strace"]);
    let node = Node::alone();
    // The first fork makes the cluster helper, so the second one fails.
    let inject = "--inject=clone,clone3:error=EAGAIN:when=2";
    let strace = ["strace", "-o", "/dev/null", "--trace=clone,clone3", inject];
    let mut program = Program::steps(&node.namespace, &strace);
    assert_register_fails(&mut program, 2);
    node.wait_for_no_keys();
    assert_eq!(
        node.namespace.process(program.supervisor).children(),
        [0; 0]
    );
    assert_state_after(&node, &mut program, &["register"], "stopped");
}

pub fn policies_that_need_client_libraries_are_not_supported_without_them() {
    let node = Node::alone();
    let cache = node.namespace.run("ldconfig -p");
    for library in ["/libquorum.so.5", "/libcmap.so.4"] {
        let file = cache
            .split_whitespace()
            .find(|word| word.ends_with(library))
            .expect(library);
        node.namespace
            .must(&format!("mount --bind /dev/null {file}"));
    }
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(1000, RESTART | QUORUM), 19);
    program.logs("libquorum.so.5");
    assert_register_fails(&mut program, 19);
    program.logs("libcmap.so.4");
    node.register(10_000, RESTART).do_all(&["start", "stop"]);
}

pub fn client_libraries_are_mapped_in_neither_instance_nor_supervisor() {
    let node = Node::alone();
    let mut program = node.register(10_000, RESTART | QUORUM | CMAP);
    program.do_all(&["start"]);
    program.send_line("raise 9");
    for pid in [program.hear("register").pid, program.supervisor] {
        let maps = node.namespace.process(pid).read("maps");
        assert!(maps.contains("libsam.so.4"), "{maps}");
        for library in ["libcmap", "libquorum", "libqb"] {
            assert!(
                !maps.contains(library),
                "pid {pid} has mapped {library}:\n{maps}"
            );
        }
    }
}

pub fn start_stop_and_finalize_return_when_the_state_is_readable_or_after_a_second() {
    /// The least time in ms that the program measures for a call while corosync does not answer. The library waits for
    /// 1000 ms, and the program rounds the times before and after the call.
    const ACK_TIMEOUT_MS: u64 = 1000 - 2;
    let node = Node::alone();
    for interval in [0, 800] {
        let mut program = node.register(interval, RESTART | CMAP);
        program.do_all(&["note"]);

        // While corosync is frozen, a call returns late only if it waits for the state.
        node.freeze();
        for call in ["start", "stop", "start", "finalize"] {
            let begin = program.does("time").at_ms;
            let end = program.does(call);
            let took = end.at_ms - begin;
            assert_eq!(end.number, 1, "{call}");
            assert!(
                (ACK_TIMEOUT_MS..ACK_TIMEOUT_MS + 5000).contains(&took),
                "{call} took {took} ms"
            );
        }
        assert!(
            !program.text().contains("warned"),
            "warned while a call waited for corosync"
        );
        node.thaw();
        node.wait_for_state(&program, "stopped");
        program.exit(0);
        node.wait_for_no_keys();

        let mut program = node.register(interval, RESTART | CMAP);
        assert_state_after(&node, &mut program, &["note", "start", "beat"], "running");
        assert_state_after(&node, &mut program, &["silence", "finalize"], "stopped");
        program.exit(0);
        node.wait_for_no_keys();
    }
}
