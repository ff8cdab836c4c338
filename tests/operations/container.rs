//! A program as process 1 of a container.

use nix::sys::signal::Signal::SIGTERM;

use super::{ONE_HANG, chrooted, program};
use crate::common::machine::{Ability, CONTAINER, PID_NAMESPACE, require, unshare};
use crate::common::{
    Process, Program, Status::Exit, TEST_TIMEOUT, signal, tools::Scratch, wait_until,
};

fn contained(program: Program) -> Program {
    require(&[Ability::Container]);
    program.wrapped_by(&unshare(CONTAINER))
}

/// Process 1 cannot end by a signal of its own, so the supervisor exits with the status that a shell would report.
pub fn process_1_exits_as_its_last_instance_ended() {
    for (end, code) in [
        ("exit 3", 3),
        ("exit 0", 0),
        ("raise KILL", 137),
        ("raise SEGV", 139),
    ] {
        let outcome = contained(program(0, &[end]))
            .envs(&[("SAM_RESTART_LIMIT", "2/3600")])
            .run();
        outcome.expect(Exit(code), &["instance 1", "instance 2", "instance 3"]);
    }
}

pub fn sigterm_to_process_1_stops_the_container() {
    let container = contained(program(0, &["await R; exit 4"])).start();
    container.instance(1);
    // From outside of the namespace, as container engines do it. Process 1 is the only child of unshare(1).
    signal(Process::of(container.pid()).first_child(), SIGTERM);
    let line = container.wait_for_log_event("stopping");
    assert!(
        line.contains("SIGTERM passed on"),
        "no sender has a pid in the container: {line}"
    );
    container
        .finish(TEST_TIMEOUT)
        .expect(Exit(4), &["instance 1"]);
}

pub fn process_1_reaps_orphans() {
    let program = Program::steps(&[
        "initialize 0 quit; register; start; fork fork sleep 100; wait; children 1; stop",
    ]);
    contained(program)
        .envs(&[("SAM_LOG", "off")])
        .expect_instances(1);
}

/// A container without /dev/log, without /proc, and with a root folder that cannot be written.
pub fn process_1_restarts_without_proc_in_a_read_only_root() {
    require(&[Ability::Container, Ability::Chroot]);
    let folder = Scratch::new("container");
    let program = chrooted(&folder, program(1500, &["raise KILL", "hang", "stop"]));
    let enter =
        r#"mount --bind "$0" "$0" && mount -o remount,ro,bind "$0" && exec chroot "$0" "$@""#;
    let words = [
        unshare(PID_NAMESPACE),
        vec!["--mount", "sh", "-c", enter, &folder.0],
    ]
    .concat();
    let outcome = program
        .wrapped_by(&words)
        .envs(&[("SAM_LOG", "stderr")])
        .expect_instances(3);
    assert!(
        outcome
            .stderr_lines()
            .iter()
            .all(|line| line.starts_with("sam[1]: ")),
        "{outcome}"
    );
    let steps = [
        "started",
        "lost",
        "restarted",
        "warned",
        "killed",
        "lost",
        "restarted",
        "stopped",
    ];
    assert_eq!(outcome.log_events(), steps, "{outcome}");
}

/// The supervisor cannot list its children there, and one of them writes the log.
pub fn exit_with_0_after_a_fork_is_a_loss_also_without_proc() {
    require(&[Ability::Container]);
    let hide = r#"mount -t tmpfs tmpfs /proc && exec "$@""#;
    let without_proc = [unshare("--mount"), vec!["sh", "-c", hide, "sh"]].concat();
    let program = Program::steps(&[
        "initialize 0; register; start",
        "fork exit 0; wait; exit 0",
        "stop; exit 4",
    ]);
    program
        .wrapped_by(&without_proc)
        .run()
        .expect(Exit(4), &["instance 1", "instance 2"]);
}

/// As after `unshare --pid --fork`. The pids in /proc are those of other processes, such as kernel threads without memory.
pub fn hang_is_noticed_where_proc_shows_another_pid_namespace() {
    require(&[Ability::PidNamespace]);
    let outcome = program(1000, &["hang", "stop"])
        .wrapped_by(&unshare(PID_NAMESPACE))
        .expect_instances(2);
    // The process that /proc shows under the instance's pid is another one.
    let mut steps = ONE_HANG.to_vec();
    steps.retain(|&step| step != "diagnosis");
    assert_eq!(outcome.log_events(), steps, "{outcome}");
}

pub fn supervisor_is_the_last_process_that_is_killed_when_memory_runs_out_unless_a_score_was_chosen()
 {
    require(&[Ability::OomScore]);
    let score = |process: Process| process.read("oom_score_adj").trim().to_owned();
    for (chosen, supervisor) in [("0", "-999"), ("100", "100")] {
        let choose = [
            "sh",
            "-c",
            r#"echo "$0" >/proc/self/oom_score_adj; exec "$@""#,
            chosen,
        ];
        let program = program(0, &["await R; raise KILL", "await R; stop"])
            .wrapped_by(&choose)
            .start();
        for instance in (1..=2).map(|id| program.instance(id)) {
            // The supervisor lowers its score after the fork.
            wait_until("the supervisor's score", || {
                score(Process::of(program.pid())) == supervisor
            });
            assert_eq!(score(Process::of(&instance)), chosen);
            signal(instance, SIGTERM);
        }
        program.expect_instances(2);
    }
}
