//! sam-run in a cluster: a program that does not use libsam runs on the quorate side only.

use nix::sys::signal::Signal::{SIGINT, SIGTERM, SIGUSR1};

use super::corosync::{Cluster, Node};
use super::{program::Program, timing::observe_for};
use crate::common::Status::{Exit, KilledBy};
use crate::common::{eventually, prefix, wait_until};

/// A program that ignores warnings, fails on SIGUSR1, and prints the report `began` at its start.
const SCRIPT: &str = "trap '' TERM
    trap 'exit 3' USR1
    echo 0 $$ began 0
    while :; do sleep 0.1; done";

/// Starts `SCRIPT` under sam-run with these options.
fn start_under_sam_run(node: &Node, options: &[&str]) -> Program {
    let sam_run = prefix().join("bin/sam-run");
    let wrapper = [&[sam_run.to_str().unwrap()], options, &["--", "sh", "-c"]].concat();
    Program::start(&node.namespace, &wrapper, SCRIPT)
}

/// Waits until cmap shows a program in this state, and returns the pid of its supervisor.
fn wait_for_supervisor_in_state(node: &Node, state: &str) -> i32 {
    let wanted = format!("(str) = {state}");
    let (key, _) = eventually("the state in cmap", || {
        let mut keys = node.all_keys().into_iter();
        keys.find(|(_, value)| *value == wanted)
    });
    key.trim_end_matches(".state").parse().expect("a pid")
}

pub fn sam_run_runs_program_on_the_quorate_side_only() {
    let cluster = Cluster::of_three();
    let mut programs: Vec<Program> = cluster
        .nodes
        .iter()
        .map(|node| start_under_sam_run(node, &["--quorum", "--interval", "2s"]))
        .collect();
    let mut first_pids = Vec::new();
    for program in &mut programs {
        first_pids.push(program.wait_for_report("began").pid);
    }

    // Disconnect each node in turn. Its program ignores the warning, and is killed.
    for (index, first_pid) in first_pids.into_iter().enumerate() {
        let process = cluster.nodes[index].namespace.process(first_pid);

        cluster.disconnect(index);
        programs[index].wait_for_output("must not run without quorum, sent SIGTERM");
        wait_until("the program to be killed", || !process.is_alive());

        // For one interval, no node may start a program.
        observe_for(2000);
        for program in &programs {
            assert!(!program.has_unread_report("began"), "started too early");
        }

        // The program is started again once its node has rejoined.
        cluster.reconnect(index);
        assert_ne!(programs[index].wait_for_report("began").pid, first_pid);
    }
}

pub fn sam_run_that_waits_for_quorum_starts_no_program_and_can_be_terminated() {
    let node = Node::without_quorum();

    for (signal, status) in [(SIGTERM, KilledBy(SIGTERM)), (SIGUSR1, Exit(0))] {
        let options = ["--quorum", "--cmap", "--end-signal", "USR1"];
        let mut program = start_under_sam_run(&node, &options);
        let supervisor = wait_for_supervisor_in_state(&node, "waiting for quorum");
        assert!(!program.output().contains("began"));

        node.namespace.signal(supervisor, signal);
        program.expect_exit(status);
        node.wait_for_no_keys();
    }
}

pub fn unnamed_daemon_does_not_outlast_quorum_by_its_stop_timeout() {
    let node = Node::alone();
    let sam_run = prefix().join("bin/sam-run");
    let options = "--quorum --interval 2s --pid-file /gone/pid --stop-timeout 1h -- sh -c";
    let mut wrapper = vec![sam_run.to_str().unwrap()];
    wrapper.extend(options.split(' '));
    let launcher = format!("sh -c '{}' &", SCRIPT.replace('\'', "\""));
    let mut program = Program::start(&node.namespace, &wrapper, launcher);
    let daemon = node.namespace.process(program.wait_for_report("began").pid);
    program.wait_for_output("program still counts as starting");

    node.lose_quorum();

    wait_until("the daemon to be killed", || !daemon.is_alive());
    program.wait_for_output("no process takes over");
}

pub fn sam_run_shows_its_state_in_cmap() {
    let node = Node::alone();

    let mut program = start_under_sam_run(&node, &["--cmap"]);
    let first_pid = program.wait_for_report("began").pid;
    let supervisor = wait_for_supervisor_in_state(&node, "running");

    // SIGUSR1 makes the program fail, and sam-run restarts it.
    node.namespace.signal(first_pid, SIGUSR1);
    assert_ne!(program.wait_for_report("began").pid, first_pid);

    // SIGINT shuts sam-run down, which removes the keys.
    node.namespace.signal(supervisor, SIGINT);
    program.expect_exit(KilledBy(SIGINT));
    node.wait_for_no_keys();
}

pub fn planned_restart_neither_outlasts_quorum_nor_starts_without_it() {
    let node = Node::alone();
    let mut program = start_under_sam_run(&node, &["--quorum", "--cmap", "--interval", "2s"]);
    program.wait_for_report("began");
    let supervisor = wait_for_supervisor_in_state(&node, "running").to_string();
    let sam_restart = prefix().join("bin/sam-restart");
    let restart = || {
        Program::start(
            &node.namespace,
            &[sam_restart.to_str().unwrap()],
            &supervisor,
        )
    };

    // The program ignores its stop signal, so only the loss of quorum ends its shutdown.
    let first = restart();
    program.wait_for_output("shutting down instance 1");
    node.lose_quorum();
    program.wait_for_output("died of SIGKILL after the loss of quorum");

    wait_for_supervisor_in_state(&node, "waiting for quorum");
    let second = restart();
    program.wait_for_output("has no effect");
    assert!(!program.has_unread_report("began"), "started too early");

    node.regain_quorum();
    for mut command in [first, second] {
        command.wait_for_output("is running as instance 2");
        command.expect_exit(Exit(0));
    }
}
