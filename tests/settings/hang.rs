//! The recovery of a hung instance: SAM_WARN_SIGNAL, SAM_HANG_SIGNAL, SAM_HANG_GRACE,
//! SAM_CORE_GRACE and SAM_DEBUG_HOLD.

use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::Signal::SIGUSR1;

use crate::common::host::{Ability, require};
use crate::common::runner::allow_lateness;
use crate::common::supervised::{ONE_HANG_EVENTS, supervised};
use crate::common::tools::{Scratch, command_of};
use crate::common::{
    Outcome, Process, Program, Running, Status::Exit, TEST_TIMEOUT, signal, wait_until,
};

/// Makes a program write its core files into `directory`.
fn with_core_files(program: Program, directory: &Scratch) -> Program {
    require(&[Ability::CoreFiles]);
    program.wrapped_by(&["prlimit", "--core=unlimited", "env", "-C", &directory.0])
}

/// Fails unless the log continues with the `expected` events after its first event, `started`.
#[track_caller]
fn assert_events_after_start(outcome: &Outcome, expected: &[&str]) {
    let after_start = &outcome.log_events()[1..];
    assert!(
        after_start.starts_with(expected),
        "expected {expected:?}: {outcome}"
    );
}

pub fn instance_killed_by_its_warning_signal_is_restarted_and_the_log_says_why() {
    let warn_with_sigkill = [("SAM_WARN_SIGNAL", "KILL")];

    // The supervisor warns a silent instance.
    let silent = supervised(1000, &["hang", "stop"]);
    let outcome = silent.envs(&warn_with_sigkill).expect_instances(2);
    let expected = [
        "started",
        "warned",
        "diagnosis",
        "lost",
        "restarted",
        "stopped",
    ];
    assert_eq!(outcome.log_events(), expected, "{outcome}");
    let lost = outcome.logged("lost")[0];
    assert!(lost.contains("after its silence"), "{outcome}");

    // An instance whose health check fails sends itself the warning.
    let unhealthy = Program::steps(&[
        "initialize 2000; register",
        "callback unhealthy; start; hang",
        "start; stop",
    ]);
    let outcome = unhealthy.envs(&warn_with_sigkill).expect_instances(2);
    let lost = outcome.logged("lost")[0];
    assert!(lost.contains("health check"), "{outcome}");
}

pub fn warn_signal_of_the_environment_overrides_that_of_the_program() {
    let program = Program::steps(&[
        "on USR1 say USR1; on USR2 say USR2; initialize 1000; warn_signal USR1; register",
        "start; hang",
        "",
    ]);

    // The program has selected SIGUSR1, but receives SIGUSR2.
    let outcome = program.clone().envs(&[("SAM_WARN_SIGNAL", "USR2")]).run();
    outcome.expect(Exit(0), &["instance 1", "USR2", "instance 2"]);

    // With signal 0 there is no warning, so neither handler prints anything.
    let without_warning = program.envs(&[("SAM_WARN_SIGNAL", "0")]);
    without_warning.expect_instances(2);
}

pub fn hang_signal_is_sent_to_hung_instance() {
    let cases = [
        // Each case is the value of SAM_HANG_SIGNAL, how the instance hangs, and the signal that
        // must kill it.
        ("USR2", "hang", "SIGUSR2"),
        // The supervisor must continue a stopped instance, or the signal would stay pending.
        ("SIGTRAP", "raise STOP", "SIGTRAP"),
        ("24", "hang", "SIGXCPU"),
    ];
    for (setting, script, fatal_signal) in cases {
        let program = supervised(1500, &[script, "stop"])
            .envs(&[("SAM_HANG_SIGNAL", setting)])
            .wrapped_by(&["prlimit", "--core=0"]);

        let outcome = program.expect_instances(2);

        assert_eq!(outcome.log_events(), ONE_HANG_EVENTS, "{outcome}");
        let cause = format!("died of {fatal_signal} ");
        assert!(outcome.logged("lost")[0].contains(&cause), "{outcome}");
    }
}

pub fn large_program_has_a_spare_from_its_first_warning_until_sigterm() {
    // After `memory`, a fork is slow enough to justify a spare, but finishes long before the kill.
    // `children 1` waits until the supervisor has only the instance, and `children 2` until it also
    // has a spare.
    let program = Program::steps(&[
        "memory 512; on TERM set A; initialize 4000; register; start",
        // Instance 1 has no spare until it is warned (event A).
        "children 1; await A; children 2; hang",
        // Later instances have one from the start, until the supervisor receives SIGTERM.
        "children 2; raise SEGV",
        "children 2; kill supervisor TERM; children 1; stop",
    ]);

    // The log writer would be a further child.
    program.envs(&[("SAM_LOG", "off")]).expect_instances(3);
}

/// Returns `true` if `file` has the ELF header of a core file. See elf(5).
fn is_core_file(file: &[u8]) -> bool {
    const ET_CORE: u16 = 4;

    // The 16-bit field e_type follows the 16 bytes of e_ident.
    let e_type = &file[16..18];
    file.starts_with(b"\x7fELF") && e_type == ET_CORE.to_ne_bytes()
}

