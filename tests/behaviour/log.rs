//! What the supervisor logs, and what happens when nobody reads the log.

use crate::common::Status::Exit;
use crate::common::machine::{Ability, unshare};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        row("a restart whose reason the operator wants to know")
            .steps(&["initialize 0; register", "start; raise KILL", ""])
            .wrapped_by(&["sh", "-c", r#""$@" 2>&1 | grep -c 'died of SIGKILL\|restarted as instance 2'"#, "sh"])
            .corosync(Exit(1), "0")
            .libsam_rs(Exit(0), "2"),
        row("a full /dev/log, 99 restarts")
            .steps(&["full_syslog; initialize 300; register quietly; at 100 { say instance 100; exit 0 }; \
                      start; at 50 hang; raise KILL"])
            .needs(Ability::Container)
            .wrapped_by(&unshare("--mount"))
            .envs(&[("SAM_LOG", "syslog"), ("SAM_RESTART_DELAY", "0")])
            .both(Exit(0), "instance 100"),
    ]
}
