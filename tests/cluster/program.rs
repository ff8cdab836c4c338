//! A program under test that reads commands and reports their results, such as the steps program
//! in its interactive mode.

use std::{ffi::OsStr, process::Stdio};

use super::timing::{TOLERANCE_MS, measures_time, observe_for};
use super::{corosync::Node, namespace::Namespace};
use crate::common::constants::{CMAP, CS_OK, RESTART};
use crate::common::{Built, Running, Status, build, wait_until};

/// The command that makes an instance survive its warning signal and report it as `warned`.
pub const REPORT_WARNINGS: &str = "on TERM say warned";

/// A line of the form `<CLOCK_MONOTONIC in ms> <pid> <name> <value>`.
#[derive(Debug, Clone)]
pub struct Report {
    pub at_ms: u64,
    pub pid: i32,
    /// The command that was executed, or an event such as `instance` or `warned`.
    pub name: String,
    /// The command's return code, or a number that belongs to the event.
    pub value: i32,
}

impl Report {
    /// Parses a line. Returns `None` if the line is not a report.
    pub fn parse(line: &str) -> Option<Report> {
        let mut words = line.split(' ');
        Some(Report {
            at_ms: words.next()?.parse().ok()?,
            pid: words.next()?.parse().ok()?,
            name: words.next()?.to_owned(),
            value: words.next()?.parse().ok()?,
        })
    }

    /// Returns the name under which a command is reported, which is its first word.
    pub fn name_of(command: &str) -> &str {
        command.split(' ').next().unwrap_or(command)
    }
}

/// The reports of an instance that was warned, and of the one that replaced it.
pub struct Replacement {
    pub warning: Report,
    pub next_instance: Report,
}

/// A running program that reads commands.
pub struct Program {
    pub running: Running,
    /// The pid, inside the namespace, of the process that has called `sam_initialize`.
    pub supervisor: i32,
}

impl Program {
    /// Starts a program in a namespace. `prefix` holds arguments for env(1): variables, or a
    /// command that runs the program.
    pub fn start(namespace: &Namespace, prefix: &[&str], program: impl AsRef<OsStr>) -> Program {
        let mut command = namespace.command(&["env", "SAM_LOG=stderr"]);
        command.args(prefix).arg(program).stdin(Stdio::piped());
        Program {
            running: Running::start_with_one_pipe(command),
            supervisor: 0,
        }
    }

    /// Like [`Self::start`], for the steps program.
    pub fn steps(namespace: &Namespace, prefix: &[&str]) -> Program {
        Program::start(namespace, prefix, build(Built::WithLibsamRs, "steps"))
    }

    /// Calls `sam_initialize`, and returns its return code.
    pub fn initialize(&mut self, interval_ms: u64, policy: u32) -> i32 {
        let report = self.execute(&format!("initialize {interval_ms} {policy}"));
        self.supervisor = report.pid;
        report.value
    }

    /// Calls `sam_initialize` and `sam_register`, which must succeed.
    pub fn register(mut self, interval_ms: u64, policy: u32) -> Program {
        assert_eq!(self.initialize(interval_ms, policy), CS_OK);
        self.execute_ok(&["register"]);
        self.wait_for_report("supervisor");
        self
    }

    /// Sends a command without waiting for its result.
    pub fn send(&mut self, command: &str) {
        self.running.send_line(command);
    }

    /// Sends several commands without waiting for their results.
    pub fn send_all(&mut self, commands: &[&str]) {
        for command in commands {
            self.send(command);
        }
    }

    /// Sends a command, and returns its report.
    pub fn execute(&mut self, command: &str) -> Report {
        self.send(command);
        self.wait_for_report(Report::name_of(command))
    }

    /// Executes commands that must all return CS_OK.
    pub fn execute_ok(&mut self, commands: &[&str]) {
        // Send everything first. After `start`, the instance must get its next command before the
        // interval expires, even if this process is delayed.
        self.send_all(commands);

        for command in commands {
            let report = self.wait_for_report(Report::name_of(command));
            assert_eq!(report.value, CS_OK, "return code of {command:?}");
        }
    }

    /// Returns the program's current time, which is in step with its reports.
    pub fn now_ms(&mut self) -> u64 {
        self.execute("time").at_ms
    }

    /// Returns the next report with this name, and skips all lines before it.
    pub fn wait_for_report(&mut self, name: &str) -> Report {
        while let Some(line) = self.running.next_line() {
            match Report::parse(&line) {
                Some(report) if report.name == name => return report,
                _ => {}
            }
        }
        panic!("the program exited without reporting {name:?}")
    }

    /// Returns `true` if a report with this name has arrived and is still unread.
    pub fn has_unread_report(&self, name: &str) -> bool {
        let lines = self.running.unread();
        let mut reports = lines.iter().filter_map(|line| Report::parse(line));
        reports.any(|report| report.name == name)
    }

    /// Returns everything that the program and the library's log have written so far.
    pub fn output(&self) -> String {
        self.running.lines_so_far().join("\n")
    }

    /// Waits until [`Self::output`] contains `text`.
    pub fn wait_for_output(&self, text: &str) {
        wait_until(text, || self.output().contains(text));
    }

    /// Checks that `sam_register` with the CMAP policy returns `code` and does not fork.
    pub fn expect_register_to_fail(&mut self, code: i32) {
        assert_eq!(self.initialize(1000, RESTART | CMAP), CS_OK);

        let register = self.execute("register");
        assert_eq!(register.value, code);
        assert_eq!(register.pid, self.supervisor);
    }

    /// Checks that the instance is warned, and is replaced about `grace_ms` later.
    pub fn expect_replacement(&mut self, grace_ms: u64) -> Replacement {
        measures_time();
        let warning = self.wait_for_report("warned");
        let next_instance = self.wait_for_report("register");

        // The instance may have reported the warning late, so accept half the grace period.
        let elapsed_ms = next_instance.at_ms - warning.at_ms;
        assert!(
            (grace_ms / 2..grace_ms + TOLERANCE_MS).contains(&elapsed_ms),
            "killed {elapsed_ms} ms after the warning"
        );
        Replacement {
            warning,
            next_instance,
        }
    }

    /// Checks that a pending `sam_start` blocks for `blocked_ms`. Then restores the node's quorum,
    /// checks that the call succeeds, and returns its report.
    pub fn expect_start_only_with_quorum(&mut self, node: &Node, blocked_ms: u64) -> Report {
        observe_for(blocked_ms);
        assert!(!self.has_unread_report("start"));

        node.regain_quorum();
        let start = self.wait_for_report("start");
        assert_eq!(start.value, CS_OK);
        start
    }

    /// Makes the instance exit, and checks that the supervisor exits with the same code.
    pub fn exit(&mut self, code: i32) {
        self.send(&format!("exit {code}"));
        self.expect_exit(Status::Exit(code));
    }

    /// Waits for the program to exit, and checks its status.
    pub fn expect_exit(&mut self, expected: Status) {
        let actual = self.running.wait_for_exit();
        assert_eq!(as_shell_reports(actual), as_shell_reports(expected));
    }
}

/// Converts death by signal N to the exit code 128 + N, so that both forms compare equal.
fn as_shell_reports(status: Status) -> Status {
    match status {
        Status::KilledBy(signal) => Status::Exit(128 + signal as i32),
        other => other,
    }
}
