//! A namespace for a test: an isolated machine with its own processes, network, /run, /dev/shm and /var/lib.
//!
//! The namespace ends with all its processes when the value is dropped, or when the test process dies for any reason.
//! Its first process reads from a pipe that the test holds, and the kernel kills the others when that process ends.

use std::process::{Command, Stdio};

use nix::sys::signal::Signal;

use crate::common::machine::{Ability, require, with_corosync};
use crate::common::tools::{command_of, output_of};
use crate::common::{Process, Running};

/// The script of the first process. It is run by bash, because bash reaps orphans.
const FIRST_PROCESS: &str = "
    mount -t proc proc /proc &&
    mount -t tmpfs tmpfs /run &&
    mount -t tmpfs tmpfs /dev/shm &&
    mount -t tmpfs tmpfs /var/lib &&
    mkdir /run/corosync /var/lib/corosync &&
    ip link set lo up &&
    echo ready
    while read -r _; do :; done";

/// An isolated machine.
pub struct Namespace {
    _outside: Running,
    /// The pid of its first process, as seen from outside.
    pub first: i32,
}

impl Namespace {
    /// Makes a namespace. Ends the calling test as skipped if this machine cannot make one.
    pub fn new() -> Namespace {
        require(&[Ability::Cluster]);
        let mut unshare = Command::new("unshare");
        unshare.args([
            "--mount",
            "--net",
            "--pid",
            "--fork",
            "--",
            "bash",
            "-c",
            FIRST_PROCESS,
        ]);
        unshare.stdin(Stdio::piped());
        let outside = Running::start_with_one_pipe(unshare);
        outside.wait_for("ready");
        let first = Process::of(outside.pid()).first_child();
        Namespace {
            _outside: outside,
            first,
        }
    }

    /// Returns a command that runs a program in the namespace.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command =
            command_of(&["nsenter", "--mount", "--net", "--pid", "--root", "--target"]);
        with_corosync(&mut command)
            .args([&self.first.to_string(), "--"])
            .args(words);
        command
    }

    /// Runs a command in the namespace, at most for 40 s. Returns its output, also if it fails.
    pub fn run(&self, line: &str) -> String {
        let output = self
            .command(&["timeout", "40"])
            .args(line.split(' '))
            .output()
            .expect("run nsenter");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs a command in the namespace, which must succeed within 40 s.
    pub fn must(&self, line: &str) {
        output_of(self.command(&["timeout", "40"]).args(line.split(' ')));
    }

    /// Sends a signal to a process, given by its pid in the namespace.
    pub fn signal(&self, pid: i32, signal: Signal) {
        self.must(&format!(
            "kill -s {} {pid}",
            signal.as_str().trim_start_matches("SIG")
        ));
    }

    /// Returns a process, given by its pid in the namespace.
    pub fn process(&self, pid: i32) -> Process {
        Process(self.path(&format!("/proc/{pid}")))
    }

    /// Returns the path outside of a path inside the namespace.
    pub fn path(&self, inside: &str) -> String {
        format!("/proc/{}/root{inside}", self.first)
    }
}
