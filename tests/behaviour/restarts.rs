//! Restarts after a crash or an exit.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [after_any_exit(), without_resources(), crash_loops()]
        .into_iter()
        .flatten()
        .collect()
}

fn after_any_exit() -> Vec<Row> {
    let restarted = |interval: &str, end: &str| {
        let instance = format!("start; {end}");
        row(format!(
            "end_of_started_instance_restarts_it by {end}, interval {interval}"
        ))
        .steps(&[
            &format!("initialize {interval}; register"),
            &instance,
            &instance,
            "exit 5",
        ])
        .both(Exit(5), "instance 1, instance 2, instance 3")
    };
    vec![
        restarted("0", "exit 0"),
        restarted("0", "raise SEGV"),
        restarted("10000", "exit 7"),
        restarted("10000", "raise KILL"),
    ]
}

/// The supervisor lacks what it may need for a restart.
fn without_resources() -> Vec<Row> {
    let refused = |name: &str, resource: &str, fault: &str, before: &str| {
        let program = format!("user 65534; {before}; initialize 1500; register");
        let instance = format!("start; settle; limit supervisor {resource} 0; set A; {fault}");
        row(name)
            .steps(&[&program, &instance, ""])
            .envs(&[("SAM_STANDBY", "0")])
    };
    let lifts = "fork { await A; sleep 2000; say lifted; limit supervisor NPROC max }";
    let after = |ms: u32| format!("fork {{ await A; sleep {ms}; say time is up }}");
    let at_once = "instance 1, instance 2, time is up";
    vec![
        refused(
            "fork refused for 2 s at a restart",
            "NPROC",
            "raise KILL",
            lifts,
        )
        .corosync(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, lifted",
        )
        .libsam_rs(Exit(0), "instance 1, lifted, instance 2"),
        refused(
            "no descriptor available at a restart",
            "NOFILE",
            "raise KILL",
            &after(2000),
        )
        .corosync(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, time is up",
        )
        .libsam_rs(Exit(0), at_once),
        refused(
            "no descriptor available while an instance hangs",
            "NOFILE",
            "hang",
            &after(5000),
        )
        .corosync_misbehaves() // it leaves the hung instance behind
        .libsam_rs(Exit(0), at_once),
        refused(
            "no memory available at a restart",
            "AS",
            "raise KILL",
            &after(2000),
        )
        .both(Exit(0), at_once),
        row("heap full, then a crash and a hang")
            .steps(&[
                "note; initialize 1500; limit self AS more 65536; fill_heap; register; start",
                "raise KILL",
                "hang",
                "stop",
            ])
            .both(Exit(0), "instance 1, instance 2, warned, instance 3"),
    ]
}

fn crash_loops() -> Vec<Row> {
    vec![
        row("an instance that crashes at once, every time")
            .steps(&["initialize 0; register; start; sleep 30; exit 1"])
            .envs(&[("SAM_RESTART_LIMIT", "3/3600")])
            .corosync_misbehaves() // it restarts the instance without end
            .libsam_rs(Exit(1), "instance 1, instance 2, instance 3, instance 4"),
    ]
}
