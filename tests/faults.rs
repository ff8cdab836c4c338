//! The fault table: what a fault does to a supervised program, with corosync's libsam and with this library.
//!
//! `make faults` prints the table. It fails when this library fails in any row, or when corosync's libsam does something else
//! than the row says. Differences in error codes alone are in `codes.rs`.

use std::{collections::BTreeMap, sync::Mutex, thread, time::Duration};

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV, SIGTERM};

use crate::common::{
    Ended::{By, Exit, Never},
    machine::{Ability, unshare},
    rows::{Row, compares_all, row},
    runner::{Module, Test},
};

/// The printed table, by the place of each row: its name, and a cell for each library.
static TABLE: Mutex<BTreeMap<usize, [String; 3]>> = Mutex::new(BTreeMap::new());

pub fn tests() -> Module {
    let of_program = [
        heartbeats,
        calls,
        callbacks,
        data,
        descriptors,
        listeners,
        daemons,
    ];
    let of_supervisor = [ends, restarts, signals, orphans, time, real_time, log];
    let rows = of_program
        .into_iter()
        .chain(of_supervisor)
        .flat_map(|rows| rows());
    let test = |(place, row): (usize, Row)| -> Test {
        (row.name.clone(), Box::new(move || check(place, &row)))
    };
    // More threads than processors, because the programs sleep most of the time.
    let threads = thread::available_parallelism().map_or(2, |processors| processors.get()) + 6;
    let tests = rows.enumerate().map(test).collect();
    Module {
        threads: Some(threads),
        at_end: print,
        ..Module::new(module_path!(), tests)
    }
}

/// Runs a row and adds it to the table.
fn check(place: usize, row: &Row) {
    let outcomes = row.run();
    let verdict = |outcome| if row.holds(outcome) { "holds" } else { "fails" };
    let cell = |outcome| format!("{}: {}", verdict(outcome), row.describe(outcome));
    let theirs = outcomes.0.as_ref().map_or("not run".to_owned(), cell);
    TABLE
        .lock()
        .unwrap()
        .insert(place, [row.name.clone(), theirs, cell(&outcomes.1)]);
    row.judge(&outcomes);
}

/// If both libraries ran in every row, prints the table, then in how many rows each does not do what this library promises.
fn print() {
    if !compares_all() {
        return;
    }
    let table = TABLE.lock().unwrap();
    let column = |index: usize| table.values().map(move |line| &line[index]);
    let [names, cells] =
        [0, 1].map(|index| column(index).map(String::len).max().unwrap_or_default());
    println!("{:names$}  {:cells$}  ours", "fault", "libsam4");
    for [name, theirs, ours] in table.values() {
        println!("{name:names$}  {theirs:cells$}  {ours}");
    }
    let [theirs, ours] = [1, 2].map(|index| {
        column(index)
            .filter(|cell| cell.starts_with("fails"))
            .count()
    });
    println!(
        "\n{} faults; libsam4 fails {theirs}, ours fails {ours}",
        table.len()
    );
}

fn heartbeats() -> Vec<Row> {
    vec![
        row("200,000 heartbeats while the supervisor is stopped")
            .steps(&[
                "initialize 60000 quit; register; start; kill supervisor STOP; repeat 200000 heartbeat; \
                 kill supervisor CONT; exit 5",
            ])
            .theirs(Never, "instance 1") // the pipe is full
            .ours(Exit(5), "instance 1"),
        row("no system call allowed but exit (seccomp)")
            .steps(&["initialize 60000 quit; register; start; seccomp; repeat 100000 heartbeat; exit 42"])
            .theirs(Exit(0), "instance 1") // the filter kills the instance, and the supervisor exits with success
            .ours(Exit(42), "instance 1"),
        row("a compute loop under strict seccomp, then a hang")
            .steps(&[
                "note; initialize 1200; register",
                "start; seccomp; beat; compute 4800; say alive; silence; compute 30000",
                "",
            ])
            .theirs(Exit(0), "instance 1, instance 2") // the filter kills it at its first heartbeat
            .ours(Exit(0), "instance 1, alive, warned, instance 2"),
    ]
}

