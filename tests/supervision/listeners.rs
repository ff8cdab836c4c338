//! A program closes its listening socket and finishes its work. The supervisor holds the socket for
//! as long as a restart may follow.
//!
//! `connect` prints whether a client is accepted, and `refusal` waits until clients are refused.
//! The event `S` means that the instance has received a signal.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

/// Handles the termination signals, and opens the listening socket.
const LISTEN: &str = "on TERM set S; on INT set S; listen";

pub fn rows() -> Vec<Row> {
    [
        termination_signals(),
        no_restart_can_follow(),
        restart_can_follow(),
        upgrades(),
    ]
    .concat()
}

/// Returns a row whose program listens and registers with policy RESTART.
fn server_row(name: impl Into<String>) -> Row {
    row(name).script(format!("{LISTEN}; initialize 0; register"))
}

fn termination_signals() -> Vec<Row> {
    vec![
        socket_is_closed_after("TERM"),
        socket_is_closed_after("INT"),
        // The supervisor has three children: the instance, the spare and the log writer. After
        // SIGTERM it has no use for the spare, so two remain.
        server_row("the listening socket is closed after SIGTERM, with a spare and a log writer")
            .instance(
                1,
                "start; children 3; kill supervisor TERM; await S; \
                 close_listener; refusal; children 2; exit 6",
            )
            .env("SAM_STANDBY", "1")
            .libsam_rs(Exit(6), "instance 1"),
    ]
}

/// The supervisor closes the socket before it forwards `signal`. Corosync's supervisor dies of the
/// signal, or restarts the program.
fn socket_is_closed_after(signal: &str) -> Row {
    server_row(format!("the listening socket is closed after SIG{signal}"))
        .instance(
            1,
            format!(
                "start; connect; kill supervisor {signal}; await S; \
                 close_listener; connect; exit 6"
            ),
        )
        // A log writer would also hold the socket, until it is first scheduled.
        .env("SAM_LOG", "off")
        .corosync_misbehaves()
        .libsam_rs(
            Exit(6),
            "instance 1, a client is accepted, a client is refused",
        )
}

/// With policy QUIT or after `sam_finalize`, the supervisor closes its copy of the socket.
fn no_restart_can_follow() -> Vec<Row> {
    vec![
        row("the listening socket is closed with policy QUIT")
            .script(format!(
                "{LISTEN}; initialize 0 quit; register; start; close_listener; refusal; stop"
            ))
            .corosync_hangs("instance 1")
            .libsam_rs(Exit(0), "instance 1"),
        row("the listening socket is closed and opened again after sam_finalize")
            .script(format!(
                "{LISTEN}; initialize 0; register; start; finalize; \
                 close_listener; connect; listen; connect; exit 0"
            ))
            .corosync(
                Exit(0),
                "instance 1, a client is accepted, \
                 cannot listen: Address already in use, a client is refused",
            )
            .libsam_rs(
                Exit(0),
                "instance 1, a client is refused, a client is accepted",
            ),
        row("sam_finalize is the first call after daemon(3)")
            .script(format!(
                "{LISTEN}; initialize 0; register; start; \
                 go_on; orphan; finalize; close_listener; refusal"
            ))
            .libsam_rs(Exit(0), "instance 1"),
    ]
}

/// The supervisor keeps the socket, so that the next instance can use it.
fn restart_can_follow() -> Vec<Row> {
    vec![
        // The first client can connect although the instance has closed its copy of the socket.
        server_row("the listening socket is closed before a crash")
            .instance(1, "start; close_listener; connect; raise SEGV")
            .instance(2, "connect")
            .both(
                Exit(0),
                "instance 1, a client is accepted, instance 2, a client is accepted",
            ),
        // SIGUSR1 makes sure that the supervisor has run since the child's call.
        row("a child calls sam_finalize, and the instance starts again and crashes")
            .script(format!("on USR1 set S; {LISTEN}; initialize 0; register"))
            .instance(
                1,
                "start; fork finalize; wait; send USR1; await S; \
                 stop; start; raise SEGV",
            )
            .instance(2, "connect")
            .libsam_rs(Exit(0), "instance 1, instance 2, a client is accepted"),
        // F: the job has called sam_finalize. SIGCONT then wakes the supervisor.
        server_row("an orphaned job calls sam_finalize, and the instance starts again and crashes")
            .instance(
                1,
                "start; fork fork { orphan; finalize; set F }; wait; await F; \
                 send CONT; settle; \
                 stop; start; raise SEGV",
            )
            .instance(2, "connect")
            .libsam_rs(Exit(0), "instance 1, instance 2, a client is accepted"),
    ]
}

/// `upgrade N` calls `sam_finalize` and executes the program again, N times in all. Each version
/// registers, and so adds a supervisor.
fn upgrades() -> Vec<Row> {
    // The original program and its five upgrades each print `instance 1`.
    let six_versions = "instance 1, ".repeat(6);
    vec![
        // Of the earlier supervisors only the first remains, because its parent knows its pid.
        // With corosync's libsam, all of them remain and keep listening.
        server_row("sam_finalize and a new version of the program, five times")
            .instance(1, "start; upgrade 5; supervisors; raise SEGV")
            .instance(2, "start; kill first TERM; await S; exit 6")
            .corosync_misbehaves()
            .libsam_rs(Exit(6), format!("{six_versions}2 supervisors, instance 2")),
        // The original program and its two upgrades each have a supervisor.
        row("a program that is not dumpable keeps all supervisors of its upgrades")
            .script(
                "undumpable; initialize 0; register quietly; start; \
                 upgrade 2; supervisors; stop",
            )
            .both(Exit(0), "3 supervisors"),
        row("the first supervisor is killed after an upgrade with a callback")
            .script(
                "on TERM set S; initialize 60000; register quietly; callback; start; upgrade 1; \
                 kill first KILL; await S; say terminated; stop",
            )
            .libsam_rs(KilledBy(SIGKILL), "terminated"),
        // SIGWINCH from a child is forwarded. An echo of SIGHUP would have arrived before it.
        row("a signal from an upgraded instance to its first supervisor is not echoed")
            .script(
                "on HUP say echo; on WINCH set S; \
                 initialize 0; register quietly; start; upgrade 1; \
                 kill first HUP; fork kill first WINCH; await S; wait; stop",
            )
            .libsam_rs(Exit(0), ""),
    ]
}
