//! Restarts after a crash or an exit.

use crate::common::Status::Exit;
use crate::common::host::{Ability, NOBODY, unshare};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        after_any_exit(),
        without_resources(),
        crash_loops(),
        logging(),
    ]
    .concat()
}

/// A started instance is restarted however it terminates, with or without an interval.
fn after_any_exit() -> Vec<Row> {
    vec![
        restarted_after("exit 0", 0),
        restarted_after("raise SEGV", 0),
        restarted_after("exit 7", 10_000),
        restarted_after("raise KILL", 10_000),
    ]
}

/// Two instances terminate with `statement`. The third never starts, so its exit is final.
fn restarted_after(statement: &str, interval_ms: u32) -> Row {
    let name = format!("a started instance is restarted after {statement}, interval {interval_ms}");
    row(name)
        .script(format!("initialize {interval_ms}; register"))
        .instance(1, format!("start; {statement}"))
        .instance(2, format!("start; {statement}"))
        .instance(3, "exit 5")
        .both(Exit(5), "instance 1, instance 2, instance 3")
}

/// The supervisor lacks a resource that it may need for a restart.
fn without_resources() -> Vec<Row> {
    // The bystander sleeps, and then prints `time is up`. Instance 2 must have started by then.
    let restarted_at_once = "instance 1, instance 2, time is up";
    vec![
        // The supervisor retries the fork until the bystander lifts the limit.
        limited_supervisor(Shortage {
            name: "fork is refused for 2 s at a restart",
            resource: "NPROC",
            failure: "raise KILL",
            bystander: "sleep 2000; say lifted; limit supervisor NPROC max",
        })
        .corosync(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, lifted",
        )
        .libsam_rs(Exit(0), "instance 1, lifted, instance 2"),
        limited_supervisor(Shortage {
            name: "no descriptor is available at a restart",
            resource: "NOFILE",
            failure: "raise KILL",
            bystander: "sleep 2000; say time is up",
        })
        .corosync(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, time is up",
        )
        .libsam_rs(Exit(0), restarted_at_once),
        // Corosync's supervisor leaves the hung instance behind.
        limited_supervisor(Shortage {
            name: "no descriptor is available while an instance hangs",
            resource: "NOFILE",
            failure: "hang",
            bystander: "sleep 5000; say time is up",
        })
        .corosync_misbehaves()
        .libsam_rs(Exit(0), restarted_at_once),
        limited_supervisor(Shortage {
            name: "no memory is available at a restart",
            resource: "AS",
            failure: "raise KILL",
            bystander: "sleep 2000; say time is up",
        })
        .both(Exit(0), restarted_at_once),
        full_heap(),
    ]
}

/// The parameters of [`limited_supervisor`].
struct Shortage {
    name: &'static str,
    /// The resource limit that is set to 0.
    resource: &'static str,
    /// The statement with which instance 1 then fails.
    failure: &'static str,
    /// What a separate process does once the limit is set.
    bystander: &'static str,
}

/// Instance 1 sets a resource limit of the supervisor to 0 (event `L`), and then fails.
fn limited_supervisor(shortage: Shortage) -> Row {
    let Shortage {
        name,
        resource,
        failure,
        bystander,
    } = shortage;

    row(name)
        .script(format!(
            "user {NOBODY}; fork {{ await L; {bystander} }}; initialize 1500; register"
        ))
        .instance(
            1,
            format!("start; settle; limit supervisor {resource} 0; set L; {failure}"),
        )
        .instance(2, "exit 0")
        // A spare would make the fork unnecessary.
        .env("SAM_STANDBY", "0")
}

/// The supervisor inherits a heap in which malloc(3) fails.
fn full_heap() -> Row {
    row("a full heap, then a crash and a hang")
        .script(
            "on TERM say warned; initialize 1500; \
             limit self AS more 16; fill_heap; register; start",
        )
        .instance(1, "raise KILL")
        .instance(2, "hang")
        .instance(3, "stop")
        .both(Exit(0), "instance 1, instance 2, warned, instance 3")
}

fn crash_loops() -> Vec<Row> {
    vec![
        // The limit allows three restarts in an hour, so instance 4 is the last. Corosync's libsam
        // restarts the instance forever.
        row("SAM_RESTART_LIMIT stops an instance that crashes at once, every time")
            .script("initialize 0; register; start; sleep 30; exit 1")
            .env("SAM_RESTART_LIMIT", "3/3600")
            .corosync_misbehaves()
            .libsam_rs(Exit(1), "instance 1, instance 2, instance 3, instance 4"),
    ]
}

fn logging() -> Vec<Row> {
    vec![restart_is_logged(), full_syslog_does_not_block()]
}

/// The wrapper prints how many lines of the log match: one for the death of instance 1, and one for
/// the restart. Corosync's libsam logs nothing, so grep(1) prints 0 and exits with 1.
fn restart_is_logged() -> Row {
    let count_lines = r#""$@" 2>&1 | grep -c 'died of SIGKILL\|restarted as instance 2'"#;

    row("a restart is logged with its reason")
        .script("initialize 0; register")
        .instance(1, "start; raise KILL")
        .instance(2, "exit 0")
        .wrapped_by(&["sh", "-c", count_lines, "sh"])
        .corosync(Exit(1), "0")
        .libsam_rs(Exit(0), "2")
}

/// Instance 50 hangs and the others crash, while nobody reads /dev/log.
fn full_syslog_does_not_block() -> Row {
    row("a full /dev/log does not hold up 99 restarts")
        .script(
            "full_syslog; initialize 300; register quietly; \
             at 100 { say instance 100; exit 0 }; \
             start; at 50 hang; raise KILL",
        )
        .needs(Ability::Container)
        .wrapped_by(&unshare("--mount"))
        .env("SAM_LOG", "syslog")
        .env("SAM_RESTART_DELAY", "0")
        .both(Exit(0), "instance 100")
}
