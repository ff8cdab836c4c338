//! Programs in containers and namespaces, in particular as process 1.

use std::fmt::Display;

use nix::sys::signal::Signal::SIGTERM;

use crate::common::chroot::chrooted;
use crate::common::constants::{CS_ERR_NOT_SUPPORTED, QUORUM, RESTART};
use crate::common::host::{Ability, CONTAINER, PID_NAMESPACE, require, unshare};
use crate::common::supervised::{CALL_FAILED, ONE_HANG_EVENTS, supervised};
use crate::common::{
    Process, Program, Status::Exit, TEST_TIMEOUT, signal, tools::Scratch, wait_until,
};

/// Makes a program run as process 1 of a container.
fn as_process_1(program: Program) -> Program {
    require(&[Ability::Container]);
    program.wrapped_by(&unshare(CONTAINER))
}

/// Process 1 cannot kill itself with a signal, so the supervisor exits with the status that a
/// shell would report.
fn process_1_exits_with_the_status_of_its_last_instance() {
    let cases = [
        ("exit 3", 3),
        ("exit 0", 0),
        ("raise KILL", 128 + libc::SIGKILL),
        ("raise SEGV", 128 + libc::SIGSEGV),
    ];
    for (script, exit_code) in cases {
        // Every instance runs the script. The limit allows two restarts, so the third is the last.
        let program = supervised(0, &[script]).envs(&[("SAM_RESTART_LIMIT", "2/3600")]);

        let outcome = as_process_1(program).run();

        outcome.expect(Exit(exit_code), &["instance 1", "instance 2", "instance 3"]);
    }
}

fn sigterm_to_process_1_stops_the_container() {
    // The instance exits with 4 once it has received SIGTERM, which sets the event R.
    let container = as_process_1(supervised(0, &["await R; exit 4"])).start();
    container.wait_for_instance(1);

    // Send the signal from outside, as container engines do. Process 1 is unshare's only child.
    signal(Process::of(container.pid()).first_child(), SIGTERM);

    let line = container.wait_for_log_event("stopping");
    assert!(
        line.contains("SIGTERM passed on"),
        "the sender has no pid inside the container: {line}"
    );
    let outcome = container.finish(TEST_TIMEOUT);
    outcome.expect(Exit(4), &["instance 1"]);
}

fn process_1_reaps_orphans() {
    // `children 1` returns only once the supervisor has reaped the orphaned grandchild.
    let script = "initialize 0 quit; register; start; fork fork sleep 100; wait; children 1; stop";
    let program = Program::steps(&[script]).envs(&[("SAM_LOG", "off")]);

    as_process_1(program).expect_instances(1);
}

/// The container has neither /dev/log nor /proc.
fn process_1_restarts_without_proc_in_a_read_only_root() {
    const ENTER_READ_ONLY: &str =
        r#"mount --bind "$0" "$0" && mount -o remount,ro,bind "$0" && exec chroot "$0" "$@""#;
    require(&[Ability::Container, Ability::Chroot]);
    let root = Scratch::new("container");
    let mut wrapper = unshare(PID_NAMESPACE);
    wrapper.extend(["--mount", "sh", "-c", ENTER_READ_ONLY, &root.0]);
    let program = chrooted(&root, supervised(1500, &["raise KILL", "hang", "stop"]))
        .wrapped_by(&wrapper)
        .envs(&[("SAM_LOG", "stderr")]);

    let outcome = program.expect_instances(3);

    // Each line of the log carries the pid of the supervisor, which is 1.
    for line in outcome.stderr_lines() {
        assert!(line.starts_with("sam[1]: "), "{outcome}");
    }
    let expected = [
        "started",
        // Instance 1 crashes.
        "lost",
        "restarted",
        // Instance 2 hangs. Without /proc, there is no diagnosis.
        "warned",
        "killed",
        "lost",
        "restarted",
        "stopped",
    ];
    assert_eq!(outcome.log_events(), expected, "{outcome}");
}

