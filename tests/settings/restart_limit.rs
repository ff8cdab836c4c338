//! SAM_RESTART_LIMIT and SAM_RESTART_EARLY, and how the supervisor exits when it does not restart
//! the program.

use std::os::unix::process::ExitStatusExt;

use nix::sys::signal::Signal::{SIGKILL, SIGSEGV};

use crate::common::Status::{Exit, KilledBy};
use crate::common::host::{Ability, require, unshare};
use crate::common::supervised::supervised;
use crate::common::{Program, tools::Scratch};

pub fn supervisor_exits_like_its_last_instance_at_the_restart_limit() {
    const RESTARTS: usize = 20;
    let limit = format!("{RESTARTS}/3600");
    let cases = [
        ("exit 3", Exit(3)),
        ("exit 0", Exit(0)),
        ("raise KILL", KilledBy(SIGKILL)),
    ];
    for (script, status) in cases {
        let program = supervised(0, &[script]).envs(&[("SAM_RESTART_LIMIT", &limit)]);

        let outcome = program.run();

        let instances = outcome.stdout_lines().len();
        let events = outcome.log_events();
        assert_eq!(outcome.status, status, "{outcome}");
        assert_eq!(instances, 1 + RESTARTS, "{outcome}");
        assert!(events.ends_with(&["lost", "gave-up"]), "{outcome}");
        assert!(outcome.left_behind.is_empty(), "{outcome}");
    }
}

pub fn restarts_below_the_limit_continue() {
    // Each instance runs for more than a second, so no second has more than one restart.
    let fails_slowly = "sleep 1100; exit 1";
    let program = supervised(0, &[fails_slowly, fails_slowly, fails_slowly, "stop"]);
    let one_per_second = [("SAM_RESTART_LIMIT", "1/1")];

    program.envs(&one_per_second).expect_instances(4);
}

pub fn exit_before_sam_start_is_final_unless_restart_early_is_set() {
    let only_first_starts = Program::steps(&[
        "initialize 0; register",
        "start; raise SEGV",
        "raise SEGV",
        "exit 4",
    ]);

    // By default, instance 2 is not restarted, because it crashes before sam_start.
    let outcome = only_first_starts.run();
    outcome.expect(KilledBy(SIGSEGV), &["instance 1", "instance 2"]);
    let expected = ["started", "lost", "restarted", "lost"];
    assert_eq!(outcome.log_events(), expected, "{outcome}");

    // With SAM_RESTART_EARLY, instance 2 is restarted. Instance 3 also exits before sam_start, but
    // by then the limit of two restarts is reached.
    let restart_early = [("SAM_RESTART_EARLY", "1"), ("SAM_RESTART_LIMIT", "2/3600")];
    let outcome = only_first_starts.envs(&restart_early).run();
    outcome.expect(Exit(4), &["instance 1", "instance 2", "instance 3"]);

    // The first instance is never restarted before sam_start.
    let never_starts = Program::steps(&["initialize 0; register; exit 5"]);
    let outcome = never_starts.envs(&restart_early).run();
    outcome.expect(Exit(5), &["instance 1"]);
}

pub fn supervisor_logs_that_it_gives_up_if_no_process_can_be_forked() {
    require(&[Ability::PidNamespace]);
    // Without --fork, the first child becomes process 1 of the namespace. Once that has exited,
    // every fork fails (pid_namespaces(7)).
    let program = supervised(0, &["exit 3"]).wrapped_by(&unshare("--pid"));

    let outcome = program.run();

    outcome.expect(Exit(3), &["instance 1"]);
    assert_eq!(outcome.log_events().last(), Some(&"gave-up"), "{outcome}");
}

pub fn log_writer_gives_way_to_an_instance_at_the_process_limit() {
    require(&[Ability::OtherUser]);
    // RLIMIT_NPROC does not apply to root, so become a user who has no other processes. The limit
    // of two processes leaves room for the supervisor and an instance, but not for a log writer as
    // well.
    let setup = "user 61184; limit self NPROC 2; initialize 0; register; start; sleep 50";
    let program =
        Program::steps(&[setup, "exit 1", "exit 1", "stop"]).envs(&[("SAM_RESTART_DELAY", "100")]);

    let outcome = program.expect_instances(3);

    assert_eq!(outcome.logged("restarted").len(), 2, "{outcome}");
}

/// The supervisor raises the signal that killed its instance, but only the instance may dump core.
pub fn supervisor_that_dies_of_sigsegv_leaves_no_core_file() {
    let directory = Scratch::new("crash");
    let program = Program::steps(&["initialize 0 quit; register; start; raise SEGV"]);
    let with_core_files = ["prlimit", "--core=unlimited", "env", "-C", &directory.0];

    let outcome = program.wrapped_by(&with_core_files).run();

    outcome.expect(KilledBy(SIGSEGV), &["instance 1"]);
    assert!(!outcome.wait_status.unwrap().core_dumped(), "{outcome}");
}
