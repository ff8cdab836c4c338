//! The facts that sam-status shows about a program. Its unit tests cover the output formats.

use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::Signal::{SIGSTOP, SIGTERM};
use serde_json::{Value, json};

use super::query::{HEALTHY, UNHEALTHY, list, wait_for_entry, wait_for_members, wait_for_state};
use crate::common::host::{Ability, require, unshare};
use crate::common::shell::read;
use crate::common::supervised::supervised;
use crate::common::tools::{Scratch, command_of, copy_program};
use crate::common::{Built, Process, Program, Running, Status::Exit, TEST_TIMEOUT, build};
use crate::common::{eventually, prefix, signal, unique_name, wait_until};

/// An interval or delay that never expires during a test.
const DAY_MS: u64 = 86_400_000;

/// Returns a member of an entry that must be a number.
fn number(entry: &Value, member: &str) -> u64 {
    entry[member].as_u64().expect(member)
}

/// Checks every member in the entry of a program that has a day's interval and was never restarted.
fn assert_entry_is_complete(entry: &Value, program: &Running) {
    let age_ms = number(entry, "heartbeat_age_ms");
    let left_ms = number(entry, "time_left_ms");
    let uptime_ms = number(entry, "uptime_ms");
    // Rounding may lose a millisecond.
    let interval_ms = age_ms + left_ms;
    assert!((DAY_MS - 1..=DAY_MS).contains(&interval_ms), "{entry}");
    assert!(uptime_ms >= age_ms, "{entry}");

    let instance_pid: u32 = program.wait_for_instance(1).parse().unwrap();
    // The values that depend on the host or on the time are copied from the entry itself.
    let expected = json!({
        "program": "steps",
        "supervisor": program.pid(),
        "user": entry["user"],
        "instance": 1,
        "pid": instance_pid,
        "state": "running",
        "failing": false,
        "well": true,
        "policy": "restart",
        "interval_ms": DAY_MS,
        "heartbeat_age_ms": age_ms,
        "time_left_ms": left_ms,
        "restarts": 0,
        "recent_restarts": 0,
        "uptime_ms": uptime_ms,
        "last": null,
        "last_end": null,
        "last_diagnosis": null,
        "library": env!("CARGO_PKG_VERSION"),
        "library_is_old": false,
        "service": entry["service"],
        "spare": null,
    });
    assert_eq!(*entry, expected);
}

/// Waits until sam-status shows all `programs` as running and healthy, and returns their entries.
fn wait_until_all_run(programs: &[Running]) -> Vec<Value> {
    let pids: Vec<String> = programs.iter().map(|p| p.pid().to_string()).collect();
    let pids: Vec<&str> = pids.iter().map(String::as_str).collect();

    eventually("all programs to run", || {
        let listing = list(&pids);
        let entries = listing.entries;
        let is_complete = entries.len() == programs.len();
        let all_run = entries.iter().all(|entry| entry["state"] == "running");
        (is_complete && all_run && listing.exit_code == HEALTHY).then_some(entries)
    })
}

pub fn hundred_programs_are_listed_with_all_fields() {
    let settings = [("SAM_LOG", "off"), ("SAM_STANDBY", "0")];
    let program = supervised(DAY_MS, &["hang"]).envs(&settings);
    let programs: Vec<Running> = (0..100).map(|_| program.start()).collect();

    let entries = wait_until_all_run(&programs);
    for program in &programs {
        let pid = program.pid();
        let entry = entries.iter().find(|entry| entry["supervisor"] == pid);
        assert_entry_is_complete(entry.unwrap(), program);
    }

    // Without arguments, sam-status lists all programs, sorted by the supervisor's pid.
    let supervisors: Vec<u64> = list(&[])
        .entries
        .iter()
        .map(|entry| number(entry, "supervisor"))
        .collect();
    assert!(supervisors.is_sorted(), "{supervisors:?}");
    for program in &programs {
        let pid = u64::from(program.pid());
        assert!(supervisors.contains(&pid), "{supervisors:?}");
    }
}

/// Starts a program and waits until its entry includes the `expected` members. Checks that the exit
/// code agrees with the entry, and returns the entry.
fn assert_shown_as(program: Program, expected: Value) -> Value {
    let running = program.start();
    let shown = wait_for_members(running.pid(), expected);

    let is_healthy = shown.entry["well"] == true;
    assert_eq!(shown.exit_code == HEALTHY, is_healthy, "{shown:?}");
    shown.entry
}

