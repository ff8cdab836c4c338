//! Instances that fork. If an instance exits with 0 and its child goes on to call the library, the
//! instance has daemonized, and the supervisor adopts the child in its place.
//!
//! `daemon` calls daemon(3), and `go_on` does the same by hand with fork(2) and _exit(2).

use nix::sys::signal::Signal::SIGKILL;

use crate::common::Status::{Exit, KilledBy};
use crate::common::constants::CS_ERR_LIBRARY;
use crate::common::host::Ability;
use crate::common::rows::{Row, row};

/// Calls `sam_start` after two intervals without any call of the library.
const START_LATE: &str = "sleep 5000; start";
/// Sends heartbeats for one and a half intervals, to show that the process is left running.
const STAY_ALIVE: &str = "beat; sleep 3750; say alive";
/// The output if the daemon is left running, and is restarted only after it has terminated.
pub(super) const ALIVE_THEN_RESTARTED: &str = "instance 1, alive, instance 2";

pub fn rows() -> Vec<Row> {
    [
        daemons_that_crash(),
        unusual_daemons(),
        daemons_that_exit_or_hang(),
        silent_processes(),
        signals_to_the_supervisor(),
        supervisor_is_killed(),
        workers_after_a_final_exit(),
        helpers(),
        detached_helpers(),
        programs_that_drop_root(),
        daemons_whose_parent_waits(),
        pid_namespaces(),
    ]
    .concat()
}

/// Returns a row in which instance 1 runs `daemonize`, stays alive for a while, and then runs
/// `finally`. The event `W` means that it has received SIGTERM.
fn daemon_row(name: &str, daemonize: &str, finally: &str) -> Row {
    row(name)
        .script("on TERM { say warned; set W }; initialize 2500; register")
        .instance(1, format!("{daemonize}; {STAY_ALIVE}; {finally}"))
        .instance(2, "exit 0")
}

/// Instance 1 runs `daemonize`. The daemon is left running, and is restarted after it crashes.
fn restarted_after_crash(name: &str, daemonize: &str) -> Row {
    daemon_row(&format!("{name}, then a crash"), daemonize, "raise KILL")
        .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED)
}

/// Returns one row for each usual way to daemonize. `go_on` forks, and exits in the parent.
fn daemons_that_crash() -> Vec<Row> {
    vec![
        // Corosync's libsam gives the same result, unless the host is busy.
        restarted_after_crash(
            "daemon(3) between sam_register and sam_start",
            &format!("daemon; {START_LATE}"),
        ),
        restarted_after_crash("daemon(3) after sam_start", "start; daemon"),
        restarted_after_crash("daemon(3) with a spare", "start; daemon").env("SAM_STANDBY", "1"),
        restarted_after_crash("daemon(3) with SAM_KILL_GROUP", "start; daemon")
            .env("SAM_KILL_GROUP", "1"),
        // Corosync's libsam starts a second instance alongside the daemon.
        restarted_after_crash(
            "daemon(3) between sam_hc_callback_register and sam_start",
            &format!("callback; daemon; {START_LATE}"),
        )
        .corosync_misbehaves(),
        restarted_after_crash("fork and _exit(0) by hand", "start; go_on"),
        restarted_after_crash(
            "a double fork by hand",
            &format!("go_on; setsid; go_on; {START_LATE}"),
        ),
    ]
}

fn unusual_daemons() -> Vec<Row> {
    vec![
        row("daemon(3), and the daemon's main thread exits, then a crash")
            .script("initialize 2500; register")
            .instance(
                1,
                format!("start; daemon; thread {{ {STAY_ALIVE}; raise KILL }}; end_thread"),
            )
            .instance(2, "exit 0")
            .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED),
        row("daemon(3) between sam_stop and sam_start, then a crash")
            .script("initialize 0; register")
            .instance(1, "start; stop; daemon; sleep 500; start; raise KILL")
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, instance 2"),
        // Instance 2 tries to kill the daemon's child. It prints `no process to signal`, because
        // the supervisor has already done so.
        row("SAM_KILL_GROUP kills the child of a daemon that has crashed")
            .script("initialize 0; register")
            .instance(
                1,
                "start; go_on; orphan; heartbeat; \
                 fork sleep; sleep 2000; raise KILL",
            )
            .instance(2, "kill child KILL")
            .env("SAM_KILL_GROUP", "1")
            .libsam_rs(Exit(0), "instance 1, instance 2, no process to signal"),
    ]
}

