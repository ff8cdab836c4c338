//! Signals to the supervisor, and the processes that a dead instance leaves behind.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use super::{program, status::listed_when};
use crate::common::Status::{Exit, KilledBy};
use crate::common::machine::{Ability, require};
use crate::common::{Program, TEST_TIMEOUT, signal};

pub fn signals_during_restart_delay_wait_for_the_next_sam_start() {
    // The sender waits for the end of the instance. The next one has no handlers at first, so a signal would kill it.
    let program = Program::steps(&[
        "initialize 0; register",
        "start; fork { orphan; kill supervisor USR1; kill supervisor 35 10; kill supervisor 35 20 }; exit 1",
        "sleep 200; on USR1 say USR1; on 35 { value; set A }; start; await A; await A; stop; exit 3",
    ]);
    let outcome = program.envs(&[("SAM_RESTART_DELAY", "3000")]).run();
    let mut says = outcome.stdout_lines();
    // The order between different signals is not promised.
    says[2..].sort();
    let expected = ["instance 1", "instance 2", "USR1", "value 10", "value 20"];
    assert!(outcome.ended == Exit(3) && says == expected, "{outcome}");
}

pub fn termination_signal_that_the_program_survives_is_logged_and_shown_by_sam_status() {
    let program = program(0, &["hang"]).start();
    let pid = program.instance(1);
    listed_when(&program, |one| one["state"] == "running");
    signal(program.pid(), SIGTERM);
    let line = program.wait_for_log_event("stopping");
    assert!(
        line.contains(&format!("from process {} ", std::process::id())),
        "{line}"
    );
    let (one, code) = listed_when(&program, |one| one["state"] == "told to end");
    assert_eq!((one["well"].as_bool(), code), (Some(false), 1), "{one}");
    signal(program.pid(), SIGTERM);
    signal(pid, SIGKILL);
    let outcome = program.finish(TEST_TIMEOUT);
    outcome.expect(KilledBy(SIGKILL), &["instance 1"]);
    assert_eq!(outcome.logged("stopping").len(), 1, "{outcome}");
}

pub fn sigterm_reaches_the_instance_once_unless_forwarding_is_off() {
    let counts = Program::steps(&[
        "on TERM { say SIGTERM; set A }; initialize 0; register; start; sleep 1500; pid; \
                          await A; sleep 1000; exit 3",
    ]);
    let off = counts.clone().envs(&[("SAM_FORWARD_SIGNALS", "0")]);
    // To the supervisor alone, and to its process group, which kill(2) takes as a negative pid.
    for (program, sign) in [(&counts, 1), (&off, -1)] {
        let program = program.start();
        program.instance(1);
        signal(sign * program.pid() as i32, SIGTERM);
        program
            .finish(TEST_TIMEOUT)
            .expect(Exit(3), &["instance 1", "SIGTERM"]);
    }
    // The end is final also without forwarding.
    let program = off.start();
    let pid = program.instance(1);
    signal(program.pid(), SIGTERM);
    program.wait_for_log_event("stopping");
    signal(pid, SIGKILL);
    program
        .finish(TEST_TIMEOUT)
        .expect(KilledBy(SIGKILL), &["instance 1"]);
}

pub fn kill_that_is_refused_is_logged_once() {
    require(&[Ability::OtherUser]);
    let program = Program::steps(&[
        "user 65534 0; ignore TERM; initialize 1000; register",
        "user 0; start; sleep 4000; user 65534; hang",
        "exit 3",
    ]);
    let outcome = program.run();
    outcome.expect(Exit(3), &["instance 1", "instance 2"]);
    assert_eq!(outcome.logged("refused").len(), 1, "{outcome}");
}

pub fn kill_group_ends_leftover_processes_before_next_instance() {
    // Only SIGKILL ends the child and the orphan that the instance leaves. A process from before sam_register stays.
    let program = "ignore TERM; fork sleep; initialize 0; register; start";
    let leaves = "fork sleep; fork fork sleep; wait; exit 1";
    // A warm spare is also a child of the supervisor, but no instance left it behind.
    for (kill_group, standby, children, left) in
        [("1", "0", 2, 1), ("1", "1", 3, 1), ("0", "0", 4, 3)]
    {
        let program = Program::steps(&[program, leaves, &format!("children {children}; stop")]);
        let settings = [
            ("SAM_KILL_GROUP", kill_group),
            ("SAM_STANDBY", standby),
            ("SAM_LOG", "off"),
        ];
        let outcome = program.envs(&settings).run();
        assert_eq!(
            (outcome.ended, outcome.left_behind.len()),
            (Exit(0), left),
            "{outcome}"
        );
    }
}
