//! How `sam_initialize` and `sam_register` connect to corosync, and how they fail if they cannot.

use std::fs;

use super::cmap::assert_state_after;
use super::timing::observe_for;
use super::{corosync::Node, namespace::Namespace, program::Program};
use crate::common::constants::{
    CMAP, CS_ERR_BAD_HANDLE, CS_ERR_LIBRARY, CS_ERR_NOT_SUPPORTED, CS_ERR_TIMEOUT, CS_OK, QUIT,
    QUORUM, RESTART,
};
use crate::common::host::require_programs;
use crate::common::wait_until;

const CS_ERR_NO_SPACE: i32 = 15;

#[track_caller]
fn assert_no_children(namespace: &Namespace, pid: i32) {
    let children = namespace.process(pid).children();
    assert!(children.is_empty(), "{children:?}");
}

pub fn policies_that_need_corosync_are_refused_without_it() {
    let namespace = Namespace::new();
    let mut program = Program::steps(&namespace, &[]);

    // A failed sam_initialize leaves no session open, so it can be called again.
    for policy in [QUIT | QUORUM, RESTART | QUORUM, QUIT | QUORUM | CMAP] {
        assert_eq!(program.initialize(1000, policy), CS_ERR_LIBRARY);
    }

    // With CMAP alone, it is sam_register that fails, and the program remains a single process.
    program.expect_register_to_fail(CS_ERR_BAD_HANDLE);
    assert_eq!(program.execute("start").pid, program.supervisor);
    assert_no_children(&namespace, program.supervisor);

    // The other policies work.
    for policy in [QUIT, RESTART] {
        let mut program = Program::steps(&namespace, &[]).register(10_000, policy);
        program.execute_ok(&["start", "stop"]);
    }
}

pub fn frozen_corosync_makes_quorum_initialize_and_cmap_register_fail() {
    let node = Node::alone();
    node.freeze();

    // QUORUM contacts corosync in sam_initialize, and CMAP in sam_register.
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(1000, RESTART | QUORUM), CS_ERR_TIMEOUT);
    program.expect_register_to_fail(CS_ERR_BAD_HANDLE);

    // Once corosync answers again, the same program can register.
    node.thaw();
    program.execute_ok(&["register", "start"]);
}

pub fn failed_fork_of_first_instance_leaves_no_key_and_no_process() {
    require_programs(&["strace"]);
    let node = Node::alone();
    // The first fork creates the cluster helper, so make the second one fail.
    let inject = "--inject=clone,clone3:error=EAGAIN:when=2";
    let strace = ["strace", "-o", "/dev/null", "--trace=clone,clone3", inject];
    let mut program = Program::steps(&node.namespace, &strace);

    program.expect_register_to_fail(CS_ERR_LIBRARY);

    node.wait_for_no_keys();
    assert_no_children(&node.namespace, program.supervisor);
    // A second attempt succeeds.
    assert_state_after(&node, &mut program, &["register"], "stopped");
}

/// Makes a shared library unloadable inside a namespace.
fn hide_library(namespace: &Namespace, soname: &str) {
    let cache = namespace.output("ldconfig -p");
    let path = cache
        .split_whitespace()
        .find(|word| word.ends_with(&format!("/{soname}")))
        .expect(soname);
    namespace.run(&format!("mount --bind /dev/null {path}"));
}

pub fn policies_that_need_client_libraries_are_not_supported_without_them() {
    let node = Node::alone();
    hide_library(&node.namespace, "libquorum.so.5");
    hide_library(&node.namespace, "libcmap.so.4");
    let mut program = Program::steps(&node.namespace, &[]);

    // QUORUM fails in sam_initialize, and the log names the missing library.
    let code = program.initialize(1000, RESTART | QUORUM);
    assert_eq!(code, CS_ERR_NOT_SUPPORTED);
    program.wait_for_output("libquorum.so.5");

    // CMAP fails in the same way, but in sam_register.
    program.expect_register_to_fail(CS_ERR_NOT_SUPPORTED);
    program.wait_for_output("libcmap.so.4");

    // A policy that needs neither library works.
    let mut standalone = node.register(10_000, RESTART);
    standalone.execute_ok(&["start", "stop"]);
}

/// Runs `harden` between `sam_initialize` and `sam_register`, which keeps the cluster helper from
/// working. Checks that the log gives `cause` once, and that `sam_start` keeps waiting.
fn assert_cause_is_logged_once(harden: impl Fn(&Node, &mut Program), cause: &str) {
    let node = Node::alone();
    let mut program = Program::steps(&node.namespace, &[]);
    assert_eq!(program.initialize(10_000, RESTART | QUORUM), CS_OK);

    harden(&node, &mut program);
    program.execute_ok(&["register"]);
    program.send("start");

    program.wait_for_output(cause);
    observe_for(3000);
    assert_eq!(program.output().matches(cause).count(), 1);
    assert!(!program.has_unread_report("start"));
}

/// Sets a resource limit of a program that has not registered yet.
fn set_limit(node: &Node, program: &Program, option: &str) {
    let command = format!("prlimit --pid {} {option}", program.supervisor);
    node.namespace.run(&command);
}

pub fn log_names_uidgid_if_corosync_refuses_the_new_user() {
    assert_cause_is_logged_once(|_, program| program.execute_ok(&["user 65534"]), "uidgid");
}

pub fn log_names_chroot_if_the_client_library_is_out_of_reach() {
    assert_cause_is_logged_once(
        |node, _| hide_library(&node.namespace, "libquorum.so.5"),
        "preload them if the program calls chroot(2)",
    );
}

