//! Leftover processes that were taken for filters, but to which no other leftover writes.
//!
//! Such a process may be a server or a worker that reads from a pipe or a here-document. If the other
//! leftovers are waiting for its exit, sparing it for their sake would use up their time to save.

use std::collections::HashSet;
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
        let input_of = |pid| procfs::input_of(pid).ok().filter(|input| !is_device(input));
        let inputs: Vec<_> = self
            .filters
            .iter()
            .map(|filter| input_of(filter.pid))
            .collect();

        let wanted = inputs.iter().flatten().cloned().collect();
        let unfed = without_writer(wanted, &mut self.family, procfs::outputs_of);
        for (filter, input) in self.filters.iter_mut().zip(inputs) {
            if input.is_some_and(|input| !unfed.contains(&input)) {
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

/// Returns those of `inputs` that no member of `family` has as an output.
///
/// Looking at a process costs several reads of /proc. So the search ends once each input has a writer,
/// and moves the writers to the front of `family` for the next search.
fn without_writer<Outputs: IntoIterator<Item = PathBuf>>(
    mut inputs: HashSet<PathBuf>,
    family: &mut [Pid],
    mut outputs_of: impl FnMut(Pid) -> Outputs,
) -> HashSet<PathBuf> {
    let mut writers = 0;
    for index in 0..family.len() {
        let count = inputs.len();
        if count == 0 {
            break;
        }

        for output in outputs_of(family[index]) {
            inputs.remove(&output);
        }
        if inputs.len() < count {
            family.swap(writers, index);
            writers += 1;
        }
    }
    inputs
}

/// Returns `true` for a device such as a terminal, whose output does not become its input.
fn is_device(path: &Path) -> bool {
    path.starts_with("/dev") && !path.starts_with("/dev/shm")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a family in which each process writes to a pipe that is numbered like itself. Returns
    /// the pipes without a writer, and the number of processes that were looked at.
    fn search(pipes: &[i32], family: &mut [Pid]) -> (HashSet<PathBuf>, usize) {
        let mut looks = 0;
        let inputs = pipes.iter().copied().map(pipe).collect();
        let unfed = without_writer(inputs, family, |pid| {
            looks += 1;
            [pipe(pid.as_raw())]
        });
        (unfed, looks)
    }

    fn pipe(number: i32) -> PathBuf {
        format!("pipe:[{number}]").into()
    }

    #[test]
    fn repeated_search_looks_only_at_the_writers_while_each_input_has_one() {
        let mut family: Vec<_> = (1..=100).map(Pid::from_raw).collect();

        assert_eq!(search(&[], &mut family), ([].into(), 0));
        assert_eq!(search(&[40, 90], &mut family), ([].into(), 90));
        assert_eq!(search(&[40, 90], &mut family), ([].into(), 2));
        assert_eq!(search(&[1, 101], &mut family), ([pipe(101)].into(), 100));
    }

    #[test]
    fn fifo_in_dev_shm_is_not_a_device() {
        assert!(is_device(Path::new("/dev/pts/3")));
        assert!(!is_device(Path::new("/dev/shm/log")));
        assert!(!is_device(Path::new("pipe:[4711]")));
    }
}
