//! A program with a real-time priority spins on the only CPU that it and its supervisor may use.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        row("a program with a real-time priority spins")
            .steps(&[
                "atexit priority_of self; one_processor; priority 10; initialize 500; register",
                "start; compute 30000; say late",
                "start; priority_of supervisor; priority_of self; fork priority_of self; wait; stop; quick_exit",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2, SCHED_FIFO 11, SCHED_RR 10, SCHED_RR 10, SCHED_RR 10"),
        row("a thread that got a real-time priority in the instance spins")
            .steps(&[
                "one_processor; initialize 500; register",
                "thread { priority 20; set A; await B; compute 30000; say late }; await A; start; set B; hang",
                "start; priority_of supervisor; priority_of self; stop",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2, SCHED_FIFO 21, SCHED_OTHER 0"),
        row("a program with the highest priority is told that its supervisor has no higher one")
            .steps(&["one_processor; priority 99; initialize 0; register quietly; repeat 2 { start; stop }"])
            .wrapped_by(&["sh", "-c", r#"exec 3>&1; "$@" 2>&1 >&3 | grep -c 'real-time priority 99'"#, "sh"])
            .corosync(Exit(1), "0")
            .libsam_rs(Exit(0), "1"),
        row("only the first sam_start looks at the priorities of other threads")
            .steps(&[
                "initialize 0; register; start; stop; thread { priority 20; set A; hang }; await A; \
                 start; priority_of supervisor; stop; priority 30; start; priority_of supervisor; stop",
            ])
            .libsam_rs(Exit(0), "instance 1, SCHED_OTHER 0, SCHED_FIFO 31"),
        row("a real-time program with a seccomp filter is told about SAM_PRIORITY")
            .steps(&["without_pidfd; priority 10; initialize 0; register quietly; repeat 2 { start; stop }"])
            .wrapped_by(&["sh", "-c", r#"exec 3>&1; "$@" 2>&1 >&3 | grep -c 'seccomp.*SAM_PRIORITY'"#, "sh"])
            .libsam_rs(Exit(0), "1"),
        row("SAM_PRIORITY=20, and a program that becomes real-time and drops its privileges")
            .steps(&["initialize 0; register; priority_of self; priority 10; user 65534; start; priority_of supervisor; stop"])
            .envs(&[("SAM_PRIORITY", "20")])
            .libsam_rs(Exit(0), "instance 1, SCHED_OTHER 0, SCHED_FIFO 20"),
        row("SAM_PRIORITY=off, and a real-time program")
            .steps(&["priority 10; initialize 0; register; priority 20; start; priority_of supervisor; stop"])
            .envs(&[("SAM_PRIORITY", "off")])
            .libsam_rs(Exit(0), "instance 1, SCHED_RR 10"),
        row("a SAM_PRIORITY that is too low is logged once")
            .steps(&["priority 10; initialize 0; register quietly; repeat 2 { start; stop }"])
            .envs(&[("SAM_PRIORITY", "10")])
            .wrapped_by(&["sh", "-c", r#"exec 3>&1; "$@" 2>&1 >&3 | grep -c 'SAM_PRIORITY=10 is not above'"#, "sh"])
            .libsam_rs(Exit(0), "1"),
    ]
}
