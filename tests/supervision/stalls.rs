//! Stopped processes, debuggers and clock changes. Silence counts only while the supervisor could
//! have seen a heartbeat.
//!
//! `hold` stops a process without a signal, as if it got no CPU time.

use std::time::Duration;

use crate::common::Status::Exit;
use crate::common::host::Ability;
use crate::common::rows::{Row, row};

/// The output of an instance that is neither warned nor killed.
const LEFT_RUNNING: &str = "instance 1, alive";

pub fn rows() -> Vec<Row> {
    [
        stop_signals(),
        stopped_callback_thread(),
        stalled_supervisor(),
        debuggers(),
        clock_steps(),
        vec![instance_stalls_twice()],
    ]
    .concat()
}

/// Returns a row in which a child runs `disturbance` while the instance sends heartbeats, with an
/// interval of 2400 ms. The child sets the event `D` when it is done. The instance must not be
/// warned.
fn healthy_instance_survives(name: &str, disturbance: &str) -> Row {
    row(name)
        .script("on TERM say warned; initialize 2400; register")
        .instance(
            1,
            format!("start; fork {{ {disturbance}; set D }}; beat; await D; say alive; stop"),
        )
        .libsam_rs(Exit(0), LEFT_RUNNING)
}

/// The instance runs `disturbance` after its last heartbeat. It must still be warned and restarted,
/// and not sooner than two intervals after that heartbeat.
fn hang_is_detected(name: &str, disturbance: &str) -> Row {
    row(name)
        .script("on TERM say warned; initialize 1500; register")
        .instance(
            1,
            format!("start; beat; sleep 1500; silence; mark; heartbeat; {disturbance}; hang"),
        )
        // Two intervals are 3000 ms, of which 10 ms are left as a margin.
        .instance(2, "elapsed 2990")
        .libsam_rs(Exit(0), "instance 1, warned, instance 2, in time")
}

/// Returns the rows in which SIGSTOP stops the supervisor, the instance or both.
fn stop_signals() -> Vec<Row> {
    vec![
        healthy_instance_survives(
            // The supervisor is stopped for three intervals, or 7200 ms. The instance is stopped
            // first and continued last.
            "SIGSTOP, then SIGCONT, of supervisor and instance",
            "repeat 2 { \
                 kill instance STOP; sleep 200; kill supervisor STOP; sleep 7200; \
                 kill supervisor CONT; sleep 600; kill instance CONT; sleep 2400 \
             }",
        ),
        healthy_instance_survives(
            "SIGSTOP, then SIGCONT, of the supervisor",
            "repeat 2 { kill supervisor STOP; sleep 7200; kill supervisor CONT; sleep 2400 }",
        )
        .corosync(Exit(0), LEFT_RUNNING),
        healthy_instance_survives(
            // Each stop is much shorter than the interval, but together they are longer.
            "SIGSTOP, then SIGCONT, of the instance",
            "repeat 12 { kill instance STOP; sleep 300; kill instance CONT; sleep 300 }",
        )
        .corosync(Exit(0), LEFT_RUNNING),
        // A stopped instance cannot run its handler, so it is killed without printing `warned`.
        row("SIGSTOP of the instance without SIGCONT")
            .script("on TERM say warned; initialize 2400; register")
            .instance(1, "start; raise STOP")
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, instance 2"),
    ]
}

/// Returns the rows in which SIGSTOP stops an instance that has a health check callback.
fn stopped_callback_thread() -> Vec<Row> {
    vec![
        // The program runs for 1500 ms before the stop and 2000 ms after it, which together is less
        // than an interval.
        row("SIGSTOP, then SIGCONT, leaves the program time for progress before its callback")
            .script(
                "initialize 4000 quit; register; callback { say called; set C }; start; \
                 fork { \
                     sleep 1500; kill supervisor STOP; kill instance STOP; sleep 6000; \
                     kill instance CONT; kill supervisor CONT; set D \
                 }; \
                 await D; sleep 2000; say progress; await C; stop",
            )
            .allow_lateness(Duration::from_millis(400))
            .libsam_rs(Exit(0), "instance 1, progress, called"),
        // Each stop lasts for two of the thread's pauses, and the time between stops for less than
        // one.
        row("SIGSTOP, then SIGCONT, again and again does not keep a callback from being called")
            .script(
                "initialize 2400 quit; register; callback; start; \
                 fork { \
                     repeat 7 { sleep 100; kill instance STOP; sleep 1300; kill instance CONT }; \
                     set D \
                 }; \
                 await D; called 1 4; stop",
            )
            .allow_lateness(Duration::from_millis(400))
            .libsam_rs(Exit(0), "instance 1"),
    ]
}

/// Returns the rows in which `hold` keeps the supervisor from running for longer than an interval.
fn stalled_supervisor() -> Vec<Row> {
    vec![
        healthy_instance_survives(
            "the supervisor gets no CPU time for 4 s, three times",
            "repeat 3 { hold supervisor 4000; sleep 1200 }",
        ),
        hang_is_detected(
            "the supervisor gets no CPU time for 2.5 s while the instance hangs",
            "fork hold supervisor 2500",
        ),
    ]
}

/// Returns the rows in which a debugger stops a process with ptrace(2).
fn debuggers() -> Vec<Row> {
    vec![
        healthy_instance_survives(
            "a debugger attaches to both processes and detaches",
            "repeat 10 { attach instance 200; sleep 200 }; attach supervisor 7200",
        ),
        // The supervisor cannot reap the instance until the debugger lets go, and must not spin
        // meanwhile. R: the debugger is running. D: it is done.
        row("a debugger holds an instance that was killed")
            .script("initialize 500; register")
            .instance(
                1,
                "fork { mark; set R; hold instance 5000; idle; set D }; \
                 await R; sleep 500; start; hang",
            )
            .instance(2, "await D")
            .needs(Ability::Tracing)
            .libsam_rs(Exit(0), "instance 1, the supervisor is idle, instance 2"),
    ]
}

/// Returns the rows in which `clock` moves the wall clock by some seconds, which must not affect
/// any deadline.
fn clock_steps() -> Vec<Row> {
    vec![
        healthy_instance_survives(
            "the wall clock steps while the instance is healthy",
            "clock 5; sleep 500; clock -5",
        ),
        hang_is_detected(
            "the wall clock steps while the instance hangs",
            "sleep 700; clock -3",
        ),
    ]
}

/// A heartbeat after the warning (event `W`) resets the escalation, so the next silence starts with
/// another warning. Corosync's supervisor kills the instance without one.
fn instance_stalls_twice() -> Row {
    row("a second silence after a late heartbeat")
        .script("on TERM { say warned; set W }; initialize 1500; register")
        .instance(1, "start; await W; heartbeat; hang")
        .instance(2, "exit 0")
        .corosync(Exit(0), "instance 1, warned, instance 2")
        .libsam_rs(Exit(0), "instance 1, warned, warned, instance 2")
}
