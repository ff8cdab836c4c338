//! Stopped processes, debuggers and clock changes. Silence counts only while the supervisor could
//! have seen a heartbeat.

use crate::common::Status::Exit;
use crate::common::machine::Ability;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    // Another process does something to the healthy instance or to its supervisor.
    let disturbed = |name: &str, disturbance: &str| {
        let instance =
            format!("start; fork {{ {disturbance}; set A }}; beat; await A; say alive; stop");
        row(name)
            .steps(&["note; initialize 2400; register", &instance])
            .libsam_rs(Exit(0), "instance 1, alive")
    };
    let alive = "instance 1, alive";
    let stop_both = "repeat 2 { kill instance STOP; sleep 200; kill supervisor STOP; sleep 7200; \
                     kill supervisor CONT; sleep 600; kill instance CONT; sleep 2400 }";
    let stop_supervisor =
        "repeat 2 { kill supervisor STOP; sleep 7200; kill supervisor CONT; sleep 2400 }";
    let stop_instance =
        "repeat 12 { kill instance STOP; sleep 300; kill instance CONT; sleep 300 }";
    let attach = "repeat 10 { attach instance 200; sleep 200 }; attach supervisor 7200";
    let hangs = |name: &str, fault: &str| {
        let instance = format!("start; beat; sleep 1500; silence; mark; heartbeat; {fault}; hang");
        let says = "instance 1, warned, instance 2, in time";
        row(name)
            .steps(&["note; initialize 1500; register", &instance, "elapsed 2990"])
            .libsam_rs(Exit(0), says)
    };
    vec![
        disturbed(
            "SIGSTOP, then SIGCONT, of supervisor and instance",
            stop_both,
        ),
        disturbed("SIGSTOP, then SIGCONT, of the supervisor", stop_supervisor)
            .corosync(Exit(0), alive),
        disturbed("SIGSTOP, then SIGCONT, of the instance", stop_instance).corosync(Exit(0), alive),
        row("SIGSTOP of the instance without SIGCONT")
            .steps(&["note; initialize 2400; register", "start; raise STOP", ""])
            .both(Exit(0), "instance 1, instance 2"),
        disturbed(
            "a supervisor without a processor for 2.5 s, three times",
            "repeat 3 { hold supervisor 4000; sleep 1200 }",
        ),
        hangs(
            "a supervisor without a processor for 2.5 s, while the instance hangs",
            "fork hold supervisor 2500",
        ),
        disturbed("a debugger attaches to both processes and detaches", attach),
        disturbed(
            "the wall clock steps while the instance is healthy",
            "clock 5; sleep 500; clock -5",
        ),
        hangs(
            "the wall clock steps while the instance hangs",
            "sleep 700; clock -3",
        ),
        row("a second silence after a late heartbeat")
            .steps(&[
                "on TERM { say warned; set A }; initialize 1500; register",
                "start; await A; heartbeat; hang",
                "",
            ])
            .corosync(Exit(0), "instance 1, warned, instance 2")
            .libsam_rs(Exit(0), "instance 1, warned, warned, instance 2"),
        row("a debugger holds an instance that was killed")
            .steps(&[
                "initialize 500; register",
                "fork { mark; set A; hold instance 5000; idle; set B }; await A; sleep 500; start; hang",
                "await B",
            ])
            .needs(Ability::Tracing)
            .libsam_rs(Exit(0), "instance 1, the supervisor is idle, instance 2"),
    ]
}