/// Calls in signal handlers and in threads.
fn calls() -> Vec<Row> {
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
            .theirs_goes_wrong() // a deadlock, as soon as a handler interrupts a call
            .ours(Exit(0), "instance 1, all data whole"),
        row("handlers that store data inside a store, then crashes")
            .program("interrupted 6")
            .theirs_goes_wrong()
            .ours(Exit(0), "instance 6, all data whole"),
        // Two for each store would be possible even if signals were blocked meanwhile.
        row("a handler sends heartbeats during stores of 64 MiB")
            .steps(&["initialize 60000 quit; register; start; repeat 2 store_size 67108864; \
                      on ALRM heartbeat; timer ALRM 500 500; called 0 99999; repeat 10 store_size 67108864; \
                      called 50 99999; exit 0"])
            .ours(Exit(0), "instance 1"),
        row("data in pages that a handler of SIGSEGV makes accessible")
            .program("store_faults")
            .theirs_goes_wrong() // the kernel refuses to write such pages to a pipe
            .ours(Exit(0), "3 pages whole, 256 pages whole"),
        row("fork while another thread is in a sam call")
            .steps(&[&format!("initialize 0 quit; {forks}; register; {forks}; exit 0")])
            .ours(Exit(0), "instance 1"),
        row("handlers that store growing data on a small alternate stack")
            .program("handler_stack")
            .ours(Exit(0), "little stack"),
        row("heartbeats of one thread during a store of another thread")
            .steps(&["initialize 60000 quit; register; start; thread repeat 1000000000 heartbeat; \
                      repeat 50 fill 1000000; whole; exit 0"])
            .ours(Exit(0), "instance 1"), // theirs mixes the heartbeats into the data on its pipe
        row("every call from any thread").program("threads").ours(Exit(0), "0 unexpected results"),
        row("calls of a thread that stays in the supervisor")
            .steps(&[
                "initialize 0; store kept; thread { await A; refused getsize; refused restore 8; \
                 refused store x; refused warn_signal USR1; refused heartbeat; refused start; refused stop; \
                 refused mark_failed; refused callback; refused register; refused initialize 0 quit; \
                 say refused; set B }; register",
                "set A; await B; start; raise KILL",
                "restore 8",
            ])
            .ours(Exit(0), "instance 1, refused, instance 2, kept----"),
        row("pthread_cancel of threads inside calls")
            .steps(&[&deferred])
            .ours(Exit(3), "instance 1, sam_data_store: 9"),
        row("asynchronous cancellation of threads inside calls")
            .steps(&[&asynchronous])
            .ours(Exit(3), "instance 1, sam_data_store: 9"),
        row("handlers of pthread_atfork(3) that call the library")
            .steps(&[
                &format!("on USR1 {{ who; set A }}; {handlers}; initialize 0; store s; register"),
                "start; raise SEGV",
                "restore 8; start; settle; kill supervisor USR1; await A; stop",
            ])
            .theirs_goes_wrong() // it carries the calls out in the supervisor, too
            .ours(Exit(0), "instance 1, instance 2, s-------, in the instance"),
        row("a thread that calls the library with a lock of its fork handlers")
            .steps(&[
                &format!("initialize 0; {handlers}; thread {locks}; await A; register"),
                "start; raise SEGV",
                "",
            ])
            .ours(Exit(0), "instance 1, instance 2"),
        row("a fork by another thread during sam_register")
            .steps(&["initialize 0 quit; next_fork { set A; await B }; \
                      thread { await A; fork { store x; register; set C }; set B }; register; await C"])
            .ours(Exit(0), "instance 1, instance 1"),
    ]
}

fn descriptors() -> Vec<Row> {
    let close = "close 3 1023; try start; ";
    vec![
        row("a program started by the instance outlives its crash")
            .steps(&[
                "initialize 0; register",
                "start; fork exec sleep 60; sleep 100; raise KILL",
                "kill child KILL",
            ])
            .theirs(Never, "instance 1") // it waits for the end of a pipe that children hold open
            .ours(Exit(0), "instance 1, instance 2"),
        row("a program started by the instance counts descriptors")
            .steps(&["close 3 1023; initialize 1000 quit; store x; register; fork exec ls /proc/self/fd; \
                      wait"])
            .theirs(Exit(0), "instance 1, 0, 1, 2, 3, 4, 5")
            .ours(Exit(0), "instance 1, 0, 1, 2, 3"),
        row("all descriptors closed, then heartbeats")
            .steps(&["initialize 1500; register", &format!("{close}beat; sleep 6000; say alive; stop")])
            .theirs(Exit(99), "instance 1, sam_start: 2, sam_hc_send: 9")
            .ours(Exit(0), "instance 1, sam_start: 1, alive"),
        row("all descriptors closed, then a hang")
            .steps(&["note; initialize 1500; store kept; register", &format!("{close}hang"), "restore 8"])
            .theirs(Never, "instance 1, sam_start: 2")
            .ours(Exit(0), "instance 1, sam_start: 1, warned, instance 2, kept----"),
        row("all descriptors closed, then a crash")
            .steps(&["initialize 1500; store kept; register", &format!("{close}raise KILL"), "restore 8"])
            .theirs(Exit(0), "instance 1, sam_start: 2")
            .ours(Exit(0), "instance 1, sam_start: 1, instance 2, kept----"),
        row("all descriptors closed, then 64 KiB of data and a crash")
            .steps(&[
                "initialize 0; register",
                "start; fill 1000000; close 3 1023; fill 65536; whole; fill 8; fill 65536; raise KILL",
                "close 3 1023; whole; store small; restore 8",
            ])
            .ours(Exit(0), "instance 1, instance 2, small---"), // theirs has lost its pipe
        // Each process that registers has its own data, initially what was stored before the fork.
        row("workers forked before sam_register store data")
            .steps(&["initialize 0; store before; repeat 2 { fork { await A; restore 8; store draft; \
                      register; restore 8; at 2 exit 0; start; store worker; raise KILL }; store parent; \
                      set A; wait; restore 8; store before }"])
            .both(
                Exit(0),
                "before--, instance 1, draft---, instance 2, worker--, parent--, before--, instance 1, \
                 draft---, instance 2, worker--, parent--",
            ),
        row("the program's files under the library's descriptor numbers")
            .steps(&[
                "initialize 2500; store before; register",
                "close 3 1023; files 40; start; heartbeat; warn_signal 0; store small; any fill 1000000; \
                 file; hang",
                "restore 8",
            ])
            .theirs_goes_wrong() // it writes to them
            .ours(Exit(0), "instance 1, the file is empty, instance 2, small---"),
        row("stdin, stdout and stderr closed before sam_initialize")
            .steps(&[
                "copy 1 100; close 0 2; initialize 0; store kept; register quietly; astray; start",
                "raise KILL",
                "stop; copy 100 1; restore 8",
            ])
            .theirs_goes_wrong() // the program's stray output reaches the supervisor as commands
            .ours(Exit(0), "kept----"),
    ]
}

