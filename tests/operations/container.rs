//! A program as process 1 of a container.

use std::fs;

use nix::sys::signal::Signal::SIGTERM;

use super::{Folder, program, signal};
use crate::common::{
    Ended::Exit,
    PATIENCE, Program,
    machine::{Ability, as_root, require, words_in_container},
};

fn contained(program: Program) -> Program {
    require(&[Ability::Container]);
    program.through(&words_in_container())
}

/// Process 1 cannot end by a signal of its own, so the supervisor exits with the status that a shell would report.
pub fn process_1_exits_as_its_last_instance_ended() {
    for (end, code) in [("exit 3", 3), ("exit 0", 0), ("raise KILL", 137), ("raise SEGV", 139)] {
        let outcome = contained(program(0, &[end])).with(&[("SAM_RESTART_LIMIT", "2/3600")]).run();
        outcome.expect(Exit(code), &["instance 1", "instance 2", "instance 3"]);
    }
}

pub fn sigterm_to_process_1_stops_the_container() {
    let container = contained(program(0, &["await R; exit 4"])).start();
    container.wait_for("# pid of 1 ");
    // From outside of the namespace, as container engines do it. Process 1 is the only child of unshare(1).
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", container.pid())).unwrap();
    signal(children.trim(), SIGTERM);
    let line = container.wait_for_step("stopping");
    assert!(line.contains("SIGTERM passed on"), "no sender has a pid in the container: {line}");
    container.finish(PATIENCE).expect(Exit(4), &["instance 1"]);
}

pub fn process_1_reaps_orphans() {
    let program =
        Program::steps(&["initialize 0 quit; register; start; fork fork sleep 100; wait; children 1; stop"]);
    contained(program).with(&[("SAM_LOG", "off")]).run().expect(Exit(0), &["instance 1"]);
}

/// A container without /dev/log, without /proc, and with a root folder that cannot be written.
pub fn process_1_restarts_without_proc_in_a_read_only_root() {
    require(&[Ability::Container, Ability::Chroot]);
    let folder = Folder::new("container");
    let program = program(1500, &["raise KILL", "hang", "stop"]);
    folder.copy(&program);
    let enter = r#"mount --bind "$0" "$0" && mount -o remount,ro,bind "$0" && exec chroot "$0" "$@""#;
    let options =
        ["--mount", "--pid", "--fork", "--kill-child", "sh", "-c", enter, folder.0.to_str().unwrap()];
    let outcome = program.through(&[&["unshare"], as_root(), &options].concat()).run();
    outcome.expect(Exit(0), &["instance 1", "instance 2", "instance 3"]);
    assert!(outcome.errors().iter().all(|line| line.starts_with("sam[1]: ")), "{outcome}");
    let steps = ["started", "lost", "restarted", "warned", "killed", "lost", "restarted", "stopped"];
    assert_eq!(outcome.steps(), steps, "{outcome}");
}

/// The supervisor cannot list its children there, and one of them writes the log.
pub fn exit_with_0_after_a_fork_is_a_loss_also_without_proc() {
    require(&[Ability::Container]);
    let without_proc = ["unshare", "--mount", "sh", "-c", r#"umount -l /proc && exec "$@""#, "sh"];
    let program =
        Program::steps(&["initialize 0; register; start", "fork exit 0; wait; exit 0", "stop; exit 4"]);
    program.through(&without_proc).run().expect(Exit(4), &["instance 1", "instance 2"]);
}

/// As after `unshare --pid --fork`. The pids in /proc are those of other processes, such as kernel threads without memory.
pub fn hang_is_noticed_where_proc_shows_another_pid_namespace() {
    require(&[Ability::PidNamespace]);
    let others = [&["unshare"], as_root(), &["--pid", "--fork", "--kill-child"]].concat();
    let outcome = program(1000, &["hang", "stop"]).through(&others).run();
    outcome.expect(Exit(0), &["instance 1", "instance 2"]);
    assert_eq!(outcome.steps(), ["started", "warned", "killed", "lost", "restarted", "stopped"], "{outcome}");
}

pub fn supervisor_is_the_last_process_that_is_killed_when_memory_runs_out_unless_a_score_was_chosen() {
    require(&[Ability::OomScore]);
    let score = |pid: &str| fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    let begin = "on TERM set R; initialize 0; register; start; pid";
    for (chosen, supervisor) in [("0", "-999"), ("100", "100")] {
        let choose = ["sh", "-c", r#"echo "$0" >/proc/self/oom_score_adj; exec "$@""#, chosen];
        let program =
            Program::steps(&[begin, "await R; raise KILL", "await R; stop"]).through(&choose).start();
        for begin in ["# pid of 1 ", "# pid of 2 "] {
            let instance = program.wait_for(begin);
            // The supervisor lowers its score after the fork.
            crate::common::wait_for(|| {
                (score(&program.pid().to_string()).trim() == supervisor).then_some(())
            });
            let scores = [score(&program.pid().to_string()), score(&instance)];
            assert_eq!(scores.each_ref().map(|score| score.trim()), [supervisor, chosen]);
            signal(instance, SIGTERM);
        }
        program.finish(PATIENCE).expect(Exit(0), &["instance 1", "instance 2"]);
    }
}
