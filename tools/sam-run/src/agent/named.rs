//! How the log refers to a process of the program.

use std::fmt;

use nix::unistd::Pid;

use crate::sys::procfs;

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
