//! How SAM_RESTART_DELAY, SAM_FORWARD_SIGNALS and SAM_KILL_GROUP affect signals, and what the log
//! and sam-status say about them.

use std::process;

use nix::sys::signal::Signal::{SIGINT, SIGKILL, SIGTERM, SIGUSR1};

use crate::common::Status::{Exit, KilledBy};
use crate::common::host::{Ability, require};
use crate::common::supervised::supervised;
use crate::common::{Program, Running, TEST_TIMEOUT, signal};
use crate::sam_status::query::{UNHEALTHY, wait_for_state};

/// Starts a program with SIGINT and SIGQUIT ignored, as a shell script starts a background job.
const IN_BACKGROUND: [&str; 4] = ["sh", "-c", r#"trap "" INT QUIT; exec "$@""#, "sh"];

pub fn signals_during_restart_delay_wait_for_the_next_sam_start() {
    // A child sends the signals once the first instance has exited. The second instance installs
    // its handlers late, so a signal that was forwarded too early would kill it. Signal 35 is a
    // real-time signal, so both copies are queued, with the values 10 and 20.
    let program = Program::steps(&[
        "initialize 0; register",
        "start; \
         fork { orphan; kill supervisor USR1; kill supervisor 35 10; kill supervisor 35 20 }; \
         exit 1",
        "sleep 200; on USR1 say USR1; on 35 { value; set A }; \
         start; await A; await A; stop; exit 3",
    ]);

    let outcome = program.envs(&[("SAM_RESTART_DELAY", "3000")]).run();

    // The order of different signals is unspecified, so sort what follows the two `instance` lines.
    let mut lines = outcome.stdout_lines();
    lines[2..].sort();
    let expected = ["instance 1", "instance 2", "USR1", "value 10", "value 20"];
    assert_eq!(lines, expected, "{outcome}");
    assert_eq!(outcome.status, Exit(3), "{outcome}");
}

/// Starts a program in the background, and waits until its first restart is being delayed.
fn start_in_restart_delay(delay: &str) -> Running {
    let running = supervised(0, &["exit 1", "stop"])
        .envs(&[("SAM_RESTART_DELAY", delay)])
        .wrapped_by(&IN_BACKGROUND)
        .start();
    running.wait_for_log_event("delayed");
    running
}

pub fn termination_signal_ends_a_restart_delay_unless_the_program_ignores_it() {
    // SIGTERM terminates the supervisor long before the delay is over.
    let running = start_in_restart_delay("600s");
    signal(running.pid(), SIGTERM);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGTERM), &["instance 1"]);

    // A background program ignores SIGINT, so it is restarted after the delay.
    let running = start_in_restart_delay("2s");
    signal(running.pid(), SIGINT);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(0), &["instance 1", "instance 2"]);
}

pub fn interrupt_that_the_program_ignores_does_not_end_supervision() {
    let program = supervised(0, &["hang", "stop"]).wrapped_by(&IN_BACKGROUND);
    let running = program.start();
    running.wait_for_instance(1);

    // The supervisor handles SIGINT first, so it would log that before SIGUSR1 kills the instance.
    signal(running.pid(), SIGINT);
    signal(running.pid(), SIGUSR1);

    let outcome = running.expect_instances(2);
    assert!(outcome.logged("stopping").is_empty(), "{outcome}");
}

pub fn termination_signal_that_the_program_survives_is_logged_and_shown_by_sam_status() {
    let running = supervised(0, &["hang"]).start();
    let instance = running.wait_for_instance(1);
    wait_for_state(&running, "running");

    signal(running.pid(), SIGTERM);

    let line = running.wait_for_log_event("stopping");
    let sender = format!("from process {} ", process::id());
    assert!(line.contains(&sender), "{line}");
    let shown = wait_for_state(&running, "told to end");
    assert_eq!(shown.entry["well"], false, "{shown:?}");
    assert_eq!(shown.exit_code, UNHEALTHY, "{shown:?}");

    // A second SIGTERM is not logged again, and the instance is not restarted.
    signal(running.pid(), SIGTERM);
    signal(instance, SIGKILL);

    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGKILL), &["instance 1"]);
    assert_eq!(outcome.logged("stopping").len(), 1, "{outcome}");
}