pub fn restarts_and_last_exit_are_shown() {
    // The last exit was a crash: instance 2 killed itself. Without an interval, there is no
    // deadline.
    let restarted_twice = supervised(0, &["exit 3", "raise KILL", "hang"]);
    let expected = json!({
        "state": "running",
        "well": true,
        "restarts": 2,
        "instance": 3,
        "interval_ms": null,
        "time_left_ms": null,
        "last_end": {
            "instance": 2,
            "reason": "signal",
            "signal": "SIGKILL",
            "core": false,
            "exit_code": null,
        },
    });
    assert_shown_as(restarted_twice, expected);

    // The last exit was a hang, for which the supervisor killed instance 1.
    let hangs_once = supervised(200, &["hang", "beat; sleep"]);
    let expected = json!({"last_end": {"reason": "silent", "signal": "SIGKILL"}});
    assert_shown_as(hangs_once, expected);
}

pub fn program_with_three_recent_restarts_is_shown_as_failing() {
    // Three instances fail, and the fourth calls sam_start.
    let running_again = supervised(0, &["exit 3", "exit 3", "exit 3", "hang"]);
    let expected = json!({
        "state": "running",
        "failing": true,
        "well": false,
        "recent_restarts": 3,
        "last_end": {"reason": "exited", "exit_code": 3},
    });
    assert_shown_as(running_again, expected);

    // Three instances fail, and the fourth hangs before sam_start.
    let not_started_again = Program::steps(&["initialize 0; register; at 4 hang; start; exit 3"]);
    let expected = json!({"state": "registered", "failing": true, "well": false, "restarts": 3});
    assert_shown_as(not_started_again, expected);
}

pub fn warned_or_terminating_program_is_shown_as_unhealthy() {
    let silent = supervised(3000, &["hang"]);
    assert_shown_as(silent, json!({"state": "warned", "well": false}));

    let hangs_in_cleanup = supervised(0, &["kill supervisor TERM; await R; stop; hang"]);
    let expected = json!({"state": "told to end", "well": false});
    assert_shown_as(hangs_in_cleanup, expected);
}

pub fn time_left_in_hang_grace_or_restart_delay_is_shown() {
    let day = DAY_MS.to_string();
    // The lower bound leaves 400 s for the test itself, which is ample on a busy host.
    let almost_a_day = DAY_MS - 400_000..=DAY_MS;

    // The instance ignores its hang signal, and has a day until SIGKILL.
    let in_grace = supervised(200, &["ignore ABRT; hang"])
        .envs(&[("SAM_HANG_SIGNAL", "ABRT"), ("SAM_HANG_GRACE", &day)]);
    let entry = assert_shown_as(in_grace, json!({"state": "being killed", "well": false}));
    let left_ms = number(&entry, "time_left_ms");
    assert!(almost_a_day.contains(&left_ms), "{entry}");

    // The instance has exited, and the restart is a day away.
    let delayed = supervised(200, &["exit 3"]).envs(&[("SAM_RESTART_DELAY", &day)]);
    let expected =
        json!({"state": "delayed", "well": false, "pid": null, "heartbeat_age_ms": null});
    let entry = assert_shown_as(delayed, expected);
    let left_ms = number(&entry, "time_left_ms");
    assert!(almost_a_day.contains(&left_ms), "{entry}");
}

pub fn program_whose_supervisor_is_stopped_is_not_watched() {
    let running = supervised(1500, &["beat; sleep"]).start();
    let shown = wait_for_state(&running, "running");

    // Stop the instance too, so that it misses a deadline that the supervisor cannot enforce.
    signal(running.pid(), SIGSTOP);
    signal(&shown.entry["pid"], SIGSTOP);

    let shown = wait_for_state(&running, "not watched");
    assert_eq!(shown.entry["well"], false, "{shown:?}");
    assert_eq!(shown.exit_code, UNHEALTHY, "{shown:?}");
}

pub fn pid_under_sam_run_is_that_of_the_program() {
    // With or without a health check command, the pid must be that of sleep(1), not of sam-run.
    for options in [vec![], vec!["--check", "true"]] {
        let mut sam_run = command_of(&[prefix().join("bin/sam-run")]);
        sam_run.args(options).args(["sleep", "1000"]);

        let running = Running::start(sam_run);

        wait_for_entry(running.pid(), |entry| {
            Process::of(&entry["pid"]).status("Name") == "sleep"
        });

        // If it were killed, sam-run would leave the directory of its socket behind.
        signal(running.pid(), SIGTERM);
        running.finish(TEST_TIMEOUT);
    }
}

pub fn times_of_a_program_in_a_time_namespace_are_converted() {
    require(&[Ability::TimeNamespace]);
    let shifted_clocks = unshare("--time --fork --kill-child --monotonic 100000 --boottime 200000");
    let name = unique_name("elsewhere");
    let program = supervised(DAY_MS, &["exit 3", "hang"])
        .envs(&[("SAM_LOG", "off"), ("SAM_NAME", &name)])
        .wrapped_by(&shifted_clocks);

    let started_at = Instant::now();
    let _running = program.start();
    let restarted = json!({"restarts": 1, "state": "running", "recent_restarts": 1});
    let entry = wait_for_members(&name, restarted).entry;
    let elapsed_ms = started_at.elapsed().as_millis() as u64;

    // No time may exceed the duration of the test, as it would with the offsets of the namespace.
    let details = format!("after {elapsed_ms} ms: {entry}");
    assert!(
        number(&entry, "heartbeat_age_ms") <= elapsed_ms,
        "{details}"
    );
    assert!(number(&entry, "uptime_ms") <= elapsed_ms, "{details}");
    let left_ms = number(&entry, "time_left_ms");
    // Rounding may lose a millisecond.
    let expected_left_ms = DAY_MS - 1 - elapsed_ms..=DAY_MS;
    assert!(expected_left_ms.contains(&left_ms), "{details}");
}