fn daemons_that_exit_or_hang() -> Vec<Row> {
    vec![
        row("daemon(3) with no interval and no further call, then an exit")
            .script("initialize 0; register")
            .instance(1, "start; daemon; sleep 500; say alive; exit 0")
            .instance(2, "exit 0")
            .both(Exit(0), ALIVE_THEN_RESTARTED),
        // Corosync's libsam starts a second instance alongside the hung one.
        daemon_row("daemon(3), then a hang", "start; daemon", "hang")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, alive, warned, instance 2"),
        daemon_row(
            "daemon(3), then sam_stop and exit 0",
            &format!("daemon; {START_LATE}"),
            "stop",
        )
        .both(Exit(0), "instance 1, alive"),
    ]
}

/// Heartbeats are due, but the process that is left sends none. It may be a daemon whose callback
/// thread has not survived the fork, or a background job, and nothing tells the two apart.
fn silent_processes() -> Vec<Row> {
    // R: the program was restarted. D: the job is done.
    let job_survives_restart = |name: &str, detach: &str| {
        row(format!("{name} is forked just before an exit with 0"))
            .script("on TERM { say warned; finalize; exit 0 }; initialize 1500; register")
            .instance(
                1,
                format!("start; fork {{ {detach}; await R; say done; set D }}; exit 0"),
            )
            .instance(2, "set R; await D")
            .libsam_rs(Exit(0), "instance 1, instance 2, done")
    };
    // E: the supervisor has exited.
    let job_survives_exit = |name: &str, policy: &str, before_exit: &str| {
        row(format!("a job is forked just before the last exit {name}"))
            .script(format!(
                "subreaper; \
                 fork {{ \
                     on TERM set T; initialize 1500 {policy}; register; start; {before_exit}; \
                     fork {{ setsid; await E; say done }} \
                 }}; \
                 wait; set E; wait"
            ))
            .libsam_rs(Exit(0), "instance 1, done")
    };

    vec![
        job_survives_restart("a job in a session of its own", "setsid"),
        job_survives_restart("a job after a double fork", "setsid; go_on"),
        job_survives_restart("a detached job", "setsid; close 3 63"),
        job_survives_exit("under QUIT", "quit", "heartbeat"),
        job_survives_exit("after SIGTERM", "2", "send TERM; await T"),
        // Instance 2 finds that the daemon is gone.
        row("SAM_KILL_GROUP kills a daemon that has lost its callback thread")
            .script("initialize 1500; register")
            .instance(1, "callback; start; fork { setsid; sleep }; exit 0")
            .instance(2, "kill child KILL")
            .env("SAM_KILL_GROUP", "1")
            .libsam_rs(Exit(0), "instance 1, instance 2, no process to signal"),
    ]
}

/// The supervisor forwards signals to the daemon. Corosync's supervisor instead terminates alone,
/// or restarts the program.
fn signals_to_the_supervisor() -> Vec<Row> {
    vec![
        daemon_row(
            "daemon(3), then SIGTERM to the supervisor",
            &format!("daemon; {START_LATE}"),
            "kill supervisor TERM; within 2000 await W; sleep 2000; exit 6",
        )
        .corosync_misbehaves()
        .libsam_rs(Exit(6), "instance 1, alive, warned"),
        // SIGTERM is forwarded at once.
        signal_before_first_call("TERM", "within 2000 await S; sleep 300; say starts; start")
            .corosync_misbehaves()
            .libsam_rs(Exit(6), "instance 1, SIGTERM, starts"),
        // SIGUSR1 is held back until the daemon calls the library.
        signal_before_first_call("USR1", "sleep 300; say starts; start; await S")
            .corosync_misbehaves()
            .libsam_rs(Exit(0), "instance 1, starts, SIGUSR1, instance 2"),
    ]
}

/// The supervisor receives `signal` before the daemon has called the library. The daemon then runs
/// `afterwards` and exits with 6. The event `S` means that it has received the signal.
fn signal_before_first_call(signal: &str, afterwards: &str) -> Row {
    row(format!("SIG{signal} before the daemon's first call"))
        .script(format!(
            "on {signal} {{ say SIG{signal}; set S }}; initialize 0; register"
        ))
        .instance(
            1,
            format!("go_on; orphan; send {signal}; {afterwards}; exit 6"),
        )
        .instance(2, "exit 0")
}

/// Returns the rows in which the supervisor of a daemon is killed. `go_on MS` forks, and makes the
/// parent exit after that many ms.
fn supervisor_is_killed() -> Vec<Row> {
    vec![
        notices_killed_supervisor("daemon(3)", "daemon").corosync_misbehaves(),
        notices_killed_supervisor("a fork whose parent exits late", "go_on 30")
            .corosync_misbehaves(),
        notices_killed_supervisor("daemon(3) in callback mode", "callback; daemon")
            .corosync_misbehaves(),
        notices_killed_supervisor(
            "a fork that starts callback mode before its parent exits",
            "callback; go_on 7500",
        ),
    ]
}

