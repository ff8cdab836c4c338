//! The behaviour that corosync's libsam and this library share: the same end and output of a program with both.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::{
    Ended::{By, Exit},
    rows::{Row, row},
    runner::{Module, Test},
};

pub fn tests() -> Module {
    let rows = [
        sessions(),
        silence(),
        warnings(),
        callbacks(),
        data(),
        processes(),
    ];
    let test = |row: Row| -> Test { (row.name.clone(), Box::new(move || row.judge(&row.run()))) };
    // They sleep most of the time.
    let tests = rows.into_iter().flatten().map(test).collect();
    Module {
        threads: Some(8),
        ..Module::new(module_path!(), tests)
    }
}

/// `register` of `c-tests/steps.c` checks the id of each instance, its parent, and its memory.
fn sessions() -> Vec<Row> {
    let ended = |program: &str, code: i32| {
        row(format!("exit_is_final after {program}"))
            .steps(&[program])
            .both(Exit(code), "instance 1")
    };
    let restarted = |interval: &str, end: &str| {
        let instance = format!("start; {end}");
        row(format!(
            "end_of_started_instance_restarts_it by {end}, interval {interval}"
        ))
        .steps(&[
            &format!("initialize {interval}; register"),
            &instance,
            &instance,
            "exit 5",
        ])
        .both(Exit(5), "instance 1, instance 2, instance 3")
    };
    vec![
        row("register_with_null_id_returns_in_a_new_process")
            .steps(&["initialize 1000; register null"])
            .both(Exit(0), "instance 1"),
        row("failed_register_can_be_retried")
            .steps(&[
                "user 65534; initialize 1000 quit; store x; limit self NPROC 0; any register; \
                      limit self NPROC max; try start; register; exit 3",
            ])
            .both(Exit(3), "sam_start: 9, instance 1"),
        ended("initialize 10000; register; exit 7", 7),
        ended("initialize 0; register; start; stop; exit 8", 8),
        ended("initialize 10000 quit; register; start; stop; exit 0", 0),
        ended("initialize 0 quit; register; start; exit 255", 255),
        ended("initialize 1500; register; finalize; sleep 4500; exit 7", 7),
        ended(
            "initialize 1500; register; start; finalize; sleep 4500; exit 7",
            7,
        ),
        restarted("0", "exit 0"),
        restarted("0", "raise SEGV"),
        restarted("10000", "exit 7"),
        restarted("10000", "raise KILL"),
    ]
}

fn silence() -> Vec<Row> {
    let timed = "on TERM { say warned; elapsed 1490 }; initialize 1500; register";
    let without_deadline = |name: &str, program: &str| {
        row(name)
            .steps(&[
                program,
                "start; sleep 1000; raise KILL",
                "start; heartbeat; stop",
            ])
            .both(Exit(0), "instance 1, instance 2")
    };
    vec![
        row("hang_is_warned_then_killed_then_restarted")
            .steps(&[
                timed,
                "start; beat; sleep 750; mark; heartbeat; hang",
                "elapsed 2980",
            ])
            .both(Exit(0), "instance 1, warned, in time, instance 2, in time"),
        row("heartbeats_in_time_keep_the_instance")
            .steps(&["note; initialize 2500; register; start; beat; sleep 7500; stop; exit 4"])
            .both(Exit(4), "instance 1"),
        row("silence_counts_only_between_start_and_stop")
            .steps(&[
                timed,
                "sleep 4500; start; stop; sleep 4500; mark; start; hang",
                "",
            ])
            .both(Exit(0), "instance 1, warned, in time, instance 2"),
        without_deadline(
            "interval_of_0_sets_no_deadline",
            "note; initialize 0; register",
        ),
        without_deadline(
            "negative_interval_sets_no_deadline",
            "note; initialize -1; register",
        ),
        row("stopped_supervisor_does_not_kill_healthy_instance")
            .steps(&[
                "note; initialize 2000; register; start; fork { kill supervisor STOP; sleep 6000; \
                      kill supervisor CONT; sleep 2000; set A }; beat; await A; stop",
            ])
            .both(Exit(0), "instance 1"),
    ]
}