/// A program closes its listening socket, and finishes its work. While a restart may follow, the supervisor holds the socket.
fn listeners() -> Vec<Row> {
    let listens = "on TERM set A; on INT set A; listen; initialize 0";
    let closes = "close_listener; connect";
    let no_log = [("SAM_LOG", "off")]; // a log writer has the socket, too, until it runs for the first time
    let told = |signal: &str| {
        let instance =
            format!("start; connect; kill supervisor {signal}; await A; {closes}; exit 6");
        row(format!("the listening socket is closed after SIG{signal}"))
            .steps(&[&format!("{listens}; register"), &instance])
            .with(&no_log)
            .theirs_goes_wrong() // the supervisor dies of the signal, or restarts the program
            .ours(
                Exit(6),
                "instance 1, a client is accepted, a client is refused",
            )
    };
    vec![
        told("TERM"),
        told("INT"),
        row("the listening socket is closed after SIGTERM, with a spare and a log writer")
            .steps(&[
                &format!("{listens}; register"),
                "start; children 3; kill supervisor TERM; await A; close_listener; refusal; children 2; exit 6",
            ])
            .with(&[("SAM_STANDBY", "1")])
            .ours(Exit(6), "instance 1"),
        row("the listening socket is closed with policy QUIT")
            .steps(&[&format!("{listens} quit; register; start; close_listener; refusal; stop")])
            .theirs(Never, "instance 1")
            .ours(Exit(0), "instance 1"),
        row("the listening socket is closed and opened again after sam_finalize")
            .steps(&[&format!("{listens}; register; start; finalize; {closes}; listen; connect; exit 0")])
            .theirs(
                Exit(0),
                "instance 1, a client is accepted, cannot listen: Address already in use, a client is refused",
            )
            .ours(Exit(0), "instance 1, a client is refused, a client is accepted"),
// Of the supervisors of the versions before, only the first one is left. Its pid is that which the starter knows.
row("sam_finalize and a new version of the program, five times")
.steps(&[&format!("{listens}; register"), "start; upgrade 5; supervisors; raise SEGV", "start; kill first TERM; await A; exit 6"])
.theirs_goes_wrong() // each supervisor stays, and still listens
.ours(Exit(6), &format!("{}2 supervisors, instance 2", "instance 1, ".repeat(6))),
        row("a child calls sam_finalize, and the instance starts again and crashes")
            .steps(&[
                &format!("on USR1 set A; {listens}; register"),
                "start; fork finalize; wait; kill supervisor USR1; await A; stop; start; raise SEGV",
                "connect",
            ])
            .ours(Exit(0), "instance 1, instance 2, a client is accepted"),
        row("the listening socket is closed before a crash")
            .steps(&[&format!("{listens}; register"), &format!("start; {closes}; raise SEGV"), "connect"])
            .both(Exit(0), "instance 1, a client is accepted, instance 2, a client is accepted"),
    ]
}

/// The end of the supervisor is that of its last instance.
fn ends() -> Vec<Row> {
    vec![
        row("policy QUIT and a crash")
            .steps(&["initialize 0 quit; register; start; raise SEGV"])
            .theirs(Exit(0), "instance 1")
            .ours(By(SIGSEGV), "instance 1"),
        row("a crash before sam_start")
            .steps(&["initialize 10000; register; raise TERM"])
            .theirs(Exit(0), "instance 1")
            .ours(By(SIGTERM), "instance 1"),
        row("policy QUIT and a hang")
            .steps(&["note; initialize 1500 quit; register; start; hang"])
            .theirs(Exit(0), "instance 1, warned")
            .ours(By(SIGKILL), "instance 1, warned"),
        row("exit handlers, and a last instance that ends by a signal")
            .steps(&[
                "atexit who; initialize 0; register",
                "start; exit 1",
                "raise SEGV",
            ])
            .theirs(
                Exit(0),
                "instance 1, in the instance, instance 2, in the supervisor",
            )
            .ours(
                By(SIGSEGV),
                "instance 1, in the instance, instance 2, in the supervisor",
            ),
        row("SIGCHLD ignored")
            .steps(&["ignore CHLD; initialize 0 quit; register; start; exit 7"])
            .ours(Exit(7), "instance 1"), // theirs has uninitialised memory as its exit status
    ]
}