/// Instance 1 runs `daemonize`. When the supervisor is killed, the daemon receives one SIGTERM and
/// its calls fail, as for any other instance.
fn notices_killed_supervisor(name: &str, daemonize: &str) -> Row {
    daemon_row(
        &format!("{name}, then the supervisor is killed"),
        &format!("{daemonize}; {START_LATE}"),
        "silence; kill supervisor KILL; within 3000 await W; sleep 3000; try heartbeat",
    )
    .libsam_rs(
        KilledBy(SIGKILL),
        format!("instance 1, alive, warned, sam_hc_send: {CS_ERR_LIBRARY}"),
    )
}

/// After `sam_stop` and an exit with 0, a remaining worker is not taken for a daemon.
fn workers_after_a_final_exit() -> Vec<Row> {
    vec![
        // H: the worker has sent its heartbeat.
        row("a worker that has sent heartbeats fails after sam_stop and exit 0")
            .script(
                "initialize 0; register; start; \
                 fork { heartbeat; set H; orphan; sleep 500; exit 1 }; \
                 await H; stop",
            )
            .both(Exit(0), "instance 1"),
        // E: the supervisor has exited. If it waited for the worker, both would deadlock.
        row("a worker waits for the exit of the supervisor after sam_stop and exit 0")
            .script(
                "subreaper; \
                 fork { initialize 0; register; start; fork await E; stop }; \
                 wait; set E; wait",
            )
            .libsam_rs(Exit(0), "instance 1"),
    ]
}

/// Helper processes that must not be mistaken for a daemon, or that act for the instance.
fn helpers() -> Vec<Row> {
    vec![
        // The helper is not adopted, so the program is restarted. Instance 2 cleans up the helper.
        row("a helper that never calls the library outlives an exit with 0")
            .script("initialize 1500; register")
            .instance(1, "start; fork sleep; exit 0")
            .instance(2, "kill child KILL")
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        // S: instance 1 has started. O: the helper is an orphan. R: the program was restarted.
        row("a helper of a process from before sam_register, then an exit with 0")
            .script("initialize 0; fork { await S; fork { orphan; set O; await R } }; register")
            .instance(1, "start; set S; await O; exit 0")
            .instance(2, "set R")
            .libsam_rs(Exit(0), "instance 1, instance 2"),
        // R: the program was restarted. D: the helper is done.
        row("a helper outlives a crash and calls the library")
            .script("initialize 1500; register")
            .instance(
                1,
                "start; fork { await R; try heartbeat; try stop; set D }; raise KILL",
            )
            .instance(2, "set R; await D")
            .corosync_misbehaves()
            .libsam_rs(
                Exit(0),
                format!(
                    "instance 1, instance 2, \
                     sam_hc_send: {CS_ERR_LIBRARY}, sam_stop: {CS_ERR_LIBRARY}"
                ),
            ),
        // Instance 1 is silent for four intervals. Instance 2 would run only if that got instance 1
        // killed.
        row("the heartbeats of a helper keep a silent instance alive")
            .script("initialize 1500; register")
            .instance(
                1,
                "start; fork { beat; sleep }; \
                 sleep 6000; say alive; kill child KILL; stop",
            )
            .instance(2, "exit 0")
            .both(Exit(0), "instance 1, alive"),
    ]
}

/// A helper leaves the session and closes its descriptors, long before the instance exits with 0.
fn detached_helpers() -> Vec<Row> {
    let detach = "setsid; close 3 63";
    vec![
        restarted_despite_helper("a detached helper", detach)
            .corosync(Exit(0), "instance 1, instance 2"),
        restarted_despite_helper(
            "a detached helper that reuses the numbers of our descriptors",
            &format!("{detach}; files 40"),
        ),
        exits_despite_helper("after sam_stop", detach, "start; stop"),
        exits_despite_helper("before sam_start", detach, "exit 0"),
    ]
}

