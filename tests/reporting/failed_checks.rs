//! A failed health check is logged once, however soon the instance exits.

use std::time::Duration;

use crate::common::Program;
use crate::common::runner::allow_lateness;

/// Returns the log events of a program whose first instance executes `setup`, and then fails its
/// health check.
fn events_of_a_failure(setup: &str, instances: usize) -> Vec<&'static str> {
    allow_lateness(Duration::from_secs(1));
    // The supervisor may wake up at the time of the call, so fail a little later.
    let failing = format!("{setup}; callback {{ sleep 200; unhealthy }}; start; hang");

    Program::steps(&["initialize 2000; register", &failing, "exit 0"])
        .envs(&[("SAM_LOG", "stderr")])
        .expect_instances(instances)
        .log_events()
}

pub fn failed_check_is_logged_if_the_instance_dies_of_its_warning() {
    let events = events_of_a_failure("warn_signal USR1", 2);

    assert_eq!(events[..4], ["started", "warned", "lost", "restarted"]);
}

pub fn failed_check_is_logged_if_its_warning_stops_the_program_for_good() {
    let events = events_of_a_failure("on TERM { stop; exit 0 }", 1);

    assert_eq!(events, ["started", "warned", "stopped"]);
}

pub fn failed_check_is_logged_only_once_if_the_instance_has_to_be_killed() {
    let events = events_of_a_failure("ignore TERM", 2);

    assert_eq!(events[..4], ["started", "warned", "killed", "lost"]);
}
