//! Health checks by a callback (`sam_hc_callback_register`).

use std::time::Duration;

use crate::common::Status::Exit;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [health_checks(), callback_thread()]
        .into_iter()
        .flatten()
        .collect()
}

fn health_checks() -> Vec<Row> {
    let recovers = |name: &str, callback: &str| {
        let instance = format!("callback {{ say called; {callback} }}; start; hang");
        row(name)
            .steps(&["note; initialize 2000; register", &instance, ""])
            .both(Exit(0), "instance 1, called, warned, instance 2")
    };
    vec![
        // Stops halfway between two calls. A call that has just begun may still be counted after sam_stop.
        row("healthy_callback_is_called_while_started_and_keeps_the_instance")
            .steps(&[
                "note; initialize 2500; register; callback; sleep 2500; called 0 0; start; sleep 11250; \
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

fn callback_thread() -> Vec<Row> {
    vec![
        row("a callback that says unhealthy")
            .steps(&["note; initialize 4000 quit; register; callback { unhealthy; set A }; start; await A; \
                      sleep 2000; say half an interval later; sleep 1500; stop; exit 0"])
            .corosync(Exit(0), "instance 1, half an interval later")
            .libsam_rs(Exit(0), "instance 1, warned, half an interval later"),
        row("a callback that needs more than 32 KiB of stack")
            .steps(&[
                "initialize 2000; register",
                "callback { stack; set A }; start; await A; say called; stop",
                "exit 1",
            ])
            .libsam_rs(Exit(0), "instance 1, called"),
        row("a callback with an interval of 2 ms")
            .steps(&["ignore TERM; initialize 2; register quietly; callback { set A }; start; await A; \
                      sleep 50; called 1 100; stop"])
            .allow_lateness(Duration::from_millis(50))
            .libsam_rs(Exit(0), ""), // theirs calls it in a busy loop
        // Between two callbacks, no signal handler runs in their thread.
        row("a callback that starts a command")
            .steps(&["block USR1 HUP; on USR2 say handled; initialize 5000 quit; register; \
                      callback { fork exec grep SigBlk /proc/self/status; wait; set A }; block USR2; start; \
                      await A; kill self USR2; sleep 1000; say waits; await A; stop"])
            .libsam_rs(
                Exit(0),
                "instance 1, SigBlk:\t0000000000000201, waits, handled, SigBlk:\t0000000000000201",
            ),
    ]
}
