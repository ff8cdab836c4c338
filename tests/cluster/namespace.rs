//! An isolated machine with its own processes, network, host name, /run, /dev/shm and /var/lib.
//!
//! All its processes are killed when the value is dropped, or when the test process dies for any
//! reason: its init process reads from a pipe that the test holds, and when init exits, the kernel
//! kills the others.

use std::process::{Command, Stdio};

use nix::sys::signal::Signal;

use crate::common::host::{Ability, require, with_corosync};
use crate::common::tools::{command_of, output_of};
use crate::common::{Process, Running};

/// The script of the init process. It runs in bash, because bash reaps orphans.
const INIT_SCRIPT: &str = "
    mount -t proc proc /proc &&
    mount -t tmpfs tmpfs /run &&
    mount -t tmpfs tmpfs /dev/shm &&
    mount -t tmpfs tmpfs /var/lib &&
    mkdir /run/corosync /var/lib/corosync &&
    ip link set lo up &&
    cd / &&
    echo ready
    while read -r _; do :; done";

/// An isolated machine.
pub struct Namespace {
    _unshare: Running,
    /// The pid of the init process, as seen from outside.
    pub init_pid: i32,
}

impl Namespace {
    /// Creates a namespace, or skips the calling test if the host does not allow that.
    pub fn new() -> Namespace {
        require(&[Ability::Cluster]);

        let mut command = Command::new("unshare");
        command
            .args(["--mount", "--net", "--pid", "--uts", "--fork", "--"])
            .args(["bash", "-c", INIT_SCRIPT])
            .stdin(Stdio::piped());
        let unshare = Running::start_with_one_pipe(command);
        unshare.wait_for_stdout("ready");

        Namespace {
            init_pid: Process::of(unshare.pid()).first_child(),
            _unshare: unshare,
        }
    }

    /// Returns a command that runs a program in the namespace.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = command_of(&["nsenter", "--mount", "--net", "--pid", "--uts"]);
        with_corosync(&mut command)
            // In a chroot, the working directory would otherwise be outside the root directory.
            .args(["--root", "--wd"])
            .args(["--target", &self.init_pid.to_string(), "--"])
            .args(words);
        command
    }

    /// Like [`Self::command`], for words separated by spaces, and with a time limit.
    fn command_with_timeout(&self, line: &str) -> Command {
        let mut command = self.command(&["timeout", "40s"]);
        command.args(line.split(' '));
        command
    }

    /// Runs a command line in the namespace, and returns its standard output even if it fails.
    pub fn output(&self, line: &str) -> String {
        let mut command = self.command_with_timeout(line);
        let output = command.output().expect("run nsenter");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs a command line in the namespace. It must succeed.
    pub fn run(&self, line: &str) {
        output_of(&mut self.command_with_timeout(line));
    }

    /// Sends a signal to the process that has this pid in the namespace.
    pub fn signal(&self, pid: i32, signal: Signal) {
        let name = signal.as_str().trim_start_matches("SIG");
        self.run(&format!("kill -s {name} {pid}"));
    }

    /// Returns the process that has this pid in the namespace.
    pub fn process(&self, pid: i32) -> Process {
        Process(self.outside_path(&format!("/proc/{pid}")))
    }

    /// Returns the path by which the test can reach a file inside the namespace.
    pub fn outside_path(&self, inside: &str) -> String {
        format!("/proc/{}/root{inside}", self.init_pid)
    }
}
