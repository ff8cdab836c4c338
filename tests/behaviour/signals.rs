//! Signal forwarding, job control, and the signal state that instances inherit.
//!
//! The event `S` means that the instance has handled a signal.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::CS_OK;
use crate::common::machine::NOBODY;
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        inheritance(),
        termination_signals(),
        other_signals(),
        job_control(),
        signals_to_a_hung_instance(),
        competing_reapers(),
    ]
    .concat()
}

/// An instance starts with the signal state that the program had at `sam_register`.
fn inheritance() -> Vec<Row> {
    let state = "HUP blocked INT handled USR1 blocked USR2 ignored PIPE ignored CHLD ignored";
    vec![
        // The changes that instance 1 makes must not reach instance 2.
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

/// The supervisor forwards a termination signal, and the exit that follows is final.
fn termination_signals() -> Vec<Row> {
    vec![
        row("SIGTERM to the supervisor")
            .script("initialize 0; register; start; kill supervisor TERM; orphan; say alive")
            .corosync(KilledBy(SIGTERM), "instance 1, alive")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
        handled_signal("TERM").libsam_rs(Exit(6), "instance 1, in the instance"),
        handled_signal("INT").libsam_rs(Exit(6), "instance 1, in the instance"),
        handled_signal("QUIT").libsam_rs(Exit(6), "instance 1, in the instance"),
        // SIGQUIT counts only for the instance that received it, and only if that instance exits.
        // Corosync's supervisor dies of the signal.
        row("SIGQUIT that makes the program print its state, then a crash")
            .script("on QUIT { say state; set S }; initialize 0; register")
            .instance(
                1,
                "start; kill supervisor QUIT; await S; kill supervisor QUIT; await S; raise SEGV",
            )
            .instance(2, "start; exit 5")
            .instance(3, "start; kill supervisor QUIT; await S; exit 6")
            .libsam_rs(
                Exit(6),
                "instance 1, state, state, instance 2, instance 3, state",
            ),
    ]
}

/// The supervisor forwards other signals too, but the next exit leads to a restart as usual.
fn other_signals() -> Vec<Row> {
    vec![
        handled_signal("HUP").libsam_rs(Exit(5), "instance 1, in the instance, instance 2"),
        handled_signal("USR1").libsam_rs(Exit(5), "instance 1, in the instance, instance 2"),
    ]
}

/// The supervisor receives `signal`, whose handler prints the process in which it runs. Instance 1
/// then exits with 6, and instance 2 with 5. Corosync's supervisor runs the handler itself.
fn handled_signal(signal: &str) -> Row {
    row(format!("SIG{signal} to the supervisor, with a handler"))
        .script(format!(
            "on {signal} {{ who; set S }}; initialize 0; register"
        ))
        .instance(1, format!("start; send {signal}; await S; exit 6"))
        .instance(2, "exit 5")
        .corosync(Exit(5), "instance 1, in the supervisor, instance 2")
}

/// `c-tests/terminal` starts the program in a terminal, and performs the action in its argument
/// when the program sends it SIGUSR1.
fn job_control() -> Vec<Row> {
    let request_action = "start; kill starter USR1; beat";
    vec![
        row("Ctrl-Z in a terminal, then fg")
            .wrapped_by(&["c-tests/terminal", "suspend"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!(
                    "on TERM say warned; on CONT set S; {request_action}; \
                     await S; sleep 7500; exit 3"
                ),
            )
            .libsam_rs(
                Exit(0),
                "instance 1, supervisor stopped, instance stopped, the job ended with 3",
            ),
        // The instance must receive SIGINT only once. Corosync's supervisor dies of it.
        row("Ctrl-C in a terminal")
            .wrapped_by(&["c-tests/terminal", "interrupt"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!(
                    "on INT {{ say SIGINT; set S }}; {request_action}; \
                     within 4000 await S; sleep 4000; exit 3"
                ),
            )
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, SIGINT, the job ended with 3"),
        // The kernel sends SIGHUP and SIGCONT only to the session leader, which is the supervisor.
        row("a session leader's terminal hangs up")
            .wrapped_by(&["c-tests/terminal", "hangup"])
            .script("initialize 1500 quit; register")
            .instance(
                1,
                format!("on HUP set H; on CONT set C; {request_action}; await H; await C; exit 3"),
            )
            .libsam_rs(Exit(0), "instance 1, the job ended with 3"),
        // The supervisor stops along with the instance only right after a stop signal.
        row("a stop signal that the program ignores, and SIGSTOP much later")
            .script("ignore TSTP; initialize 1500; register")
            .instance(
                1,
                "start; kill supervisor TSTP; beat; sleep 1500; raise STOP; hang",
            )
            .instance(2, "exit 3")
            .libsam_rs(Exit(3), "instance 1, instance 2"),
    ]
}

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
        .script(format!("{setup}; initialize 0; register; mark"));
    for id in 1..LAST_INSTANCE {
        row = row.instance(id, format!("start; {crash}"));
    }
    row = row.instance(LAST_INSTANCE, "start; idle; kill supervisor KILL");

    let instances: String = (1..=LAST_INSTANCE)
        .map(|id| format!("instance {id}, "))
        .collect();
    row.libsam_rs(
        KilledBy(SIGKILL),
        format!("{instances}the supervisor is idle"),
    )
}
