//! Signal forwarding, job control, and the signal state that instances inherit.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use crate::common::Status::{Exit, KilledBy};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [inheritance(), forwarding()]
        .into_iter()
        .flatten()
        .collect()
}

fn inheritance() -> Vec<Row> {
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
    ]
}

fn forwarding() -> Vec<Row> {
    // An end after a termination signal is final.
    let sent = |signal: &str, ended: i32, says: &str| {
        let program = format!("on {signal} {{ who; set A }}; initialize 0; register");
        let instance = format!("start; send {signal}; await A; exit 6");
        row(format!(
            "SIG{signal} to the supervisor, a handler installed"
        ))
        .steps(&[&program, &instance, "exit 5"])
        .corosync(Exit(5), "instance 1, in the supervisor, instance 2")
        .libsam_rs(Exit(ended), says)
    };
    // The job goes on when its handlers have set A.
    let terminal = |name: &str, action: &str, handlers: &str, then: &str| {
        let job = format!("{handlers}; start; kill starter USR1; beat; {then}; exit 3");
        row(name)
            .steps(&["initialize 1500 quit; register", &job])
            .wrapped_by(&["c-tests/terminal", action])
    };
    let in_handler = |call: &str| {
        let program =
            format!("ignore TERM; on ABRT {{ try {call}; exit 0 }}; initialize 1000; register");
        row(format!("sam_{call} in the handler of the hang signal"))
            .steps(&[&program, "start; hang", "exit 3"])
            .envs(&[("SAM_HANG_SIGNAL", "ABRT")])
            .libsam_rs(Exit(3), &format!("instance 1, sam_{call}: 1, instance 2")) // theirs has no hang signal
    };
    let reaped = |name: &str, before: &str, crash: &str| {
        let crash = format!("start; {crash}sleep 20; raise SEGV");
        let program = &*format!("{before}repeat 4 thread reap; initialize 0; register; mark");
        let end = "start; idle; kill supervisor KILL";
        let scripts = [&[program], &[&*crash; 10][..], &[end]].concat();
        let instances: String = (1..=11).map(|id| format!("instance {id}, ")).collect();
        row(format!("a thread in the supervisor reaps {name}"))
            .steps(&scripts)
            .libsam_rs(
                KilledBy(SIGKILL),
                &format!("{instances}the supervisor is idle"),
            )
    };
    vec![
        row("SIGTERM to the supervisor")
            .steps(&["initialize 0; register; start; kill supervisor TERM; orphan; say alive"])
            .corosync(KilledBy(SIGTERM), "instance 1, alive")
            .libsam_rs(KilledBy(SIGTERM), "instance 1"),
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
            .libsam_rs(Exit(6), "instance 1, state, state, instance 2, instance 3, state"), // theirs dies of SIGQUIT
        sent("HUP", 5, "instance 1, in the instance, instance 2"),
        sent("USR1", 5, "instance 1, in the instance, instance 2"),
        terminal("Ctrl-Z in a terminal, then fg", "suspend", "note; on CONT set A", "await A; sleep 7500")
            .libsam_rs(Exit(0), "instance 1, supervisor stopped, instance stopped, the job ended with 3"),
        terminal(
            "Ctrl-C in a terminal",
            "interrupt",
            "on INT { say SIGINT; set A }",
            "within 4000 await A; sleep 4000",
        )
        .corosync_misbehaves() // the supervisor dies of it
        .libsam_rs(Exit(0), "instance 1, SIGINT, the job ended with 3"),
        // The kernel signals the session leader alone, which is the supervisor.
        terminal(
            "a session leader's terminal hangs up",
            "hangup",
            "on HUP set A; on CONT set B",
            "await A; await B",
        )
        .libsam_rs(Exit(0), "instance 1, the job ended with 3"),
        // The supervisor stops itself only right after a stop signal.
        row("a stop signal that the program ignores, SIGSTOP much later")
            .steps(&[
                "ignore TSTP; initialize 1500; register",
                "start; kill supervisor TSTP; beat; sleep 1500; raise STOP; hang",
                "exit 3",
            ])
            .libsam_rs(Exit(3), "instance 1, instance 2"),
        row("alarm, setitimer and timer_create before sam_register")
            .steps(&["on ALRM set Z; on VTALRM set Z; on PROF set Z; on USR2 set Z; itimers; \
                      timer USR2 10000 10000; initialize 0 quit; register; reset ALRM; reset VTALRM; \
                      reset PROF; reset USR2; compute 500; on ALRM { say SIGALRM; set A }; \
                      send ALRM; await A"])
            .libsam_rs(Exit(0), "instance 1, SIGALRM"),
        row("signals sent to the warm spare, then a crash")
            .steps(&[
                "initialize 0; register",
                "start; children 2; sleep 1000; kill spare USR1; kill spare HUP; kill spare TERM; \
                 kill spare 35; raise KILL",
                "start; sleep 100; stop; exit 3",
            ])
            .envs(&[("SAM_STANDBY", "1"), ("SAM_LOG", "off")])
            .libsam_rs(Exit(3), "instance 1, instance 2"), // theirs has no spare
        in_handler("stop"),
        in_handler("finalize"),
        reaped("the instance", "", ""),
        // SIGCHLD alone does not wake the supervisor each time: the thread takes it, too.
        reaped("the instance, no pidfd", "without_pidfd; ", ""),
        reaped("the warm spare", "", "").envs(&[("SAM_STANDBY", "1")]),
        reaped("the instance, no descriptor available", "", "limit supervisor NOFILE 3; "),
        row("a hung instance that its supervisor may not signal")
            .steps(&[
                "user 65534 0; ignore TERM; initialize 1000; register",
                "user 0; start; sleep 4000; say alive; user 65534; hang",
                "exit 3",
            ])
            .libsam_rs(Exit(3), "instance 1, alive, instance 2"),
    ]
}
