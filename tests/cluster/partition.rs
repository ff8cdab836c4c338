//! A cluster of three nodes from which one node is cut off.

use super::corosync::{Cluster, TOKEN_MS};
use super::{LATE_MS, QUORUM, RESTART, now_ms, program::Program, watch_for};
use crate::common::{Built, build};

/// The interval. It is longer than corosync takes, after the token timeout, to agree on the remaining nodes.
const INTERVAL_MS: u64 = 2000;

pub fn node_cut_off_loses_its_instance_in_time_and_others_keep_running() {
    super::measures_time();
    let cluster = Cluster::of_three();
    let mut programs =
        [0, 1, 2].map(|node| cluster.nodes[node].register(INTERVAL_MS, RESTART | QUORUM));
    programs
        .iter_mut()
        .for_each(|program| program.do_all(&["start", "note", "beat"]));
    for cut in 0..3 {
        let begin = now_ms();
        cluster.cut_off(cut);
        let (_, next) = programs[cut].is_warned_and_replaced(INTERVAL_MS);
        let took = next.at_ms - begin;
        assert!(
            took < TOKEN_MS + 2 * INTERVAL_MS + LATE_MS,
            "replaced {took} ms after the cut"
        );
        programs[cut].tell_all(&["start", "note", "beat"]);
        watch_for(INTERVAL_MS);
        assert!(!programs[cut].has_said("start"));
        for other in (0..3)
            .filter(|&node| node != cut)
            .map(|node| &programs[node])
        {
            assert!(
                !other.has_said("warned") && !other.has_said("instance"),
                "the majority was disturbed"
            );
        }
        cluster.heal(cut);
        let start = programs[cut].hear("start");
        assert_eq!((start.number, start.pid), (1, next.pid));
    }
    for program in &programs {
        assert!(!program.has_said("warned") && !program.has_said("register"));
        assert!(!program.text().contains("refused"));
    }
}

pub fn hung_group_member_is_restarted_and_joins_again() {
    let cluster = Cluster::of_three();
    let program = build(Built::WithLibsamRs, "group_member");
    let mut watcher = Program::start(&cluster.nodes[0].namespace, &[], &program);
    assert_eq!(watcher.hear("members").number, 1);
    let mut member = Program::start(&cluster.nodes[1].namespace, &[], &program);
    let first = member.hear("joined").pid;
    assert_eq!(watcher.hear("members").number, 2);
    cluster.nodes[1]
        .namespace
        .signal(first, nix::sys::signal::Signal::SIGUSR1);
    member.hear("hangs");
    assert_eq!(watcher.hear("members").number, 1);
    let second = member.hear("joined").pid;
    assert_ne!(first, second);
    assert_eq!(watcher.hear("members").number, 2);
    assert_eq!(watcher.hear("member-2").number, i64::from(second));
}
