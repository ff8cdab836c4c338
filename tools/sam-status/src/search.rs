//! Searches the file descriptors in /proc for status pages.
//!
//! Each descriptor costs the kernel a few microseconds, and hostile processes can have millions.
//! The search therefore has two passes. The first examines the lowest descriptors of every process,
//! which finds almost all supervisors. The second divides a fixed budget among the remaining
//! processes that might be supervisors. A process that the user has named by pid has no limit.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::num::NonZero;
use std::ops::ControlFlow::{self, Break, Continue};
use std::os::fd::OwnedFd;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io, thread};

use nix::unistd::Uid;
use rustix::fs::{FileType, RawDir, readlinkat_raw};
use rustix::path::{Arg, DecInt};

use crate::found::{Found, Reader, is_status_page_path};
use crate::process::{Process, may_have_mapped};

/// How many descriptors of each process the first pass examines.
const FIRST_PASS_DESCRIPTORS: usize = 100;

/// How many descriptors the second pass examines in all processes together.
const SECOND_PASS_DESCRIPTORS: usize = 50_000;

/// How many files with the name of a status page are opened per process. A supervisor has one, but
/// a hostile process can have any number.
const MAX_CANDIDATES: usize = 8;

/// How far the status page is expected to be from the end of the consecutive open descriptors.
const NEARBY_DESCRIPTORS: u32 = 16;

/// Starting another thread pays off only for this many processes.
const PROCESSES_PER_THREAD: usize = 500;

/// The result of a search.
#[derive(Debug)]
pub struct Search {
    /// The supervisors that were found, sorted by pid.
    pub supervisors: Vec<Found>,
    /// The processes that were not searched completely, sorted by pid.
    pub unfinished: Vec<Unfinished>,
}

/// A process that might be a supervisor, and has descriptors that were not examined.
#[derive(Debug, Clone, Copy)]
pub struct Unfinished {
    pub pid: u32,
    pub user: Uid,
    /// How many more candidates for its status page may be opened.
    pub candidates_left: usize,
}

/// Finds the supervisors among `pids`, without looking at any other process.
///
/// # Errors
///
/// Fails if a memfd cannot be created.
pub fn supervisors_among(pids: &[u32]) -> io::Result<Search> {
    let mut pids = pids.to_vec();
    pids.sort_unstable();
    pids.dedup();
    // /proc does not list threads, but it has a directory for each of them (proc(5)).
    pids.retain(|&pid| Process::open(pid).is_some_and(|process| !process.is_thread()));

    search_processes(&pids, &pids)
}

/// Finds the supervisors whose descriptors the caller may read. The processes in `named_pids` are
/// always searched completely. Processes that exit during the search are left out.
///
/// # Errors
///
/// Fails if /proc cannot be read or a memfd cannot be created.
pub fn supervisors(named_pids: &[u32]) -> io::Result<Search> {
    search_processes(&all_pids()?, named_pids)
}

fn search_processes(pids: &[u32], named_pids: &[u32]) -> io::Result<Search> {
    let reader = Reader::new()?;
    let mut search = Search {
        supervisors: Vec::new(),
        unfinished: Vec::new(),
    };

    let mut remaining_by_user: BTreeMap<u32, Vec<Unfinished>> = BTreeMap::new();
    for outcome in in_parallel(pids, |&pid| first_pass(&reader, pid)) {
        match outcome {
            Outcome::Found(found) => search.supervisors.push(*found),
            Outcome::Unfinished(process) if named_pids.contains(&process.pid) => {
                let unlimited = Unfinished {
                    candidates_left: usize::MAX,
                    ..process
                };
                search.second_pass(&reader, unlimited, usize::MAX);
            }
            Outcome::Unfinished(process) => {
                remaining_by_user
                    .entry(process.user.as_raw())
                    .or_default()
                    .push(process);
            }
        }
    }

    search.share_second_pass(&reader, remaining_by_user.into_values().collect());

    search.supervisors.sort_by_key(|found| found.pid);
    search.unfinished.sort_by_key(|process| process.pid);
    Ok(search)
}

fn all_pids() -> io::Result<Vec<u32>> {
    let mut pids = Vec::new();
    for entry in fs::read_dir("/proc")? {
        if let Ok(pid) = entry?.file_name().to_string_lossy().parse() {
            pids.push(pid);
        }
    }
    Ok(pids)
}

