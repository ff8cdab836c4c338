//! An instance forks and exits with 0. It continues in the forked process, which calls the library.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    let alive = "instance 1, alive, instance 2";
    // The fork is before sam_start, which is late, or after it. Unless the row says otherwise, a restart follows.
    let goes_on = |name: &str, start: String, end: &str| {
        let instance = format!("{start}; beat; sleep 3750; say alive; {end}");
        let program = "on TERM { say warned; set W }; initialize 2500; register";
        row(name)
            .steps(&[program, &instance, ""])
            .libsam_rs(Exit(0), alive)
    };
    let before = |name: &str, fork: &str, end: &str| {
        goes_on(name, format!("{fork}; sleep 5000; start"), end)
    };
    let after = |name: &str, fork: &str, end: &str| goes_on(name, format!("start; {fork}"), end);
    let crash = "raise KILL";
    let terminated = "kill supervisor TERM; within 2000 await W; sleep 2000; exit 6";
    let orphaned = |name: &str, fork: &str| {
        let killed =
            "silence; kill supervisor KILL; within 3000 await W; sleep 3000; try heartbeat";
        before(
            &format!("{name}, then the supervisor is killed"),
            fork,
            killed,
        )
        .libsam_rs(
            KilledBy(SIGKILL),
            "instance 1, alive, warned, sam_hc_send: 2",
        )
    };
    let helped = "initialize 1500; register";
    // The process that goes on has called nothing yet when the signal arrives.
    let early_signal = |signal: &str, then: &str| {
        let program = format!("on {signal} {{ say SIG{signal}; set A }}; initialize 0; register");
        let instance = format!("go_on; orphan; send {signal}; {then}; exit 6");
        row(format!("SIG{signal} after the exit of daemon(3)'s caller"))
            .steps(&[&program, &instance, ""])
    };
    vec![
        // Theirs does the same as ours, unless the machine is busy.
        before(
            "daemon(3) between sam_register and sam_start, then a crash",
            "daemon",
            crash,
        ),
        after("daemon(3) after sam_start, then a crash", "daemon", crash),
        row("daemon(3), and the daemon's first thread ends, then a crash")
            .steps(&[
                "initialize 2500; register",
                "start; daemon; thread { beat; sleep 3750; say alive; raise KILL }; end_thread",
                "",
            ])
            .libsam_rs(Exit(0), alive),
        after("daemon(3) with a warm spare, then a crash", "daemon", crash)
            .envs(&[("SAM_STANDBY", "1")]),
        after(
            "daemon(3) with SAM_KILL_GROUP, then a crash",
            "daemon",
            crash,
        )
        .envs(&[("SAM_KILL_GROUP", "1")]),
        row("daemon(3) with no interval and no further call, then an exit")
            .steps(&[
                "initialize 0; register",
                "start; daemon; sleep 500; say alive; exit 0",
                "",
            ])
            .both(Exit(0), alive),
        after("daemon(3), then a hang", "daemon", "hang")
            .corosync_misbehaves() // it starts a second instance beside the hung one
            .libsam_rs(Exit(0), "instance 1, alive, warned, instance 2"),
        before("daemon(3), then sam_stop and exit 0", "daemon", "stop")
            .both(Exit(0), "instance 1, alive"),
        before(
            "daemon(3) between a callback's registration and sam_start",
            "callback; daemon",
            crash,
        )
        .corosync_misbehaves(), // it starts a second instance beside the daemon
        row("daemon(3) between sam_stop and sam_start, then a crash")
            .steps(&["initialize 0; register", "start; stop; daemon; sleep 500; start; raise KILL", ""])
            .both(Exit(0), "instance 1, instance 2"),
        row("a worker that has sent heartbeats fails after sam_stop and exit 0")
            .steps(&["initialize 0; register; start; fork { heartbeat; set A; orphan; sleep 500; exit 1 }; await A; stop"])
            .both(Exit(0), "instance 1"),
        row("a worker waits for the exit of the supervisor after sam_stop and exit 0")
            .steps(&["subreaper; fork { initialize 0; register; start; fork await Z; stop }; wait; set Z; wait"])
            .libsam_rs(Exit(0), "instance 1"),
        after("fork and _exit(0) by hand, then a crash", "go_on", crash),
        before(
            "two forks by hand, then a crash",
            "go_on; setsid; go_on",
            crash,
        ),
        before(
            "daemon(3), then SIGTERM to the supervisor",
            "daemon",
            terminated,
        )
        .corosync_misbehaves() // the supervisor ends alone, or restarts
        .libsam_rs(Exit(6), "instance 1, alive, warned"),
        orphaned("daemon(3)", "daemon").corosync_misbehaves(),
        orphaned("a fork whose parent exits late", "go_on 30").corosync_misbehaves(),
        orphaned("daemon(3) in callback mode", "callback; daemon").corosync_misbehaves(),
        orphaned(
            "a fork that starts callback mode before its parent exits",
            "callback; go_on 7500",
        ),
        row("a helper that never calls the library outlives an exit with 0")
            .steps(&[helped, "start; fork sleep; exit 0", "kill child KILL"])
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        row("a helper of a process from before sam_register, then an exit with 0")
            .steps(&[
                "initialize 0; fork { await A; fork { orphan; set B; await C } }; register",
                "start; set A; await B; exit 0",
                "set C",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        row("a helper outlives a crash and calls the library")
            .steps(&[
                helped,
                "start; fork { await A; try heartbeat; try stop; set B }; raise KILL",
                "set A; await B",
            ])
            .corosync_misbehaves()
            .libsam_rs(
                Exit(0),
                "instance 1, instance 2, sam_hc_send: 2, sam_stop: 2",
            ),
        row("heartbeats of a helper while the instance is silent")
            .steps(&[
                helped,
                "start; fork { beat; sleep }; sleep 6000; say alive; kill child KILL; stop",
                "",
            ])
            .both(Exit(0), "instance 1, alive"),
        early_signal("TERM", "within 2000 await A; sleep 300; say starts; start")
            .corosync_misbehaves() // the supervisor ends alone
            .libsam_rs(Exit(6), "instance 1, SIGTERM, starts"),
        early_signal("USR1", "sleep 300; say starts; start; await A")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, starts, SIGUSR1, instance 2"),
        row("a child of an adopted process outlives it")
            .steps(&[
                "initialize 0; register",
                "start; go_on; orphan; heartbeat; fork sleep; sleep 2000; raise KILL",
                "kill child KILL",
            ])
            .envs(&[("SAM_KILL_GROUP", "1")])
            .libsam_rs(Exit(0), "instance 1, instance 2, no process to signal"),
        row("instances in an existing PID namespace")
            .steps(&[
                "unshare pid; fork await Z; initialize 1500; register; start; beat; sleep 6000",
                "exit 3",
                "silence; stop; set Z; sleep", // the end of its first process ends the namespace
            ])
            .corosync(Exit(0), "instance 1, instance 2")
            .libsam_rs(KilledBy(SIGKILL), "instance 1, instance 2"),
        // No further instance can be forked.
        row("instances in a new PID namespace")
            .steps(&[
                "unshare pid; initialize 1500; register; start; beat; sleep 6000",
                "exit 3",
            ])
            .corosync(
                Exit(1),
                "instance 1, the program's code runs in the supervisor",
            )
            .libsam_rs(Exit(3), "instance 1"),
    ]
}
