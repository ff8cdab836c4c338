//! Ready-made programs for the tests of settings, reporting and sam-status.

use crate::common::{Built, Program, has_corosync_libsam};

/// The exit code of `c-tests/steps` when a call of the library fails.
pub const CALL_FAILED: i32 = 99;

/// The log events of a program whose first instance hangs and whose second exits normally.
pub const ONE_HANG_EVENTS: [&str; 7] = [
    "started",
    "warned",
    "diagnosis",
    "killed",
    "lost",
    "restarted",
    "stopped",
];

/// Returns a program that initializes, registers, starts health checking and prints its pid.
///
/// Each instance then executes its own script from `instances`, and further instances repeat the
/// last script. SIGTERM, the default warning, only sets the event `R`.
pub fn supervised(interval_ms: u64, instances: &[&str]) -> Program {
    let setup = format!("on TERM set R; initialize {interval_ms}; register; start; pid");
    let scripts = [&[setup.as_str()], instances].concat();

    let built = if has_corosync_libsam() {
        Built::WithCorosync
    } else {
        Built::WithLibsamRs
    };
    Program::steps(&scripts).built(built)
}

/// Returns a program whose first `failures` instances fail at once and are restarted without a
/// delay. The next instance executes `last_script`.
pub fn crash_loop(failures: usize, last_script: &str) -> Program {
    let mut instances = vec!["exit 3"; failures];
    instances.push(last_script);
    supervised(0, &instances).envs(&[("SAM_RESTART_DELAY", "0")])
}