/// The supervisor lacks what it may need for a restart.
fn restarts() -> Vec<Row> {
    let refused = |name: &str, resource: &str, fault: &str, before: &str| {
        let program = format!("user 65534; {before}; initialize 1500; register");
        let instance = format!("start; settle; limit supervisor {resource} 0; set A; {fault}");
        row(name)
            .steps(&[&program, &instance, ""])
            .with(&[("SAM_STANDBY", "0")])
    };
    let lifts = "fork { await A; sleep 2000; say lifted; limit supervisor NPROC max }";
    let after = |ms: u32| format!("fork {{ await A; sleep {ms}; say time is up }}");
    let at_once = "instance 1, instance 2, time is up";
    vec![
        refused(
            "fork refused for 2 s at a restart",
            "NPROC",
            "raise KILL",
            lifts,
        )
        .theirs(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, lifted",
        )
        .ours(Exit(0), "instance 1, lifted, instance 2"),
        refused(
            "no descriptor available at a restart",
            "NOFILE",
            "raise KILL",
            &after(2000),
        )
        .theirs(
            Exit(1),
            "instance 1, the program's code runs in the supervisor, time is up",
        )
        .ours(Exit(0), at_once),
        refused(
            "no descriptor available while an instance hangs",
            "NOFILE",
            "hang",
            &after(5000),
        )
        .theirs_goes_wrong() // it leaves the hung instance behind
        .ours(Exit(0), at_once),
        refused(
            "no memory available at a restart",
            "AS",
            "raise KILL",
            &after(2000),
        )
        .both(Exit(0), at_once),
        row("heap full, then a crash and a hang")
            .steps(&[
                "note; initialize 1500; limit self AS more 65536; fill_heap; register; start",
                "raise KILL",
                "hang",
                "stop",
            ])
            .both(Exit(0), "instance 1, instance 2, warned, instance 3"),
    ]
}

