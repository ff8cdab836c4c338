//! Heartbeats, health checks, workers, and the waits that send heartbeats.

use std::os::unix::process::ExitStatusExt;

use crate::harness::{Program, run, trials};

trials![
    waits_finished_workers_and_stopped_instances_are_not_silent,
    shutdown_flag_interrupts_waits,
    health_check_keeps_alive_until_it_fails_panics_or_is_stopped,
    heartbeats_do_not_hide_a_check_that_hangs_or_fails,
    log_names_the_worker_that_fell_silent_first,
    failed_worker_causes_a_restart,
    failed_worker_is_not_forgiven_after_a_handled_warning,
    ten_thousand_workers_can_send_heartbeats,
    store_handle_works_in_other_threads,
];

fn waits_finished_workers_and_stopped_instances_are_not_silent() {
    assert!(run("waits", "", &[]).success());
}

fn shutdown_flag_interrupts_waits() {
    assert!(run("shutdown flag", "", &[]).success());
}

fn health_check_keeps_alive_until_it_fails_panics_or_is_stopped() {
    assert!(run("checks", "1\n2\n3\n4\n", &["my panic"]).success());
}

fn heartbeats_do_not_hide_a_check_that_hangs_or_fails() {
    let errors = ["after its silence", "after it failed its health check"];
    assert!(run("check beside heartbeats", "1\n2\n3\n", &errors).success());
}

fn log_names_the_worker_that_fell_silent_first() {
    for (program, name) in [
        ("all hang", "first??one?"),
        ("main hangs", "main"),
        ("only worker hangs beside a check", "only"),
    ] {
        let status = run(program, "", &[&format!("worker \"{name}\"")]);
        assert_eq!(status.signal(), Some(libc::SIGTERM), "{program}");
    }
}

fn failed_worker_causes_a_restart() {
    for (program, cause) in [
        ("worker fails long before the deadline", "died of SIGTERM"),
        ("worker fails without interval", "died of SIGABRT"),
    ] {
        assert!(run(program, "1\n2\n", &[cause]).success(), "{program}");
    }
}

fn failed_worker_is_not_forgiven_after_a_handled_warning() {
    // SIGCHLD is ignored by default.
    let program = Program::start("worker fails", &[("SAM_WARN_SIGNAL", "CHLD")]);
    assert!(program.finish("1\n2\n", &["died of SIGKILL"]).success());
}

/// With quadratic rounds, this program would take far longer than the timeout of the harness.
fn ten_thousand_workers_can_send_heartbeats() {
    assert!(run("many workers", "", &[]).success());
}

fn store_handle_works_in_other_threads() {
    assert!(run("store handle", "from a thread\n", &[]).success());
}
