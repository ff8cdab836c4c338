//! A snapshot of what the threads of another process and of its descendants are doing.

mod thread;

use std::ffi::CString;
use std::time::Duration;

use self::thread::Reader;
pub use self::thread::{Call, Target, Thread};
use super::{clock, heap, proc};
use crate::signal::Pid;
use crate::time::MonotonicTime;

/// The maximum number of threads in a snapshot, over all of its processes.
const MAX_THREADS: usize = 64;

/// The maximum CPU time for a snapshot.
const MAX_CPU_TIME: Duration = Duration::from_millis(3);

#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// The threads that were examined. The first is the main thread of the program.
    pub threads: Vec<Thread>,
    /// The number of threads that are known to exist, which can exceed `threads.len()`.
    pub total: usize,
}

/// Returns a snapshot of `program` and its descendants, which is partial if it reaches a limit or
/// `deadline`. Returns `None` if /proc does not show the program.
pub fn take(program: Pid, deadline: MonotonicTime) -> Option<Snapshot> {
    let cpu_limit = clock::thread_cpu_time() + MAX_CPU_TIME;
    let has_time = || clock::now() < deadline && clock::thread_cpu_time() < cpu_limit;
    if !proc::shows_our_pids() {
        return None;
    }

    let mut walk = Walk {
        threads: heap::reserve(MAX_THREADS).ok()?,
        total: 0,
        processes: heap::reserve(MAX_THREADS).ok()?,
        examined_processes: 0,
        has_exec_update_lock: thread::has_exec_update_lock(),
    };
    walk.add_process(program);
    walk.examine_next_process();
    if walk.threads.is_empty() {
        return None;
    }

    // Processes and other threads take turns, so that a large number of one kind cannot use up the
    // limits before any of the other kind is examined.
    let mut other_threads = OtherThreads::default();
    while walk.threads.len() < MAX_THREADS && has_time() {
        let has_found_process = walk.examine_next_process();
        match other_threads.next(&walk.threads) {
            Some((process, id)) => walk.examine(process, id),
            None if has_found_process => {}
            None => break,
        }
    }

    Some(Snapshot {
        threads: walk.threads,
        total: walk.total,
    })
}

/// A breadth-first walk through a tree of processes.
struct Walk {
    threads: Vec<Thread>,
    total: usize,
    /// The processes that have been found so far.
    processes: Vec<Pid>,
    /// The number of `processes` whose main thread has been examined.
    examined_processes: usize,
    has_exec_update_lock: bool,
}

impl Walk {
    fn add_process(&mut self, process: Pid) {
        self.total += 1;
        if self.processes.len() < MAX_THREADS {
            self.processes.push(process);
        }
    }

    /// Examines the main thread of the next process. Returns `false` if there is no such process.
    fn examine_next_process(&mut self) -> bool {
        let Some(&process) = self.processes.get(self.examined_processes) else {
            return false;
        };
        self.examined_processes += 1;
        self.examine(process, process.as_raw());
        true
    }

    /// Adds the thread `id` to the snapshot, and its children to the processes.
    fn examine(&mut self, process: Pid, id: i32) {
        if self.threads.len() == MAX_THREADS {
            return;
        }

        let reader = Reader {
            process,
            has_exec_update_lock: self.has_exec_update_lock,
        };
        let Some(thread) = reader.thread(id) else {
            // The thread has exited since it was counted.
            self.total = self.total.saturating_sub(1);
            return;
        };

        if thread.is_main() {
            self.total += thread.threads_in_process.saturating_sub(1);
        }
        self.threads.push(thread);

        for child in reader.children(id) {
            self.add_process(child);
        }
    }
}

/// Lists the threads other than the main threads, one process after the other.
#[derive(Default)]
struct OtherThreads {
    /// The number of examined threads that have been searched for a process to list.
    searched: usize,
    listing: Option<(Pid, Box<dyn Iterator<Item = i32>>)>,
}

impl OtherThreads {
    /// Returns the process and the id of the next thread, among the processes whose main thread is
    /// in `examined`.
    fn next(&mut self, examined: &[Thread]) -> Option<(Pid, i32)> {
        loop {
            if let Some((process, ids)) = &mut self.listing {
                if let Some(id) = ids.find(|&id| id != process.as_raw()) {
                    return Some((*process, id));
                }
            }
            self.listing = None;

            let thread = examined.get(self.searched)?;
            self.searched += 1;
            if thread.is_main() && thread.threads_in_process > 1 {
                let directory = CString::new(format!("/proc/{}/task", thread.process)).ok()?;
                let ids = Box::new(proc::iter_numeric_entries(&directory));
                self.listing = Some((Pid::from_raw(thread.process), ids));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_past_its_deadline_has_only_the_main_thread() {
        // Keep a second thread alive until the end of the test.
        let (_sender, receiver) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || receiver.recv());

        let snapshot = take(Pid::this(), clock::now()).unwrap();

        let ids: Vec<i32> = snapshot.threads.iter().map(|thread| thread.id).collect();
        assert!(snapshot.total > 1);
        assert_eq!(ids, [Pid::this().as_raw()]);
    }

    #[test]
    fn missing_process_has_no_snapshot() {
        assert!(take(Pid::from_raw(-1), clock::now()).is_none());
    }
}
