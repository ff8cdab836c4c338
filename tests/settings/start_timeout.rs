//! SAM_START_TIMEOUT, which limits the time before an instance's first `sam_start`.

use nix::sys::signal::Signal::SIGTERM;

use crate::common::Program;
use crate::common::Status::{Exit, KilledBy};
use crate::common::supervised::ONE_HANG_EVENTS;

pub fn instance_that_hangs_before_sam_start_is_diagnosed_killed_and_restarted() {
    for interval_ms in [1000, 0] {
        let setup = format!("ignore TERM; initialize {interval_ms}; register");
        // Instance 2 shows that the timeout is over once an instance has started.
        let program = Program::steps(&[&setup, "hang", "start; stop; sleep 2500"]);

        let outcome = program
            .envs(&[("SAM_START_TIMEOUT", "2s")])
            .expect_instances(2);

        assert_eq!(outcome.log_events(), ONE_HANG_EVENTS, "{outcome}");
        let warning = outcome.logged("warned")[0];
        assert!(warning.contains("2000 ms (SAM_START_TIMEOUT)"), "{outcome}");
        let diagnosis = outcome.logged("diagnosis")[0];
        assert!(diagnosis.contains("main thread"), "{outcome}");
    }
}

pub fn policy_and_restart_limit_apply_after_the_start_timeout() {
    let timeout = ("SAM_START_TIMEOUT", "1s");

    let quits = Program::steps(&["initialize 1000 quit; register; hang"]);
    let outcome = quits.envs(&[timeout]).run();
    outcome.expect(KilledBy(SIGTERM), &["instance 1"]);

    let restarts = Program::steps(&["initialize 1000; register", "start; exit 3", "hang"]);
    let outcome = restarts
        .envs(&[timeout, ("SAM_RESTART_LIMIT", "2/1h")])
        .run();
    outcome.expect(
        KilledBy(SIGTERM),
        &["instance 1", "instance 2", "instance 3"],
    );
}

pub fn slow_start_is_not_limited_by_default_or_with_a_timeout_of_0() {
    let program = Program::steps(&["initialize 1000; register; sleep 2500; start; stop"]);

    for settings in [&[][..], &[("SAM_START_TIMEOUT", "0")]] {
        let outcome = program.clone().envs(settings).run();

        outcome.expect(Exit(0), &["instance 1"]);
    }
}
