//! The signal state that instances inherit, signals to a hung instance, and SIGCHLD.
//!
//! The event `S` means that the instance has handled a signal.

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::CS_OK;
use crate::common::host::NOBODY;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        inheritance(),
        signals_to_a_hung_instance(),
        competing_reapers(),
    ]
    .concat()
}

/// An instance starts with the signal state that the program had at `sam_register`.
fn inheritance() -> Vec<Row> {
    let state = "HUP blocked INT handled USR1 blocked USR2 ignored PIPE ignored CHLD ignored";
    vec![
        // `signals` prints the state before sam_register, and in each instance before and after
        // sam_start. The changes that instance 1 makes must not reach instance 2.
        row("instances inherit the signal mask and the dispositions")
            .script(
                "on INT say x; ignore PIPE; ignore USR2; ignore CHLD; block HUP USR1; \
                 initialize 10000; signals; register; signals; start; signals",
            )
            .instance(1, "on USR2 say x; block USR2; exit 1")
            .instance(2, "stop")
            .both(
                Exit(0),
                format!("{state}, instance 1, {state}, {state}, instance 2, {state}, {state}"),
            ),
        // The timers keep firing in the supervisor. If it forwarded their signals, the instance
        // would die, because it restores the default actions. Nobody waits for the event T.
        row("the signals of timers from before sam_register are not forwarded")
            .script(
                "on ALRM set T; on VTALRM set T; on PROF set T; on USR2 set T; \
                 itimers; timer USR2 10000 10000; \
                 initialize 0 quit; register; \
                 reset ALRM; reset VTALRM; reset PROF; reset USR2; compute 500; \
                 on ALRM { say SIGALRM; set S }; send ALRM; await S",
            )
            .libsam_rs(Exit(0), "instance 1, SIGALRM"),
        // Signal 35 is a real-time signal. Corosync's libsam has no spare.
        row("signals sent to the spare do not reach the next instance")
            .script("initialize 0; register")
            .instance(
                1,
                "start; children 2; sleep 1000; \
                 kill spare USR1; kill spare HUP; kill spare TERM; kill spare 35; raise KILL",
            )
            .instance(2, "start; sleep 100; stop; exit 3")
            .env("SAM_STANDBY", "1")
            .env("SAM_LOG", "off")
            .libsam_rs(Exit(3), "instance 1, instance 2"),
    ]
}

/// Returns the rows about the signals with which the supervisor terminates a hung instance.
fn signals_to_a_hung_instance() -> Vec<Row> {
    vec![
        call_in_hang_signal_handler("stop"),
        call_in_hang_signal_handler("finalize"),
        // The supervisor runs as nobody. It keeps trying while the instance is root, and succeeds
        // once the instance has dropped its privileges again.
        row("a hung instance that its supervisor may not signal")
            .script(format!(
                "user {NOBODY} 0; ignore TERM; initialize 1000; register"
            ))
            .instance(
                1,
                format!("user 0; start; sleep 4000; say alive; user {NOBODY}; hang"),
            )
            .instance(2, "exit 3")
            .libsam_rs(Exit(3), "instance 1, alive, instance 2"),
    ]
}

/// Once the hang signal has been sent, `call` succeeds but no longer prevents the restart.
/// Corosync's libsam has no hang signal.
fn call_in_hang_signal_handler(call: &str) -> Row {
    row(format!("sam_{call} in the handler of the hang signal"))
        .script(format!(
            "ignore TERM; on ABRT {{ try {call}; exit 0 }}; initialize 1000; register"
        ))
        .instance(1, "start; hang")
        .instance(2, "exit 3")
        .env("SAM_HANG_SIGNAL", "ABRT")
        .libsam_rs(
            Exit(3),
            format!("instance 1, sam_{call}: {CS_OK}, instance 2"),
        )
}

/// Threads of the program stay in the supervisor, and reap its children before it can.
fn competing_reapers() -> Vec<Row> {
    let reapers = "repeat 4 thread reap";
    let crash = "sleep 20; raise SEGV";
    vec![
        restarts_despite_reapers("the instance", reapers, crash),
        // Without a pidfd, SIGCHLD does not always wake the supervisor: a thread may take it.
        restarts_despite_reapers(
            "the instance, without pidfd",
            &format!("without_pidfd; {reapers}"),
            crash,
        ),
        restarts_despite_reapers("the spare", reapers, crash).env("SAM_STANDBY", "1"),
        restarts_despite_reapers(
            "the instance, with no descriptor available",
            reapers,
            &format!("limit supervisor NOFILE 3; {crash}"),
        ),
    ]
}

/// The program runs `setup`, and ten instances run `crash`. The supervisor must restart each of
/// them, and must not spin while doing so.
fn restarts_despite_reapers(victim: &str, setup: &str, crash: &str) -> Row {
    const LAST_INSTANCE: usize = 11;

    let mut row = row(format!("a thread in the supervisor reaps {victim}"))
        .script(format!("{setup}; initialize 0; register"))
        .instance(1, format!("mark; start; {crash}"));
    for id in 2..LAST_INSTANCE {
        row = row.instance(id, format!("start; {crash}"));
    }
    // The last instance prints whether the supervisor was idle, and then kills the supervisor.
    row = row.instance(LAST_INSTANCE, "start; idle; kill supervisor KILL");

    let instances: String = (1..=LAST_INSTANCE)
        .map(|id| format!("instance {id}, "))
        .collect();
    row.libsam_rs(
        KilledBy(SIGKILL),
        format!("{instances}the supervisor is idle"),
    )
}
