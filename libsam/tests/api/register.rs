//! `Supervisor::register`: its settings, and the processes that it refuses.

use std::io;
use std::os::unix::process::ExitStatusExt;

use libtest_mimic::{Completion, Trial};

use crate::harness::{Program, run, trials};
use crate::programs::SKIPPED;

trials![
    error_returned_from_main_is_a_readable_message,
    register_works_after_a_failure_and_after_a_thread_has_exited,
    environment_overrides_defaults_of_the_program,
    only_a_variable_can_lack_its_unit,
];

fn error_returned_from_main_is_a_readable_message() {
    for (program, message) in [
        (
            "thread",
            "cannot register a process with 2 threads (other threads: logger)",
        ),
        (
            "runtime",
            "cannot register a process that holds an epoll descriptor",
        ),
        ("twice", "this process has called register before"),
        (
            "zero interval",
            "Supervisor::new was given 0ms, expected 1 ms to 24 days",
        ),
        (
            "endless interval",
            "Supervisor::new was given 18446744073709551616000ms",
        ),
        (
            "bad default",
            "Supervisor::restart_limit was given 0/1000ms, expected",
        ),
        ("check without interval", "a health check needs an interval"),
        ("failed without cmap", "mark_failed needs Supervisor::cmap"),
        (
            "worker after the end",
            "the program has ended its supervision",
        ),
    ] {
        let status = run(program, "", &[&format!("Error: {message}")]);
        assert_eq!(status.code(), Some(1), "{program}");
    }

    // An invalid variable is reported in the same way.
    let program = Program::start("plain", &[("SAM_NOTIFY", "हाँ")]);
    let status = program.finish("", &["Error: SAM_NOTIFY is \"हाँ\", expected 0, 1 or ready"]);
    assert_eq!(status.code(), Some(1));
}

fn register_works_after_a_failure_and_after_a_thread_has_exited() {
    let cause = io::Error::from_raw_os_error(libc::EMFILE);
    let first_attempt = format!("cannot start the supervisor: {cause}\n");
    assert!(run("second attempt", &first_attempt, &[]).success());
}

fn environment_overrides_defaults_of_the_program() {
    let variables = [
        ("SAM_NAME", "store"),
        ("SAM_RESTART_LIMIT", "2/600"),
        ("SAM_WARN_SIGNAL", "USR2"),
    ];

    // Every instance prints its id and hangs, until the restart limit is reached. The supervisor
    // then dies of the warning signal.
    for (variables, name, instances, signal) in [
        (&variables[..], "store", "1\n2\n3\n", libc::SIGUSR2),
        // The program's own defaults allow one restart.
        (&[], "shop", "1\n2\n", libc::SIGUSR1),
    ] {
        let mut program = Program::start("defaults", variables);
        assert_eq!(program.name(), name);
        assert_eq!(program.finish(instances, &[]).signal(), Some(signal));
    }
}

fn only_a_variable_can_lack_its_unit() {
    for (variables, warnings) in [(&[("SAM_CORE_GRACE", "60")][..], 1), (&[], 0)] {
        let mut program = Program::start("defaults", variables);

        program.wait_for_log("instance 2");

        assert_eq!(program.log().matches("add a unit").count(), warnings);
    }
}

/// Returns the test that needs permission to call chroot(2) and unshare(2).
pub fn chroot_trial() -> Trial {
    Trial::ignorable_test("register::threads_are_detected_without_proc", || {
        if !run("chroot", "", &[]).success() {
            return Ok(Completion::ignored_with("chroot: Operation not permitted"));
        }

        // A process that never had a second thread can register, and is restarted after a panic.
        assert!(run("alone without proc", "1\n2\n", &[]).success());

        // A process whose second thread has exited can register too.
        let status = run("alone again without proc", "", &[]);
        if status.code() == Some(SKIPPED) {
            return Ok(Completion::ignored_with("unshare: Operation not permitted"));
        }
        assert!(status.success());

        // A process that still has a second thread is refused.
        let refusal = "Error: cannot register a process with 2 threads or more";
        assert_eq!(run("thread without proc", "", &[refusal]).code(), Some(1));
        Ok(Completion::Completed)
    })
}
