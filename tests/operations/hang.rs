//! SAM_HANG_SIGNAL, SAM_HANG_GRACE and SAM_DEBUG_HOLD: the recovery of a hung instance.

use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::Signal::SIGUSR1;

use super::{ONE_HANG, program};
use crate::common::machine::{Ability, require};
use crate::common::tools::{Scratch, command_of};
use crate::common::{Process, Program, Running, Status::Exit, TEST_TIMEOUT, signal, wait_until};

/// Lets a program write core files into a folder.
fn with_cores(program: Program, folder: &Scratch) -> Program {
    require(&[Ability::CoreFiles]);
    program.wrapped_by(&["prlimit", "--core=unlimited", "env", "-C", &folder.0])
}

pub fn hang_signal_is_sent_to_hung_instance() {
    // A stopped instance is continued, or it would not notice the signal.
    for (name, signal, hang) in [
        ("USR2", "SIGUSR2", "hang"),
        ("SIGTRAP", "SIGTRAP", "raise STOP"),
        ("24", "SIGXCPU", "hang"),
    ] {
        let program = program(1500, &[hang, "stop"]).envs(&[("SAM_HANG_SIGNAL", name)]);
        let outcome = program
            .wrapped_by(&["prlimit", "--core=0"])
            .expect_instances(2);
        assert_eq!(outcome.log_events(), ONE_HANG, "{outcome}");
        assert!(
            outcome.logged("lost")[0].contains(&format!("died of {signal} ")),
            "{outcome}"
        );
    }
}

pub fn large_program_has_a_spare_from_its_first_warning_until_sigterm() {
    // The spare is made only if a fork takes long, and is yet over long before the kill.
    let program = Program::steps(&[
        "memory 512; on TERM set A; initialize 4000; register; start",
        "children 1; await A; children 2; hang",
        "children 2; raise SEGV",
        "children 2; kill supervisor TERM; children 1; stop",
    ]);
    // The writer of standard error would be a further child.
    program.envs(&[("SAM_LOG", "off")]).expect_instances(3);
}

pub fn hang_signal_abrt_leaves_core_file() {
    let folder = Scratch::new("core");
    let program = program(1500, &["hang", "stop"]).envs(&[("SAM_HANG_SIGNAL", "ABRT")]);
    let outcome = with_cores(program, &folder).expect_instances(2);
    assert!(
        outcome.logged("lost")[0].contains("SIGABRT (core requested)"),
        "{outcome}"
    );
    let cores: Vec<_> = fs::read_dir(&folder.0)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    let core = fs::read(&cores[0]).unwrap();
    // Bytes 16 and 17 of an ELF header hold the type, here ET_CORE (elf(5)).
    assert!(
        core.starts_with(b"\x7fELF") && core[16..18] == 4_u16.to_ne_bytes(),
        "{:?}",
        &core[..20]
    );
}

pub fn instance_that_ignores_hang_signal_is_killed_after_grace() {
    let program = program(1500, &["ignore ABRT; hang", "stop"]);
    let program = program
        .envs(&[("SAM_HANG_SIGNAL", "ABRT"), ("SAM_HANG_GRACE", "3000")])
        .start();
    program.wait_for_stderr("sent SIGABRT");
    let sent = Instant::now();
    program.wait_for_stderr("sent SIGKILL");
    let waited = sent.elapsed();
    let outcome = program.expect_instances(2);
    assert_eq!(
        outcome.log_events()[1..6],
        ["warned", "diagnosis", "killed", "killed", "lost"],
        "{outcome}"
    );
    // The test allows 1500 ms less than the grace, because it may have read the first line late.
    assert!(
        waited >= Duration::from_millis(1500),
        "killed {waited:?} after SIGABRT"
    );
}

/// A crash whose core file takes long is neither a silence nor a hang. The log tells the signal of the crash.
pub fn core_dump_has_its_own_time_and_is_cut_short_after_it() {
    let folder = Scratch::new("huge");
    let hang = ["warned", "diagnosis", "killed", "dying", "killed", "lost"];
    for (end, signal, steps) in [
        ("raise SEGV", "SIGSEGV", &hang[3..]),
        ("hang", "SIGABRT", &hang),
    ] {
        let program = program(1000, &[&format!("space; {end}"), "stop"]);
        let variables = [
            ("SAM_HANG_SIGNAL", "ABRT"),
            ("SAM_HANG_GRACE", "500"),
            ("SAM_CORE_GRACE", "1500"),
        ];
        let outcome = with_cores(program.envs(&variables), &folder).expect_instances(2);
        assert_eq!(outcome.log_events()[1..=steps.len()], *steps, "{outcome}");
        let cause = format!("died of {signal} (core requested)");
        assert!(outcome.logged("lost")[0].contains(&cause), "{outcome}");
    }
}

/// Starts a program that is healthy until SIGUSR1, and then hangs. Returns it and a debugger that watches its instance
/// until it is dropped.
fn start_traced(variables: &[(&str, &str)]) -> (Running, Running) {
    require(&[Ability::Tracing]);
    let waits = "on USR1 { say hangs; silence }; say # ready; beat; sleep";
    let program = program(1500, &[waits, "stop"]).envs(variables).start();
    program.wait_for("# ready");
    let pid = program.instance(1);
    let tracer = Running::start_with_one_pipe(command_of(&[
        "strace",
        "-qq",
        "-o",
        "/dev/null",
        "-p",
        &pid,
    ]));
    wait_until("strace", || {
        Process::of(&pid).status("TracerPid") == tracer.pid().to_string()
    });
    (program, tracer)
}

pub fn debug_hold_suspends_health_checks_of_traced_instance() {
    let (program, tracer) = start_traced(&[("SAM_DEBUG_HOLD", "1")]);
    program.wait_for_log_event("held");
    signal(program.instance(1), SIGUSR1);
    program.wait_for("hangs");
    // Far more than the two intervals after which the supervisor would kill the instance.
    thread::sleep(Duration::from_secs(6));
    drop(tracer);
    let outcome = program.finish(TEST_TIMEOUT);
    outcome.expect(Exit(0), &["instance 1", "hangs", "instance 2"]);
    assert_eq!(
        outcome.log_events()[1..6],
        ["held", "released", "warned", "diagnosis", "killed"],
        "{outcome}"
    );
}

pub fn traced_hung_instance_is_killed_without_debug_hold() {
    let (program, _tracer) = start_traced(&[]);
    signal(program.instance(1), SIGUSR1);
    program
        .finish(TEST_TIMEOUT)
        .expect(Exit(0), &["instance 1", "hangs", "instance 2"]);
}