/// After setuid(2), /proc hides the descriptors of the program's processes from the supervisor.
fn programs_that_drop_root() -> Vec<Row> {
    let setup = "user 65534; initialize 0; register";
    let helper = |name: &str, before_exit: &str| {
        row(format!("without root, a detached helper {name}"))
            .script(setup)
            .instance(
                1,
                format!(
                    "fork {{ setsid; close 3 63; files 40; set D; await E }}; \
                     await D; start; sleep 2500; {before_exit}"
                ),
            )
            // E: the helper may exit.
            .instance(2, "set E")
            .libsam_rs(Exit(0), "instance 1, instance 2")
    };

    let rows = [
        helper("outlives an exit with 0", "exit 0"),
        helper("outlives an exit with 0 and a spare", "exit 0").env("SAM_STANDBY", "1"),
        helper(
            "and a slow worker outlive an exit with 0",
            "fork { orphan; sleep 500 }; exit 0",
        ),
        // The supervisor can forward the signal only if it has adopted the daemon.
        row("without root, a daemon whose parent exits late is adopted")
            .script(format!("on USR1 set S; {setup}"))
            .instance(
                1,
                "start; go_on 2500; setsid; orphan; send USR1; await S; say alive; exit 0",
            )
            .instance(2, "exit 0")
            .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED),
    ];
    rows.map(|row| row.needs(Ability::OtherUser)).to_vec()
}

/// Instance 1 forks a helper that runs `detach`, and later exits with 0. Instance 2 kills the
/// helper. D: the helper has detached itself.
fn restarted_despite_helper(name: &str, detach: &str) -> Row {
    row(format!("{name}, then an exit with 0"))
        .script("initialize 0; register")
        .instance(
            1,
            format!("fork {{ {detach}; set D; sleep }}; await D; start; sleep 2500; exit 0"),
        )
        .instance(2, "kill child KILL")
        .libsam_rs(Exit(0), "instance 1, instance 2")
}

/// The instance forks a helper that runs `detach`, and later runs `finally` and exits with 0. The
/// helper waits until the supervisor has exited (event `E`), so adopting it would be a deadlock.
fn exits_despite_helper(when: &str, detach: &str, finally: &str) -> Row {
    row(format!("a detached helper, then an exit with 0 {when}"))
        .script(format!(
            "subreaper; \
             fork {{ \
                 initialize 0; register; \
                 fork {{ {detach}; set D; await E }}; \
                 await D; sleep 2500; {finally} \
             }}; \
             wait; set E; wait"
        ))
        .both(Exit(0), "instance 1")
}

/// These daemons are as old as a helper when their parent exits, but must still be followed.
fn daemons_whose_parent_waits() -> Vec<Row> {
    let stay_alive = "orphan; sleep 2500; say alive";
    vec![
        followed_after_late_exit(
            "keeps our descriptor",
            &format!("start; go_on 2500; setsid; {stay_alive}; exit 0"),
        )
        .corosync(Exit(0), ALIVE_THEN_RESTARTED),
        followed_after_late_exit(
            "keeps our descriptor but not its main thread",
            "start; go_on 2500; setsid; thread { sleep 5000; say alive; exit 0 }; end_thread",
        ),
        followed_after_late_exit(
            "closes our descriptor and then calls sam_start",
            "go_on 2500; setsid; close 3 63; orphan; sleep 100; start; \
             sleep 2500; say alive; exit 0",
        ),
        // E: the worker may exit.
        followed_after_late_exit(
            "closes our descriptor and leaves the heartbeats to a worker",
            &format!(
                "go_on 2500; setsid; close 3 63; start; \
                 fork {{ heartbeat; await E }}; {stay_alive}; set E; wait; exit 0"
            ),
        ),
    ]
}

/// Instance 1 runs `script`, in which the daemon prints `alive` before it exits.
fn followed_after_late_exit(habit: &str, script: &str) -> Row {
    row(format!("a daemon whose parent exits late {habit}"))
        .script("initialize 0; register")
        .instance(1, script)
        .instance(2, "exit 0")
        .libsam_rs(Exit(0), ALIVE_THEN_RESTARTED)
}

/// The program unshares its PID namespace, so the instances run in another one than the supervisor.
fn pid_namespaces() -> Vec<Row> {
    vec![
        // The first child is the init process of the namespace. On the event E it exits, and the
        // kernel kills instance 2.
        row("instances in an existing PID namespace")
            .script("unshare pid; fork await E; initialize 1500; register; start; beat; sleep 6000")
            .instance(1, "exit 3")
            .instance(2, "silence; stop; set E; sleep")
            .corosync(Exit(0), "instance 1, instance 2")
            .libsam_rs(KilledBy(SIGKILL), "instance 1, instance 2"),
        // Instance 1 is the init process. After its exit, no further instance can be forked.
        row("instances in a new PID namespace")
            .script("unshare pid; initialize 1500; register; start; beat; sleep 6000")
            .instance(1, "exit 3")
            .corosync(
                Exit(1),
                "instance 1, the program's code runs in the supervisor",
            )
            .libsam_rs(Exit(3), "instance 1"),
    ]
}
