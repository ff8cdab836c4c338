//! Daemons whose call of the library is easy for the supervisor to miss, and jobs that must not be
//! taken for such a daemon. `daemons.rs` has the ordinary cases.

use super::daemons::ALIVE_THEN_RESTARTED;
use crate::common::Status::Exit;
use crate::common::host::Ability;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [starts_during_the_search(), daemons_with_workers(), jobs()].concat()
}

fn starts_during_the_search() -> Vec<Row> {
    let mut rows = Vec::new();
    for mode in ["heartbeats", "callback"] {
        for habit in ["after-stop", "beside-helper"] {
            rows.push(
                row(format!("sam_start during the search: {mode}, {habit}"))
                    .c_program(&format!("start_during_search {mode} {habit}"))
                    .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED),
            );
        }
    }
    rows
}

fn daemons_with_workers() -> Vec<Row> {
    // The supervisor is stopped until the worker has replaced the daemon as the last caller.
    // H: the worker has sent a heartbeat. E: it may exit.
    let with_worker = |name: &str, setup: &str, start: &str| {
        row(format!(
            "a daemon calls sam_start and forks a worker {name}"
        ))
        .script(format!("{setup}; register"))
        .instance(
            1,
            format!(
                "kill supervisor STOP; go_on; setsid; orphan; {start}; \
                 fork {{ heartbeat; set H; beat 1; await E }}; await H; kill supervisor CONT; \
                 sleep 3750; say alive; set E; wait; raise KILL"
            ),
        )
        .instance(2, "exit 0")
        .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED)
    };
    let setup = "initialize 2500";
    let without_root = "user 65534; initialize 2500";

    vec![
        with_worker("that sends the heartbeats", setup, "start"),
        with_worker("beside a callback", setup, "callback; start"),
        with_worker(
            "during a stall of the supervisor",
            setup,
            "start; sleep 2500",
        ),
        with_worker("without root", without_root, "start").needs(Ability::OtherUser),
    ]
}

/// The instance exits with 0 to be restarted, and leaves old jobs, which are neither adopted nor
/// killed. J: a job is set up. R: the program was restarted. D: a job is done.
fn jobs() -> Vec<Row> {
    let nested = "fork { setsid; fork { any { beat; await R } }; set J; wait; set D }; await J";
    let old_heir = "fork { go_on; orphan; stop; start; set J; await R; set D }; await J";

    let mut rows = Vec::new();
    for (name, jobs) in [
        ("a job whose child sends heartbeats", vec![nested]),
        ("a job that has called sam_start long ago", vec![old_heir]),
        ("both kinds of job", vec![old_heir, nested]),
    ] {
        for (mode, start) in [("heartbeats", "start"), ("callback", "callback; start")] {
            // The last fork replaces the job as the last caller.
            let first = format!(
                "{start}; {}; fork heartbeat; beat; sleep 2500; exit 0",
                jobs.join("; ")
            );
            let second = format!("repeat {} {{ set R; await D }}; say done", jobs.len());
            rows.push(
                row(format!("an exit with 0 leaves {name}: {mode}"))
                    .script("initialize 2500; register")
                    .instance(1, first)
                    .instance(2, second)
                    .libsam_rs(Exit(0), "instance 1, instance 2, done"),
            );
        }
    }
    rows
}
