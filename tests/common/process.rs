//! A process as /proc shows it.

use std::{fmt::Display, fs, path::PathBuf};

use super::eventually;

/// The folder of a process in /proc.
pub struct Process(pub String);

impl Process {
    pub fn of(pid: impl Display) -> Process {
        Process(format!("/proc/{pid}"))
    }

    /// Returns the text of a file, which is empty if the process is gone.
    pub fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(format!("{}/{file}", self.0)).unwrap_or_default())
            .into_owned()
    }

    /// Returns a field of the file `status`.
    pub fn status(&self, name: &str) -> String {
        let (status, start) = (self.read("status"), format!("{name}:\t"));
        status
            .lines()
            .find_map(|line| line.strip_prefix(&start))
            .unwrap_or_default()
            .to_owned()
    }

    /// Returns `true` if the process exists and is not a zombie.
    pub fn is_alive(&self) -> bool {
        self.status("State")
            .starts_with(|state| state != 'Z' && state != 'X')
    }

    /// Returns the children of the first thread, the oldest first.
    pub fn children(&self) -> Vec<i32> {
        let (_, pid) = self.0.rsplit_once('/').expect("a folder in /proc");
        self.read(&format!("task/{pid}/children"))
            .split_whitespace()
            .flat_map(str::parse)
            .collect()
    }

    /// Waits until the process has a child, and returns the oldest.
    pub fn first_child(&self) -> i32 {
        eventually("a child process", || self.children().first().copied())
    }

    /// Returns the path of each descriptor, and the name of its file.
    pub fn descriptors(&self) -> Vec<(PathBuf, String)> {
        let paths = fs::read_dir(format!("{}/fd", self.0))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        paths
            .map(|path| {
                (
                    path.clone(),
                    fs::read_link(path)
                        .unwrap_or_default()
                        .display()
                        .to_string(),
                )
            })
            .collect()
    }
}
