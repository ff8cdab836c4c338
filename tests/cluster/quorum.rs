//! The QUORUM policies: instances run only while their partition is quorate.

use std::env;

use nix::sys::signal::Signal::{SIGKILL, SIGTERM, SIGUSR1};

use super::program::{Program, REPORT_WARNINGS};
use super::{corosync::Node, timing::observe_for};
use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::{CMAP, CS_ERR_LIBRARY, CS_OK, QUIT, QUORUM, RESTART};
use crate::common::tools::{Scratch, build_example};
use crate::common::{Process, daemon::Daemon, prefix, signal, wait_until};
use crate::pacemaker::clients::server;

pub fn start_waits_for_quorum_and_quorum_loss_kills_instance_despite_heartbeats() {
    const INTERVAL_MS: u64 = 2000;
    let node = Node::without_quorum();
    let mut program = node.register(INTERVAL_MS, RESTART | QUORUM);

    // sam_start may block for longer than an interval: here, for one and a half.
    program.send_all(&["start", REPORT_WARNINGS, "beat"]);
    program.expect_start_only_with_quorum(&node, 3000);
    program.wait_for_report("beat");

    // The instance is warned once and then killed, although it sends heartbeats.
    node.lose_quorum();
    let replacement = program.expect_replacement(INTERVAL_MS);
    assert_eq!(replacement.warning.value, SIGTERM as i32);
    assert!(!program.has_unread_report("warned"), "warned twice");
    program.wait_for_output("quorum lost");
    program.wait_for_output("must not run without quorum, sent SIGTERM");
    program.wait_for_output("after the loss of quorum and SIGTERM, sent SIGKILL");

    // The next instance waits in the same way.
    program.send("start");
    let start = program.expect_start_only_with_quorum(&node, 3000);
    assert_eq!(start.pid, replacement.next_instance.pid);
    program.wait_for_output("quorum regained");
}

pub fn wait_for_quorum_asks_service_manager_for_time_and_ready_follows_the_start() {
    let node = Node::without_quorum();
    let directory = Scratch::new("quorum-notify");
    let manager = Daemon::at(&directory.path("notify"));
    let notify_socket = format!("NOTIFY_SOCKET={}", manager.name);
    let program = Program::steps(&node.namespace, &["SAM_NOTIFY=ready", &notify_socket]);
    let mut program = program.register(1000, RESTART | QUORUM);
    // The manager sees the supervisor's pid outside the namespace, where it is nsenter's child.
    let supervisor = Process::of(program.running.pid()).first_child() as u32;

    // While sam_start waits, the supervisor asks the manager for 30 s more.
    program.send("start");
    let mut messages = manager.receive_until(supervisor, "EXTEND_TIMEOUT_USEC=30000000");
    let extension = messages.last().unwrap();
    assert!(
        extension.starts_with("STATUS=waiting for quorum: instance 1"),
        "{messages:#?}"
    );

    // Restore the quorum at once. READY=1 must not have been sent before the last message.
    program.expect_start_only_with_quorum(&node, 0);
    messages.extend(manager.receive_until(supervisor, "READY=1"));
    let (_ready, earlier) = messages.split_last().unwrap();
    for message in earlier {
        assert!(!message.contains("READY"), "{messages:#?}");
    }
}

pub fn quorum_loss_without_interval_kills_instance_after_a_second() {
    let node = Node::alone();
    let mut program = node.register(0, RESTART | QUORUM);
    program.execute_ok(&["start", REPORT_WARNINGS]);

    node.lose_quorum();

    let grace_ms = 1000;
    program.expect_replacement(grace_ms);
}

pub fn spare_that_takes_over_waits_for_quorum() {
    let node = Node::alone();
    let program = Program::steps(&node.namespace, &["SAM_STANDBY=1"]);
    let mut program = program.register(3000, RESTART | QUORUM | CMAP);

    // Run twice, to check a later spare as well as the first one.
    for _ in 0..2 {
        // The loss of quorum kills the instance, and the spare takes over.
        program.execute_ok(&["start", REPORT_WARNINGS, "beat"]);
        node.lose_quorum();
        program.wait_for_report("register");

        // The former spare crashes once it has started, so the next round has a fresh instance.
        program.send_all(&["start", "raise KILL"]);
        program.expect_start_only_with_quorum(&node, 1000);
        program.wait_for_report("register");
    }
}

pub fn quorum_loss_under_quit_terminates_supervisor_with_instance() {
    let node = Node::alone();
    let mut program = node.register(1500, QUIT | QUORUM);
    program.execute_ok(&["start", REPORT_WARNINGS, "beat"]);

    node.lose_quorum();

    program.expect_exit(KilledBy(SIGKILL));
}