fn signals() -> Vec<Row> {
    // An end after a termination signal is final.
    let sent = |signal: &str, ended: i32, says: &str| {
        let program = format!("on {signal} {{ who; set A }}; initialize 0; register");
        let instance = format!("start; kill supervisor {signal}; await A; exit 6");
        row(format!(
            "SIG{signal} to the supervisor, a handler installed"
        ))
        .steps(&[&program, &instance, "exit 5"])
        .theirs(Exit(5), "instance 1, in the supervisor, instance 2")
        .ours(Exit(ended), says)
    };
    // The job goes on when its handlers have set A.
    let terminal = |name: &str, action: &str, handlers: &str, then: &str| {
        let job = format!("{handlers}; start; kill starter USR1; beat; {then}; exit 3");
        row(name)
            .steps(&["initialize 1500 quit; register", &job])
            .through(&["c-tests/terminal", action])
    };
    let in_handler = |call: &str| {
        let program =
            format!("ignore TERM; on ABRT {{ try {call}; exit 0 }}; initialize 1000; register");
        row(format!("sam_{call} in the handler of the hang signal"))
            .steps(&[&program, "start; hang", "exit 3"])
            .with(&[("SAM_HANG_SIGNAL", "ABRT")])
            .ours(Exit(3), &format!("instance 1, sam_{call}: 1, instance 2")) // theirs has no hang signal
    };
    let reaped = |name: &str, before: &str, crash: &str| {
        let crash = format!("start; {crash}sleep 20; raise SEGV");
        let program = &*format!("{before}repeat 4 thread reap; initialize 0; register; mark");
        let end = "start; idle; kill supervisor KILL";
        let scripts = [&[program], &[&*crash; 10][..], &[end]].concat();
        let instances: String = (1..=11).map(|id| format!("instance {id}, ")).collect();
        row(format!("a thread in the supervisor reaps {name}"))
            .steps(&scripts)
            .ours(By(SIGKILL), &format!("{instances}the supervisor is idle"))
    };
    vec![
        row("SIGTERM to the supervisor")
            .steps(&["initialize 0; register; start; kill supervisor TERM; orphan; say alive"])
            .theirs(By(SIGTERM), "instance 1, alive")
            .ours(By(SIGTERM), "instance 1"),
        sent("TERM", 6, "instance 1, in the instance"),
        sent("INT", 6, "instance 1, in the instance"),
        sent("QUIT", 6, "instance 1, in the instance"),
        row("SIGQUIT that makes the program print its state, then a crash")
            .steps(&[
                "on QUIT { say state; set A }; initialize 0; register",
                "start; kill supervisor QUIT; await A; kill supervisor QUIT; await A; raise SEGV",
                "start; exit 5",
                "start; kill supervisor QUIT; await A; exit 6",
            ])
            .ours(Exit(6), "instance 1, state, state, instance 2, instance 3, state"), // theirs dies of SIGQUIT
        sent("HUP", 5, "instance 1, in the instance, instance 2"),
        sent("USR1", 5, "instance 1, in the instance, instance 2"),
        terminal("Ctrl-Z in a terminal, then fg", "suspend", "note; on CONT set A", "await A; sleep 7500")
            .ours(Exit(0), "instance 1, supervisor stopped, instance stopped, the job ended with 3"),
        terminal(
            "Ctrl-C in a terminal",
            "interrupt",
            "on INT { say SIGINT; set A }",
            "within 4000 await A; sleep 4000",
        )
        .theirs_goes_wrong() // the supervisor dies of it
        .ours(Exit(0), "instance 1, SIGINT, the job ended with 3"),
        // The kernel signals the session leader alone, which is the supervisor.
        terminal(
            "a session leader's terminal hangs up",
            "hangup",
            "on HUP set A; on CONT set B",
            "await A; await B",
        )
        .ours(Exit(0), "instance 1, the job ended with 3"),
        // The supervisor stops itself only right after a stop signal.
        row("a stop signal that the program ignores, SIGSTOP much later")
            .steps(&[
                "ignore TSTP; initialize 1500; register",
                "start; kill supervisor TSTP; beat; sleep 1500; raise STOP; hang",
                "exit 3",
            ])
            .ours(Exit(3), "instance 1, instance 2"),
        row("alarm, setitimer and timer_create before sam_register")
            .steps(&["on ALRM set Z; on VTALRM set Z; on PROF set Z; on USR2 set Z; itimers; \
                      timer USR2 10000 10000; initialize 0 quit; register; reset ALRM; reset VTALRM; \
                      reset PROF; reset USR2; compute 500; on ALRM { say SIGALRM; set A }; \
                      kill supervisor ALRM; await A"])
            .ours(Exit(0), "instance 1, SIGALRM"),
        row("signals sent to the warm spare, then a crash")
            .steps(&[
                "initialize 0; register",
                "start; children 2; sleep 1000; kill spare USR1; kill spare HUP; kill spare TERM; \
                 kill spare 35; raise KILL",
                "start; sleep 100; stop; exit 3",
            ])
            .with(&[("SAM_STANDBY", "1"), ("SAM_LOG", "off")])
            .ours(Exit(3), "instance 1, instance 2"), // theirs has no spare
        in_handler("stop"),
        in_handler("finalize"),
        reaped("the instance", "", ""),
        // SIGCHLD alone does not wake the supervisor each time: the thread takes it, too.
        reaped("the instance, no pidfd", "without_pidfd; ", ""),
        reaped("the warm spare", "", "").with(&[("SAM_STANDBY", "1")]),
        reaped("the instance, no descriptor available", "", "limit supervisor NOFILE 3; "),
        row("a hung instance that its supervisor may not signal")
            .steps(&[
                "user 65534 0; ignore TERM; initialize 1000; register",
                "user 0; start; sleep 4000; say alive; user 65534; hang",
                "exit 3",
            ])
            .ours(Exit(3), "instance 1, alive, instance 2"),
    ]
}

/// The supervisor is killed. The instance receives one SIGTERM, and its calls return CS_ERR_LIBRARY.
fn orphans() -> Vec<Row> {
    let killed = |name: &str, before: &str| {
        let program = format!(
            "note; on PIPE say SIGPIPE; initialize 2500; register; fork {{ await A; kill supervisor KILL }}; \
             {before}; heartbeat; set A; orphan; sleep 3000; try heartbeat; try store x; \
             try warn_signal USR1; try stop"
        );
        let says = "instance 1, warned, sam_hc_send: 2, sam_data_store: 2, sam_warn_signal_set: 2, sam_stop: 2";
        row(format!("the supervisor is killed{name}"))
            .steps(&[&program])
            .ours(By(SIGKILL), says)
    };
    vec![
        // Theirs goes on without a supervisor, and each call raises a SIGPIPE.
        killed("", "start").theirs_goes_wrong(),
        // The kernel forgets the request for a signal with the privileges.
        killed(" after setuid", "user 65534; start"),
        killed(" in callback mode", "callback; start; sleep 2500"),
        killed(" in callback mode after setuid", "callback; start; sleep 1000; user 65534; sleep 2500"),
        killed(" in callback mode right after setuid", "callback; start; sleep 1000; user 65534"),
        row("the supervisor is killed before sam_start")
            .steps(&[
                "ignore TERM; initialize 2500; register; kill supervisor KILL; orphan; try mark_failed; \
                 try callback; try start",
            ])
            .ours(By(SIGKILL), "instance 1, sam_mark_failed: 2, sam_hc_callback_register: 2, sam_start: 2"),
    ]
}

