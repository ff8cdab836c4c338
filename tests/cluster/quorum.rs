//! The QUORUM policies: instances run only while their partition is quorate.

use nix::sys::signal::Signal::{SIGTERM, SIGUSR1};

use super::{
    CMAP, QUIT, QUORUM, RESTART, corosync::Node, namespace::Namespace, program::Program, watch_for,
};
use crate::common::tools::{Scratch, build_example};
use crate::common::{Process, daemon::Daemon};

pub fn start_waits_for_quorum_and_quorum_loss_kills_instance_despite_heartbeats() {
    let node = Node::without_quorum();
    let mut program = node.register(2000, RESTART | QUORUM);
    program.tell_all(&["start", "note", "beat"]);
    program.starts_only_with_quorum(&node, 3000);
    program.hear("beat");

    node.lose_quorum();
    let (warned, next) = program.is_warned_and_replaced(2000);
    assert_eq!(warned.number, SIGTERM as i64);
    assert!(!program.has_said("warned"), "the instance was warned twice");
    program.logs("quorum lost");
    program.logs("must not run without quorum, sent SIGTERM");
    program.logs("after the loss of quorum and SIGTERM, sent SIGKILL");

    program.send_line("start");
    assert_eq!(program.starts_only_with_quorum(&node, 3000).pid, next.pid);
    program.logs("quorum regained");
}

/// With SAM_NOTIFY=ready.
pub fn wait_for_quorum_asks_service_manager_for_time_and_ready_follows_the_start() {
    let node = Node::without_quorum();
    let folder = Scratch::new("quorum-notify");
    let manager = Daemon::at(&folder.path("notify"));
    let variables = [
        "SAM_NOTIFY=ready",
        &format!("NOTIFY_SOCKET={}", manager.name),
    ];
    let mut program = Program::steps(&node.namespace, &variables).register(1000, RESTART | QUORUM);
    // As seen from outside, the supervisor is the child of nsenter(1).
    let supervisor = Process::of(program.running.pid()).first_child() as u32;
    program.send_line("start");
    let waiting = manager.receive_until(supervisor, "EXTEND_TIMEOUT_USEC=30000000");
    assert!(
        waiting
            .last()
            .unwrap()
            .starts_with("STATUS=waiting for quorum: instance 1"),
        "{waiting:#?}"
    );
    program.starts_only_with_quorum(&node, 0);
    let ready = manager.receive_until(supervisor, "READY=1");
    assert!(
        waiting
            .iter()
            .chain(&ready[..ready.len() - 1])
            .all(|message| !message.contains("READY"))
    );
}

pub fn quorum_loss_without_interval_kills_instance_after_a_second() {
    let node = Node::alone();
    let mut program = node.register(0, RESTART | QUORUM);
    program.do_all(&["start", "note"]);
    node.lose_quorum();
    program.is_warned_and_replaced(1000);
}

pub fn warm_spare_that_takes_over_waits_for_quorum() {
    let node = Node::alone();
    let mut program =
        Program::steps(&node.namespace, &["SAM_STANDBY=1"]).register(3000, RESTART | QUORUM | CMAP);
    for _ in 0..2 {
        program.do_all(&["start", "note", "beat"]);
        node.lose_quorum();
        program.hear("register");
        program.tell_all(&["start", "raise 9"]);
        program.starts_only_with_quorum(&node, 1000);
        program.hear("register");
    }
}

pub fn quorum_loss_under_quit_ends_supervisor_with_instance() {
    let node = Node::alone();
    let mut program = node.register(1500, QUIT | QUORUM);
    program.do_all(&["start", "note", "beat"]);
    node.lose_quorum();
    program.ends_with(128 + 9);
}

pub fn stop_in_handler_of_quorum_warning_cancels_kill() {
    let node = Node::alone();
    let mut program = node.register(1500, RESTART | QUORUM);
    program.do_all(&["start", "on TERM stop", "beat"]);
    node.lose_quorum();
    let stopped = program.hear("stop");
    assert_eq!(stopped.number, 1);
    program.send_line("start");
    assert_eq!(
        program.starts_only_with_quorum(&node, 1200).pid,
        stopped.pid
    );
}

pub fn quorum_loss_does_not_affect_instance_that_is_not_started() {
    let node = Node::alone();
    let mut program = node.register(300, RESTART | QUORUM);
    program.does("note");
    node.lose_quorum();
    watch_for(900);
    program.does("silence");
    assert!(!program.text().contains("warned"));
}

pub fn instance_waiting_for_quorum_handles_signals_and_can_be_ended() {
    let node = Node::without_quorum();
    let mut program = node.register(1000, RESTART | QUORUM | CMAP);
    let instance = program.does("on USR1 warn_signal TERM").pid;
    program.send_line("start");
    node.wait_for_state(&program, "waiting for quorum");
    node.namespace.signal(instance, SIGUSR1);
    assert_eq!(program.hear("warn_signal").number, 1);
    node.namespace.signal(program.supervisor, SIGTERM);
    program.ends_with(128 + SIGTERM as i32);
}

pub fn death_of_corosync_counts_as_quorum_loss_until_it_is_restarted() {
    let mut node = Node::alone();
    let mut program = node.register(2000, RESTART | QUORUM);
    program.do_all(&["start", "note", "beat"]);
    node.kill();
    program.is_warned_and_replaced(2000);
    program.send_line("start");
    node.start();
    assert_eq!(program.hear("start").number, 1);
}

/// A call that tries corosync in a helper process causes no signal, also if a thread reaps every child that it finds.
fn gets_no_signal(namespace: &Namespace, first: &[&str], call: &str, code: i64) {
    let mut program = Program::steps(namespace, &[]);
    program.do_all(first);
    program.do_all(&["on CHLD say SIGCHLD", "thread reap", "thread allocate"]);
    // Each fork may find another thread in malloc(3). Without corosync, the call fails at once and can be repeated.
    for _ in 0..if code == 2 { 50 } else { 1 } {
        assert_eq!(program.does(call).number, code);
    }
    program.do_all(&["sleep 20"]);
    assert!(!program.text().contains("SIGCHLD 17"));
}

pub fn calls_that_try_corosync_cause_no_sigchld_in_the_program() {
    let node = Node::alone();
    for first in [&[][..], &["subreaper"]] {
        gets_no_signal(&node.namespace, first, "initialize 1000 10", 1);
    }
    node.freeze();
    // The codes are CS_ERR_TIMEOUT, and without corosync CS_ERR_LIBRARY and CS_ERR_BAD_HANDLE.
    gets_no_signal(&node.namespace, &["subreaper"], "initialize 1000 10", 5);
    let namespace = Namespace::new();
    gets_no_signal(&namespace, &[], "initialize 1000 10", 2);
    gets_no_signal(&namespace, &["initialize 1000 18"], "register", 9);
}

pub fn quorum_example_works_once_quorum_is_regained() {
    let scratch = Scratch::new("quorum");
    let binary = build_example(&scratch, &["gcc", "-std=c11", "-D_GNU_SOURCE"], "quorum.c");
    let node = Node::without_quorum();
    let mut program = Program::start(&node.namespace, &[], binary);
    program.logs("instance 1 waits for quorum");
    watch_for(1000);
    assert!(!program.text().contains("works"));

    node.regain_quorum();
    program.logs("instance 1 works");
    program.ends_with(0);
}
