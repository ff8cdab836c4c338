//! What the supervisor logs, and what happens when nobody reads the log.

use crate::common::Status::Exit;
use crate::common::machine::{Ability, unshare};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![restart_is_logged(), full_syslog_does_not_block()]
}

/// The output is the number of matching log lines. Corosync's libsam logs nothing.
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
