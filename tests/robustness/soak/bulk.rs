//! Tens of thousands of restarts in a row. Their number grows with SOAK_SECONDS.

use std::time::Duration;

use super::config;
use crate::common::{Running, Status::Exit, TEST_TIMEOUT};

/// The number of programs that run at the same time and share the restarts.
const PROGRAMS: u64 = 4;

/// Programs whose instances die as soon as they have started. The fields are statements of the
/// steps program.
struct CrashLoop {
    restarts_per_soak_second: u64,
    /// Executed once, before `sam_register`.
    setup: &'static str,
    /// Executed by every instance.
    check: &'static str,
    /// Executed by every instance but the last.
    crash: &'static str,
}

impl CrashLoop {
    /// Runs the programs, and fails unless each reaches its last instance. The command `register`
    /// checks that the instance ids are consecutive.
    fn run(&self) {
        let seconds = config::seconds();
        let last_instance = self.restarts_per_soak_second * seconds / PROGRAMS + 1;
        let script = format!(
            "initialize 0; {}; register quietly; {}; at {last_instance} exit 0; start; {}",
            self.setup, self.check, self.crash
        );
        let program = config::steps_program(&[&script])
            .envs(&[("SAM_LOG", "off"), ("SAM_RESTART_DELAY", "0")]);

        let programs: Vec<Running> = (0..PROGRAMS).map(|_| program.start()).collect();

        for running in programs {
            // The time limit is generous, and grows with the number of restarts.
            let outcome = running.finish(10 * TEST_TIMEOUT + Duration::from_secs(seconds));
            assert!(outcome.is(Exit(0), &[]), "{outcome}");
        }
    }
}

pub fn no_restart_is_lost() {
    let crash_loop = CrashLoop {
        restarts_per_soak_second: 2000,
        setup: "",
        check: "",
        crash: "raise KILL",
    };
    crash_loop.run();
}

pub fn no_death_in_a_store_tears_data() {
    let crash_loop = CrashLoop {
        restarts_per_soak_second: 200,
        // Each instance checks the 128 KiB of data, and then dies within 400 µs while it keeps
        // storing.
        setup: "fill 131072",
        check: "whole",
        crash: "die_within 400; repeat 1000000 fill 131072",
    };
    crash_loop.run();
}
