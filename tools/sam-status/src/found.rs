//! Finds the supervisors on this machine, as far as the user may read their descriptors in /proc.

use std::ffi::CStr;
use std::fs::{self, File};
use std::mem::MaybeUninit;
use std::num::NonZero;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, iter, thread};

use libsam::engine::control_page::View;
use libsam::engine::status_page::{self, Status};
use nix::unistd::Uid;
use rustix::fs::{FileType, RawDir, readlinkat_raw};
use rustix::path::DecInt;

use crate::clocks::{ClockOffsets, Now};
use crate::memory::MemoryFiles;
use crate::process::{Process, is_deleted_library, mapped_files, may_have_mapped};

/// The number of attempts to read a status page that the supervisor is writing to. A write takes less time than an attempt,
/// but a hostile process may write for ever.
const MAX_READS: usize = 10;

/// The largest part of a status page that is read. The supervisor uses less.
const MAX_PAGE: usize = 4096;

/// The maximum number of files that are opened for one process. A supervisor has one status page, but a hostile process
/// may have any number of files with the same name.
const MAX_CANDIDATES: usize = 8;

/// The number of descriptors that are looked through in each process. A supervisor opens its status page after the files
/// that its program has opened before `sam_register`, and few programs have more.
const DESCRIPTORS: usize = 100;

/// The number of descriptors that are looked through in all processes together that have more than [`DESCRIPTORS`] and may
/// be supervisors. Each gets an equal share. Hostile processes may have millions, for each of which the kernel needs some
/// microseconds.
const SHARED_DESCRIPTORS: usize = 50_000;

/// /proc shows a memory file by its name between these two (memfd_create(2)).
const AROUND_NAME: [&[u8]; 2] = [b"/memfd:", b" (deleted)"];

/// The size of the buffer for what /proc/PID/fd shows of a status page. One byte more, because the kernel cuts off what
/// does not fit.
const LINK: usize =
    AROUND_NAME[0].len() + status_page::FILE.to_bytes().len() + AROUND_NAME[1].len() + 1;

/// The size of the buffer for the list of a process's descriptors. Longer lists take more system calls.
const LIST: usize = 4096;

/// The number of processes from which on another thread is worth its costs.
const ITEMS_OF_THREAD: usize = 500;

/// A supervisor that was found.
#[derive(Debug)]
pub struct Found {
    /// The pid of the supervisor in the PID namespace of this process.
    pub pid: u32,
    pub user: Uid,
    /// The clocks of the supervisor, in comparison with those of this process. `None` if they cannot be compared.
    pub clocks: Option<ClockOffsets>,
    /// The name of the program on the status page, or else that of the process.
    pub program: String,
    /// The systemd service that the supervisor belongs to.
    pub service: Option<String>,
    /// The file of the library that the supervisor uses was deleted or replaced, as an upgrade does.
    pub library_was_replaced: bool,
    /// The pid of the instance's program in the PID namespace of this process, if there is an instance.
    pub instance: Option<u32>,
    pub spare: Option<u32>,
    pub status: Status<String>,
    /// The contents of the instance's control page, if there is an instance and its page could be read.
    pub view: Option<View>,
    /// The time when the pages were read. The search can go on for seconds after that.
    pub seen_at: Now,
}

/// The process that searches, with which others are compared.
struct Searcher {
    files: MemoryFiles,
    process: Process,
}

/// Returns all supervisors, sorted by pid. Processes that end during the search are left out.
///
/// # Errors
/// /proc cannot be read, or this process cannot make a memory file.
pub fn supervisors() -> io::Result<Vec<Found>> {
    let searcher = Searcher {
        files: MemoryFiles::new()?,
        process: Process::own()?,
    };
    let mut pids = vec![];
    for entry in fs::read_dir("/proc")? {
        pids.extend(
            entry?
                .file_name()
                .to_str()
                .and_then(|name| name.parse::<u32>().ok()),
        );
    }
    let (mut found, mut most) = (vec![], DESCRIPTORS);
    for _ in 0..2 {
        let looks = in_parallel(&pids, |&pid| supervisor(pid, most, &searcher));
        pids.clear();
        for look in looks {
            match look {
                Look::Found(supervisor) => found.push(*supervisor),
                Look::Unfinished(pid) => pids.push(pid),
            }
        }
        most = SHARED_DESCRIPTORS / pids.len().max(1);
    }
    found.sort_by_key(|found| found.pid);
    Ok(found)
}

