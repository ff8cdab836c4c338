//! Heartbeats, health checks, workers, and the waits that send heartbeats.

use std::os::unix::process::ExitStatusExt;

use crate::harness::{Program, run, trials};

trials![
    waits_finished_workers_and_stopped_instances_are_not_silent,
    shutdown_flag_interrupts_waits,
    health_check_keeps_alive_until_it_fails_panics_or_is_stopped,
    heartbeats_do_not_hide_a_check_that_hangs_or_fails,
    flush_saves_the_data_of_a_writer_that_a_check_shares,
    channel_closes_if_a_check_has_only_a_weak_sender,
    log_names_the_worker_that_fell_silent_first,
    failed_worker_causes_a_restart,
    failed_worker_is_not_forgiven_after_a_handled_warning,
    ten_thousand_workers_can_send_heartbeats,
    store_handle_works_in_other_threads,
];

fn waits_finished_workers_and_stopped_instances_are_not_silent() {
    // The program makes its own assertions, and would be killed if it fell silent.
    assert!(run("waits", "", &[]).success());
}

fn shutdown_flag_interrupts_waits() {
    // The program makes its own assertions, and would hang if a wait missed the flag.
    assert!(run("shutdown flag", "", &[]).success());
}

fn health_check_keeps_alive_until_it_fails_panics_or_is_stopped() {
    // Each instance prints its id. The check fails in instance 1, panics in 2, is stopped in 3, and
    // passes in 4.
    assert!(run("checks", "1\n2\n3\n4\n", &["my panic"]).success());
}

fn heartbeats_do_not_hide_a_check_that_hangs_or_fails() {
    // Each instance prints its id. The check hangs in instance 1 and fails in 2. Instance 3
    // finishes.
    let errors = ["after its silence", "after it failed its health check"];
    assert!(run("check beside heartbeats", "1\n2\n3\n", &errors).success());
}

fn flush_saves_the_data_of_a_writer_that_a_check_shares() {
    // The closure is never dropped, and so neither is the writer.
    assert!(run("shared writer", "", &[]).success());
    assert!(run("shared writer, flushed", "order 42\n", &[]).success());
}

fn channel_closes_if_a_check_has_only_a_weak_sender() {
    // The receiving thread would never finish if the closure kept the channel open.
    assert!(run("weak sender", "closed\n", &[]).success());
}

fn log_names_the_worker_that_fell_silent_first() {
    for (program, name) in [
        // The log replaces the newline and the quotes in this name with `?`.
        ("all hang", "first??one?"),
        ("main hangs", "main"),
        ("only worker hangs beside a check", "only"),
    ] {
        let status = run(program, "", &[&format!("worker \"{name}\"")]);

        // These programs are not restarted, so the supervisor dies of the warning signal too.
        assert_eq!(status.signal(), Some(libc::SIGTERM), "{program}");
    }
}

fn failed_worker_causes_a_restart() {
    for (program, cause) in [
        // With an interval the instance is warned at once. Without one, it aborts.
        ("worker fails long before the deadline", "died of SIGTERM"),
        ("worker fails without interval", "died of SIGABRT"),
    ] {
        // Each instance prints its id.
        assert!(run(program, "1\n2\n", &[cause]).success(), "{program}");
    }
}

fn failed_worker_is_not_forgiven_after_a_handled_warning() {
    // SIGCHLD is ignored by default, so instance 1 survives the warning and keeps sending
    // heartbeats. It must be killed all the same, and instance 2 then finishes.
    let program = Program::start("worker fails", &[("SAM_WARN_SIGNAL", "CHLD")]);
    assert!(program.finish("1\n2\n", &["died of SIGKILL"]).success());
}

/// If each heartbeat had to visit every worker, this program would take far longer than the timeout
/// of the harness.
fn ten_thousand_workers_can_send_heartbeats() {
    assert!(run("many workers", "", &[]).success());
}

fn store_handle_works_in_other_threads() {
    assert!(run("store handle", "from a thread\n", &[]).success());
}
