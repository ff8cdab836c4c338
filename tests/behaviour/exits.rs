//! When an exit is final, and how the supervisor passes on the exit status of its last instance.

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGTERM};

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [final_exits(), exit_handlers(), exit_status()]
        .into_iter()
        .flatten()
        .collect()
}

fn final_exits() -> Vec<Row> {
    let ended = |program: &str, code: i32| {
        row(format!("exit_is_final after {program}"))
            .steps(&[program])
            .both(Exit(code), "instance 1")
    };
    vec![
        ended("initialize 10000; register; exit 7", 7),
        ended("initialize 0; register; start; stop; exit 8", 8),
        ended("initialize 10000 quit; register; start; stop; exit 0", 0),
        ended("initialize 0 quit; register; start; exit 255", 255),
        ended("initialize 1500; register; finalize; sleep 4500; exit 7", 7),
        ended(
            "initialize 1500; register; start; finalize; sleep 4500; exit 7",
            7,
        ),
    ]
}

fn exit_handlers() -> Vec<Row> {
    let handled_late = |signal: &str| {
        let instance = format!(
            "on {signal} set A; start; kill supervisor {signal}; await A; any stop; exit 4"
        );
        row(format!(
            "exit handlers after a SIG{signal} that only the instance handles"
        ))
        .steps(&["atexit who; initialize 0; register", &instance])
        .libsam_rs(Exit(4), "instance 1, in the instance")
    };
    vec![
        handled_late("TERM"),
        handled_late("HUP"),
        row("exit handlers after a SIGTERM that was blocked at sam_register")
            .steps(&[
                "atexit who; block TERM; initialize 0; register",
                "on TERM set A; block; start; kill supervisor TERM; await A; exit 4",
            ])
            .libsam_rs(Exit(4), "instance 1, in the instance, in the supervisor"),
        row("a robust mutex from before sam_register is free after the exit")
            .steps(&["fork { lock_robust; initialize 0; register; exit 0 }; wait; try_robust"])
            .both(Exit(0), "instance 1, the mutex is free"),
        row("exit_handlers_run_in_each_instance_and_once_in_supervisor")
            .steps(&[
                "atexit who; initialize 0; register",
                "start; exit 4",
                "exit 4",
            ])
            .both(
                Exit(4),
                "instance 1, in the instance, instance 2, in the instance, in the supervisor",
            ),
    ]
}

fn exit_status() -> Vec<Row> {
    vec![
        row("policy QUIT and a crash")
            .steps(&["initialize 0 quit; register; start; raise SEGV"])
            .corosync(Exit(0), "instance 1")
            .libsam_rs(KilledBy(SIGSEGV), "instance 1"),
        row("a crash before sam_start")
            .steps(&["initialize 10000; register; raise TERM"])
            .corosync(Exit(0), "instance 1")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
        row("policy QUIT and a hang")
            .steps(&["note; initialize 1500 quit; register; start; hang"])
            .corosync(Exit(0), "instance 1, warned")
            .libsam_rs(KilledBy(SIGKILL), "instance 1, warned"),
        row("exit handlers, and a last instance that ends by a signal")
            .steps(&[
                "atexit who; initialize 0; register",
                "start; exit 1",
                "raise SEGV",
            ])
            .corosync(
                Exit(0),
                "instance 1, in the instance, instance 2, in the supervisor",
            )
            .libsam_rs(
                KilledBy(SIGSEGV),
                "instance 1, in the instance, instance 2, in the supervisor",
            ),
        row("SIGCHLD ignored")
            .steps(&["ignore CHLD; initialize 0 quit; register; start; exit 7"])
            .libsam_rs(Exit(7), "instance 1"), // theirs has uninitialised memory as its exit status
    ]
}
