//! Calls from signal handlers, fork handlers and threads.
//!
//! `refused CALL` prints nothing if the call returns `CS_ERR_BAD_HANDLE`.

use crate::common::Status::Exit;
use crate::common::constants::CS_ERR_BAD_HANDLE;
use crate::common::host::Ability;
use crate::common::rows::{Row, row};

/// A repeat count that is never reached.
const FOREVER: u32 = 1_000_000_000;

pub fn rows() -> Vec<Row> {
    [
        signal_handlers(),
        threads(),
        cancellation(),
        fork_handlers(),
        concurrent_forks(),
    ]
    .concat()
}

fn signal_handlers() -> Vec<Row> {
    vec![
        // Corosync's libsam deadlocks as soon as a handler interrupts a call. The argument of
        // `interrupted` is the number of instances. All but the last one crash.
        row("warning handlers that call the library inside calls")
            .c_program("interrupted 1")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, all data whole"),
        row("handlers that store data inside a store, then crashes")
            .c_program("interrupted 6")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 6, all data whole"),
        row("a handler sends heartbeats during stores of 64 MiB")
            .c_program("store_interrupted")
            .libsam_rs(Exit(0), "heartbeats during 16 of 16 parts"),
        // Corosync's libsam fails because the kernel refuses to write such pages to a pipe.
        row("data in pages that a SIGSEGV handler makes accessible")
            .c_program("store_faults")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "3 pages whole, 256 pages whole"),
        row("handlers that store growing data on a small alternate stack")
            .c_program("handler_stack")
            .needs(Ability::Optimised)
            .libsam_rs(Exit(0), "little stack"),
    ]
}

fn threads() -> Vec<Row> {
    vec![
        // Corosync's libsam mixes the heartbeats into the data on its pipe.
        row("heartbeats from one thread during a store by another")
            .script(format!(
                "initialize 60000 quit; register; start; \
                 thread repeat {FOREVER} heartbeat; \
                 repeat 50 fill 1000000; whole; exit 0"
            ))
            .libsam_rs(Exit(0), "instance 1"),
        row("every call from any thread")
            .c_program("threads")
            .libsam_rs(Exit(0), "0 unexpected results"),
        // R: the program has registered. D: the thread is done.
        row("calls from a thread that stays in the supervisor are refused")
            .script(
                "initialize 0; store kept; \
                 thread { \
                     await R; \
                     refused getsize; refused restore 8; refused store x; \
                     refused warn_signal USR1; refused heartbeat; refused start; refused stop; \
                     refused mark_failed; refused callback; \
                     refused register; refused initialize 0 quit; \
                     say refused; set D \
                 }; \
                 register",
            )
            .instance(1, "set R; await D; start; raise KILL")
            .instance(2, "restore 8")
            .libsam_rs(Exit(0), "instance 1, refused, instance 2, kept----"),
    ]
}

/// Returns the rows in which a thread is cancelled while it is inside the library.
fn cancellation() -> Vec<Row> {
    vec![
        survives_cancellation("pthread_cancel of threads inside calls", cancel_deferred),
        // sam_hc_send leaves cancellation enabled, and can be unwound from any instruction only
        // because the optimiser removes its landing pads. An unoptimised library aborts.
        survives_cancellation(
            "asynchronous cancellation of threads inside calls",
            cancel_asynchronously,
        )
        .needs(Ability::Optimised),
    ]
}

/// Returns a script that makes `call` in a thread with a pending cancellation request. The call
/// must return, or the event `D` is never set.
fn cancel_deferred(call: &str) -> String {
    format!("thread {{ cancel; any {call}; set D }}; await D")
}

/// Returns a script that makes `call` in a loop, in a thread that is cancelled at an arbitrary
/// point. The event `R` means that the thread is running.
fn cancel_asynchronously(call: &str) -> String {
    format!(
        "repeat 40 {{ \
             thread {{ asynchronous; set R; repeat {FOREVER} any {call} }}; \
             await R; cancel_other \
         }}"
    )
}

/// Goes through a whole session, and makes each call with the script that `cancel` returns. The
/// final store shows that the library still responds and has been finalized.
fn survives_cancellation(name: &str, cancel: fn(&str) -> String) -> Row {
    let script = [
        cancel("initialize 0 quit"),
        "any initialize 0 quit; register".to_owned(),
        // In this order, each call finds the state in which it has work to do.
        cancel("callback"),
        cancel("start"),
        cancel("heartbeat"),
        cancel("store_size 200000"),
        cancel("getsize"),
        cancel("restore 8"),
        cancel("warn_signal 10"),
        cancel("stop"),
        cancel("finalize"),
        "try store x; exit 3".to_owned(),
    ];

    row(name).script(script.join("; ")).libsam_rs(
        Exit(3),
        format!("instance 1, sam_data_store: {CS_ERR_BAD_HANDLE}"),
    )
}

/// The program's fork handlers run when the supervisor forks an instance. They hold the program's
/// mutex, call the library, and unblock all signals.
fn fork_handlers() -> Vec<Row> {
    let install_handlers =
        "atfork { refused store x; refused warn_signal USR1; refused stop; block }";
    vec![
        // Corosync's libsam carries the calls out in the supervisor too. S: SIGUSR1 was handled.
        row("pthread_atfork(3) handlers that call the library")
            .script(format!(
                "on USR1 {{ who; set S }}; {install_handlers}; initialize 0; store s; register"
            ))
            .instance(1, "start; raise SEGV")
            .instance(2, "restore 8; start; settle; send USR1; await S; stop")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, instance 2, s-------, in the instance"),
        // R: the thread is running.
        row("a thread calls the library while it holds the lock of the fork handlers")
            .script(format!(
                "initialize 0; {install_handlers}; \
                 thread repeat {FOREVER} with_lock {{ any warn_signal TERM; set R }}; \
                 await R; register"
            ))
            .instance(1, "start; raise SEGV")
            .instance(2, "exit 0")
            .libsam_rs(Exit(0), "instance 1, instance 2"),
    ]
}

/// One thread forks while another is inside the library. The child must be able to call it too.
fn concurrent_forks() -> Vec<Row> {
    let fork_during_calls = format!(
        "thread repeat {FOREVER} any {{ store_size 300000; warn_signal TERM }}; \
         repeat 100 {{ fork {{ warn_signal TERM; store_size 300000 }}; wait }}"
    );
    vec![
        // The forks happen once before sam_register and once in the instance.
        row("a fork while another thread is inside a call")
            .script(format!(
                "initialize 0 quit; {fork_during_calls}; register; {fork_during_calls}; exit 0"
            ))
            .libsam_rs(Exit(0), "instance 1"),
        // I: the main thread is inside sam_register. F: the other thread has forked. R: its child
        // has registered. Both the program and that child print `instance 1`.
        row("a fork by another thread during sam_register")
            .script(
                "initialize 0 quit; next_fork { set I; await F }; \
                 thread { await I; fork { store x; register; set R }; set F }; \
                 register; await R",
            )
            .libsam_rs(Exit(0), "instance 1, instance 1"),
    ]
}
