//! corosync's watchdog service, which resets the machine when a resource fails. It must not see a failure while a
//! program only waits, and it must see the loss of a program.

use super::{CMAP, QUIT, QUORUM, RESTART, corosync::Node, watch_for};

pub fn programs_that_owe_no_heartbeat_are_not_reported() {
    let (node, minority) = (Node::alone(), Node::without_quorum());
    let not_started = node.register(1000, QUIT | CMAP);
    let mut without_interval = node.register(0, QUIT | CMAP);
    without_interval.do_all(&["start"]);
    let mut without_quorum = minority.register(1000, QUIT | CMAP | QUORUM);
    without_quorum.send_line("start");
    watch_for(15_000);
    for (node, program) in [
        (&node, &not_started),
        (&node, &without_interval),
        (&minority, &without_quorum),
    ] {
        node.assert_no_failure();
        assert!(node.namespace.process(program.supervisor).is_alive());
        assert!(node.keys_of(program).contains_key("state"));
    }
}

pub fn program_that_stops_and_starts_health_checking_is_not_reported() {
    let node = Node::alone();
    let mut program = node.register(2000, QUIT | CMAP);
    program.do_all(&["start", "beat"]);
    watch_for(5000);
    program.do_all(&["silence", "stop"]);
    watch_for(5000);
    program.do_all(&["start", "beat"]);
    watch_for(5000);
    node.assert_no_failure();
    program.do_all(&["silence", "stop", "start", "stop"]);
    program.exit(0);
    watch_for(2000);
    node.assert_no_failure();
}

/// corosync takes one and a half intervals of silence for a failure, and the supervisor two.
pub fn program_that_recovers_after_its_warning_is_not_reported() {
    super::measures_time();
    let node = Node::alone();
    let mut program = node.register(2000, QUIT | CMAP);
    program.do_all(&["ignore TERM", "start"]);
    // corosync looks once per interval, each time at another moment of the silence.
    for _ in 0..5 {
        program.do_all(&["sleep 3500", "heartbeat"]);
    }
    node.assert_no_failure();
}

pub fn hang_or_crash_under_quit_and_mark_failed_are_reported() {
    for (policy, failure) in [(QUIT, "hang"), (QUIT, "raise 11"), (RESTART, "mark_failed")] {
        let node = Node::alone();
        let mut program = node.register(1000, policy | CMAP);
        program.tell_all(&["note", "start", failure]);
        program.running.wait_for_exit();
        node.logs(&format!("resource \"{}\" failed!", program.supervisor));
        // corosync stops feeding the watchdog, which resets the node, only if the key `recovery` is "quit".
        let stops_feeding = "NOT tickling the watchdog!";
        if policy == QUIT {
            node.logs(stops_feeding);
        } else {
            watch_for(5000);
            assert!(!node.log().contains(stops_feeding));
        }
    }
}