pub fn log_names_the_limit_that_crashes_the_cluster_helper() {
    assert_cause_is_logged_once(
        |node, program| set_limit(node, program, "--stack=262144 --core=0"),
        "died of SIGSEGV; it needs an RLIMIT_STACK",
    );
}

pub fn log_names_the_limit_that_denies_the_cluster_helper_its_memory() {
    assert_cause_is_logged_once(
        |node, program| set_limit(node, program, "--data=2000000 --core=0"),
        "RLIMIT_DATA",
    );
}

pub fn cluster_helper_works_with_the_stack_that_the_log_asks_for() {
    let node = Node::alone();
    let program = Program::steps(&node.namespace, &["prlimit", "--stack=2097152"]);

    let mut program = program.register(10_000, RESTART | QUORUM | CMAP);

    program.execute_ok(&["start"]);
    node.wait_for_state(&program, "running");
}

pub fn failed_register_names_uidgid_if_corosync_refuses_the_user() {
    let node = Node::alone();
    let mut program = Program::steps(&node.namespace, &[]);
    program.execute_ok(&["user 65534"]);

    program.expect_register_to_fail(CS_ERR_BAD_HANDLE);

    program.wait_for_output("uidgid");
}

/// Fills the node's own /dev/shm with the file /dev/shm/filler.
fn fill_dev_shm(node: &Node) {
    // Each client has a directory there, whose space would become free later.
    wait_until("corosync to have no clients", || {
        let entries = fs::read_dir(node.namespace.outside_path("/dev/shm")).unwrap();
        !entries.flatten().any(|entry| entry.path().is_dir())
    });

    node.namespace.run("mount -o remount,size=32m /dev/shm");
    // This ends with ENOSPC.
    node.namespace
        .output("dd if=/dev/zero of=/dev/shm/filler bs=1M count=32");
}

pub fn full_dev_shm_gives_cs_err_no_space_and_is_named_in_the_log() {
    const CAUSE: &str = "/dev/shm is full or too small";
    let node = Node::alone();
    fill_dev_shm(&node);

    let mut with_quorum = Program::steps(&node.namespace, &[]);
    let code = with_quorum.initialize(10_000, RESTART | QUORUM);
    assert_eq!(code, CS_ERR_NO_SPACE);
    with_quorum.wait_for_output(CAUSE);

    // With CMAP, sam_register returns the same code whatever keeps it from connecting.
    let mut with_cmap = Program::steps(&node.namespace, &[]);
    with_cmap.expect_register_to_fail(CS_ERR_BAD_HANDLE);
    with_cmap.wait_for_output(CAUSE);

    // The call succeeds once there is room.
    node.namespace.run("rm /dev/shm/filler");
    assert_eq!(with_quorum.initialize(10_000, RESTART | QUORUM), CS_OK);
}

pub fn client_libraries_are_mapped_in_neither_instance_nor_supervisor() {
    let node = Node::alone();
    let mut program = node.register(10_000, RESTART | QUORUM | CMAP);
    program.execute_ok(&["start"]);

    // Inspect the second instance, which is forked after the supervisor has contacted corosync.
    program.send("raise KILL");
    let second_instance = program.wait_for_report("register").pid;

    for pid in [second_instance, program.supervisor] {
        let maps = node.namespace.process(pid).read("maps");
        assert!(maps.contains("libsam.so.4"), "{maps}");
        for library in ["libcmap", "libquorum", "libqb"] {
            assert!(!maps.contains(library), "{library} in pid {pid}:\n{maps}");
        }
    }
}

/// Executes `setup`, and checks that `call` returns `code` without causing a SIGCHLD.
///
/// The call contacts corosync from a helper process. Meanwhile one thread of the program reaps
/// every child that it can, and another allocates memory.
fn assert_no_sigchld(namespace: &Namespace, setup: &[&str], call: &str, code: i32) {
    let mut program = Program::steps(namespace, &[]);
    program.execute_ok(setup);
    program.execute_ok(&["on CHLD say SIGCHLD", "thread reap", "thread allocate"]);

    // CS_ERR_LIBRARY is returned at once and the call can be repeated, so use that to make it
    // likely that a fork finds the other thread inside malloc(3).
    let attempts = if code == CS_ERR_LIBRARY { 50 } else { 1 };
    for _ in 0..attempts {
        assert_eq!(program.execute(call).value, code);
    }

    // Give a late SIGCHLD time to arrive. Its handler would report the signal number.
    program.execute_ok(&["sleep 20"]);
    let handler_report = format!("SIGCHLD {}", libc::SIGCHLD);
    assert!(!program.output().contains(&handler_report));
}

pub fn calls_that_contact_corosync_cause_no_sigchld_in_the_program() {
    let with_quorum = format!("initialize 1000 {}", RESTART | QUORUM);
    let with_cmap = format!("initialize 1000 {}", RESTART | CMAP);

    // The call succeeds, whether or not the program is a subreaper, which inherits orphans.
    let node = Node::alone();
    assert_no_sigchld(&node.namespace, &[], &with_quorum, CS_OK);
    assert_no_sigchld(&node.namespace, &["subreaper"], &with_quorum, CS_OK);

    // The call times out, because corosync is frozen.
    node.freeze();
    let frozen = &node.namespace;
    assert_no_sigchld(frozen, &["subreaper"], &with_quorum, CS_ERR_TIMEOUT);

    // The call fails, because corosync is not running.
    let no_corosync = Namespace::new();
    assert_no_sigchld(&no_corosync, &[], &with_quorum, CS_ERR_LIBRARY);
    assert_no_sigchld(&no_corosync, &[&with_cmap], "register", CS_ERR_BAD_HANDLE);
}