/// Offers each item in turn an equal share of what is left of `budget`. `spend` returns how much
/// of its share it has used, and this function returns the sum.
fn share_budget<T>(budget: usize, items: &[T], mut spend: impl FnMut(&T, usize) -> usize) -> usize {
    let mut spent = 0;
    for (index, item) in items.iter().enumerate() {
        let share = (budget - spent) / (items.len() - index);
        spent += spend(item, share);
    }
    spent
}

/// What a pass has learnt about a process that is, or might be, a supervisor.
enum Outcome {
    Found(Box<Found>),
    Unfinished(Unfinished),
}

/// Examines the lowest descriptors of a process. Returns `None` if it is not a supervisor.
fn first_pass(reader: &Reader, pid: u32) -> Option<Outcome> {
    let scan = Scan::open(reader, pid, FIRST_PASS_DESCRIPTORS, MAX_CANDIDATES)?;
    match scan.in_order() {
        Break(Stop::Found(found)) => return Some(Outcome::Found(found)),
        Break(Stop::LimitReached) => {}
        Continue(()) => return None,
    }

    // Only a process that has a status page mapped needs a second pass. This rules out ordinary
    // servers with many connections.
    if !may_have_mapped(&scan.process.mappings(), is_status_page_path) {
        return None;
    }
    Some(Outcome::Unfinished(Unfinished {
        pid,
        user: scan.process.user()?,
        candidates_left: scan.candidates_left.get(),
    }))
}

impl Search {
    /// Divides the budget of the second pass among `groups`, each of which has one user's
    /// processes.
    fn share_second_pass(&mut self, reader: &Reader, mut groups: Vec<Vec<Unfinished>>) {
        // Users get equal shares, so that one user's processes cannot hide another's. Those with
        // few processes go first, because they tend to leave part of their share to the others.
        groups.sort_by_key(Vec::len);

        share_budget(
            SECOND_PASS_DESCRIPTORS,
            &groups,
            |processes, user_budget| {
                share_budget(user_budget, processes, |&process, process_budget| {
                    self.second_pass(reader, process, process_budget)
                })
            },
        );
    }

    /// Searches one process again. Returns how many descriptors it has examined.
    fn second_pass(&mut self, reader: &Reader, process: Unfinished, budget: usize) -> usize {
        if budget == 0 || process.candidates_left == 0 {
            self.unfinished.push(process);
            return 0;
        }
        let Some(scan) = Scan::open(reader, process.pid, budget, process.candidates_left) else {
            return 0;
        };

        match scan.likeliest_first() {
            Break(Stop::Found(found)) => self.supervisors.push(*found),
            Break(Stop::LimitReached) => self.unfinished.push(process),
            Continue(()) => {}
        }
        budget - scan.descriptors_left.get()
    }
}

/// Why a scan stops before the last descriptor.
enum Stop {
    Found(Box<Found>),
    LimitReached,
}

/// The state of a descriptor that is not the status page.
#[derive(PartialEq)]
enum Descriptor {
    Open,
    Closed,
}

/// A limited scan of the descriptors of one process.
struct Scan<'a> {
    reader: &'a Reader,
    /// The directory /proc/PID/fd.
    fd_dir: OwnedFd,
    process: Process,
    descriptors_left: Cell<usize>,
    candidates_left: Cell<usize>,
}

impl<'a> Scan<'a> {
    fn open(reader: &'a Reader, pid: u32, descriptors: usize, candidates: usize) -> Option<Self> {
        let process = Process::open(pid)?;
        Some(Scan {
            reader,
            fd_dir: process.fd_dir()?,
            process,
            descriptors_left: Cell::new(descriptors),
            candidates_left: Cell::new(candidates),
        })
    }

    /// Examines the descriptors where the status page is most likely to be, and then all of them.
    fn likeliest_first(&self) -> ControlFlow<Stop> {
        // A new file gets the lowest free descriptor. So the status page usually comes right after
        // the files that the program had opened before `sam_register`, near the end of the
        // consecutive open descriptors. Search that area from the top down.
        let end = self.find_end_of_consecutive_descriptors()?;
        for fd in (end.saturating_sub(NEARBY_DESCRIPTORS)..end + NEARBY_DESCRIPTORS).rev() {
            self.examine(DecInt::new(fd))?;
        }

        self.in_order()
    }

