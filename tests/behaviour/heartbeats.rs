//! Heartbeats, and the deadline that the interval sets for them.

use crate::common::Status::{Exit, TimedOut};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [deadlines(), without_system_calls()]
        .into_iter()
        .flatten()
        .collect()
}

fn deadlines() -> Vec<Row> {
    let timed = "on TERM { say warned; elapsed 1490 }; initialize 1500; register";
    let without_deadline = |name: &str, program: &str| {
        row(name)
            .steps(&[
                program,
                "start; sleep 1000; raise KILL",
                "start; heartbeat; stop",
            ])
            .both(Exit(0), "instance 1, instance 2")
    };
    vec![
        row("hang_is_warned_then_killed_then_restarted")
            .steps(&[
                timed,
                "start; beat; sleep 750; mark; heartbeat; hang",
                "elapsed 2980",
            ])
            .both(Exit(0), "instance 1, warned, in time, instance 2, in time"),
        row("heartbeats_in_time_keep_the_instance")
            .steps(&["note; initialize 2500; register; start; beat; sleep 7500; stop; exit 4"])
            .both(Exit(4), "instance 1"),
        row("silence_counts_only_between_start_and_stop")
            .steps(&[
                timed,
                "sleep 4500; start; stop; sleep 4500; mark; start; hang",
                "",
            ])
            .both(Exit(0), "instance 1, warned, in time, instance 2"),
        without_deadline(
            "interval_of_0_sets_no_deadline",
            "note; initialize 0; register",
        ),
        without_deadline(
            "negative_interval_sets_no_deadline",
            "note; initialize -1; register",
        ),
        row("stopped_supervisor_does_not_kill_healthy_instance")
            .steps(&[
                "note; initialize 2000; register; start; fork { kill supervisor STOP; sleep 6000; \
                      kill supervisor CONT; sleep 2000; set A }; beat; await A; stop",
            ])
            .both(Exit(0), "instance 1"),
    ]
}

fn without_system_calls() -> Vec<Row> {
    vec![
        row("200,000 heartbeats while the supervisor is stopped")
            .steps(&[
                "initialize 60000 quit; register; start; kill supervisor STOP; repeat 200000 heartbeat; \
                 kill supervisor CONT; exit 5",
            ])
            .corosync(TimedOut, "instance 1") // the pipe is full
            .libsam_rs(Exit(5), "instance 1"),
        row("no system call allowed but exit (seccomp)")
            .steps(&["initialize 60000 quit; register; start; seccomp; repeat 100000 heartbeat; exit 42"])
            .corosync(Exit(0), "instance 1") // the filter kills the instance, and the supervisor exits with success
            .libsam_rs(Exit(42), "instance 1"),
        row("a compute loop under strict seccomp, then a hang")
            .steps(&[
                "note; initialize 1200; register",
                "start; seccomp; beat; compute 4800; say alive; silence; compute 30000",
                "",
            ])
            .corosync(Exit(0), "instance 1, instance 2") // the filter kills it at its first heartbeat
            .libsam_rs(Exit(0), "instance 1, alive, warned, instance 2"),
    ]
}
