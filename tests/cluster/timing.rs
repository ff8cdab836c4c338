//! Clocks and tolerances for the cluster tests.

use std::{thread, time::Duration};

use nix::time::{ClockId, clock_gettime};

use crate::common::runner::allow_lateness;

/// How late an event may be on a busy host.
///
/// Such a generous limit still detects the bugs that matter here: a program that waits for a frozen
/// corosync, or that keeps running without quorum, does so until the test is over.
pub const TOLERANCE_MS: u64 = 20_000;

/// How long a call with the CMAP policy waits for corosync to publish the new state.
pub const PUBLISH_TIMEOUT_MS: u64 = 1000;

/// Returns the time of CLOCK_MONOTONIC, which is also the clock in a program's reports.
pub fn now_ms() -> u64 {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC).expect("read the clock");
    Duration::from(now).as_millis() as u64
}

/// Sleeps, to give an event that must not happen the time to happen.
pub fn observe_for(ms: u64) {
    thread::sleep(Duration::from_millis(ms));
}

/// Declares that the calling test measures time, so that it is repeated if the host stalls.
pub fn measures_time() {
    allow_lateness(Duration::from_millis(100));
}
