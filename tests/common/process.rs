//! Inspecting a process through /proc, and signalling it.

use std::fmt::Display;
use std::fs;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::eventually;

/// Sends a signal to a process. The pid may be a number or a string.
pub fn signal(pid: impl ToString, signal: Signal) {
    let pid = pid.to_string().parse().expect("a pid");
    kill(Pid::from_raw(pid), signal).expect("send a signal");
}

/// The directory of a process in /proc.
pub struct Process(pub String);

impl Process {
    pub fn of(pid: impl Display) -> Process {
        Process(format!("/proc/{pid}"))
    }

    /// Returns the contents of a file in the directory, or an empty string if the process is gone.
    pub fn read(&self, file: &str) -> String {
        let bytes = fs::read(format!("{}/{file}", self.0)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns a field of the `status` file, or an empty string if the process is gone.
    pub fn status(&self, field: &str) -> String {
        let label = format!("{field}:\t");
        self.read("status")
            .lines()
            .find_map(|line| line.strip_prefix(&label))
            .unwrap_or_default()
            .to_owned()
    }

    /// Returns `true` if the process exists and is not a zombie.
    pub fn is_alive(&self) -> bool {
        let state = self.status("State");
        !state.is_empty() && !state.starts_with(['Z', 'X'])
    }

    /// Returns the children of the main thread, oldest first.
    pub fn children(&self) -> Vec<i32> {
        let (_, pid) = self.0.rsplit_once('/').expect("a directory in /proc");
        self.read(&format!("task/{pid}/children"))
            .split_whitespace()
            .flat_map(str::parse)
            .collect()
    }

    /// Waits until the process has a child, and returns the oldest one.
    pub fn first_child(&self) -> i32 {
        eventually("a child process", || self.children().first().copied())
    }

    /// Returns each link in the `fd` directory together with its target.
    pub fn descriptors(&self) -> Vec<(PathBuf, String)> {
        let mut descriptors = Vec::new();
        for entry in fs::read_dir(format!("{}/fd", self.0)).unwrap() {
            let link = entry.unwrap().path();
            let target = fs::read_link(&link).unwrap_or_default();
            descriptors.push((link, target.display().to_string()));
        }
        descriptors
    }
}
