//! Health checks by a callback (`sam_hc_callback_register`).
//!
//! The event `C` means that the callback has been called.

use std::time::Duration;

use crate::common::Status::Exit;
use crate::common::constants::{CS_ERR_BAD_HANDLE, CS_ERR_INVALID_PARAM, CS_OK};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        healthy_callbacks(),
        failing_callbacks(),
        callback_thread(),
        vec![calls_from_a_callback()],
    ]
    .concat()
}

/// When the callback is called. `called MIN MAX` checks the number of calls since its last use.
fn healthy_callbacks() -> Vec<Row> {
    vec![
        // The callback must be called 2 to 5 times in the four and a half intervals (11250 ms)
        // between sam_start and sam_stop, and never before or after. sam_stop falls halfway between
        // two calls, because a call that has just begun may still be counted afterwards.
        row("a healthy callback is called only while started, and keeps the instance alive")
            .script(
                "on TERM say warned; initialize 2500; register; \
                 callback; sleep 2500; called 0 0; \
                 start; sleep 11250; stop; called 2 5; \
                 sleep 5000; called 0 0",
            )
            .both(Exit(0), "instance 1"),
        // The instance lives on its callback for three intervals, and then on heartbeats. It is
        // warned only once it is silent.
        row("heartbeats are required again after the callback is removed")
            .script("on TERM say warned; initialize 2500; register")
            .instance(
                1,
                "callback; start; sleep 7500; stop; \
                 callback none; start; beat; sleep 3000; \
                 silence; say silent; hang",
            )
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, silent, warned, instance 2"),
        row("a callback with a negative interval is never called")
            .script("initialize -1 quit; register; callback; start; sleep 500; called 0 0; stop")
            .both(Exit(0), "instance 1"),
        // Corosync's libsam calls it in a busy loop.
        row("a callback with an interval of 2 ms is not called in a busy loop")
            .script(
                "ignore TERM; initialize 2; register quietly; \
                 callback { set C }; start; await C; \
                 sleep 50; called 1 100; stop",
            )
            .allow_lateness(Duration::from_millis(50))
            .libsam_rs(Exit(0), ""),
    ]
}

/// Returns the rows in which the callback reports a failure or never returns.
fn failing_callbacks() -> Vec<Row> {
    vec![
        restarted_when_callback("reports a failure", "unhealthy"),
        restarted_when_callback("hangs", "hang"),
        restarted_when_callback("exits its thread", "end_thread"),
        restarted_when_callback("cancels its thread", "cancel; testcancel"),
        // The order of the output shows whether the warning arrives within 2000 ms of the failure.
        // The instance calls sam_stop before a whole interval has passed, so corosync's libsam
        // never warns it.
        row("a callback that reports a failure leads to a warning within half an interval")
            .script(
                "on TERM say warned; initialize 4000 quit; register; \
                 callback { unhealthy; set C }; start; await C; \
                 sleep 2000; say half an interval later; \
                 sleep 1500; stop; exit 0",
            )
            .corosync(Exit(0), "instance 1, half an interval later")
            .libsam_rs(Exit(0), "instance 1, warned, half an interval later"),
    ]
}

/// The callback executes `statements` at its first call. The instance is warned and restarted.
fn restarted_when_callback(description: &str, statements: &str) -> Row {
    let name = format!("a callback that {description} leads to a warning and a restart");
    row(name)
        .script("on TERM say warned; initialize 2000; register")
        .instance(
            1,
            format!("callback {{ say called; {statements} }}; start; hang"),
        )
        .instance(2, "exit 0")
        .both(Exit(0), "instance 1, called, warned, instance 2")
}

/// The stack and the signal mask of the thread that calls the callback.
fn callback_thread() -> Vec<Row> {
    // Bit N - 1 of the mask stands for signal N. SIGHUP is 1, and SIGUSR1 is 10.
    let hup_and_usr1_blocked = "SigBlk:\t0000000000000201";
    vec![
        // `stack` uses 1 MiB. Instance 2 runs only if that crashes instance 1.
        row("a callback can use more than 32 KiB of stack")
            .script("initialize 2000; register")
            .instance(
                1,
                "callback { stack; set C }; start; await C; say called; stop",
            )
            .instance(2, "exit 1")
            .libsam_rs(Exit(0), "instance 1, called"),
        // The main thread blocks SIGUSR2, so only the callback's thread can handle it. That must
        // not happen between two calls.
        row("a command that a callback starts inherits the program's signal mask")
            .script(
                "block USR1 HUP; on USR2 say handled; initialize 5000 quit; register; \
                 callback { fork exec grep SigBlk /proc/self/status; wait; set C }; \
                 block USR2; start; await C; \
                 kill self USR2; sleep 1000; say waits; await C; stop",
            )
            .libsam_rs(
                Exit(0),
                format!(
                    "instance 1, {hup_and_usr1_blocked}, waits, handled, {hup_and_usr1_blocked}"
                ),
            ),
    ]
}

/// The callback calls every function of the library, and `output` lists the results in the same
/// order. `callback none` appears twice: it is refused before `sam_stop`, and succeeds after it.
fn calls_from_a_callback() -> Row {
    let calls = "try initialize 100 quit; try register; try start; \
                 try heartbeat; try warn_signal USR1; \
                 try store inside; try getsize; try restore 8; \
                 try mark_failed; try callback none; \
                 try stop; try callback none; try finalize";
    let output = format!(
        "instance 1, \
         sam_initialize: {CS_ERR_BAD_HANDLE}, \
         sam_register: {CS_ERR_BAD_HANDLE}, \
         sam_start: {CS_ERR_BAD_HANDLE}, \
         sam_hc_send: {CS_OK}, \
         sam_warn_signal_set: {CS_OK}, \
         sam_data_store: {CS_OK}, \
         6 bytes, sam_data_getsize: {CS_OK}, \
         inside--, sam_data_restore: {CS_OK}, \
         sam_mark_failed: {CS_ERR_INVALID_PARAM}, \
         sam_hc_callback_register: {CS_ERR_BAD_HANDLE}, \
         sam_stop: {CS_OK}, \
         sam_hc_callback_register: {CS_OK}, \
         sam_finalize: {CS_OK}"
    );

    row("every function returns its usual code when the callback calls it")
        .script(format!(
            "initialize 2000; register; callback {{ {calls}; set C }}; start; await C; sleep 6000"
        ))
        .both(Exit(0), output)
}
