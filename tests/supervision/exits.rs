//! When an exit is final, and how the supervisor passes on the exit status of its last instance.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGTERM};

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [final_exits(), exit_handlers(), exit_status()].concat()
}

/// An instance is not restarted if it is not started, or if the policy is QUIT.
fn final_exits() -> Vec<Row> {
    vec![
        // The exit codes are arbitrary. They vary to show that the supervisor passes them on.
        exit_is_final("initialize 10000; register", 7),
        exit_is_final("initialize 0; register; start; stop", 8),
        exit_is_final("initialize 10000 quit; register; start; stop", 0),
        exit_is_final("initialize 0 quit; register; start", 255),
        // After sam_finalize, even three intervals of silence have no effect.
        exit_is_final("initialize 1500; register; finalize; sleep 4500", 7),
        exit_is_final("initialize 1500; register; start; finalize; sleep 4500", 7),
    ]
}

/// The instance runs `script` and exits with `code`. The supervisor exits with the same code.
fn exit_is_final(script: &str, code: i32) -> Row {
    row(format!("exit {code} is final after {script}"))
        .script(format!("{script}; exit {code}"))
        .both(Exit(code), "instance 1")
}

/// What the program set up before `sam_register` is cleaned up when the supervisor exits.
/// `atexit who` prints the process in which an exit handler runs.
fn exit_handlers() -> Vec<Row> {
    vec![
        row("exit handlers run in each instance and once in the supervisor")
            .script("atexit who; initialize 0; register")
            .instance(1, "start; exit 4")
            .instance(2, "exit 4")
            .both(
                Exit(4),
                "instance 1, in the instance, instance 2, in the instance, in the supervisor",
            ),
        supervisor_skips_exit_handlers_after("TERM"),
        supervisor_skips_exit_handlers_after("HUP"),
        // S: the instance has received the signal.
        row("exit handlers after a SIGTERM that was blocked at sam_register")
            .script("atexit who; block TERM; initialize 0; register")
            .instance(
                1,
                "on TERM set S; block; start; kill supervisor TERM; await S; exit 4",
            )
            .libsam_rs(Exit(4), "instance 1, in the instance, in the supervisor"),
        row("a robust mutex from before sam_register is free after the exit")
            .script("fork { lock_robust; initialize 0; register; exit 0 }; wait; try_robust")
            .both(Exit(0), "instance 1, the mutex is free"),
    ]
}

/// The supervisor receives `signal`, for which only the instance has a handler. The program's
/// disposition would have killed the supervisor, so no exit handler runs there.
fn supervisor_skips_exit_handlers_after(signal: &str) -> Row {
    let name = format!("exit handlers after a SIG{signal} that only the instance handles");
    row(name)
        .script("atexit who; initialize 0; register")
        .instance(
            1,
            format!(
                "on {signal} set S; start; \
                 kill supervisor {signal}; await S; any stop; exit 4"
            ),
        )
        .libsam_rs(Exit(4), "instance 1, in the instance")
}

/// If a signal killed the last instance, the supervisor dies of the same signal. Corosync's
/// supervisor exits with 0.
fn exit_status() -> Vec<Row> {
    let handlers_ran = "instance 1, in the instance, instance 2, in the supervisor";
    vec![
        row("policy QUIT and a crash")
            .script("initialize 0 quit; register; start; raise SEGV")
            .corosync(Exit(0), "instance 1")
            .libsam_rs(KilledBy(SIGSEGV), "instance 1"),
        row("a crash before sam_start")
            .script("initialize 10000; register; raise TERM")
            .corosync(Exit(0), "instance 1")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
        row("policy QUIT and a hang")
            .script("on TERM say warned; initialize 1500 quit; register; start; hang")
            .corosync(Exit(0), "instance 1, warned")
            .libsam_rs(KilledBy(SIGKILL), "instance 1, warned"),
        row("exit handlers, and a last instance that is killed by a signal")
            .script("atexit who; initialize 0; register")
            .instance(1, "start; exit 1")
            .instance(2, "raise SEGV")
            .corosync(Exit(0), handlers_ran)
            .libsam_rs(KilledBy(SIGSEGV), handlers_ran),
        // Corosync's supervisor takes its exit status from uninitialised memory.
        row("the exit code is passed on with SIGCHLD ignored")
            .script("ignore CHLD; initialize 0 quit; register; start; exit 7")
            .libsam_rs(Exit(7), "instance 1"),
    ]
}
