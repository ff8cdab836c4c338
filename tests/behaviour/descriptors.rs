//! Programs that close, reuse or pass on file descriptors.

use crate::common::Status::{Exit, TimedOut};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    let close = "close 3 1023; try start; ";
    vec![
        row("a program started by the instance outlives its crash")
            .steps(&[
                "initialize 0; register",
                "start; fork exec sleep 60; sleep 100; raise KILL",
                "kill child KILL",
            ])
            .corosync(TimedOut, "instance 1") // it waits for the end of a pipe that children hold open
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        row("a program started by the instance counts descriptors")
            .steps(&["close 3 1023; initialize 1000 quit; store x; register; fork exec ls /proc/self/fd; \
                      wait"])
            .corosync(Exit(0), "instance 1, 0, 1, 2, 3, 4, 5")
            .libsam_rs(Exit(0), "instance 1, 0, 1, 2, 3"),
        row("all descriptors closed, then heartbeats")
            .steps(&["initialize 1500; register", &format!("{close}beat; sleep 6000; say alive; stop")])
            .corosync(Exit(99), "instance 1, sam_start: 2, sam_hc_send: 9")
            .libsam_rs(Exit(0), "instance 1, sam_start: 1, alive"),
        row("all descriptors closed, then a hang")
            .steps(&["note; initialize 1500; store kept; register", &format!("{close}hang"), "restore 8"])
            .corosync(TimedOut, "instance 1, sam_start: 2")
            .libsam_rs(Exit(0), "instance 1, sam_start: 1, warned, instance 2, kept----"),
        row("all descriptors closed, then a crash")
            .steps(&["initialize 1500; store kept; register", &format!("{close}raise KILL"), "restore 8"])
            .corosync(Exit(0), "instance 1, sam_start: 2")
            .libsam_rs(Exit(0), "instance 1, sam_start: 1, instance 2, kept----"),
        row("all descriptors closed, then 64 KiB of data and a crash")
            .steps(&[
                "initialize 0; register",
                "start; fill 1000000; close 3 1023; fill 65536; whole; fill 8; fill 65536; raise KILL",
                "close 3 1023; whole; store small; restore 8",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2, small---"), // theirs has lost its pipe
        // Each process that registers has its own data, initially what was stored before the fork.
        row("workers forked before sam_register store data")
            .steps(&["initialize 0; store before; repeat 2 { fork { await A; restore 8; store draft; \
                      register; restore 8; at 2 exit 0; start; store worker; raise KILL }; store parent; \
                      set A; wait; restore 8; store before }"])
            .both(
                Exit(0),
                "before--, instance 1, draft---, instance 2, worker--, parent--, before--, instance 1, \
                 draft---, instance 2, worker--, parent--",
            ),
        row("the program's files under the library's descriptor numbers")
            .steps(&[
                "initialize 2500; store before; register",
                "close 3 1023; files 40; start; heartbeat; warn_signal 0; store small; any fill 1000000; \
                 file; hang",
                "restore 8",
            ])
            .corosync_misbehaves() // it writes to them
            .libsam_rs(Exit(0), "instance 1, the file is empty, instance 2, small---"),
        row("stdin, stdout and stderr closed before sam_initialize")
            .steps(&[
                "copy 1 100; close 0 2; initialize 0; store kept; register quietly; astray; start",
                "raise KILL",
                "stop; copy 100 1; restore 8",
            ])
            .corosync_misbehaves() // the program's stray output reaches the supervisor as commands
            .libsam_rs(Exit(0), "kept----"),
    ]
}
