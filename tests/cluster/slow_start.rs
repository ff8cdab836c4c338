//! The health check callback of a program whose `sam_start` has to wait for a slow corosync.

use nix::sys::signal::Signal::SIGKILL;

use super::corosync::Node;
use super::program::{REPORT_WARNINGS, Report};
use super::timing::measures_time;
use crate::common::Status::KilledBy;
use crate::common::constants::{CMAP, QUIT};
use crate::common::eventually;

pub fn first_callback_comes_an_interval_after_sam_start_has_returned() {
    measures_time();
    // The call waits for a second, which is longer than the first interval.
    for interval_ms in [800, 2000] {
        let node = Node::alone();
        let mut program = node.register(interval_ms, QUIT | CMAP);
        program.execute_ok(&["callback say checked"]);

        node.freeze();
        let returned_ms = program.execute("start").at_ms;
        node.thaw();

        let first_check = eventually("the first callback", || {
            let output = program.output();
            let mut reports = output.lines().filter_map(Report::parse);
            reports.find(|report| report.name == "checked")
        });
        // The program may have reported the return a little late.
        assert!(
            first_check.at_ms >= returned_ms + interval_ms * 3 / 4,
            "sam_start returned at {returned_ms} ms: {first_check:?}"
        );
        node.assert_no_watchdog_failure_follows(interval_ms);
    }
}

pub fn callback_that_fails_after_a_slow_start_is_reported() {
    let node = Node::alone();
    let mut program = node.register(800, QUIT | CMAP);
    program.execute_ok(&[REPORT_WARNINGS, "callback unhealthy"]);

    node.freeze();
    program.execute_ok(&["start"]);
    node.thaw();

    program.expect_exit(KilledBy(SIGKILL));
    node.wait_for_watchdog_failure(&program);
    assert!(
        program
            .output()
            .contains("after it failed its health check")
    );
    assert!(!program.output().contains("recovered"));
}
