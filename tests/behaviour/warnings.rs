//! The warning signal that a silent instance receives before it is killed.

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    let warned_by = |signal: &str, says: &str, before: &str, by_instance: &str| {
        let program =
            format!("on TERM say TERM; on USR1 say USR1; initialize 1200; {before}; register");
        let by = if before.is_empty() {
            "instance"
        } else {
            "program"
        };
        row(format!(
            "warning_signal_{signal}_of_the_{by}_is_kept_for_all_instances"
        ))
        .steps(&[
            &program,
            &format!("{by_instance}; start; hang"),
            "start; hang",
            "",
        ])
        .both(Exit(0), says)
    };
    let killed = |name: &str, how: &str| {
        row(name)
            .steps(&["initialize 300; register", &format!("start; {how}"), ""])
            .both(Exit(0), "instance 1, instance 2")
    };
    let silent = "instance 1, instance 2, instance 3";
    let loud = "instance 1, USR1, instance 2, USR1, instance 3";
    vec![
        warned_by("USR1", loud, "warn_signal USR1", ""),
        warned_by("USR1", loud, "", "warn_signal USR1"),
        warned_by("0", silent, "warn_signal 0", ""),
        warned_by("KILL", silent, "", "warn_signal KILL"),
        killed("instance_killed_by_its_warning_is_restarted", "hang"),
        killed("stopped_instance_is_killed_and_restarted", "raise STOP"),
        row("heartbeat_after_warning_cancels_kill")
            .steps(&[
                "on TERM { say warned; set A }; initialize 1500; register; start",
                "await A; beat; sleep 4500; stop",
            ])
            .both(Exit(0), "instance 1, warned"),
        row("stop_in_warning_handler_cancels_recovery")
            .steps(&[
                "on TERM { say warned; stop; set A }; initialize 1500; register; start; \
                      within 6000 await A; sleep 4500; exit 3",
            ])
            .both(Exit(3), "instance 1, warned"),
    ]
}
