//! Signals that are sent to the supervisor or its terminal, and must reach the instance.
//!
//! The event `S` means that the instance has handled a signal.

use std::time::Duration;

use nix::sys::signal::Signal::SIGTERM;

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        termination_signals(),
        other_signals(),
        held_signals(),
        job_control(),
    ]
    .concat()
}

/// The supervisor forwards a termination signal, and the exit that follows is final.
fn termination_signals() -> Vec<Row> {
    vec![
        // Corosync's supervisor dies alone, and the orphaned instance prints `alive`.
        row("SIGTERM to the supervisor")
            .script("initialize 0; register; start; kill supervisor TERM; orphan; say alive")
            .corosync(KilledBy(SIGTERM), "instance 1, alive")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
        // Instance 1 handles the signal and exits with 6. There is no instance 2.
        handled_signal("TERM").libsam_rs(Exit(6), "instance 1, in the instance"),
        handled_signal("INT").libsam_rs(Exit(6), "instance 1, in the instance"),
        handled_signal("QUIT").libsam_rs(Exit(6), "instance 1, in the instance"),
        // SIGQUIT prevents a restart only if the instance that received it exits. So instance 1,
        // which crashes after two SIGQUITs, is restarted, as is instance 2, which receives none.
        // Only the exit of instance 3 is final. Corosync's supervisor dies of the signal.
        row("SIGQUIT that makes the program print its state, then a crash")
            .script("on QUIT { say state; set S }; initialize 0; register")
            .instance(
                1,
                "start; kill supervisor QUIT; await S; kill supervisor QUIT; await S; raise SEGV",
            )
            .instance(2, "start; exit 5")
            .instance(3, "start; kill supervisor QUIT; await S; exit 6")
            .libsam_rs(
                Exit(6),
                "instance 1, state, state, instance 2, instance 3, state",
            ),
    ]
}

/// The supervisor forwards other signals too, but the next exit leads to a restart as usual.
fn other_signals() -> Vec<Row> {
    vec![
        // Instance 1 handles the signal and exits. The status 5 is that of instance 2.
        handled_signal("HUP").libsam_rs(Exit(5), "instance 1, in the instance, instance 2"),
        handled_signal("USR1").libsam_rs(Exit(5), "instance 1, in the instance, instance 2"),
    ]
}

/// The supervisor receives `signal`, whose handler prints the process in which it runs. Instance 1
/// then exits with 6, and instance 2 with 5. Corosync's supervisor runs the handler itself.
fn handled_signal(signal: &str) -> Row {
    row(format!("SIG{signal} to the supervisor, with a handler"))
        .script(format!(
            "on {signal} {{ who; set S }}; initialize 0; register"
        ))
        .instance(1, format!("start; send {signal}; await S; exit 6"))
        .instance(2, "exit 5")
        .corosync(Exit(5), "instance 1, in the supervisor, instance 2")
}

/// A signal that has to wait for `sam_start` arrives soon after that call. The supervisor would
/// otherwise look only when the instance is a second old, or at its next search for a daemon.
fn held_signals() -> Vec<Row> {
    vec![
        reload_row("SIGHUP just before the sam_start of a restarted instance")
            .instance(1, "start; raise KILL")
            .instance(
                2,
                "settle; send HUP; sleep 100; start; within 400 await S; stop",
            )
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        reload_row("SIGHUP just after the sam_start of a restarted instance")
            .instance(1, "start; raise KILL")
            .instance(2, "sleep 100; start; send HUP; within 400 await S; stop")
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        // The supervisor searches about 1.3 s and 2.3 s after the exit of the instance.
        reload_row("SIGHUP before the sam_start of a daemon that has not been adopted")
            .instance(
                1,
                "start; stop; daemon; sleep 1500; send HUP; start; within 400 await S; stop",
            )
            .libsam_rs(Exit(0), "instance 1"),
        reload_row("the supervisor does not spin while it holds a signal")
            .instance(1, "start; raise KILL")
            .instance(2, "mark; send HUP; await S; idle")
            .libsam_rs(Exit(0), "instance 1, instance 2, the supervisor is idle"),
    ]
}

/// Returns a row for a program that handles SIGHUP.
fn reload_row(name: &str) -> Row {
    row(name)
        .script("on HUP set S; initialize 0; register")
        .allow_lateness(Duration::from_millis(150))
}

/// `c-tests/terminal` starts the program in a terminal, and performs the action in its argument
/// when the program sends it SIGUSR1.
fn job_control() -> Vec<Row> {
    // The `starter` is the terminal program. The instance sends heartbeats from then on.
    let request_action = "start; kill starter USR1; beat";
    vec![
        // The instance must not be warned, although it runs for five more intervals after `fg`.
        row("Ctrl-Z in a terminal, then fg")
            .wrapped_by(&["c-tests/terminal", "suspend"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!(
                    "on TERM say warned; on CONT set S; {request_action}; \
                     await S; sleep 7500; exit 3"
                ),
            )
            .libsam_rs(
                Exit(0),
                "instance 1, supervisor stopped, instance stopped, the job ended with 3",
            ),
        // The instance must receive SIGINT only once. Corosync's supervisor dies of it.
        row("Ctrl-C in a terminal")
            .wrapped_by(&["c-tests/terminal", "interrupt"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!(
                    "on INT {{ say SIGINT; set S }}; {request_action}; \
                     within 4000 await S; sleep 4000; exit 3"
                ),
            )
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, SIGINT, the job ended with 3"),
        // The kernel sends SIGHUP and SIGCONT only to the session leader, which is the supervisor.
        row("a session leader's terminal hangs up")
            .wrapped_by(&["c-tests/terminal", "hangup"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!("on HUP set H; on CONT set C; {request_action}; await H; await C; exit 3"),
            )
            .libsam_rs(Exit(0), "instance 1, the job ended with 3"),
        // The supervisor stops along with the instance only right after a stop signal.
        row("a stop signal that the program ignores, and SIGSTOP much later")
            .script("ignore TSTP; initialize 1500; register")
            .instance(
                1,
                "start; kill supervisor TSTP; beat; sleep 1500; raise STOP; hang",
            )
            .instance(2, "exit 3")
            .libsam_rs(Exit(3), "instance 1, instance 2"),
    ]
}
