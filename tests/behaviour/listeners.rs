//! A program closes its listening socket and finishes its work. The supervisor holds the socket for
//! as long as a restart may follow.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy, TimedOut};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    let listens = "on TERM set A; on INT set A; listen; initialize 0";
    let closes = "close_listener; connect";
    let no_log = [("SAM_LOG", "off")]; // a log writer has the socket, too, until it runs for the first time
    let told = |signal: &str| {
        let instance =
            format!("start; connect; kill supervisor {signal}; await A; {closes}; exit 6");
        row(format!("the listening socket is closed after SIG{signal}"))
            .steps(&[&format!("{listens}; register"), &instance])
            .envs(&no_log)
            .corosync_misbehaves() // the supervisor dies of the signal, or restarts the program
            .libsam_rs(
                Exit(6),
                "instance 1, a client is accepted, a client is refused",
            )
    };
    vec![
        told("TERM"),
        told("INT"),
        row("the listening socket is closed after SIGTERM, with a spare and a log writer")
            .steps(&[
                &format!("{listens}; register"),
                "start; children 3; kill supervisor TERM; await A; close_listener; refusal; children 2; exit 6",
            ])
            .envs(&[("SAM_STANDBY", "1")])
            .libsam_rs(Exit(6), "instance 1"),
        row("the listening socket is closed with policy QUIT")
            .steps(&[&format!("{listens} quit; register; start; close_listener; refusal; stop")])
            .corosync(TimedOut, "instance 1")
            .libsam_rs(Exit(0), "instance 1"),
        row("the listening socket is closed and opened again after sam_finalize")
            .steps(&[&format!("{listens}; register; start; finalize; {closes}; listen; connect; exit 0")])
            .corosync(
                Exit(0),
                "instance 1, a client is accepted, cannot listen: Address already in use, a client is refused",
            )
            .libsam_rs(Exit(0), "instance 1, a client is refused, a client is accepted"),
        // Only the first of the earlier supervisors is left: the starter knows its pid.
        row("sam_finalize and a new version of the program, five times")
            .steps(&[
                &format!("{listens}; register"),
                "start; upgrade 5; supervisors; raise SEGV",
                "start; kill first TERM; await A; exit 6",
            ])
            .corosync_misbehaves() // each supervisor stays, and still listens
            .libsam_rs(Exit(6), &format!("{}2 supervisors, instance 2", "instance 1, ".repeat(6))),
        row("a child calls sam_finalize, and the instance starts again and crashes")
            .steps(&[
                &format!("on USR1 set A; {listens}; register"),
                "start; fork finalize; wait; send USR1; await A; stop; start; raise SEGV",
                "connect",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2, a client is accepted"),
        row("an orphaned job calls sam_finalize, and the instance starts again and crashes")
            .steps(&[
                &format!("{listens}; register"),
                "start; fork fork { orphan; finalize; set B }; wait; await B; send CONT; \
                 settle; stop; start; raise SEGV",
                "connect",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2, a client is accepted"),
        row("sam_finalize is the first call after daemon(3)")
            .steps(&[&format!("{listens}; register; start; go_on; orphan; finalize; close_listener; refusal")])
            .libsam_rs(Exit(0), "instance 1"),
        row("a program that is not dumpable keeps all supervisors of its upgrades")
            .steps(&["undumpable; initialize 0; register quietly; start; upgrade 2; supervisors; stop"])
            .both(Exit(0), "3 supervisors"),
        row("the first supervisor is killed after an upgrade with a callback")
            .steps(&[
                "on TERM set A; initialize 60000; register quietly; callback; start; upgrade 1; \
                 kill first KILL; await A; say terminated; stop",
            ])
            .libsam_rs(KilledBy(SIGKILL), "terminated"),
        row("a signal of an upgraded instance to its first supervisor is not echoed")
            .steps(&[
                "on HUP say echo; on WINCH set A; initialize 0; register quietly; start; upgrade 1; \
                 kill first HUP; fork kill first WINCH; await A; wait; stop",
            ])
            .libsam_rs(Exit(0), ""),
        row("the listening socket is closed before a crash")
            .steps(&[&format!("{listens}; register"), &format!("start; {closes}; raise SEGV"), "connect"])
            .both(Exit(0), "instance 1, a client is accepted, instance 2, a client is accepted"),
    ]
}
