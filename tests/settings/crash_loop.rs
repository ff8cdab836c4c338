//! The delay before a restart: by default in a crash loop, and with SAM_RESTART_DELAY.

use std::time::Duration;

use crate::common::Outcome;
use crate::common::Status::Exit;
use crate::common::supervised::supervised;

/// Fails unless the log announces exactly these restart delays.
#[track_caller]
fn assert_delays(outcome: &Outcome, expected_ms: &[u32]) {
    let lines = outcome.logged("delayed");
    assert_eq!(lines.len(), expected_ms.len(), "{outcome}");
    for (line, ms) in lines.iter().zip(expected_ms) {
        assert!(line.contains(&format!(" {ms} ms")), "{outcome}");
    }
}

pub fn restart_delay_doubles_up_to_its_maximum() {
    // A real program, such as one whose port is in use, may take longer to fail than the delay.
    let fails = "sleep 100; exit 1";
    let program = supervised(0, &[fails, fails, fails, fails, "stop"]);

    let outcome = program.envs(&[("SAM_RESTART_DELAY", "50..200")]).run();

    let delays_ms = [50, 100, 200, 200];
    assert_delays(&outcome, &delays_ms);
    assert_eq!(outcome.status, Exit(0), "{outcome}");

    // The delays were not only logged, but added to the 100 ms that each failing instance slept.
    let shortest_ms: u32 = delays_ms.iter().map(|delay_ms| 100 + delay_ms).sum();
    let shortest_lifetime = Duration::from_millis(shortest_ms.into());
    assert!(outcome.lifetime >= shortest_lifetime, "{outcome}");
}

/// Runs a program whose first twelve instances execute `script`, and whose thirteenth exits
/// normally.
fn run_twelve_restarts(script: &str, settings: &[(&str, &str)]) -> Outcome {
    let mut instances = vec![script; 12];
    instances.push("stop");
    let program = supervised(0, &instances).envs(settings);
    program.expect_instances(13)
}

pub fn crash_loop_is_delayed_by_default_but_not_after_success_or_with_a_setting() {
    // The first ten restarts are immediate. The last two are delayed by 10 ms and 20 ms.
    let by_default = run_twelve_restarts("exit 3", &[]);
    assert_delays(&by_default, &[10, 20]);

    // In the other cases, no restart is delayed.
    let after_success = run_twelve_restarts("exit 0", &[]);
    assert_delays(&after_success, &[]);

    let with_zero_delay = run_twelve_restarts("exit 3", &[("SAM_RESTART_DELAY", "0")]);
    assert_delays(&with_zero_delay, &[]);

    let with_limit = run_twelve_restarts("exit 3", &[("SAM_RESTART_LIMIT", "20/3600")]);
    assert_delays(&with_limit, &[]);
}

pub fn limit_that_the_delays_make_unreachable_is_reported_in_the_first_line() {
    // The delays double from 100 ms to 5 s. That allows 5 restarts in 60 s, but not 20 in 10 s.
    for (limit, is_unreachable) in [("20/10", true), ("5/60", false)] {
        let program = supervised(0, &["hang"]).envs(&[
            ("SAM_RESTART_LIMIT", limit),
            ("SAM_RESTART_DELAY", "100..5000"),
        ]);

        let line = program.start().wait_for_log_event("started");

        let is_reported = line.contains("too long to ever reach the limit");
        assert_eq!(is_reported, is_unreachable, "{line}");
    }
}
