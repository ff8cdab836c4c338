//! Which exits are final, and in particular what `end` does after a warning.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::harness::{Program, run, trials};

trials![
    error_panic_and_return_restart_but_end_does_not,
    shutdown_after_a_warning_is_followed_by_a_restart,
    shutdown_after_a_failed_worker_is_followed_by_a_restart,
    work_and_exec_after_end_complete_before_the_restart,
    supervisor_exits_124_if_it_may_not_restart,
    request_to_stop_during_the_shutdown_is_final,
    sigterm_to_the_instance_alone_is_final_without_a_warning,
    stop_excuses_silence_but_not_a_failed_worker,
    job_that_survives_a_warning_can_finish_for_good,
];

/// The output of a graceful program whose second instance finds the listener open, and finishes.
const RESTARTED: &str = "1\n2\n";

fn error_panic_and_return_restart_but_end_does_not() {
    // Instance 1 returns an error and instance 2 panics, which Rust reports as usual.
    let own_reports = ["Error: my error", "panicked at", "\nmy panic\n"];

    // Each instance prints what its predecessor has stored: its id, or nothing in the case of
    // instance 3, which clears the store and returns. Instance 4 calls `end`.
    let output = "once None\nSome([1])\nSome([2])\nNone\n";
    assert!(run("ends", output, &own_reports).success());
}

fn shutdown_after_a_warning_is_followed_by_a_restart() {
    for (program, cause) in [
        ("graceful: stall", "exited 0 after its silence"),
        ("graceful: stall, stop", "exited 0 after its silence"),
        (
            "graceful: check",
            "exited 0 after it failed its health check",
        ),
    ] {
        assert!(run(program, RESTARTED, &[cause]).success(), "{program}");
    }
}

fn shutdown_after_a_failed_worker_is_followed_by_a_restart() {
    let cause = "exited 0 after it failed its health check";
    assert!(run("graceful: worker", RESTARTED, &[cause]).success());
}

fn work_and_exec_after_end_complete_before_the_restart() {
    let notice = "called end() after a warning";

    // Each instance prints its id, and instance 1 prints "done" after it has called `end`.
    let output = "1\ndone\n2\n";
    assert!(run("graceful: stall, work", output, &[notice]).success());
    assert!(run("graceful: stall, exec", output, &[notice]).success());
}

fn supervisor_exits_124_if_it_may_not_restart() {
    // `Recovery::Quit` rules out any restart, so only instance 1 prints its id.
    let status = run("graceful: stall, quit", "1\n", &[]);
    assert_eq!(status.code(), Some(124));

    // Every instance stalls, and the limit allows one restart.
    let program = Program::start("graceful: always", &[("SAM_RESTART_LIMIT", "1/600")]);
    let status = program.finish("1\n2\n", &["restart limit reached"]);
    assert_eq!(status.code(), Some(124));
}

/// Starts a program that is warned, and then drains until it receives SIGUSR2. Returns the pid of
/// the instance too.
fn start_draining(variables: &[(&str, &str)]) -> (Program, Pid) {
    let mut program = Program::start("graceful: stall, drain", variables);
    assert_eq!(program.line(), "1");
    let instance = Pid::from_raw(program.line().parse().unwrap());
    (program, instance)
}

fn request_to_stop_during_the_shutdown_is_final() {
    let without_forwarding = [("SAM_FORWARD_SIGNALS", "0")];
    let to_supervisor: fn(&Program, Signal) = Program::signal_supervisor;

    // kill(1) signals only the supervisor, but Ctrl-C and systemd signal every process.
    for (variables, send, signal) in [
        (&[][..], to_supervisor, Signal::SIGTERM),
        (&[], Program::signal_group, Signal::SIGINT),
        (&[], Program::signal_group, Signal::SIGTERM),
        (&without_forwarding, Program::signal_group, Signal::SIGTERM),
    ] {
        let (mut program, instance) = start_draining(variables);
        send(&program, signal);
        program.wait_for_log("stopping: ");

        // Let the instance finish draining. A second instance would print its id.
        kill(instance, Signal::SIGUSR2).unwrap();
        assert_eq!(program.finish("", &[]).code(), Some(0), "{signal}");
    }
}

fn sigterm_to_the_instance_alone_is_final_without_a_warning() {
    // The instance prints its id and its pid.
    let mut program = Program::start("graceful: idle", &[]);
    assert_eq!(program.line(), "1");
    let instance = Pid::from_raw(program.line().parse().unwrap());

    kill(instance, Signal::SIGTERM).unwrap();

    // There is no further output, so there was no second instance.
    assert_eq!(program.finish("", &[]).code(), Some(0));
}

fn stop_excuses_silence_but_not_a_failed_worker() {
    for (name, output, logged) in [
        ("graceful: idle, save", "saved\n", "of its shutdown"),
        ("graceful: idle, fail", "", "died of SIGKILL"),
    ] {
        // The instance prints its id and its pid.
        let mut program = Program::start(name, &[("SAM_SHUTDOWN_TIME", "1h")]);
        assert_eq!(program.line(), "1");
        program.line();

        program.signal_supervisor(Signal::SIGTERM);

        let has_saved = !output.is_empty();
        assert_eq!(program.finish(output, &[logged]).success(), has_saved);
    }
}

fn job_that_survives_a_warning_can_finish_for_good() {
    for program in [
        "graceful: stall, without restart",
        "job warned by SIGUSR1",
        "job that ignores SIGTERM",
    ] {
        // Only instance 1 prints its id, so there was no restart.
        assert_eq!(run(program, "1\n", &[]).code(), Some(0), "{program}");
    }
}