/// An instance that exits with 0 after a fork goes on in the forked process, which calls the library.
fn daemons() -> Vec<Row> {
    let alive = "instance 1, alive, instance 2";
    // The fork is before sam_start, which is late, or after it. Unless the row says otherwise, a restart follows.
    let goes_on = |name: &str, start: String, end: &str| {
        let instance = format!("{start}; beat; sleep 3750; say alive; {end}");
        let program = "on TERM { say warned; set W }; initialize 2500; register";
        row(name)
            .steps(&[program, &instance, ""])
            .ours(Exit(0), alive)
    };
    let before = |name: &str, fork: &str, end: &str| {
        goes_on(name, format!("{fork}; sleep 5000; start"), end)
    };
    let after = |name: &str, fork: &str, end: &str| goes_on(name, format!("start; {fork}"), end);
    let crash = "raise KILL";
    let terminated = "kill supervisor TERM; within 2000 await W; sleep 2000; exit 6";
    let orphaned = |name: &str, fork: &str| {
        let killed =
            "silence; kill supervisor KILL; within 3000 await W; sleep 3000; try heartbeat";
        before(
            &format!("{name}, then the supervisor is killed"),
            fork,
            killed,
        )
        .ours(By(SIGKILL), "instance 1, alive, warned, sam_hc_send: 2")
    };
    let helped = "initialize 1500; register";
    // The process that goes on has called nothing yet when the signal arrives.
    let early_signal = |signal: &str, then: &str| {
        let program = format!("on {signal} {{ say SIG{signal}; set A }}; initialize 0; register");
        let instance = format!("go_on; orphan; kill supervisor {signal}; {then}; exit 6");
        row(format!("SIG{signal} after the exit of daemon(3)'s caller"))
            .steps(&[&program, &instance, ""])
    };
    vec![
        // Theirs does the same as ours, unless the machine is busy.
        before(
            "daemon(3) between sam_register and sam_start, then a crash",
            "daemon",
            crash,
        ),
        after("daemon(3) after sam_start, then a crash", "daemon", crash),
        row("daemon(3), and the daemon's first thread ends, then a crash")
            .steps(&[
                "initialize 2500; register",
                "start; daemon; thread { beat; sleep 3750; say alive; raise KILL }; end_thread",
                "",
            ])
            .ours(Exit(0), alive),
        after("daemon(3) with a warm spare, then a crash", "daemon", crash)
            .with(&[("SAM_STANDBY", "1")]),
        after(
            "daemon(3) with SAM_KILL_GROUP, then a crash",
            "daemon",
            crash,
        )
        .with(&[("SAM_KILL_GROUP", "1")]),
        row("daemon(3) with no interval and no further call, then an exit")
            .steps(&[
                "initialize 0; register",
                "start; daemon; sleep 500; say alive; exit 0",
                "",
            ])
            .both(Exit(0), alive),
        after("daemon(3), then a hang", "daemon", "hang")
            .theirs_goes_wrong() // it starts a second instance beside the hung one
            .ours(Exit(0), "instance 1, alive, warned, instance 2"),
        before("daemon(3), then sam_stop and exit 0", "daemon", "stop")
            .both(Exit(0), "instance 1, alive"),
        before(
            "daemon(3) between a callback's registration and sam_start",
            "callback; daemon",
            crash,
        )
        .theirs_goes_wrong(), // it starts a second instance beside the daemon
        after("fork and _exit(0) by hand, then a crash", "go_on", crash),
        before(
            "two forks by hand, then a crash",
            "go_on; setsid; go_on",
            crash,
        ),
        before(
            "daemon(3), then SIGTERM to the supervisor",
            "daemon",
            terminated,
        )
        .theirs_goes_wrong() // the supervisor ends alone, or restarts
        .ours(Exit(6), "instance 1, alive, warned"),
        orphaned("daemon(3)", "daemon").theirs_goes_wrong(),
        orphaned("a fork whose parent exits late", "go_on 30").theirs_goes_wrong(),
        orphaned("daemon(3) in callback mode", "callback; daemon").theirs_goes_wrong(),
        orphaned(
            "a fork that starts callback mode before its parent exits",
            "callback; go_on 7500",
        ),
        row("a helper that never calls the library outlives an exit with 0")
            .steps(&[helped, "start; fork sleep; exit 0", "kill child KILL"])
            .ours(Exit(0), "instance 1, instance 2"),
        row("a helper of a process from before sam_register, then an exit with 0")
            .steps(&[
                "initialize 0; fork { await A; fork { orphan; set B; await C } }; register",
                "start; set A; await B; exit 0",
                "set C",
            ])
            .ours(Exit(0), "instance 1, instance 2"),
        row("a helper outlives a crash and calls the library")
            .steps(&[
                helped,
                "start; fork { await A; try heartbeat; try stop; set B }; raise KILL",
                "set A; await B",
            ])
            .theirs_goes_wrong()
            .ours(
                Exit(0),
                "instance 1, instance 2, sam_hc_send: 2, sam_stop: 2",
            ),
        row("heartbeats of a helper while the instance is silent")
            .steps(&[
                helped,
                "start; fork { beat; sleep }; sleep 6000; say alive; kill child KILL; stop",
                "",
            ])
            .both(Exit(0), "instance 1, alive"),
        early_signal("TERM", "within 2000 await A; sleep 300; say starts; start")
            .theirs_goes_wrong() // the supervisor ends alone
            .ours(Exit(6), "instance 1, SIGTERM, starts"),
        early_signal("USR1", "sleep 300; say starts; start; await A")
            .theirs_goes_wrong()
            .ours(Exit(0), "instance 1, starts, SIGUSR1, instance 2"),
        row("a child of an adopted process outlives it")
            .steps(&[
                "initialize 0; register",
                "start; go_on; orphan; heartbeat; fork sleep; sleep 2000; raise KILL",
                "kill child KILL",
            ])
            .with(&[("SAM_KILL_GROUP", "1")])
            .ours(Exit(0), "instance 1, instance 2, no process to signal"),
        row("instances in an existing PID namespace")
            .steps(&[
                "unshare pid; fork await Z; initialize 1500; register; start; beat; sleep 6000",
                "exit 3",
                "silence; stop; set Z; sleep", // the end of its first process ends the namespace
            ])
            .theirs(Exit(0), "instance 1, instance 2")
            .ours(By(SIGKILL), "instance 1, instance 2"),
        // No further instance can be forked.
        row("instances in a new PID namespace")
            .steps(&[
                "unshare pid; initialize 1500; register; start; beat; sleep 6000",
                "exit 3",
            ])
            .theirs(
                Exit(1),
                "instance 1, the program's code runs in the supervisor",
            )
            .ours(Exit(3), "instance 1"),
    ]
}

