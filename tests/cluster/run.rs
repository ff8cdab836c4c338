//! sam-run in a cluster: a program that does not use libsam runs on the quorate side only.

use nix::sys::signal::Signal;

use super::corosync::{Cluster, Node};
use super::{program::Program, watch_for};
use crate::common::{eventually, prefix, wait_until};

/// A program that ignores warnings, and reports its start in the form that [`Program`] reads.
const SCRIPT: &str = "trap '' TERM
    trap 'exit 3' USR1
    echo 0 $$ began 0
    while :; do sleep 0.1; done";

fn start(node: &Node, options: &[&str]) -> Program {
    let sam_run = prefix().join("bin/sam-run");
    let words = [&[sam_run.to_str().unwrap()], options, &["--", "sh", "-c"]].concat();
    Program::start(&node.namespace, &words, SCRIPT)
}

/// Waits until cmap shows this state, and returns the pid of the supervisor.
fn supervisor_that_is(node: &Node, state: &str) -> i32 {
    let shown = || {
        node.keys("")
            .into_iter()
            .find(|(_, value)| *value == format!("(str) = {state}"))
    };
    let (key, _) = eventually("the state in cmap", shown);
    key.trim_end_matches(".state").parse().expect("a pid")
}

pub fn sam_run_runs_program_on_the_quorate_side_only() {
    let cluster = Cluster::of_three();
    let options = ["--quorum", "--interval", "2s"];
    let mut programs: Vec<Program> = cluster
        .nodes
        .iter()
        .map(|node| start(node, &options))
        .collect();
    let pids: Vec<i32> = programs
        .iter_mut()
        .map(|program| program.hear("began").pid)
        .collect();
    for cut in 0..3 {
        let node = &cluster.nodes[cut];
        cluster.cut_off(cut);
        programs[cut].logs("must not run without quorum, sent SIGTERM");
        wait_until("the end of the program without quorum", || {
            !node.namespace.process(pids[cut]).is_alive()
        });
        watch_for(2000);
        assert!(
            !programs.iter().any(|program| program.has_said("began")),
            "a node started the program"
        );
        cluster.heal(cut);
        assert_ne!(programs[cut].hear("began").pid, pids[cut]);
    }
}

pub fn sam_run_that_waits_for_quorum_starts_no_program_and_can_be_ended() {
    let node = Node::without_quorum();
    let mut program = start(&node, &["--quorum", "--cmap"]);
    let supervisor = supervisor_that_is(&node, "waiting for quorum");
    assert!(!program.text().contains("began"));
    node.namespace.signal(supervisor, Signal::SIGTERM);
    program.ends_with(128 + Signal::SIGTERM as i32);
    node.wait_for_no_keys();
}

pub fn sam_run_shows_its_state_in_cmap() {
    let node = Node::alone();
    let mut program = start(&node, &["--cmap"]);
    let began = program.hear("began");
    let supervisor = supervisor_that_is(&node, "running");
    node.namespace.signal(began.pid, Signal::SIGUSR1);
    assert_ne!(program.hear("began").pid, began.pid);
    node.namespace.signal(supervisor, Signal::SIGINT);
    program.ends_with(128 + Signal::SIGINT as i32);
    node.wait_for_no_keys();
}