fn warnings() -> Vec<Row> {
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

fn callbacks() -> Vec<Row> {
    let recovers = |name: &str, callback: &str| {
        let instance = format!("callback {{ say called; {callback} }}; start; hang");
        row(name)
            .steps(&["note; initialize 2000; register", &instance, ""])
            .both(Exit(0), "instance 1, called, warned, instance 2")
    };
    vec![
        row("healthy_callback_is_called_while_started_and_keeps_the_instance")
            .steps(&[
                "note; initialize 2500; register; callback; sleep 2500; called 0 0; start; sleep 10000; \
                 stop; called 2 5; sleep 5000; called 0 0",
            ])
            .both(Exit(0), "instance 1"),
        recovers("unhealthy_callback_leads_to_warning_and_restart", "unhealthy"),
        recovers("hanging_callback_leads_to_warning_and_restart", "hang"),
        recovers("callback_that_ends_its_thread_leads_to_warning_and_restart", "end_thread"),
        recovers("callback_that_cancels_its_thread_leads_to_warning_and_restart", "cancel; testcancel"),
        row("removed_callback_requires_heartbeats_again")
            .steps(&[
                "note; initialize 2500; register",
                "callback; start; sleep 7500; stop; callback none; start; beat; sleep 3000; silence; \
                 say silent; hang",
                "",
            ])
            .both(Exit(0), "instance 1, silent, warned, instance 2"),
        row("every_function_called_in_callback_returns_its_usual_code")
            .steps(&["initialize 2000; register; callback { try initialize 100 quit; try register; \
                      try start; try heartbeat; try warn_signal USR1; try store inside; try getsize; \
                      try restore 8; try mark_failed; try callback none; try stop; try callback none; \
                      try finalize; set A }; start; await A; sleep 6000"])
            .both(
                Exit(0),
                "instance 1, sam_initialize: 9, sam_register: 9, sam_start: 9, sam_hc_send: 1, \
                 sam_warn_signal_set: 1, sam_data_store: 1, 6 bytes, sam_data_getsize: 1, inside--, \
                 sam_data_restore: 1, sam_mark_failed: 7, sam_hc_callback_register: 9, sam_stop: 1, \
                 sam_hc_callback_register: 1, sam_finalize: 1",
            ),
        row("callback_with_a_negative_interval_is_never_called")
            .steps(&["initialize -1 quit; register; callback; start; sleep 500; called 0 0; stop"])
            .both(Exit(0), "instance 1"),
    ]
}

fn data() -> Vec<Row> {
    let restore = "restore 8; try restore 4; try restore 3; try restore 0";
    let four = "four----, four----, sam_data_restore: 1, sam_data_restore: 7, sam_data_restore: 7";
    vec![
        row("stored_data_survives_restarts")
            .steps(&[
                "initialize 0; getsize; store draft; store before; restore 8; register; getsize; restore 8",
                "start; exit 1",
                "store second; restore 8; start; raise KILL",
                "start; store x; store while; exit 1",
                "store; getsize; start; exit 1",
                "store x; store_size 0; start; exit 1",
                "",
            ])
            .both(
                Exit(0),
                "0 bytes, before--, instance 1, 6 bytes, before--, instance 2, 6 bytes, before--, second--, \
                 instance 3, 6 bytes, second--, instance 4, 5 bytes, while---, 0 bytes, instance 5, 0 bytes, \
                 instance 6, 0 bytes",
            ),
        row("restore_writes_the_data_and_no_byte_more")
            .steps(&[&format!("initialize 0 quit; restore 8; store four; {restore}; register; {restore}")])
            .both(Exit(0), &format!("{four}, instance 1, {four}")),
        row("large_data_survives_restarts")
            .steps(&[
                "initialize 0; register",
                "store small; fill 8388608; start; exit 1",
                "whole; store small; start; exit 1",
                "restore 8",
            ])
            .both(Exit(0), "instance 1, instance 2, instance 3, small---"),
        row("store_beyond_the_limit_of_the_file_size_does_not_end_the_instance")
            .steps(&["initialize 0; register; start; store small; any store_size 1048576; stop; exit 4"])
            .through(&["sh", "-c", r#"ulimit -f 8; exec "$@""#, "sh"])
            .both(Exit(4), "instance 1"),
        row("data_is_readable_after_supervisor_was_killed")
            .steps(&["ignore TERM; initialize 0; register; start; store kept; kill supervisor KILL; \
                      orphan; getsize; restore 8"])
            .both(By(SIGKILL), "instance 1, 4 bytes, kept----"),
        row("instance_that_dropped_privileges_is_supervised")
            .steps(&[
                "initialize 1500; register; user 65534",
                "start; fill 1048576; raise KILL",
                "whole; start; fill 1048576; hang",
                "whole",
            ])
            .both(Exit(0), "instance 1, instance 2, instance 3"),
    ]
}

fn processes() -> Vec<Row> {
    let mask = "HUP blocked INT handled USR1 blocked USR2 ignored PIPE ignored CHLD ignored";
    vec![
        row("instances_inherit_signal_mask_and_dispositions")
            .steps(&[
                "on INT say x; ignore PIPE; ignore USR2; ignore CHLD; block HUP USR1; initialize 10000; \
                 signals; register; \
                 signals; start; signals",
                "on USR2 say x; block USR2; exit 1",
                "stop",
            ])
            .both(Exit(0), &format!("{mask}, instance 1, {mask}, {mask}, instance 2, {mask}, {mask}")),
        row("exit_handlers_run_in_each_instance_and_once_in_supervisor")
            .steps(&["atexit who; initialize 0; register", "start; exit 4", "exit 4"])
            .both(Exit(4), "instance 1, in the instance, instance 2, in the instance, in the supervisor"),
    ]
}