    /// Finds a closed descriptor that follows an open one, by binary search.
    fn find_end_of_consecutive_descriptors(&self) -> ControlFlow<Stop, u32> {
        let mut open = 0;
        let mut closed = FIRST_PASS_DESCRIPTORS as u32;
        // Double the upper bound until it is closed. Descriptors are below 2^31, so this cannot
        // overflow.
        while self.examine(DecInt::new(closed))? == Descriptor::Open {
            open = closed;
            closed *= 2;
        }

        while closed - open > 1 {
            let middle = open + (closed - open) / 2;
            match self.examine(DecInt::new(middle))? {
                Descriptor::Open => open = middle,
                Descriptor::Closed => closed = middle,
            }
        }
        Continue(closed)
    }

    /// Examines the open descriptors in ascending order.
    fn in_order(&self) -> ControlFlow<Stop> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut entries = RawDir::new(&self.fd_dir, &mut buffer);

        while let Some(Ok(entry)) = entries.next() {
            // The only other entries are `.` and `..`.
            if entry.file_type() == FileType::Symlink {
                self.examine(entry.file_name())?;
            }
        }
        Continue(())
    }

    /// Examines one descriptor. Stops the scan if it is the status page, or if a limit is reached.
    fn examine(&self, fd: impl Arg + Clone) -> ControlFlow<Stop, Descriptor> {
        take_one(&self.descriptors_left)?;

        // The path of a status page fits into this buffer, so a path that is cut off cannot match.
        let mut path = [0; 64];
        let Ok(length) = readlinkat_raw(&self.fd_dir, fd.clone(), &mut path) else {
            return Continue(Descriptor::Closed);
        };
        if !is_status_page_path(&path[..length]) {
            return Continue(Descriptor::Open);
        }

        // The name is right, but any process can create a memfd with that name.
        take_one(&self.candidates_left)?;
        match self.reader.read_supervisor(&self.process, &self.fd_dir, fd) {
            Some(found) => Break(Stop::Found(Box::new(found))),
            None => Continue(Descriptor::Open),
        }
    }
}

/// Decrements `allowance`, or stops the scan if it is used up.
fn take_one(allowance: &Cell<usize>) -> ControlFlow<Stop> {
    let Some(left) = allowance.get().checked_sub(1) else {
        return Break(Stop::LimitReached);
    };
    allowance.set(left);
    Continue(())
}

/// Like `filter_map`, but on several CPUs and in no particular order.
fn in_parallel<T: Sync, R: Send>(items: &[T], visit: impl Fn(&T) -> Option<R> + Sync) -> Vec<R> {
    let next_index = AtomicUsize::new(0);
    let work = || -> Vec<R> {
        let mut results = Vec::new();
        loop {
            let index = next_index.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else {
                return results;
            };
            results.extend(visit(item));
        }
    };

    let cpus = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = cpus.min(items.len() / PROCESSES_PER_THREAD);

    thread::scope(|scope| {
        let mut helpers = Vec::new();
        // The calling thread is one of the `threads`.
        for _ in 1..threads {
            // If no thread can be created, this one does all the work.
            if let Ok(helper) = thread::Builder::new().spawn_scoped(scope, work) {
                helpers.push(helper);
            }
        }

        let mut results = work();
        for helper in helpers {
            results.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_search_visits_each_item_once() {
        // Only the last count is large enough for more than one thread.
        for count in [0, 1, 10 * PROCESSES_PER_THREAD] {
            let items: Vec<usize> = (0..count).collect();

            // Keep every third item, so that `None` results are covered too.
            let mut found = in_parallel(&items, |&item| (item % 3 == 0).then_some(item));

            found.sort_unstable();
            assert_eq!(found, (0..count).step_by(3).collect::<Vec<_>>());
        }
    }

    #[test]
    fn unused_part_of_a_share_goes_to_later_items() {
        let mut offers = Vec::new();
        let spent = share_budget(90, &[10, usize::MAX, usize::MAX], |&wanted, share| {
            offers.push(share);
            wanted.min(share)
        });

        // The first item uses only 10 of its 90 / 3, so the other two share the remaining 80.
        assert_eq!(offers, [30, 40, 40]);
        assert_eq!(spent, 90);
    }
}
