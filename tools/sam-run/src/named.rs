//! How the log refers to the processes of the program.

use std::fmt;

use nix::unistd::Pid;

use crate::sys::procfs;

/// The most processes that a log line names.
const MAX_NAMED: usize = 5;

/// A process for the log, such as `node (pid 12)`.
#[derive(Debug, Clone)]
pub struct Named {
    pub pid: Pid,
    pub name: String,
}

impl Named {
    /// Looks up the name, which the kernel forgets when the process is reaped.
    pub fn new(pid: Pid) -> Named {
        let name = procfs::name_of(pid).unwrap_or_else(|| "?".to_owned());
        Named { pid, name }
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (pid {})", self.name, self.pid)
    }
}

/// A list of processes for the log, such as `node (pid 12), sleep (pid 14)`.
pub struct ProcessList<'a>(pub &'a [Named]);

impl fmt::Display for ProcessList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, process) in self.0.iter().take(MAX_NAMED).enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(f, "{separator}{process}")?;
        }
        if self.0.len() > MAX_NAMED {
            write!(f, " and {} more", self.0.len() - MAX_NAMED)?;
        }
        Ok(())
    }
}