fn data() -> Vec<Row> {
    let large = "repeat 3 fill 67108864; whole";
    vec![
        row("large data replaced by no or little data")
            .steps(&[
                "initialize 0; register; start",
                &format!(
                    "{large}; used; store; used; {large}; store little; used; {large}; fill 300000; store x; \
                     store little; used; restore 8; {large}; raise KILL"
                ),
                "store; used; stop",
            ])
            .ours(
                Exit(0),
                "instance 1, much memory, little memory, little memory, little memory, little--, instance 2, \
                 little memory",
            ),
        row("a store larger than the memory that the supervisor may use")
            .steps(&[
                "initialize 0 quit; register; store x; limit supervisor AS 16777216; try fill 67108864; \
                 store more; restore 8",
            ])
            .theirs_goes_wrong() // it answers after half a minute, in which its supervisor does nothing else
            .ours(Exit(0), "instance 1, sam_data_store: 1, more----"),
        row("a store larger than the memory that the instance may use")
            .steps(&[
                "initialize 0; register",
                "start; store first; limit self AS 65536; try store_size 8388608; restore 8; raise KILL",
                "restore 8",
            ])
            .ours(Exit(0), "instance 1, sam_data_store: 8, first---, instance 2, first---"),
        row("data that is read without memory, or after all descriptors were closed")
            .steps(&[
                "initialize 0; register",
                "start; fill 100000; exit 1",
                "limit self AS 1; try getsize; try restore 8; start; exit 1",
                "close 3 1023; try getsize; try restore 8",
            ])
            .ours(
                Exit(0),
                "instance 1, instance 2, sam_data_getsize: 8, sam_data_restore: 8, instance 3, \
                 sam_data_getsize: 2, sam_data_restore: 2",
            ),
        row("an instance killed in the middle of a store, 25 times")
            .steps(&["initialize 0; fill 2097152; register quietly; whole; at 25 exit 0; start; \
                      timer KILL 5000 0; repeat 100000 fill 2097152"])
            .ours(Exit(0), ""), // theirs may die of SIGPIPE if an instance dies between the end of a store and the answer
    ]
}