pub fn sigterm_reaches_the_instance_once_unless_forwarding_is_off() {
    // The instance sleeps after the first SIGTERM, so that a duplicate would show in the output.
    let script = "on TERM { say SIGTERM; set A }; initialize 0; register; start; sleep 1500; pid; \
                  await A; sleep 1000; exit 3";
    let forwarding = Program::steps(&[script]);
    let not_forwarding = forwarding.clone().envs(&[("SAM_FORWARD_SIGNALS", "0")]);

    // A signal to the supervisor is forwarded.
    let running = forwarding.start();
    running.wait_for_instance(1);
    signal(running.pid(), SIGTERM);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(3), &["instance 1", "SIGTERM"]);

    // Without forwarding, a signal to the process group arrives only once.
    let running = not_forwarding.start();
    running.wait_for_instance(1);
    let process_group = -(running.pid() as i32);
    signal(process_group, SIGTERM);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(3), &["instance 1", "SIGTERM"]);

    // Without forwarding, a signal to the supervisor still prevents the next restart.
    let running = not_forwarding.start();
    let instance = running.wait_for_instance(1);
    signal(running.pid(), SIGTERM);
    running.wait_for_log_event("stopping");
    signal(instance, SIGKILL);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGKILL), &["instance 1"]);
}

pub fn kill_that_is_refused_is_logged_once() {
    require(&[Ability::OtherUser]);
    // The supervisor runs as nobody, so it cannot signal the first instance while that is root.
    let program = Program::steps(&[
        "user 65534 0; ignore TERM; initialize 1000; register",
        "user 0; start; sleep 4000; user 65534; hang",
        "exit 3",
    ]);

    let outcome = program.run();

    outcome.expect(Exit(3), &["instance 1", "instance 2"]);
    let refusals = outcome.logged("refused");
    assert_eq!(refusals.len(), 2, "{outcome}");
    for (line, signal) in refusals.iter().zip(["SIGTERM", "SIGKILL"]) {
        assert!(line.contains(signal), "{outcome}");
        assert!(line.contains("CAP_KILL"), "{outcome}");
    }
}

/// Runs a program that forks a child before `sam_register`, and whose first instance leaves a child
/// and an orphan. Only SIGKILL terminates these three.
///
/// The second instance exits when the supervisor has `child_count` children, including itself.
/// Returns the number of processes that outlive the program.
fn count_survivors(settings: &[(&str, &str)], child_count: usize) -> usize {
    let program = Program::steps(&[
        "ignore TERM; fork sleep; initialize 0; register; start",
        "fork sleep; fork fork sleep; wait; exit 1",
        &format!("children {child_count}; stop"),
    ]);

    let outcome = program.envs(settings).envs(&[("SAM_LOG", "off")]).run();

    assert_eq!(outcome.status, Exit(0), "{outcome}");
    outcome.left_behind.len()
}

pub fn kill_group_kills_leftover_processes_before_next_instance() {
    // Only the early child, which was forked before sam_register, survives.
    let kill_group = [("SAM_KILL_GROUP", "1"), ("SAM_STANDBY", "0")];
    let children = ["early child", "instance"];
    assert_eq!(count_survivors(&kill_group, children.len()), 1);

    // A spare is a further child of the supervisor, but not a leftover.
    let with_spare = [("SAM_KILL_GROUP", "1"), ("SAM_STANDBY", "1")];
    let children = ["early child", "instance", "spare"];
    assert_eq!(count_survivors(&with_spare, children.len()), 1);

    // Without the setting, the two processes that the first instance left survive too.
    let no_kill_group = [("SAM_KILL_GROUP", "0"), ("SAM_STANDBY", "0")];
    let children = ["early child", "instance", "leftover child", "orphan"];
    assert_eq!(count_survivors(&no_kill_group, children.len()), 3);
}
