//! Supervision on a kernel without pidfds, where only SIGCHLD reports an exit and signals are sent
//! by pid.
//!
//! These rows cover each use of a pidfd. To run all the other rows in the same way, start the tests
//! through `c-tests/without_pidfd.c`.

use nix::sys::signal::Signal::SIGTERM;

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        crash_and_hang("a crash and a hang"),
        crash_and_hang("a crash and a hang, with a spare").env("SAM_STANDBY", "1"),
        // A fork handler that unblocks SIGCHLD for a moment can lose it too, but only by chance.
        // The kernel discards the exit status as well, so the supervisor exits with 255.
        without_pidfd("a crash for which no SIGCHLD arrives")
            .script("atfork ignore CHLD; initialize 0; register")
            .instance(1, "start; raise KILL")
            .instance(2, "settle; exit 5")
            .libsam_rs(Exit(255), "instance 1, instance 2"),
        without_pidfd("SIGTERM to the supervisor")
            .script("initialize 0; register; start; send TERM; sleep")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
        // S: the daemon has handled the signal.
        without_pidfd("a daemon receives a signal and is restarted after a crash")
            .script("on HUP set S; initialize 0; register")
            .instance(1, "go_on; orphan; start; send HUP; await S; raise KILL")
            .instance(2, "exit 5")
            .libsam_rs(Exit(5), "instance 1, instance 2"),
        without_pidfd("SAM_KILL_GROUP kills the child of an instance before the restart")
            .script("initialize 0; register")
            .instance(1, "start; fork sleep; raise KILL")
            .instance(2, "kill child KILL")
            .env("SAM_KILL_GROUP", "1")
            .libsam_rs(Exit(0), "instance 1, instance 2, no process to signal"),
    ]
}

fn without_pidfd(name: &str) -> Row {
    row(name).wrapped_by(&["c-tests/without_pidfd"])
}

/// Instance 1 crashes. Instance 2 survives its warning, and is killed.
fn crash_and_hang(name: &str) -> Row {
    without_pidfd(name)
        .script("on TERM say warned; initialize 1500; register; start")
        .instance(1, "raise KILL")
        .instance(2, "hang")
        .instance(3, "stop; exit 5")
        .libsam_rs(Exit(5), "instance 1, instance 2, warned, instance 3")
}
