//! Tracks all processes of a test program, so that a test can wait for them and kill them.
//!
//! The program runs in a process group of its own. Processes that leave the group are recognised
//! by a marker in their environment.

use std::collections::HashMap;
use std::os::unix::process::CommandExt;
use std::process::{self, Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::inherited_state::handle_ignored_signals;
use super::wait::POLL_INTERVAL;
use super::{Process, TEST_TIMEOUT, unique_name};

/// The environment variable that marks the processes of a program.
const MARKER_VARIABLE: &str = "LIBSAM_TEST_PROGRAM";
/// A program counts as stuck when none of its processes has run for this long.
const STUCK_AFTER: Duration = Duration::from_secs(4);
/// The time between two samples of the activity of a program.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// What a wait does when the program is stuck (see [`STUCK_AFTER`]).
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WhenStuck {
    KeepWaiting,
    GiveUp,
}

/// A child process and all its descendants.
pub struct ProcessTree {
    root: Child,
    /// The entry `NAME=VALUE` that all these processes have in their environment.
    marker: String,
}

impl ProcessTree {
    pub fn spawn(command: &mut Command) -> io::Result<ProcessTree> {
        // The program may itself be a test program that fails to clean up. Extending the inherited
        // value lets the outer marker match the processes of the inner program too.
        let inherited = env::var(MARKER_VARIABLE).unwrap_or_default();
        let value = unique_name(&inherited) + "/";
        command.env(MARKER_VARIABLE, &value).process_group(0);

        handle_ignored_signals();
        Ok(ProcessTree {
            root: command.spawn()?,
            marker: format!("{MARKER_VARIABLE}={value}"),
        })
    }

    pub fn root_pid(&self) -> u32 {
        self.root.id()
    }

    pub fn stdin(&mut self) -> Option<&mut ChildStdin> {
        self.root.stdin.as_mut()
    }

    pub fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.root.stdout.take()
    }

    pub fn take_stderr(&mut self) -> Option<ChildStderr> {
        self.root.stderr.take()
    }

    /// Waits for the root process to exit. Returns `None` if it is still running.
    pub fn wait_for_root(
        &mut self,
        timeout: Duration,
        when_stuck: WhenStuck,
    ) -> Option<ExitStatus> {
        self.poll(timeout, when_stuck, |tree| tree.root_status().is_some());
        self.root_status()
    }

    /// Waits until all processes have exited or are stuck. Returns the remaining ones, each as
    /// `PID (NAME) STATE`.
    pub fn wait_for_all(&mut self, timeout: Duration) -> Vec<String> {
        let all_exited = self.poll(timeout, WhenStuck::GiveUp, ProcessTree::is_gone);
        if all_exited {
            return Vec::new();
        }
        self.sample_activity().into_keys().collect()
    }

    /// Kills and reaps all processes. Returns `false` if some are left after [`TEST_TIMEOUT`].
    pub fn kill_all(&mut self) -> bool {
        // Killing a process turns its children into orphans, so this may take several rounds.
        self.poll(TEST_TIMEOUT, WhenStuck::KeepWaiting, |tree| {
            tree.kill_group_and_orphans();
            tree.is_gone()
        })
    }

    fn kill_group_and_orphans(&mut self) {
        if !self.group_is_gone() {
            let _ = killpg(self.group(), Signal::SIGKILL);
        }

        for orphan in self.adopted_orphans() {
            let result = kill(orphan, Signal::SIGKILL);
            if result.is_ok() {
                let _ = waitpid(orphan, None);
            }
        }
    }

    /// Calls `is_done` until it returns `true`. Returns `false` if the wait was given up.
    fn poll(
        &mut self,
        timeout: Duration,
        when_stuck: WhenStuck,
        is_done: fn(&mut ProcessTree) -> bool,
    ) -> bool {
        let started = Instant::now();
        let mut detector = StuckDetector::new();

        while !is_done(self) {
            if when_stuck == WhenStuck::GiveUp {
                detector.observe(self);
            }
            if detector.is_stuck() || started.elapsed() > timeout {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        true
    }

    fn group(&self) -> Pid {
        Pid::from_raw(self.root.id() as i32)
    }

    fn root_status(&mut self) -> Option<ExitStatus> {
        self.root.try_wait().expect("wait for a test program")
    }

    /// Returns `true` if no process is left, inside or outside the process group.
    fn is_gone(&mut self) -> bool {
        self.group_is_gone() && self.adopted_orphans().is_empty()
    }

    /// Reaps the zombies of the process group, and returns `true` if the group is then empty.
    fn group_is_gone(&mut self) -> bool {
        // Reap the root through `Child`, which keeps the exit status for later.
        if self.root_status().is_none() {
            return false;
        }

        // For waitpid(2), a negative pid stands for any child in that process group.
        let any_member = Pid::from_raw(-self.group().as_raw());
        while let Ok(status) = waitpid(any_member, Some(WaitPidFlag::WNOHANG)) {
            if status == WaitStatus::StillAlive {
                return false;
            }
        }
        // Without a signal, killpg(3) only checks whether the group exists.
        killpg(self.group(), None) == Err(Errno::ESRCH)
    }

    /// Returns the processes that were reparented to the test process, which is a subreaper. They
    /// may have left the process group.
    fn adopted_orphans(&self) -> Vec<Pid> {
        let children = Process::of(process::id()).children();
        // With one CPU, tests run in the main thread, so the root is listed too. Only `Child` may
        // reap it.
        children
            .into_iter()
            .filter(|&pid| pid as u32 != self.root_pid())
            .filter(|pid| self.is_marked(&Process::of(pid)))
            .map(Pid::from_raw)
            .collect()
    }

    fn is_marked(&self, process: &Process) -> bool {
        process.read("environ").contains(&self.marker)
    }

    /// Returns the activity of all living processes.
    fn sample_activity(&self) -> Activity {
        let mut activity = Activity::new();
        for entry in fs::read_dir("/proc").expect("list /proc").flatten() {
            let process = Process::of(entry.file_name().to_string_lossy());
            if let Some(description) = self.describe_living_member(&process) {
                activity.insert(description, scheduling_fingerprint(&process));
            }
        }
        activity
    }

    /// Returns `PID (NAME) STATE` if the process is alive and belongs to this tree.
    fn describe_living_member(&self, process: &Process) -> Option<String> {
        // The format is `PID (NAME) STATE PPID PGRP ...`, see proc_pid_stat(5).
        let stat = process.read("stat");
        let (pid_and_name, rest) = stat.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let state = fields[0];
        let group = fields[2];

        if state == "Z" || state == "X" {
            return None;
        }
        let is_member = group.parse() == Ok(self.group().as_raw()) || self.is_marked(process);
        is_member.then(|| format!("{pid_and_name}) {state}"))
    }
}

/// Maps `PID (NAME) STATE` to the [`scheduling_fingerprint`] of that process.
type Activity = HashMap<String, String>;

/// Returns a string that changes whenever a thread of the process runs.
fn scheduling_fingerprint(process: &Process) -> String {
    let mut fingerprint = String::new();
    let Ok(threads) = fs::read_dir(format!("{}/task", process.0)) else {
        return fingerprint;
    };

    for thread in threads.flatten() {
        let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        fingerprint.extend(status.lines().filter(|line| line.contains("ctxt_switches")));

        // A thread that is runnable or waits for I/O is active even without a context switch.
        if status.contains("State:\tR") || status.contains("State:\tD") {
            fingerprint += &format!("{:?}", Instant::now());
        }
    }
    fingerprint
}

/// Notices when the activity of a process tree stops changing.
struct StuckDetector {
    last_sample: Activity,
    sampled_at: Instant,
    changed_at: Instant,
}

impl StuckDetector {
    fn new() -> StuckDetector {
        let now = Instant::now();
        StuckDetector {
            last_sample: Activity::new(),
            sampled_at: now,
            changed_at: now,
        }
    }

    /// Takes a sample if one is due.
    fn observe(&mut self, tree: &ProcessTree) {
        if self.sampled_at.elapsed() <= SAMPLE_INTERVAL {
            return;
        }

        let sample = tree.sample_activity();
        self.sampled_at = Instant::now();
        if sample != self.last_sample {
            self.changed_at = self.sampled_at;
            self.last_sample = sample;
        }
    }

    fn is_stuck(&self) -> bool {
        self.sampled_at - self.changed_at >= STUCK_AFTER
    }
}