pub fn hang_signal_abrt_leaves_core_file() {
    let directory = Scratch::new("core");
    let program = supervised(1500, &["hang", "stop"]).envs(&[("SAM_HANG_SIGNAL", "ABRT")]);

    let outcome = with_core_files(program, &directory).expect_instances(2);

    let lost = outcome.logged("lost")[0];
    assert!(lost.contains("SIGABRT (core requested)"), "{outcome}");
    let mut entries = fs::read_dir(&directory.0).unwrap();
    let entry = entries.next().expect("a core file").unwrap();
    let core = fs::read(entry.path()).unwrap();
    assert!(is_core_file(&core), "{:?}", &core[..20]);
}

pub fn instance_that_ignores_hang_signal_is_killed_after_grace() {
    const GRACE_MS: u64 = 3000;
    let running = supervised(1500, &["ignore ABRT; hang", "stop"])
        .envs(&[
            ("SAM_HANG_SIGNAL", "ABRT"),
            ("SAM_HANG_GRACE", &GRACE_MS.to_string()),
        ])
        .start();

    running.wait_for_stderr("sent SIGABRT");
    let aborted_at = Instant::now();
    running.wait_for_stderr("sent SIGKILL");
    let grace = aborted_at.elapsed();
    let outcome = running.expect_instances(2);

    // The event `killed` is logged once for SIGABRT and once for SIGKILL.
    let expected = ["warned", "diagnosis", "killed", "killed", "lost"];
    assert_events_after_start(&outcome, &expected);

    // Half the grace period is enough, because the test may have read the first line late.
    assert!(
        grace >= Duration::from_millis(GRACE_MS / 2),
        "killed {grace:?} after SIGABRT"
    );
}

/// A slow core dump does not count as a hang, and the log names the signal that caused the dump.
pub fn slow_core_dump_is_cut_short_only_after_core_grace() {
    const GRACE: Duration = Duration::from_secs(3);
    allow_lateness(GRACE / 2);

    let directory = Scratch::new("huge");
    let settings = [
        ("SAM_HANG_SIGNAL", "ABRT"),
        ("SAM_HANG_GRACE", "500ms"),
        ("SAM_CORE_GRACE", &GRACE.as_millis().to_string()),
    ];

    // `space` makes the core dump slow. The supervisor logs `dying` when it notices the dump, and
    // `killed` when it cuts the dump short. After a hang, the first `killed` is the SIGABRT.
    let after_crash = vec!["dying", "killed", "lost"];
    let after_hang = vec!["warned", "diagnosis", "killed", "dying", "killed", "lost"];

    // `space` itself can take longer than the interval.
    let cases = [
        ("stop; space; start; raise SEGV", "SIGSEGV", after_crash),
        ("stop; space; start; hang", "SIGABRT", after_hang),
    ];
    for (script, fatal_signal, events) in cases {
        let program = supervised(1000, &[script, "stop"]).envs(&settings);
        let running = with_core_files(program, &directory).start();

        running.wait_for_log_event("dying");
        let noticed_at = Instant::now();
        running.wait_for_stderr("still dying, sent SIGKILL");
        let waited = noticed_at.elapsed();
        let outcome = running.expect_instances(2);

        assert_events_after_start(&outcome, &events);
        // Half the grace period is enough, because the test may have read the first line late.
        assert!(waited >= GRACE / 2, "killed after {waited:?}: {outcome}");
        let cause = format!("died of {fatal_signal} (core requested)");
        assert!(outcome.logged("lost")[0].contains(&cause), "{outcome}");
    }
}

/// Starts a program that is healthy until it receives SIGUSR1, and then hangs.
fn start_hanging_on_sigusr1(variables: &[(&str, &str)]) -> Running {
    let script = "on USR1 { say hangs; silence }; say # ready; beat; sleep";
    let running = supervised(1500, &[script, "stop"]).envs(variables).start();
    running.wait_for_stdout("# ready");
    running
}

/// Attaches strace to a process. Dropping the result detaches it.
fn attach_tracer(pid: &str) -> Running {
    let strace = command_of(&["strace", "-qq", "-o", "/dev/null", "-p", pid]);
    let tracer = Running::start_with_one_pipe(strace);
    wait_until("strace to attach", || {
        Process::of(pid).status("TracerPid") == tracer.pid().to_string()
    });
    tracer
}

pub fn debug_hold_suspends_health_checks_of_traced_instance() {
    require(&[Ability::Tracing]);
    let running = start_hanging_on_sigusr1(&[("SAM_DEBUG_HOLD", "1")]);
    let tracer = attach_tracer(&running.wait_for_instance(1));
    running.wait_for_log_event("held");

    signal(running.wait_for_instance(1), SIGUSR1);
    running.wait_for_stdout("hangs");
    // Wait twice as long as the supervisor would without the hold: it kills a silent instance after
    // two intervals, or 3 s.
    thread::sleep(Duration::from_secs(6));
    drop(tracer);

    // Once the tracer has detached, the hang is handled as usual.
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(0), &["instance 1", "hangs", "instance 2"]);
    let expected = ["held", "released", "warned", "diagnosis", "killed"];
    assert_events_after_start(&outcome, &expected);
}

pub fn traced_hung_instance_is_killed_without_debug_hold() {
    require(&[Ability::Tracing]);
    let running = start_hanging_on_sigusr1(&[]);
    let _tracer = attach_tracer(&running.wait_for_instance(1));

    signal(running.wait_for_instance(1), SIGUSR1);

    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(0), &["instance 1", "hangs", "instance 2"]);
}
