//! A program under test that executes commands and reports each step.

use std::{ffi::OsStr, iter, process::Stdio};

use super::{LATE_MS, corosync::Node, measures_time, namespace::Namespace, watch_for};
use crate::common::{Built, Running, Status, build, wait_until};

/// A line of the program: `<CLOCK_MONOTONIC in ms> <pid> <what> <number>`.
#[derive(Debug, Clone)]
pub struct Said {
    pub at_ms: u64,
    pub pid: i32,
    pub what: String,
    pub number: i64,
}

impl Said {
    /// Parses a line. Returns `None` for a line of another form.
    pub fn parse(line: &str) -> Option<Said> {
        let mut words = line.split(' ');
        let (at_ms, pid) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let (what, number) = (words.next()?.to_owned(), words.next()?.parse().ok()?);
        Some(Said {
            at_ms,
            pid,
            what,
            number,
        })
    }
}

/// A running program that reads commands.
pub struct Program {
    pub running: Running,
    /// The pid in the namespace of the process that has called `initialize`.
    pub supervisor: i32,
}

impl Program {
    /// Starts a program in a namespace with this library. The words `before` it are variables, or a command that runs it.
    pub fn start(namespace: &Namespace, before: &[&str], program: impl AsRef<OsStr>) -> Program {
        let mut command = namespace.command(&["env", "SAM_LOG=stderr"]);
        command.args(before).arg(program).stdin(Stdio::piped());
        Program {
            running: Running::start_with_one_pipe(command),
            supervisor: 0,
        }
    }

    /// Starts `c-tests/steps` in the same way.
    pub fn steps(namespace: &Namespace, before: &[&str]) -> Program {
        Program::start(namespace, before, build(Built::WithLibsamRs, "steps"))
    }

    /// Lets the program call `sam_initialize`, and returns the code.
    pub fn initialize(&mut self, interval_ms: u64, policy: u32) -> i64 {
        let said = self.does(&format!("initialize {interval_ms} {policy}"));
        self.supervisor = said.pid;
        said.number
    }

    /// Lets the program call `sam_initialize` and `sam_register`, which must succeed.
    pub fn register(mut self, interval_ms: u64, policy: u32) -> Program {
        assert_eq!(self.initialize(interval_ms, policy), 1);
        self.do_all(&["register"]);
        self.hear("supervisor");
        self
    }

    /// Writes a command to the program.
    pub fn send_line(&mut self, command: &str) {
        self.running.send_line(command);
    }

    /// Writes commands that the program executes one after the other. An instance that has started must send heartbeats
    /// soon, and this process may be late.
    pub fn tell_all(&mut self, commands: &[&str]) {
        commands.iter().for_each(|command| self.send_line(command));
    }

    /// Waits for the next line about `what`, and skips other lines.
    pub fn hear(&mut self, what: &str) -> Said {
        let mut lines =
            iter::from_fn(|| self.running.next_line()).filter_map(|line| Said::parse(&line));
        lines
            .find(|said| said.what == what)
            .unwrap_or_else(|| panic!("the program ended without {what:?}"))
    }

    /// Writes a command, waits for the line about it, and returns the line.
    pub fn does(&mut self, command: &str) -> Said {
        self.send_line(command);
        self.hear_about(command)
    }

    fn hear_about(&mut self, command: &str) -> Said {
        self.hear(command.split(' ').next().unwrap())
    }

    /// Lets the program execute commands, each of which must succeed.
    pub fn do_all(&mut self, commands: &[&str]) {
        self.tell_all(commands);
        for command in commands {
            assert_eq!(
                self.hear_about(command).number,
                1,
                "return code of {command:?}"
            );
        }
    }

    /// Returns `true` if the unread lines contain one about `what`.
    pub fn has_said(&self, what: &str) -> bool {
        self.running
            .unread()
            .iter()
            .filter_map(|line| Said::parse(line))
            .any(|said| said.what == what)
    }

    /// Waits until the program or the library's log has written a line that contains `text`.
    pub fn logs(&self, text: &str) {
        wait_until(text, || self.text().contains(text));
    }

    /// Returns all that the program has written so far, standard error included.
    pub fn text(&self) -> String {
        self.running.lines_so_far().join("\n")
    }

    /// Waits for a warning, and for the next instance about `grace_ms` later. Returns both lines.
    pub fn is_warned_and_replaced(&mut self, grace_ms: u64) -> (Said, Said) {
        measures_time();
        let (warned, next) = (self.hear("warned"), self.hear("register"));
        // The program may report the warning late.
        let took = next.at_ms - warned.at_ms;
        assert!(
            (grace_ms / 2..grace_ms + LATE_MS).contains(&took),
            "killed {took} ms after the warning"
        );
        (warned, next)
    }

    /// Checks that a `sam_start` blocks for `watch_ms`, and succeeds when the node regains quorum. Returns its line.
    pub fn starts_only_with_quorum(&mut self, node: &Node, watch_ms: u64) -> Said {
        watch_for(watch_ms);
        assert!(!self.has_said("start"));
        node.regain_quorum();
        let start = self.hear("start");
        assert_eq!(start.number, 1);
        start
    }

    /// Lets the instance exit, which must end the supervisor with the same code.
    pub fn exit(&mut self, code: i32) {
        self.send_line(&format!("exit {code}"));
        self.ends_with(code);
    }

    /// Waits for the end of the program. `status` is its exit code, or 128 plus the number of the signal that kills it.
    pub fn ends_with(&mut self, status: i32) {
        match self.running.wait_for_exit() {
            Status::KilledBy(signal) => assert_eq!(128 + signal as i32, status),
            ended => assert_eq!(ended, Status::Exit(status)),
        }
    }
}
