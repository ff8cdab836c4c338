//! Heartbeats, and the deadline that the interval sets for them.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [missed_deadlines(), met_deadlines(), without_system_calls()].concat()
}

/// The warning follows one interval after the last heartbeat, and SIGKILL after two. `elapsed`
/// prints `in time` if at least that many ms have passed since `mark`.
fn missed_deadlines() -> Vec<Row> {
    // The bounds 1490 and 2980 are one and two intervals, minus a small margin.
    let times_the_warning = "on TERM { say warned; elapsed 1490 }; initialize 1500; register";
    vec![
        row("a hung instance is warned, then killed, then restarted")
            .script(times_the_warning)
            .instance(1, "start; beat; sleep 750; mark; heartbeat; hang")
            .instance(2, "elapsed 2980")
            .both(Exit(0), "instance 1, warned, in time, instance 2, in time"),
        // The instance is silent for three intervals before sam_start and again after sam_stop. It
        // is warned only when it hangs after the second sam_start.
        row("silence counts only between sam_start and sam_stop")
            .script(times_the_warning)
            .instance(1, "sleep 4500; start; stop; sleep 4500; mark; start; hang")
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, warned, in time, instance 2"),
    ]
}

/// The instance is never warned.
fn met_deadlines() -> Vec<Row> {
    vec![
        // The instance sends heartbeats for three intervals.
        row("regular heartbeats keep the instance alive")
            .script(
                "on TERM say warned; initialize 2500; register; \
                 start; beat; sleep 7500; stop; exit 4",
            )
            .both(Exit(4), "instance 1"),
        interval_sets_no_deadline(0),
        interval_sets_no_deadline(-1),
        // A child stops the supervisor for three intervals, lets it run for one more, and then sets
        // the event C.
        row("a supervisor that was stopped does not kill a healthy instance")
            .script(
                "on TERM say warned; initialize 2000; register; start; \
                 fork { \
                     kill supervisor STOP; sleep 6000; \
                     kill supervisor CONT; sleep 2000; set C \
                 }; \
                 beat; await C; stop",
            )
            .both(Exit(0), "instance 1"),
    ]
}

/// A silent instance is not warned, but it is still restarted after a crash.
fn interval_sets_no_deadline(interval_ms: i32) -> Row {
    row(format!("an interval of {interval_ms} sets no deadline"))
        .script(format!(
            "on TERM say warned; initialize {interval_ms}; register"
        ))
        .instance(1, "start; sleep 1000; raise KILL")
        .instance(2, "start; heartbeat; stop")
        .both(Exit(0), "instance 1, instance 2")
}

/// A heartbeat makes no system call. Corosync's libsam writes to a pipe, so it blocks when the pipe
/// is full, and a seccomp filter kills the instance at its first heartbeat.
fn without_system_calls() -> Vec<Row> {
    vec![
        row("200,000 heartbeats while the supervisor is stopped")
            .script(
                "initialize 60000 quit; register; start; \
                 kill supervisor STOP; repeat 200000 heartbeat; kill supervisor CONT; exit 5",
            )
            .corosync_hangs("instance 1")
            .libsam_rs(Exit(5), "instance 1"),
        row("heartbeats under a seccomp filter that allows almost no system call")
            .script(
                "initialize 60000 quit; register; start; \
                 seccomp; repeat 100000 heartbeat; exit 42",
            )
            .corosync(Exit(0), "instance 1")
            .libsam_rs(Exit(42), "instance 1"),
        // The instance computes for four intervals with heartbeats, and then without them.
        row("a compute loop under strict seccomp, then a hang")
            .script("on TERM say warned; initialize 1200; register")
            .instance(
                1,
                "start; seccomp; beat; compute 4800; say alive; \
                 silence; compute 30000",
            )
            .instance(2, "exit 0")
            .corosync(Exit(0), "instance 1, instance 2")
            .libsam_rs(Exit(0), "instance 1, alive, warned, instance 2"),
    ]
}