fn without_proc(program: Program) -> Program {
    const HIDE_PROC: &str = r#"mount -t tmpfs tmpfs /proc && exec "$@""#;
    require(&[Ability::Container]);
    let mut wrapper = unshare("--mount");
    wrapper.extend(["sh", "-c", HIDE_PROC, "sh"]);
    program.wrapped_by(&wrapper)
}

/// Without /proc the supervisor has to get rid of its log writer at each exit with 0. On one CPU,
/// the writer has not yet written the previous lines by then.
fn log_has_every_exit_once_without_proc() {
    let mut scripts = vec!["one_processor; initialize 0; register; start"];
    scripts.extend(["exit 0"; 20]);
    scripts.push("stop");

    let outcome = without_proc(Program::steps(&scripts)).expect_instances(21);

    assert_eq!(outcome.logged("lost").len(), 20, "{outcome}");
    assert_eq!(outcome.logged("restarted").len(), 20, "{outcome}");
}

/// Without /proc the supervisor cannot list its children, and it must not mistake its log writer
/// for a daemon that the instance has forked.
fn exit_with_0_after_a_fork_is_restarted_without_proc() {
    let program = Program::steps(&[
        "initialize 0; register; start",
        "fork exit 0; wait; exit 0",
        "stop; exit 4",
    ]);

    let outcome = without_proc(program).run();

    outcome.expect(Exit(4), &["instance 1", "instance 2"]);
}

/// After `unshare --pid --fork`, the program's pids name unrelated processes in /proc, such as
/// kernel threads, which have no memory.
fn hang_is_noticed_where_proc_shows_another_pid_namespace() {
    require(&[Ability::PidNamespace]);
    let program = supervised(1000, &["hang", "stop"]).wrapped_by(&unshare(PID_NAMESPACE));

    let outcome = program.expect_instances(2);

    // A diagnosis would describe the wrong process.
    let mut expected = ONE_HANG_EVENTS.to_vec();
    expected.retain(|&event| event != "diagnosis");
    assert_eq!(outcome.log_events(), expected, "{outcome}");
}

/// By chance, the supervisor has the same pid in its own namespace as in the outer one, whose /proc
/// it sees. That says nothing about the pids of other processes.
fn outer_proc_is_not_trusted_if_the_supervisor_has_the_same_pid_there() {
    // In the outer namespace, unshare(1) gets pid 1000, the inner shell 1001 and the supervisor
    // 1002. The final `exit` keeps a shell from executing its last command without a fork.
    const OUTER: &str = r#"echo 999 >/proc/sys/kernel/ns_last_pid && "$@"; exit"#;
    const INNER: &str = r#"echo 1001 >/proc/sys/kernel/ns_last_pid && "$@"; exit"#;
    require(&[Ability::Container]);
    let mut wrapper = unshare(CONTAINER);
    wrapper.extend(["sh", "-c", OUTER, "sh"]);
    wrapper.extend(["unshare", "--pid", "--fork", "sh", "-c", INNER, "sh"]);
    let program = supervised(1000, &["hang", "exec grep NSpid /proc/1002/status"]);

    let outcome = program
        .wrapped_by(&wrapper)
        .envs(&[("SAM_RESTART_LIMIT", "1/3600")])
        .run();

    assert_eq!(
        outcome.stdout_lines(),
        ["instance 1", "instance 2", "NSpid:\t1002\t1002"],
        "{outcome}"
    );
    assert_eq!(outcome.logged("warned").len(), 1, "{outcome}");
    assert!(outcome.logged("diagnosis").is_empty(), "{outcome}");
}

fn program_whose_children_are_in_a_new_namespace_is_refused_with_a_reason() {
    // The first call that forks is refused. With a quorum policy, that is sam_initialize.
    let cases = [
        ("time", RESTART, "sam_register"),
        ("pid", QUORUM | RESTART, "sam_initialize"),
    ];
    for (namespace, policy, refused_call) in cases {
        let script = format!("unshare {namespace}; initialize 1000 {policy}; register");

        let outcome = Program::steps(&[&script]).run();

        let refusal = format!("{refused_call}: {CS_ERR_NOT_SUPPORTED}");
        outcome.expect(Exit(CALL_FAILED), &[&refusal]);
        assert_eq!(outcome.log_events(), ["namespace"], "{outcome}");
    }
}

