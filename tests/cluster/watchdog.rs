//! corosync's watchdog service, which resets the machine when a resource fails. It must notice a
//! lost program, but must not mistake a waiting program for a failed one.

use nix::sys::signal::Signal;

use super::timing::{measures_time, observe_for};
use super::{corosync::Node, program::REPORT_WARNINGS};
use crate::common::constants::{CMAP, QUIT, QUORUM, RESTART};

pub fn programs_that_need_not_send_heartbeats_are_not_reported() {
    let quorate = Node::alone();
    let inquorate = Node::without_quorum();
    let not_started = quorate.register(1000, QUIT | CMAP);
    let mut without_interval = quorate.register(0, QUIT | CMAP);
    without_interval.execute_ok(&["start"]);
    let mut waiting_for_quorum = inquorate.register(1000, QUIT | CMAP | QUORUM);
    waiting_for_quorum.send("start");

    // Give the watchdog service ample time to report one of them by mistake.
    observe_for(15_000);

    for (node, program) in [
        (&quorate, &not_started),
        (&quorate, &without_interval),
        (&inquorate, &waiting_for_quorum),
    ] {
        node.assert_no_watchdog_failure();
        assert!(node.namespace.process(program.supervisor).is_alive());
        assert!(node.keys_of(program).contains_key("state"));
    }
}

pub fn program_that_stops_and_starts_health_checking_is_not_reported() {
    let node = Node::alone();
    let mut program = node.register(2000, QUIT | CMAP);

    // Stay in each state for more than two intervals.
    for commands in [["start", "beat"], ["silence", "stop"], ["start", "beat"]] {
        program.execute_ok(&commands);
        observe_for(5000);
    }
    node.assert_no_watchdog_failure();

    // Change the state quickly, and exit.
    program.execute_ok(&["silence", "stop", "start", "stop"]);
    program.exit(0);
    observe_for(2000);
    node.assert_no_watchdog_failure();
}

/// corosync considers a resource failed after one and a half intervals of silence, whereas the
/// supervisor allows two.
pub fn program_that_recovers_after_its_warning_is_not_reported() {
    measures_time();
    let node = Node::alone();
    let mut program = node.register(2000, QUIT | CMAP);
    program.execute_ok(&["ignore TERM", "start"]);

    // Each silence lasts 3500 ms, or 1.75 intervals. It is repeated because corosync checks once
    // per interval, and so sees each silence at a different moment.
    for _ in 0..5 {
        program.execute_ok(&["sleep 3500", "heartbeat"]);
    }

    node.assert_no_watchdog_failure();
}

pub fn silent_shutdown_under_quit_is_not_reported() {
    measures_time();
    let node = Node::alone();
    let mut program = node.register(1000, QUIT | CMAP);
    program.execute_ok(&["ignore TERM", "start", "beat"]);
    node.namespace.signal(program.supervisor, Signal::SIGTERM);

    program.execute_ok(&["sleep 500", "silence", "sleep 4000"]);

    assert!(node.keys_of(&program).contains_key("last_updated"));
    node.assert_no_watchdog_failure();
}

pub fn hang_or_crash_under_quit_and_mark_failed_are_reported() {
    const RESET_IS_PENDING: &str = "NOT tickling the watchdog!";

    let cases = [
        (QUIT, "hang"),
        (QUIT, "raise SEGV"),
        (RESTART, "mark_failed"),
    ];
    for (policy, failure) in cases {
        let node = Node::alone();
        let mut program = node.register(1000, policy | CMAP);

        program.send_all(&[REPORT_WARNINGS, "start", failure]);
        program.running.wait_for_exit();

        node.wait_for_watchdog_failure(&program);
        // corosync lets the watchdog reset the node only if the key `recovery` is "quit".
        if policy == QUIT {
            node.wait_for_log(RESET_IS_PENDING);
        } else {
            observe_for(5000);
            assert!(!node.log().contains(RESET_IS_PENDING));
        }
    }
}
