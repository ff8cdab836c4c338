//! What the supervisor logs, and what happens when nobody reads the log.

use crate::common::Ended::Exit;
use crate::common::machine::{Ability, unshare};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    vec![
        row("a restart whose reason the operator wants to know")
            .steps(&["initialize 0; register", "start; raise KILL", ""])
            .through(&["sh", "-c", r#""$@" 2>&1 | grep -c 'died of SIGKILL\|restarted as instance 2'"#, "sh"])
            .theirs(Exit(1), "0")
            .ours(Exit(0), "2"),
        row("a full /dev/log, 99 restarts")
            .steps(&["full_syslog; initialize 300; register quietly; at 100 { say instance 100; exit 0 }; \
                      start; at 50 hang; raise KILL"])
            .needs(Ability::Container)
            .through(&unshare("--mount"))
            .with(&[("SAM_LOG", "syslog"), ("SAM_RESTART_DELAY", "0")])
            .both(Exit(0), "instance 100"),
    ]
}