fn program_in_a_time_namespace_is_supervised_as_usual() {
    require(&[Ability::TimeNamespace]);
    let shifted_clock = unshare("--time --fork --kill-child --monotonic 100000");
    // The instance waits for its warning, and then sends heartbeats for three intervals.
    let recovers_after_warning = "await R; beat; sleep 3000; stop";
    let program = supervised(1000, &["raise KILL", recovers_after_warning]);

    let outcome = program.wrapped_by(&shifted_clock).expect_instances(2);

    assert_eq!(outcome.logged("recovered").len(), 1, "{outcome}");
}

/// The failed call returns -1, which to kill(2) means every process in the namespace.
fn failure_of_getpid_signals_no_other_process() {
    // The shell prints how the bystander has died. A SIGTERM would have come before its SIGKILL.
    const WITH_BYSTANDER: &str = r#"sleep 1000 & "$@"; kill -KILL $!; wait $!; echo bystander $?"#;
    require(&[Ability::Container]);
    let mut wrapper = unshare(CONTAINER);
    wrapper.extend(["sh", "-c", WITH_BYSTANDER, "sh"]);
    // The instance cannot check its pid, and so exits at once. The handler shows that there was one.
    let script = "atfork_parent say forked; without_getpid; initialize 0 quit; register";
    let program = Program::steps(&[script]).envs(&[("SAM_LOG", "off")]);

    let outcome = program.wrapped_by(&wrapper).run();

    let lines = outcome.stdout_lines();
    assert!(lines.contains(&"forked"), "{outcome}");
    assert_eq!(lines.last(), Some(&"bystander 137"), "{outcome}");
}

fn oom_score_adj(pid: impl Display) -> String {
    Process::of(pid).read("oom_score_adj").trim().to_owned()
}

fn supervisor_is_killed_last_when_memory_runs_out_unless_a_score_was_chosen() {
    const SET_SCORE: &str = r#"echo "$0" >/proc/self/oom_score_adj; exec "$@""#;
    require(&[Ability::OomScore]);

    // The supervisor lowers the default score of 0, but keeps any other. Instances always have the
    // inherited score.
    for (inherited_score, supervisor_score) in [("0", "-999"), ("100", "100")] {
        let running = supervised(0, &["await R; raise KILL", "await R; stop"])
            .wrapped_by(&["sh", "-c", SET_SCORE, inherited_score])
            .start();

        // Check both the first instance and its replacement. SIGTERM makes each of them finish.
        for id in 1..=2 {
            let instance = running.wait_for_instance(id);
            // The supervisor lowers its score only after the fork.
            wait_until("the supervisor's score", || {
                oom_score_adj(running.pid()) == supervisor_score
            });
            assert_eq!(oom_score_adj(&instance), inherited_score);
            signal(instance, SIGTERM);
        }
        running.expect_instances(2);
    }
}

crate::common::runner::tests![
    threads: Some(4), // the tests sleep most of the time
    process_1_exits_with_the_status_of_its_last_instance,
    sigterm_to_process_1_stops_the_container,
    process_1_reaps_orphans,
    process_1_restarts_without_proc_in_a_read_only_root,
    log_has_every_exit_once_without_proc,
    exit_with_0_after_a_fork_is_restarted_without_proc,
    hang_is_noticed_where_proc_shows_another_pid_namespace,
    outer_proc_is_not_trusted_if_the_supervisor_has_the_same_pid_there,
    program_whose_children_are_in_a_new_namespace_is_refused_with_a_reason,
    program_in_a_time_namespace_is_supervised_as_usual,
    failure_of_getpid_signals_no_other_process,
    supervisor_is_killed_last_when_memory_runs_out_unless_a_score_was_chosen,
];
