//! Leftover processes that were taken for filters, but to which no other leftover writes.
//!
//! Such a process may be a server or a worker that reads from a pipe or a here-document. If the other
//! leftovers are waiting for its exit, sparing it for their sake would use up their time to save.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::Pid;

use crate::state::Time;
use crate::sys::procfs;

#[derive(Debug, Default)]
pub struct IdleFilters {
    /// The leftovers that were there from the beginning. Later ones belong to their shutdown.
    family: Vec<Pid>,
    filters: Vec<Filter>,
}

#[derive(Debug)]
struct Filter {
    pid: Pid,
    /// The last time at which another leftover had the filter's input as its output.
    last_fed: Time,
}

impl IdleFilters {
    /// Watches the members of `family` other than those in `terminated`.
    pub fn new(now: Time, family: Vec<Pid>, terminated: &[Pid]) -> IdleFilters {
        let spared = family.iter().filter(|pid| !terminated.contains(pid));
        let filters = spared.map(|&pid| Filter { pid, last_fed: now }).collect();
        IdleFilters { family, filters }
    }

    /// Returns the filters that have had no writer for `grace`, each only once.
    pub fn take(&mut self, now: Time, grace: Duration) -> Vec<Pid> {
        if self.filters.is_empty() {
            return Vec::new();
        }

        let outputs: Vec<_> = self
            .family
            .iter()
            .copied()
            .flat_map(procfs::outputs_of)
            .collect();
        let is_fed = |input: PathBuf| outputs.contains(&input) && !is_device(&input);
        for filter in &mut self.filters {
            if procfs::input_of(filter.pid).is_ok_and(is_fed) {
                filter.last_fed = now;
            }
        }

        let is_idle = |filter: &Filter| now >= filter.last_fed + grace;
        let idle = self.filters.iter().filter(|filter| is_idle(filter));
        let pids = idle.map(|filter| filter.pid).collect();
        self.filters.retain(|filter| !is_idle(filter));
        pids
    }
}

/// Returns `true` for a device such as a terminal, whose output does not become its input.
fn is_device(path: &Path) -> bool {
    path.starts_with("/dev") && !path.starts_with("/dev/shm")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fifo_in_dev_shm_is_not_a_device() {
        assert!(is_device(Path::new("/dev/pts/3")));
        assert!(!is_device(Path::new("/dev/shm/log")));
        assert!(!is_device(Path::new("pipe:[4711]")));
    }
}