/// Returns what `look` finds at the items, in any order. Each processor takes the next item when it has finished one.
fn in_parallel<T: Sync, R: Send>(items: &[T], look: impl Fn(&T) -> Option<R> + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || items.get(next.fetch_add(1, Ordering::Relaxed));
    let work = || iter::from_fn(take).filter_map(&look).collect::<Vec<R>>();
    let threads = thread::available_parallelism()
        .map_or(1, NonZero::get)
        .min(items.len() / ITEMS_OF_THREAD);
    thread::scope(|scope| {
        // Where no thread can be created, this one does the work alone.
        let others =
            (1..threads).filter_map(|_| thread::Builder::new().spawn_scoped(scope, work).ok());
        let others: Vec<_> = others.collect();
        let mut found = work();
        for other in others {
            found.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        found
    })
}

/// The result of a look at the first descriptors of a process.
enum Look {
    Found(Box<Found>),
    /// The process with this pid has more descriptors, and may be a supervisor.
    Unfinished(u32),
}

/// Looks for a status page among the first descriptors of a process, at most `most`. Returns `None` if the process is no
/// supervisor, or cannot be read.
fn supervisor(pid: u32, most: usize, searcher: &Searcher) -> Option<Look> {
    let Searcher {
        files,
        process: own,
    } = searcher;
    let process = Process::of(pid)?;
    let folder = process.descriptors()?;
    let mut buffer = [MaybeUninit::uninit(); LIST];
    let mut descriptors = RawDir::new(&folder, &mut buffer);
    let (mut looks, mut candidates) = (0, 0);
    while let Some(Ok(entry)) = descriptors.next() {
        // The others are the folder itself and its parent.
        if entry.file_type() != FileType::Symlink {
            continue;
        }
        if looks == most {
            // A supervisor has mapped its page. So servers with many connections do not take up a share.
            return may_have_mapped(&process.mappings(), is_shown_as_status_page)
                .then_some(Look::Unfinished(pid));
        }
        looks += 1;
        if !is_status_page(&folder, entry.file_name()) {
            continue;
        }
        if candidates == MAX_CANDIDATES {
            return None;
        }
        candidates += 1;
        let Some(file) = files.open(&folder, entry.file_name()) else {
            continue;
        };
        let Some((status, view, seen_at)) =
            read(&file, |status| control_page(&folder, files, status))
        else {
            continue;
        };
        let (user, mappings) = (process.user()?, process.mappings());
        // A process that a supervisor has forked may have inherited the descriptor, but never the mapping of the page. A
        // program that runs with the rights of its file's owner may have inherited a page that its caller has made, so
        // the user must match, too.
        if !may_have_mapped(&mappings, is_shown_as_status_page)
            || file.metadata().ok()?.uid() != user.as_raw()
        {
            continue;
        }
        let program = status
            .program
            .clone()
            .or_else(|| process.kernel_name())
            .unwrap_or_default();
        return Some(Look::Found(Box::new(Found {
            pid,
            user,
            clocks: process.clocks_ahead_of(own),
            program,
            service: process.service(),
            library_was_replaced: mapped_files(&mappings).any(is_deleted_library),
            instance: status
                .pid
                .and_then(|pid| process.program(pid, view.and_then(|view| view.program))),
            spare: status
                .spare_pid
                .and_then(|pid| Some(process.child(pid)?.0.pid)),
            status,
            view,
            seen_at,
        })));
    }
    None
}

/// Returns `true` if the descriptor `name` in a folder of descriptors is shown as a memory file with the name of a status
/// page.
fn is_status_page(folder: &OwnedFd, name: &CStr) -> bool {
    let mut shown = [0; LINK];
    readlinkat_raw(folder, name, &mut shown)
        .is_ok_and(|length| is_shown_as_status_page(&shown[..length]))
}

/// Returns `true` if /proc shows a memory file with the name of a status page in this way.
fn is_shown_as_status_page(file: &[u8]) -> bool {
    let [before, after] = AROUND_NAME;
    let name = file
        .strip_prefix(before)
        .and_then(|rest| rest.strip_suffix(after));
    name == Some(status_page::FILE.to_bytes())
}

/// Reads a status page, the control page that it names, and the clocks. Returns `None` if nothing was written to the page
/// yet.
///
/// All are of the same moment, unless the supervisor still writes after [`MAX_READS`] attempts.
fn read(
    file: &File,
    control_page: impl Fn(&Status<String>) -> Option<View>,
) -> Option<(Status<String>, Option<View>, Now)> {
    let page = || {
        let mut page = vec![0; MAX_PAGE];
        let length = file.read_at(&mut page, 0).ok()?;
        page.truncate(length);
        page.first().is_some_and(|&byte| byte != 0).then_some(page)
    };
    let (mut before, mut reads) = (page()?, 1);
    loop {
        let status = Status::read(&before);
        let view = control_page(&status);
        let seen_at = Now::read();
        let after = page()?;
        // A supervisor that was stopped (SIGSTOP) in the middle of a write does not complete it. A partly old status is
        // better than none.
        if status_page::is_settled(&before, &after) || reads == MAX_READS {
            return Some((status, view, seen_at));
        }
        (before, reads) = (after, reads + 1);
        thread::yield_now();
    }
}

/// Reads the control page of an instance, which is among the descriptors of its supervisor.
fn control_page(
    descriptors: &OwnedFd,
    files: &MemoryFiles,
    status: &Status<String>,
) -> Option<View> {
    status.pid?;
    let file = files.open(descriptors, DecInt::new(status.control_page_fd?))?;
    (file.metadata().ok()?.ino() == status.control_page_inode?).then(|| View::read(&file))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_item_is_looked_at_once() {
        for number in [0, 1, 10 * ITEMS_OF_THREAD] {
            let items: Vec<usize> = (0..number).collect();
            let mut found = in_parallel(&items, |&item| (item % 3 == 0).then_some(item));
            found.sort_unstable();
            assert_eq!(found, (0..number).step_by(3).collect::<Vec<_>>());
        }
    }
}