/// Returns `supervised.py`, changed to have no interval and to sleep after `sam_start`.
fn sleeping_python_program() -> String {
    // The call of sam_start is the argument of another call, hence the unbalanced parentheses.
    let start_and_sleep = "sam.sam_start()); __import__('time').sleep(86400); str(0";
    read("tests/harness/programs/supervised.py")
        .replace("sam_initialize(1000", "sam_initialize(0")
        .replace("sam.sam_start()", start_and_sleep)
}

pub fn program_has_the_name_of_its_file_or_script() {
    // The kernel keeps 15 bytes of a process name, which splits the last character of this one.
    const LONG_NAME: &str = "fourteen-bytesä";
    let directory = Scratch::new("names");

    let binary = directory.path(LONG_NAME);
    copy_program(&build(Built::WithLibsamRs, "steps"), &binary);
    let mut run_binary = command_of(&[binary]);
    run_binary.arg("initialize 0; register; start; hang");

    let script = directory.path("feed.py");
    fs::write(&script, sleeping_python_program()).unwrap();
    let run_script = command_of(&["python3".into(), script]);

    for (command, name) in [(run_binary, LONG_NAME), (run_script, "feed.py")] {
        let running = Running::start_with_one_pipe(command);
        wait_for_members(running.pid(), json!({"state": "running", "program": name}));
    }
}

pub fn program_whose_library_was_replaced_is_shown_as_old() {
    let directory = Scratch::new("replaced");
    let library = directory.path("libsam.so.4");
    copy_program(&prefix().join("lib/libsam.so.4"), &library);
    let program = supervised(0, &["hang"]).envs(&[("LD_LIBRARY_PATH", &directory.0)]);
    let running = program.start();
    let up_to_date = json!({"state": "running", "library_is_old": false});
    wait_for_members(running.pid(), up_to_date);

    fs::remove_file(library).unwrap();

    wait_for_members(running.pid(), json!({"library_is_old": true}));
}

fn heartbeat_age_ms(program: &Running) -> u64 {
    let entry = wait_for_state(program, "running").entry;
    assert!(entry["time_left_ms"].is_u64(), "{entry}");
    assert!(entry["uptime_ms"].is_u64(), "{entry}");
    number(&entry, "heartbeat_age_ms")
}

pub fn heartbeat_age_follows_heartbeats() {
    const PAUSE_MS: u64 = 500;
    let silent = supervised(DAY_MS, &["hang"]).start();
    let beating = supervised(DAY_MS, &["beat; sleep"]).start();

    // Without heartbeats, the age grows with the clock.
    let started_at = Instant::now();
    let first = heartbeat_age_ms(&silent);
    thread::sleep(Duration::from_millis(PAUSE_MS));
    let second = heartbeat_age_ms(&silent);
    let elapsed_ms = started_at.elapsed().as_millis() as u64;

    // The age has grown by at least the pause, and by at most the elapsed time, rounded up.
    assert!(
        (first + PAUSE_MS..=first + elapsed_ms + 1).contains(&second),
        "the age went from {first} to {second} ms within {elapsed_ms} ms"
    );

    // With a heartbeat every 20 ms, the age stays small.
    wait_until("a recent heartbeat", || heartbeat_age_ms(&beating) < 400);
}

pub fn adopted_process_is_shown_with_its_control_page() {
    // The instance forks and exits (`go_on`). Its child sends a heartbeat, so the supervisor adopts
    // the child. The child exits with 6 on SIGTERM.
    let script = "on TERM set A; initialize 0; register; start; go_on; orphan; heartbeat; pid; \
                  await A; exit 6";
    let running = Program::steps(&[script]).start();
    let adopted_pid: u32 = running.wait_for_instance(1).parse().unwrap();

    let adopted = json!({"pid": adopted_pid, "state": "running", "instance": 1});
    let entry = wait_for_members(running.pid(), adopted).entry;
    assert!(
        entry["heartbeat_age_ms"].is_u64(),
        "sam-status did not find the control page: {entry}"
    );

    signal(running.pid(), SIGTERM);
    let outcome = running.finish(TEST_TIMEOUT);
    outcome.expect(Exit(6), &["instance 1"]);
}