/// A program with a real-time priority does not sleep, on the only processor that it and its supervisor may use.
fn real_time() -> Vec<Row> {
    vec![
        row("a program with a real-time priority spins")
            .steps(&[
                "atexit priority_of self; one_processor; priority 10; initialize 500; register",
                "start; compute 30000; say late",
                "start; priority_of supervisor; priority_of self; fork priority_of self; wait; stop; quick_exit",
            ])
            .ours(Exit(0), "instance 1, instance 2, SCHED_FIFO 11, SCHED_RR 10, SCHED_RR 10, SCHED_RR 10"),
        row("a thread that got a real-time priority in the instance spins")
            .steps(&[
                "one_processor; initialize 500; register",
                "thread { priority 20; set A; await B; compute 30000; say late }; await A; start; set B; hang",
                "start; priority_of supervisor; priority_of self; stop",
            ])
            .ours(Exit(0), "instance 1, instance 2, SCHED_FIFO 21, SCHED_OTHER 0"),
        row("a program with the highest priority is told that its supervisor has no higher one")
            .steps(&["one_processor; priority 99; initialize 0; register quietly; repeat 2 { start; stop }"])
            .through(&["sh", "-c", r#"exec 3>&1; "$@" 2>&1 >&3 | grep -c 'real-time priority 99'"#, "sh"])
            .theirs(Exit(1), "0")
            .ours(Exit(0), "1"),
    ]
}

/// Silence counts only while the supervisor could have seen a heartbeat.
fn time() -> Vec<Row> {
    // Another process does something to the healthy instance or to its supervisor.
    let disturbed = |name: &str, disturbance: &str| {
        let instance =
            format!("start; fork {{ {disturbance}; set A }}; beat; await A; say alive; stop");
        row(name)
            .steps(&["note; initialize 2400; register", &instance])
            .ours(Exit(0), "instance 1, alive")
    };
    let alive = "instance 1, alive";
    let stop_both = "repeat 2 { kill instance STOP; sleep 200; kill supervisor STOP; sleep 7200; \
                     kill supervisor CONT; sleep 600; kill instance CONT; sleep 2400 }";
    let stop_supervisor =
        "repeat 2 { kill supervisor STOP; sleep 7200; kill supervisor CONT; sleep 2400 }";
    let stop_instance =
        "repeat 12 { kill instance STOP; sleep 300; kill instance CONT; sleep 300 }";
    let attach = "repeat 10 { attach instance 200; sleep 200 }; attach supervisor 7200";
    let hangs = |name: &str, fault: &str| {
        let instance = format!("start; beat; sleep 1500; silence; mark; heartbeat; {fault}; hang");
        let says = "instance 1, warned, instance 2, in time";
        row(name)
            .steps(&["note; initialize 1500; register", &instance, "elapsed 2990"])
            .ours(Exit(0), says)
    };
    vec![
        disturbed(
            "SIGSTOP, then SIGCONT, of supervisor and instance",
            stop_both,
        ),
        disturbed("SIGSTOP, then SIGCONT, of the supervisor", stop_supervisor)
            .theirs(Exit(0), alive),
        disturbed("SIGSTOP, then SIGCONT, of the instance", stop_instance).theirs(Exit(0), alive),
        row("SIGSTOP of the instance without SIGCONT")
            .steps(&["note; initialize 2400; register", "start; raise STOP", ""])
            .both(Exit(0), "instance 1, instance 2"),
        disturbed(
            "a supervisor without a processor for 2.5 s, three times",
            "repeat 3 { hold supervisor 4000; sleep 1200 }",
        ),
        hangs(
            "a supervisor without a processor for 2.5 s, while the instance hangs",
            "fork hold supervisor 2500",
        ),
        disturbed("a debugger attaches to both processes and detaches", attach),
        disturbed(
            "the wall clock steps while the instance is healthy",
            "clock 5; sleep 500; clock -5",
        ),
        hangs(
            "the wall clock steps while the instance hangs",
            "sleep 700; clock -3",
        ),
        row("a second silence after a late heartbeat")
            .steps(&[
                "on TERM { say warned; set A }; initialize 1500; register",
                "start; await A; heartbeat; hang",
                "",
            ])
            .theirs(Exit(0), "instance 1, warned, instance 2")
            .ours(Exit(0), "instance 1, warned, warned, instance 2"),
    ]
}

fn callbacks() -> Vec<Row> {
    vec![
        row("a callback that says unhealthy")
            .steps(&["note; initialize 4000 quit; register; callback { unhealthy; set A }; start; await A; \
                      sleep 2000; say half an interval later; sleep 1500; stop; exit 0"])
            .theirs(Exit(0), "instance 1, half an interval later")
            .ours(Exit(0), "instance 1, warned, half an interval later"),
        row("a callback that needs more than 32 KiB of stack")
            .steps(&[
                "initialize 2000; register",
                "callback { stack; set A }; start; await A; say called; stop",
                "exit 1",
            ])
            .ours(Exit(0), "instance 1, called"),
        row("a callback with an interval of 2 ms")
            .steps(&["ignore TERM; initialize 2; register quietly; callback { set A }; start; await A; \
                      sleep 50; called 1 100; stop"])
            .allow_lateness(Duration::from_millis(50))
            .ours(Exit(0), ""), // theirs calls it in a busy loop
        // Between two callbacks, no signal handler runs in their thread.
        row("a callback that starts a command")
            .steps(&["block USR1 HUP; on USR2 say handled; initialize 5000 quit; register; \
                      callback { fork exec grep SigBlk /proc/self/status; wait; set A }; block USR2; start; \
                      await A; kill self USR2; sleep 1000; say waits; await A; stop"])
            .ours(
                Exit(0),
                "instance 1, SigBlk:\t0000000000000201, waits, handled, SigBlk:\t0000000000000201",
            ),
    ]
}

fn log() -> Vec<Row> {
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
        row("an instance that crashes at once, every time")
            .steps(&["initialize 0; register; start; sleep 30; exit 1"])
            .with(&[("SAM_RESTART_LIMIT", "3/3600")])
            .theirs_goes_wrong() // it restarts the instance without end
            .ours(Exit(1), "instance 1, instance 2, instance 3, instance 4"),
    ]
}
