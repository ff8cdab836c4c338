//! Programs with a real-time priority. The supervisor needs a higher priority than the instance, or
//! an instance that spins on the same CPU would starve it.

use crate::common::Status::Exit;
use crate::common::host::{Ability, NOBODY};
use crate::common::rows::{Row, row};

pub fn rows() -> Vec<Row> {
    [
        spinning_instances(),
        choice_of_priority(),
        inheritance(),
        log_messages(),
    ]
    .concat()
}

/// Instance 1 spins on the only CPU, and is killed long before it can print `late`.
fn spinning_instances() -> Vec<Row> {
    vec![
        // The output lists the priorities of the supervisor, instance 2, its child, and the
        // supervisor's exit handler. Only the first is raised, to one above the program's 10.
        row("a program with a real-time priority spins")
            .script("atexit priority_of self; one_processor; priority 10; initialize 500; register")
            .instance(1, "start; compute 30000; say late")
            .instance(
                2,
                "start; priority_of supervisor; priority_of self; \
                 fork priority_of self; wait; stop; quick_exit",
            )
            .libsam_rs(
                Exit(0),
                "instance 1, instance 2, SCHED_FIFO 11, SCHED_RR 10, SCHED_RR 10, SCHED_RR 10",
            ),
        // P: the thread has its priority. S: the instance has called sam_start. The supervisor's
        // priority is one above the thread's 20, and instance 2 has an ordinary one.
        row("a thread that got a real-time priority in the instance spins")
            .needs(Ability::RealTimeReaping)
            .script("one_processor; initialize 500; register")
            .instance(
                1,
                "thread { priority 20; set P; await S; compute 30000; say late }; \
                 await P; start; set S; hang",
            )
            .instance(2, "start; priority_of supervisor; priority_of self; stop")
            .libsam_rs(
                Exit(0),
                "instance 1, instance 2, SCHED_FIFO 21, SCHED_OTHER 0",
            ),
    ]
}

fn choice_of_priority() -> Vec<Row> {
    vec![
        // The second sam_start ignores the other thread's priority of 20. The third finds that the
        // calling thread has 30, so the supervisor gets 31. P: the other thread has its priority.
        row("only the first sam_start looks at the priorities of other threads")
            .script(
                "initialize 0; register; start; stop; \
                 thread { priority 20; set P; hang }; await P; \
                 start; priority_of supervisor; stop; \
                 priority 30; start; priority_of supervisor; stop",
            )
            .libsam_rs(Exit(0), "instance 1, SCHED_OTHER 0, SCHED_FIFO 31"),
        row("SAM_PRIORITY=20, and a program that becomes real-time and drops its privileges")
            .script(format!(
                "initialize 0; register; priority_of self; \
                 priority 10; user {NOBODY}; start; priority_of supervisor; stop"
            ))
            .env("SAM_PRIORITY", "20")
            .libsam_rs(Exit(0), "instance 1, SCHED_OTHER 0, SCHED_FIFO 20"),
        row("SAM_PRIORITY=off leaves the priority of the supervisor unchanged")
            .script(
                "priority 10; initialize 0; register; \
                 priority 20; start; priority_of supervisor; stop",
            )
            .env("SAM_PRIORITY", "off")
            .libsam_rs(Exit(0), "instance 1, SCHED_RR 10"),
    ]
}

/// The supervisor's priority leaves no trace in an instance. The command `priority` skips a row on
/// a host that does not allow real-time priorities.
fn inheritance() -> Vec<Row> {
    vec![
        // The last line comes from the supervisor's exit handler.
        row("an instance and an exit handler keep the timer slack of the program")
            .script(
                "tune 19 70000; atexit tuning; initialize 0; register; \
                 tuning; priority 10; quick_exit",
            )
            .env("SAM_PRIORITY", "20")
            .libsam_rs(
                Exit(0),
                "instance 1, nice 19 slack 70000, nice 19 slack 70000",
            ),
        row("a spare keeps the timer slack of a program that becomes real-time in the instance")
            .script("tune 19 70000; initialize 0; register")
            .instance(1, "priority 10; start; raise KILL")
            .instance(2, "start; children 2; raise KILL")
            .instance(3, "tuning")
            .env("SAM_STANDBY", "1")
            .env("SAM_LOG", "off")
            .libsam_rs(
                Exit(0),
                "instance 1, instance 2, instance 3, nice 19 slack 70000",
            ),
        row("the supervisor and a real-time instance keep SCHED_RESET_ON_FORK")
            .script(
                "priority 10; reset_on_fork; initialize 0; register; \
                 priority_of supervisor; priority_of self",
            )
            .libsam_rs(
                Exit(0),
                "instance 1, SCHED_FIFO 11 reset-on-fork, SCHED_RR 10 reset-on-fork",
            ),
        row("an instance keeps its nice value under SCHED_RESET_ON_FORK")
            .script("tune 19 70000; reset_on_fork; initialize 0; register; tuning; priority 10")
            .env("SAM_PRIORITY", "20")
            .libsam_rs(Exit(0), "instance 1, nice 19 slack 70000"),
    ]
}

/// If the supervisor cannot get a higher priority than the instance, the log says so.
fn log_messages() -> Vec<Row> {
    vec![
        logged_once(
            "a program with the highest priority is told that its supervisor has no higher one",
            "one_processor; priority 99",
            "real-time priority 99",
        )
        // Corosync's libsam logs nothing, so grep(1) prints 0 and exits with 1.
        .corosync(Exit(1), "0"),
        // `without_pidfd` serves as a harmless seccomp filter.
        logged_once(
            "a real-time program with a seccomp filter is told about SAM_PRIORITY",
            "without_pidfd; priority 10",
            "seccomp.*SAM_PRIORITY",
        ),
        logged_once(
            "a SAM_PRIORITY that is too low is logged once",
            "priority 10",
            "SAM_PRIORITY=10 is not above",
        )
        .env("SAM_PRIORITY", "10"),
    ]
}

/// The program runs `setup`, registers, and calls `sam_start` twice. Its output is the number of
/// log lines that match `pattern`, which must be 1.
fn logged_once(name: &str, setup: &str, pattern: &str) -> Row {
    let count_in_stderr = format!(r#"exec 3>&1; "$@" 2>&1 >&3 | grep -c '{pattern}'"#);

    row(name)
        .script(format!(
            "{setup}; initialize 0; register quietly; repeat 2 {{ start; stop }}"
        ))
        .wrapped_by(&["sh", "-c", &count_in_stderr, "sh"])
        .libsam_rs(Exit(0), "1")
}
