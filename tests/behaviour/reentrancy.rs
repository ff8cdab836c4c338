//! Calls from signal handlers, fork handlers and threads.

use crate::common::Status::Exit;
use crate::common::machine::Ability;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    // Each call does its work in the state in which the calls before it leave the session.
    let each =
        "callback; start; heartbeat; store_size 200000; getsize; restore 8; warn_signal 10; stop";
    let cancelled = |before: &str, after: &str| {
        let initialize =
            format!("{before}initialize 0 quit{after}; any initialize 0 quit; register");
        let calls = each
            .split("; ")
            .chain(["finalize"])
            .map(|call| format!("; {before}{call}{after}"));
        format!(
            "{initialize}{}; try store x; exit 3",
            calls.collect::<String>()
        )
    };
    let deferred = cancelled("thread { cancel; any ", "; set A }; await A");
    let asynchronous = cancelled(
        "repeat 40 { thread { asynchronous; set A; repeat 1000000000 any ",
        " }; await A; cancel_other }",
    );
    let forks = "thread repeat 1000000000 any { store_size 300000; warn_signal TERM }; \
                 repeat 100 { fork { warn_signal TERM; store_size 300000 }; wait }";
    let handlers = "atfork { refused store x; refused warn_signal USR1; refused stop; block }";
    let locks = "repeat 1000000000 with_lock { any warn_signal TERM; set A }";
    vec![
        row("warning handlers that call the library inside calls")
            .program("interrupted 1")
            .corosync_misbehaves() // a deadlock, as soon as a handler interrupts a call
            .libsam_rs(Exit(0), "instance 1, all data whole"),
        row("handlers that store data inside a store, then crashes")
            .program("interrupted 6")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 6, all data whole"),
        // Two for each store would be possible even if signals were blocked meanwhile.
        row("a handler sends heartbeats during stores of 64 MiB")
            .steps(&["initialize 60000 quit; register; start; repeat 2 store_size 67108864; \
                      on ALRM heartbeat; timer ALRM 500 500; called 0 99999; repeat 10 store_size 67108864; \
                      called 50 99999; exit 0"])
            .libsam_rs(Exit(0), "instance 1"),
        row("data in pages that a handler of SIGSEGV makes accessible")
            .program("store_faults")
            .corosync_misbehaves() // the kernel refuses to write such pages to a pipe
            .libsam_rs(Exit(0), "3 pages whole, 256 pages whole"),
        row("fork while another thread is in a sam call")
            .steps(&[&format!("initialize 0 quit; {forks}; register; {forks}; exit 0")])
            .libsam_rs(Exit(0), "instance 1"),
        row("handlers that store growing data on a small alternate stack")
            .program("handler_stack")
            .needs(Ability::Optimised)
            .libsam_rs(Exit(0), "little stack"),
        row("heartbeats of one thread during a store of another thread")
            .steps(&["initialize 60000 quit; register; start; thread repeat 1000000000 heartbeat; \
                      repeat 50 fill 1000000; whole; exit 0"])
            .libsam_rs(Exit(0), "instance 1"), // theirs mixes the heartbeats into the data on its pipe
        row("every call from any thread").program("threads").libsam_rs(Exit(0), "0 unexpected results"),
        row("calls of a thread that stays in the supervisor")
            .steps(&[
                "initialize 0; store kept; thread { await A; refused getsize; refused restore 8; \
                 refused store x; refused warn_signal USR1; refused heartbeat; refused start; refused stop; \
                 refused mark_failed; refused callback; refused register; refused initialize 0 quit; \
                 say refused; set B }; register",
                "set A; await B; start; raise KILL",
                "restore 8",
            ])
            .libsam_rs(Exit(0), "instance 1, refused, instance 2, kept----"),
        row("pthread_cancel of threads inside calls")
            .steps(&[&deferred])
            .libsam_rs(Exit(3), "instance 1, sam_data_store: 9"),
        row("asynchronous cancellation of threads inside calls")
            .steps(&[&asynchronous])
            .libsam_rs(Exit(3), "instance 1, sam_data_store: 9"),
        row("handlers of pthread_atfork(3) that call the library")
            .steps(&[
                &format!("on USR1 {{ who; set A }}; {handlers}; initialize 0; store s; register"),
                "start; raise SEGV",
                "restore 8; start; settle; send USR1; await A; stop",
            ])
            .corosync_misbehaves() // it carries the calls out in the supervisor, too
            .libsam_rs(Exit(0), "instance 1, instance 2, s-------, in the instance"),
        row("a thread that calls the library with a lock of its fork handlers")
            .steps(&[
                &format!("initialize 0; {handlers}; thread {locks}; await A; register"),
                "start; raise SEGV",
                "",
            ])
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        row("a fork by another thread during sam_register")
            .steps(&["initialize 0 quit; next_fork { set A; await B }; \
                      thread { await A; fork { store x; register; set C }; set B }; register; await C"])
            .libsam_rs(Exit(0), "instance 1, instance 1"),
    ]
}