pub fn stop_in_handler_of_quorum_warning_cancels_kill() {
    let node = Node::alone();
    let mut program = node.register(1500, RESTART | QUORUM);
    program.execute_ok(&["start", "on TERM stop", "beat"]);

    node.lose_quorum();
    let stop = program.wait_for_report("stop");
    assert_eq!(stop.value, CS_OK);

    // The same instance can start again.
    program.send("start");
    let start = program.expect_start_only_with_quorum(&node, 1200);
    assert_eq!(start.pid, stop.pid);
}

pub fn quorum_loss_does_not_affect_instance_that_is_not_started() {
    const INTERVAL_MS: u64 = 300;
    let node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | QUORUM);
    program.execute(REPORT_WARNINGS);

    node.lose_quorum();
    observe_for(3 * INTERVAL_MS);

    // Any command shows that the instance is alive, and that its earlier output has arrived.
    program.execute("silence");
    assert!(!program.output().contains("warned"));
}

pub fn instance_waiting_for_quorum_handles_signals_and_can_be_terminated() {
    let node = Node::without_quorum();
    let mut program = node.register(1000, RESTART | QUORUM | CMAP);
    let instance = program.execute("on USR1 warn_signal TERM").pid;
    program.send("start");
    node.wait_for_state(&program, "waiting for quorum");

    // The handler runs during sam_start, and can call the library.
    node.namespace.signal(instance, SIGUSR1);
    assert_eq!(program.wait_for_report("warn_signal").value, CS_OK);

    node.namespace.signal(program.supervisor, SIGTERM);
    program.expect_exit(KilledBy(SIGTERM));
}

pub fn stop_request_makes_sam_start_fail_during_and_before_a_wait_for_quorum() {
    let node = Node::without_quorum();
    let mut program = node.register(1000, RESTART | QUORUM | CMAP);
    program.execute(REPORT_WARNINGS);
    program.send("start");
    node.wait_for_state(&program, "waiting for quorum");

    // The handler has run by the time that the call returns.
    node.namespace.signal(program.supervisor, SIGTERM);
    program.wait_for_report("warned");
    assert_eq!(program.wait_for_report("start").value, CS_ERR_LIBRARY);
    node.wait_for_state(&program, "stopped");

    assert_eq!(program.execute("start").value, CS_ERR_LIBRARY);
    program.exit(5);
    node.wait_for_no_keys();
}

pub fn rust_program_that_is_stopped_while_it_waits_for_quorum_exits_with_0() {
    let node = Node::without_quorum();
    node.namespace.run("mkdir /run/server");
    let test_program = env::current_exe().unwrap();
    let command = [test_program.to_str().unwrap(), server::ARGUMENT];
    let mut program = Program::start(&node.namespace, &command, "quorum");
    let mut sam_status = node.namespace.command(&["env"]);
    sam_status.arg(prefix().join("bin/sam-status"));
    wait_until("the wait for quorum", || {
        let table = sam_status.output().unwrap().stdout;
        String::from_utf8_lossy(&table).contains("waiting for quorum")
    });

    let supervisor = Process::of(program.running.pid()).first_child();
    signal(supervisor, SIGTERM);

    program.wait_for_output("the program was asked to stop while it waited for quorum");
    program.expect_exit(Exit(0));
}

pub fn instance_that_dies_while_it_waits_for_quorum_is_restarted() {
    let node = Node::without_quorum();
    let mut program = node.register(1000, RESTART | QUORUM | CMAP);
    let first = program.execute("silence").pid;
    program.send("start");
    node.wait_for_state(&program, "waiting for quorum");

    node.namespace.signal(first, SIGKILL);

    program.wait_for_output("died of SIGKILL while it waited for quorum and is restarted");
    program.wait_for_report("register");
    program.send("start");
    let start = program.expect_start_only_with_quorum(&node, 1000);
    assert_ne!(start.pid, first);
}

pub fn death_of_corosync_counts_as_quorum_loss_until_it_is_restarted() {
    const INTERVAL_MS: u64 = 2000;
    let mut node = Node::alone();
    let mut program = node.register(INTERVAL_MS, RESTART | QUORUM);
    program.execute_ok(&["start", REPORT_WARNINGS, "beat"]);

    // The instance is warned and replaced, as after any loss of quorum.
    node.kill();
    program.expect_replacement(INTERVAL_MS);

    // The next instance can start once corosync is back.
    program.send("start");
    node.start();
    assert_eq!(program.wait_for_report("start").value, CS_OK);
}

pub fn quorum_example_works_once_quorum_is_regained() {
    let scratch = Scratch::new("quorum");
    let binary = build_example(&scratch, &["gcc", "-std=c11", "-D_GNU_SOURCE"], "quorum.c");
    let node = Node::without_quorum();

    let mut program = Program::start(&node.namespace, &[], binary);
    program.wait_for_output("instance 1 waits for quorum");
    observe_for(1000);
    assert!(!program.output().contains("works"));

    node.regain_quorum();
    program.wait_for_output("instance 1 works");
    program.expect_exit(Exit(0));
}
