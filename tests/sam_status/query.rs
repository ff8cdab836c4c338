//! Runs sam-status and parses its output.

use std::{path::PathBuf, process::Command};

use serde_json::{Value, json};

use crate::common::supervised::supervised;
use crate::common::{Running, eventually, prefix};

// The exit codes of sam-status.
pub const HEALTHY: i32 = 0;
pub const UNHEALTHY: i32 = 1;
pub const ERROR: i32 = 2;
pub const NOT_FOUND: i32 = 3;

pub fn sam_status_path() -> PathBuf {
    prefix().join("bin/sam-status")
}

/// The result of running sam-status.
#[derive(Debug)]
pub struct Output {
    pub stdout: String,
    pub stderr: String,
    pub exit_code: i32,
}

pub fn sam_status(arguments: &[&str]) -> Output {
    let mut command = Command::new(sam_status_path());
    let output = command.args(arguments).output().unwrap();

    // Drop the warning about processes with too many descriptors, which a test that runs at the
    // same time may cause.
    let stderr = String::from_utf8(output.stderr)
        .unwrap()
        .split_inclusive('\n')
        .filter(|line| !line.contains("the search was cut short"))
        .collect();

    Output {
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr,
        exit_code: output.status.code().unwrap(),
    }
}

/// The result of running `sam-status --json`.
#[derive(Debug)]
pub struct Listing {
    pub entries: Vec<Value>,
    pub exit_code: i32,
}

/// Lists the programs with these names or supervisor pids, or all programs if there are none.
///
/// Fails unless sam-status writes to standard error exactly when a program is not found.
pub fn list(names: &[&str]) -> Listing {
    let output = sam_status(&[&["--json"], names].concat());

    // Ignore the message about an unreadable status page, which a test that runs at the same time
    // may cause.
    let mut messages: Vec<&str> = output.stderr.lines().collect();
    messages.retain(|line| !line.contains("whose status this version cannot read"));
    let has_message = !messages.is_empty();
    assert_eq!(has_message, output.exit_code == NOT_FOUND, "{output:?}");

    let entries = serde_json::from_str(&output.stdout);
    Listing {
        entries: entries.unwrap_or_else(|error| panic!("{error}: {output:?}")),
        exit_code: output.exit_code,
    }
}

#[track_caller]
pub fn assert_not_listed(pid: u32) {
    let listing = list(&[&pid.to_string()]);
    assert!(listing.entries.is_empty(), "{listing:?}");
    assert_eq!(listing.exit_code, NOT_FOUND);
}

/// The result of running `sam-status --json` for one program.
#[derive(Debug)]
pub struct Shown {
    pub entry: Value,
    pub exit_code: i32,
}

/// Waits until exactly one program has this name or supervisor pid, and its entry satisfies
/// `condition`.
pub fn wait_for_entry(name: impl ToString, condition: impl Fn(&Value) -> bool) -> Shown {
    let name = name.to_string();
    eventually(&format!("an entry for {name}"), || {
        let Listing { entries, exit_code } = list(&[&name]);
        let [entry] = entries.try_into().ok()?;
        condition(&entry).then_some(Shown { entry, exit_code })
    })
}

/// Like [`wait_for_entry`], for an entry that includes the `expected` members.
pub fn wait_for_members(name: impl ToString, expected: Value) -> Shown {
    wait_for_entry(name, |entry| includes(entry, &expected))
}

/// Waits until sam-status shows a program in this state.
pub fn wait_for_state(program: &Running, state: &str) -> Shown {
    wait_for_members(program.pid(), json!({"state": state}))
}

/// Returns `true` if `actual` equals `expected`, except that its objects may have more members.
pub fn includes(actual: &Value, expected: &Value) -> bool {
    match expected {
        Value::Object(members) => members
            .iter()
            .all(|(name, member)| includes(&actual[name], member)),
        _ => actual == expected,
    }
}

/// Starts a program that has no interval and sleeps, and waits until it is shown as running.
pub fn start_idle(variables: &[(&str, &str)]) -> Running {
    let running = supervised(0, &["hang"]).envs(variables).start();
    wait_for_state(&running, "running");
    running
}
