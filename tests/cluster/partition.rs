//! A cluster of three nodes, in which one node is disconnected or one program hangs.

use nix::sys::signal::Signal::SIGUSR1;

use super::corosync::{Cluster, TOKEN_MS};
use super::program::{Program, REPORT_WARNINGS};
use super::timing::{TOLERANCE_MS, measures_time, now_ms, observe_for};
use crate::common::constants::{CS_OK, QUORUM, RESTART};
use crate::common::{Built, build};

/// Longer than corosync needs, after the token timeout, to agree on the remaining nodes.
const INTERVAL_MS: u64 = 2000;

/// Starts health checking in an instance that stays healthy.
const START_HEALTHY: [&str; 3] = ["start", REPORT_WARNINGS, "beat"];

/// Disconnects the node with the index `minority` for a while, and checks that only its program is
/// affected. `programs` has one program for each node, in the same order.
fn assert_partition_affects_only(minority: usize, cluster: &Cluster, programs: &mut [Program]) {
    let disconnected_ms = now_ms();
    cluster.disconnect(minority);
    let replacement = programs[minority].expect_replacement(INTERVAL_MS);

    // corosync needs the token timeout and at most one interval to notice the partition. The
    // instance then has one interval between its warning and SIGKILL.
    let elapsed_ms = replacement.next_instance.at_ms - disconnected_ms;
    assert!(
        elapsed_ms < TOKEN_MS + 2 * INTERVAL_MS + TOLERANCE_MS,
        "replaced {elapsed_ms} ms after the node was disconnected"
    );

    // The new instance blocks in sam_start, and the majority keeps running.
    programs[minority].send_all(&START_HEALTHY);
    observe_for(INTERVAL_MS);
    for (index, program) in programs.iter().enumerate() {
        if index == minority {
            assert!(!program.has_unread_report("start"));
        } else {
            assert!(!program.has_unread_report("warned"), "node {index}");
            assert!(!program.has_unread_report("instance"), "node {index}");
        }
    }

    cluster.reconnect(minority);
    let start = programs[minority].wait_for_report("start");
    assert_eq!(start.value, CS_OK);
    assert_eq!(start.pid, replacement.next_instance.pid);
}

pub fn disconnected_node_loses_its_instance_in_time_and_others_keep_running() {
    measures_time();
    let cluster = Cluster::of_three();
    let mut programs: Vec<Program> = cluster
        .nodes
        .iter()
        .map(|node| node.register(INTERVAL_MS, RESTART | QUORUM))
        .collect();
    for program in &mut programs {
        program.execute_ok(&START_HEALTHY);
    }

    // Disconnect each node in turn.
    for minority in 0..programs.len() {
        assert_partition_affects_only(minority, &cluster, &mut programs);
    }

    // No program was warned or restarted a second time, and no call was refused.
    for program in &programs {
        assert!(!program.has_unread_report("warned"));
        assert!(!program.has_unread_report("register"));
        assert!(!program.output().contains("refused"));
    }
}

pub fn hung_group_member_is_restarted_and_joins_again() {
    let cluster = Cluster::of_three();
    let binary = build(Built::WithLibsamRs, "group_member");
    let observer_node = &cluster.nodes[0].namespace;
    let member_node = &cluster.nodes[1].namespace;

    // Two programs join a process group. `members` reports the size of the group.
    let mut observer = Program::start(observer_node, &[], &binary);
    assert_eq!(observer.wait_for_report("members").value, 1);
    let mut member = Program::start(member_node, &[], &binary);
    let first_pid = member.wait_for_report("joined").pid;
    assert_eq!(observer.wait_for_report("members").value, 2);

    // One hangs, and leaves the group when its supervisor kills it.
    member_node.signal(first_pid, SIGUSR1);
    member.wait_for_report("hangs");
    assert_eq!(observer.wait_for_report("members").value, 1);

    // Its next instance joins. `member-2` reports the pid of the member with node id 2.
    let second_pid = member.wait_for_report("joined").pid;
    assert_ne!(first_pid, second_pid);
    assert_eq!(observer.wait_for_report("members").value, 2);
    let reported_pid = observer.wait_for_report("member-2").value;
    assert_eq!(reported_pid, second_pid);
}
