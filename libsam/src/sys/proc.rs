//! Information about processes, read from /proc. The results are empty if /proc is unreadable or
//! belongs to another PID namespace.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind};
use std::mem::offset_of;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::time::Duration;
use std::{fs, iter};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

use super::{heap, wait};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::time;

/// The kernel's `PF_EXITING` flag in /proc/PID/stat: the process is exiting.
const EXITING: u64 = 0x4;

/// The kernel's `PF_FORKNOEXEC` flag: the process has not called execve(2) since it was forked.
const FORKED_WITHOUT_EXEC: u64 = 0x40;

// The numbers of some fields in /proc/PID/stat, see proc_pid_stat(5).
const STAT_PARENT: usize = 4;
const STAT_SESSION: usize = 6;
const STAT_TERMINAL: usize = 7;
const STAT_FLAGS: usize = 9;
const STAT_START_TIME: usize = 22;
const STAT_EXIT_CODE: usize = 52;

/// The size of the buffer for getdents64(2), which is on the stack.
const DIRECTORY_BATCH_BYTES: usize = 256;

/// Returns `true` if /proc belongs to this process's PID namespace. After `unshare --pid` without a
/// new mount of /proc, the pids there refer to different processes.
pub fn shows_our_pids() -> bool {
    is_known_only_as(&read_text("/proc/self/status"), Pid::this())
}

/// Returns `true` if `status` describes a process that has `pid` in the PID namespace of /proc, and
/// is not a member of a nested one. The pid alone proves nothing, because a process can have the
/// same number in two namespaces.
fn is_known_only_as(status: &str, pid: Pid) -> bool {
    // `NSpid` has one pid for each namespace, from that of /proc inwards. It is missing before
    // Linux 4.1.
    let mut pids = values_of(status, "NSpid").chain(values_of(status, "Pid"));
    pids.next() == Some(&pid.to_string())
}

/// Returns the contents of /proc/PID/`name`, or an empty string if it cannot be read.
pub fn read(process: Pid, name: &str) -> String {
    if !shows_our_pids() {
        return String::new();
    }

    read_text(&format!("/proc/{process}/{name}"))
}

/// Returns the contents of a file, or an empty string if it cannot be read. The name of a process
/// need not be UTF-8.
pub(super) fn read_text(path: &str) -> String {
    let text = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns `true` under strict overcommit accounting, where the kernel reserves memory for every
/// writable private page. See proc_sys_vm(5).
pub fn memory_is_accounted_strictly() -> bool {
    fs::read("/proc/sys/vm/overcommit_memory").is_ok_and(|mode| mode.starts_with(b"2"))
}

/// Returns the lines of /proc/PID/maps. There are none if the main thread has exited, or if this
/// process lacks the permission to read them, see ptrace(2).
fn mappings(process: Pid) -> impl Iterator<Item = Vec<u8>> {
    let file = if shows_our_pids() {
        File::open(format!("/proc/{process}/maps")).ok()
    } else {
        None
    };

    file.into_iter().flat_map(|file| {
        BufReader::with_capacity(2048, file)
            .split(b'\n')
            .map_while(Result::ok)
    })
}

/// Returns whether `process` has the same file or shared memory mapped at `address` as this
/// process, or `None` if that cannot be determined from /proc.
pub fn shares_mapping(process: Pid, address: usize) -> Option<bool> {
    // Each line of /proc/PID/maps begins with the address range, as `start-end`.
    let start = format!("{address:08x}-");
    let own = mappings(Pid::this()).find(|line| line.starts_with(start.as_bytes()))?;

    // An empty list means that the mappings are unreadable, not that there are none.
    let mut theirs = mappings(process).peekable();
    theirs.peek()?;
    Some(theirs.any(|line| line == own))
}

/// Returns the path under which /proc shows the memfd `name`, see memfd_create(2).
fn memfd_path(name: &CStr) -> String {
    format!("/memfd:{} (deleted)", name.to_string_lossy())
}

/// Returns `true` if `process` is known to have a memfd with this name mapped.
pub fn has_mapped_memfd(process: Pid, name: &CStr) -> bool {
    let path = memfd_path(name);
    mappings(process).any(|line| line.ends_with(path.as_bytes()))
}

/// Returns `true` if `link`, an entry in /proc/PID/fd, refers to a memfd with this name.
pub fn is_memfd(link: &Path, name: &CStr) -> bool {
    fs::read_link(link).is_ok_and(|target| target.as_os_str() == memfd_path(name).as_str())
}

/// Returns whether the descriptor `fd` of `process` no longer refers to the socket with this inode
/// number, or `None` if /proc does not show that.
pub fn has_closed_socket(process: Pid, fd: RawFd, inode: u64) -> Option<bool> {
    let socket = format!("socket:[{inode}]");

    // Ask every thread, because a main thread that has exited shows no descriptors.
    let threads = threads_of(process);
    let mut is_known = !threads.is_empty();
    for thread in threads {
        match fs::read_link(format!("/proc/{process}/task/{thread}/fd/{fd}")) {
            Ok(target) if target.as_os_str() == socket.as_str() => return Some(false),
            Ok(_) => {}
            // Root in a container may not read the links of another user's process, but still
            // sees which of them exist.
            Err(error) => is_known &= error.kind() == ErrorKind::NotFound,
        }
    }
    is_known.then_some(true)
}

/// Returns the parent of `process`, or `None` if it has none in this PID namespace.
pub fn parent_of(process: Pid) -> Option<Pid> {
    let stat = read(process, "stat");
    let parent = stat_field(&stat, STAT_PARENT)?.try_into().ok()?;
    (parent != 0).then_some(Pid::from_raw(parent))
}

/// Returns whether this process has a controlling terminal, or `None` if /proc does not show that.
pub fn has_terminal() -> Option<bool> {
    let device = stat_field(&read_text("/proc/self/stat"), STAT_TERMINAL)?;
    Some(device != 0)
}

/// Returns the value of every `name: value` line in the text of a `status` file.
pub fn values_of<'a>(status: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    status
        .lines()
        .filter_map(move |line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

/// What /proc shows about an instance. The supervisor checks this before it warns or kills a silent
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Inspection {
    /// `true` if a debugger is attached to the process.
    pub traced: bool,
    /// The exit status, if the kernel is writing the process's core file or freeing its memory. It
    /// is `Unknown` on kernels that do not show it.
    pub dying: Option<ExitStatus>,
    /// `true` while the kernel is writing the process's core file.
    pub is_dumping: bool,
}

pub fn inspect(process: Pid) -> Inspection {
    let status = read(process, "status");
    // During an execve(2), reading `stat` blocks.
    let stat = if is_mid_exec(&status) {
        String::new()
    } else {
        read(process, "stat")
    };
    Inspection::of(&status, &stat)
}

/// Returns `true` if `status` shows a process whose execve(2) has not mapped the new program yet.
/// That call holds a lock that other files in /proc/PID need, and may be stuck closing a file on a
/// hung mount.
pub fn is_mid_exec(status: &str) -> bool {
    values_of(status, "VmExe").any(|size| size == "0 kB")
}

impl Inspection {
    /// Interprets the texts of /proc/PID/status and /proc/PID/stat.
    fn of(status: &str, stat: &str) -> Inspection {
        // A tracer outside our PID namespace has no pid here, but a tracing stop is still visible.
        let traced = values_of(status, "State").any(|state| state.starts_with('t'))
            || values_of(status, "TracerPid").any(|pid| pid != "0");
        let is_dumping = values_of(status, "CoreDumping").any(|dumps| dumps == "1");
        let wait_status = stat_field(stat, STAT_EXIT_CODE).map_or(0, |status| status as i32);

        // If only the main thread has exited, it is a zombie without an exit status.
        let is_only_main_thread = |state: &str| state.starts_with('Z') && wait_status == 0;
        let is_exiting = stat_field(stat, STAT_FLAGS).is_some_and(|flags| flags & EXITING != 0)
            && values_of(status, "State").any(|state| !is_only_main_thread(state));

        let exit_status = match Signal::from_number(libc::WTERMSIG(wait_status)) {
            Some(signal) => ExitStatus::Killed {
                signal,
                core: is_dumping,
            },
            None if wait_status != 0 => ExitStatus::Exited(libc::WEXITSTATUS(wait_status)),
            None => ExitStatus::Unknown,
        };
        Inspection {
            traced,
            dying: (is_dumping || is_exiting).then_some(exit_status),
            is_dumping,
        }
    }
}

/// Returns a numeric field from the text of /proc/PID/stat. `number` is the field's number in
/// proc_pid_stat(5), and must be at least 4.
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    // The second field, the name of the process, may contain spaces and parentheses.
    let (_, from_third_field) = stat.rsplit_once(')')?;
    let field = from_third_field.split_ascii_whitespace().nth(number - 3)?;
    field.parse().ok()
}

/// Returns whether the process that `stat` describes has called execve(2) since it was forked.
pub fn has_execed(stat: &str) -> Option<bool> {
    Some(stat_field(stat, STAT_FLAGS)? & FORKED_WITHOUT_EXEC == 0)
}

/// Returns `true` if `process` has begun to exit, and has not called execve(2) since it was forked.
pub fn is_exiting_fork(process: Pid) -> bool {
    let both = EXITING | FORKED_WITHOUT_EXEC;
    stat_field(&read(process, "stat"), STAT_FLAGS).is_some_and(|flags| flags & both == both)
}

/// Returns when the process that `stat` describes was forked, as the time since boot.
pub fn start_time(stat: &str) -> Option<Duration> {
    stat_field(stat, STAT_START_TIME).map(duration_of_ticks)
}

/// What /proc shows about a living child of this process. After daemon(3), the supervisor uses it
/// to choose the child that takes the place of the instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChildInfo {
    pub pid: Pid,
    /// `true` if the child has not called execve(2) since it was forked, so it can still call this
    /// library.
    pub has_not_execed: bool,
    /// `true` if the child leads a session, as a process does after daemon(3).
    pub leads_session: bool,
    /// When the child was forked, as the time since boot, rounded down to a [`tick`].
    pub started: Duration,
    /// The real and the saved user id. A process with one of these ids may signal the child.
    pub users: [u32; 2],
}

impl ChildInfo {
    /// Returns information about `pid`, or `None` if it is not a living child of this process.
    pub fn of(pid: Pid) -> Option<ChildInfo> {
        let info = ChildInfo::parse(pid, &read(pid, "stat"), &read(pid, "status"));
        // Ask waitid(2), because /proc shows only the state of the main thread, which may have
        // exited before the others.
        if wait::is_alive(pid) { info } else { None }
    }

    fn parse(pid: Pid, stat: &str, status: &str) -> Option<ChildInfo> {
        // The line lists the real, effective, saved and filesystem user ids.
        let uids = values_of(status, "Uid").next()?;
        let uid = |index| uids.split_ascii_whitespace().nth(index)?.parse().ok();

        Some(ChildInfo {
            pid,
            leads_session: stat_field(stat, STAT_SESSION)? == u64::try_from(pid.as_raw()).ok()?,
            has_not_execed: !has_execed(stat)?,
            started: start_time(stat)?,
            users: [uid(0)?, uid(2)?],
        })
    }
}

/// Returns the unit of start times in /proc, usually 10 ms.
pub fn tick() -> Duration {
    // SAFETY: the call takes no pointers.
    let per_second = unsafe { libc::sysconf(libc::_SC_CLK_TCK) };
    Duration::from_secs(1) / u32::try_from(per_second).unwrap_or(100).max(1)
}

fn duration_of_ticks(ticks: u64) -> Duration {
    Duration::from_nanos(time::ns(tick()).saturating_mul(ticks))
}

/// Returns the pids of all children that have not been reaped. If memory is short, some are
/// missing.
pub fn children() -> Vec<Pid> {
    let listed = children_of(Pid::this());
    let has_unlisted_children = listed.is_empty() && wait::has_children() && shows_our_pids();
    if !has_unlisted_children {
        return listed;
    }

    // The kernel lacks CONFIG_PROC_CHILDREN, so ask waitid(2) about every process instead. Any
    // process that is not our child looks as if it had been reaped.
    let all = numeric_entries(c"/proc").into_iter().map(Pid::from_raw);
    heap::gather(all.filter(|&pid| !wait::is_reaped_by_another(pid)))
}

/// Returns the children that /proc lists for the threads of `parent`, including those that it hides
/// otherwise. The list is empty without CONFIG_PROC_CHILDREN. If memory is short, some are missing.
pub fn children_of(parent: Pid) -> Vec<Pid> {
    let threads = threads_of(parent).into_iter();
    heap::gather(threads.flat_map(|thread| children_of_thread(parent, thread)))
}

fn children_of_thread(parent: Pid, thread: Pid) -> Vec<Pid> {
    let list = read(parent, &format!("task/{thread}/children"));
    let pids = list.split(' ').filter_map(|pid| pid.parse().ok());
    heap::gather(pids.map(Pid::from_raw))
}

/// Returns `true` if `status` shows that its process has exited. The state is only that of the main
/// thread, which may have exited before the others.
pub fn is_zombie(status: &str) -> bool {
    values_of(status, "State").any(|state| state.starts_with('Z'))
        && values_of(status, "Threads").any(|count| count == "1")
}

/// Returns `true` if `thread`, one of [`threads`], has not begun to exit. /proc still lists a
/// thread for a moment after pthread_join(3) has returned.
pub fn is_running_thread(thread: Pid) -> bool {
    let stat = read_text(&format!("/proc/self/task/{thread}/stat"));
    stat_field(&stat, STAT_FLAGS).is_some_and(|flags| flags & EXITING == 0)
}

/// Returns the ids of all threads of this process. If memory is short, some are missing.
///
/// The ids are valid only in /proc, unless it [shows our pids](shows_our_pids).
pub fn threads() -> Vec<Pid> {
    heap::gather(
        numeric_entries(c"/proc/self/task")
            .into_iter()
            .map(Pid::from_raw),
    )
}

/// Returns the ids of all threads of `process`. If memory is short, some are missing.
pub fn threads_of(process: Pid) -> Vec<Pid> {
    match CString::new(format!("/proc/{process}/task")) {
        Ok(path) if shows_our_pids() => {
            heap::gather(numeric_entries(&path).into_iter().map(Pid::from_raw))
        }
        _ => Vec::new(),
    }
}

/// Returns the open descriptors of this process. If memory is short, some are missing.
pub fn descriptors() -> Vec<RawFd> {
    numeric_entries(c"/proc/self/fd")
}

/// Calls `visit` for each open descriptor of this process. `visit` may close the descriptor.
///
/// Unlike [`descriptors`], this allocates no memory, so a process that was forked from one with
/// threads can call it.
///
/// # Errors
/// /proc/self/fd cannot be read to its end. Some descriptors may have been visited.
pub(super) fn for_each_descriptor(mut visit: impl FnMut(RawFd)) -> nix::Result<()> {
    let directory = open(c"/proc/self/fd", OFlag::O_CLOEXEC, Mode::empty())?;
    let mut buffer = [0; DIRECTORY_BATCH_BYTES];

    // The position in this directory is a descriptor number, so closing one skips no other.
    loop {
        let entries = read_entries(&directory, &mut buffer)?;
        if entries.is_empty() {
            return Ok(());
        }
        for fd in entry_numbers(entries).filter(|&fd| fd != directory.as_raw_fd()) {
            visit(fd);
        }
    }
}

/// Returns the numeric entries of a directory in /proc.
///
/// This avoids opendir(3), which needs the application's heap, and that may be full or damaged. It
/// must also use little stack, because `sam_start` calls it, possibly from a signal handler.
fn numeric_entries(directory: &CStr) -> Vec<i32> {
    heap::gather(iter_numeric_entries(directory))
}

/// Like [`numeric_entries`], but reads only as much of the directory as the caller consumes.
pub(super) fn iter_numeric_entries(directory: &CStr) -> impl Iterator<Item = i32> + use<> {
    let directory = open(directory, OFlag::O_CLOEXEC, Mode::empty()).ok();
    iter::from_fn(move || read_numeric_entries(directory.as_ref()?)).flatten()
}

/// Reads the next batch of entries from an open directory, and returns the numeric ones. Returns
/// `None` at the end of the directory, or after an error.
fn read_numeric_entries(directory: &OwnedFd) -> Option<Vec<i32>> {
    let mut buffer = [0; DIRECTORY_BATCH_BYTES];
    let entries = read_entries(directory, &mut buffer).ok()?;
    (!entries.is_empty()).then(|| heap::gather(entry_numbers(entries)))
}

/// Reads the next batch of entries from an open directory, and returns the filled part of `buffer`,
/// which is empty at the end of the directory.
fn read_entries<'a>(directory: &OwnedFd, buffer: &'a mut [u8]) -> nix::Result<&'a [u8]> {
    // SAFETY: the kernel writes at most `buffer.len()` bytes to the buffer.
    let length = Errno::result(unsafe {
        libc::syscall(
            libc::SYS_getdents64,
            directory.as_raw_fd(),
            buffer.as_mut_ptr(),
            buffer.len(),
        )
    })?;
    buffer.get(..length as usize).ok_or(Errno::EIO)
}

/// Returns the numeric file names in a buffer that getdents64(2) has filled.
fn entry_numbers(entries: &[u8]) -> impl Iterator<Item = i32> {
    entry_names(entries).filter_map(|name| name.to_str().ok()?.parse().ok())
}

/// Returns the file names in a buffer that getdents64(2) has filled.
fn entry_names(mut entries: &[u8]) -> impl Iterator<Item = &CStr> {
    const LENGTH_OFFSET: usize = offset_of!(libc::dirent64, d_reclen);
    const NAME_OFFSET: usize = offset_of!(libc::dirent64, d_name);

    iter::from_fn(move || {
        let length = u16::from_ne_bytes(*entries.get(LENGTH_OFFSET..)?.first_chunk()?);
        let (entry, rest) = entries.split_at_checked(length.into())?;
        entries = rest;
        CStr::from_bytes_until_nul(entry.get(NAME_OFFSET..)?).ok()
    })
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command};

    use super::*;
    use crate::sys::clock;
    use crate::sys::shared_page::SharedPage;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// The values in /proc that an [`Inspection`] depends on.
    #[derive(Default)]
    struct FakeProcess {
        state: &'static str,
        flags: u64,
        tracer_pid: u32,
        core_dumping: u32,
        wait_status: i32,
    }

    impl FakeProcess {
        /// Inspects generated `status` and `stat` files, with names that try to confuse the parser.
        fn inspect(&self) -> Inspection {
            let status = format!(
                "Name:\tTracerPid:\tState\nState:\t{}\nTracerPid:\t{}\nCoreDumping:\t{}\n",
                self.state, self.tracer_pid, self.core_dumping
            );
            let other_fields = " 0".repeat(STAT_EXIT_CODE - STAT_FLAGS - 1);
            let stat = format!(
                "1 (a) b) R 0 0 0 0 0 {}{other_fields} {}\n",
                self.flags, self.wait_status
            );
            Inspection::of(&status, &stat)
        }
    }

    fn spawn_sleep() -> (Child, Pid) {
        let child = Command::new("sleep").arg("100").spawn().unwrap();
        let pid = Pid::from_raw(child.id() as i32);
        (child, pid)
    }

    #[test]
    fn proc_of_an_outer_namespace_is_recognised_even_if_the_pids_are_equal() {
        for (status, expected) in [
            ("Pid:\t7\nPPid:\t1\nNSpid:\t7\n", true),
            ("Pid:\t7\nPPid:\t1\nNSpid:\t7\t7\n", false),
            ("Pid:\t9\nPPid:\t1\nNSpid:\t9\t7\n", false),
            // The kernel is older than Linux 4.1.
            ("Pid:\t7\nPPid:\t1\n", true),
            ("Pid:\t9\nPPid:\t7\n", false),
            // /proc is not mounted.
            ("", false),
        ] {
            let pid = Pid::from_raw(7);
            assert_eq!(is_known_only_as(status, pid), expected, "{status:?}");
        }
    }

    #[test]
    fn process_is_traced_if_it_has_a_tracer_or_is_in_a_tracing_stop() {
        for (state, tracer_pid, is_traced) in [
            ("S (sleeping)", 0, false),
            ("S (sleeping)", 12, true),
            ("t (tracing stop)", 0, true),
            ("T (stopped)", 0, false),
        ] {
            let process = FakeProcess {
                state,
                flags: FORKED_WITHOUT_EXEC,
                tracer_pid,
                ..FakeProcess::default()
            };

            let inspection = process.inspect();

            assert_eq!(inspection.traced, is_traced, "{state}");
            assert_eq!(inspection.dying, None, "{state}");
        }
    }

    #[test]
    fn process_that_dumps_core_is_dying_of_its_signal() {
        let process = FakeProcess {
            state: "D (disk sleep)",
            core_dumping: 1,
            wait_status: libc::SIGSEGV,
            ..FakeProcess::default()
        };

        let inspection = process.inspect();

        let crashed = ExitStatus::Killed {
            signal: Signal::SEGV,
            core: true,
        };
        assert!(!inspection.traced);
        assert_eq!(inspection.dying, Some(crashed));
    }

    #[test]
    fn exiting_process_is_dying_unless_only_its_main_thread_has_exited() {
        for (state, wait_status, expected) in [
            // A wait status has the exit code in its second byte, see wait(2).
            ("R (running)", 3 << 8, Some(ExitStatus::Exited(3))),
            ("R (running)", 0, Some(ExitStatus::Unknown)),
            // A zombie without an exit status is a main thread that has exited on its own.
            ("Z (zombie)", 0, None),
        ] {
            let process = FakeProcess {
                state,
                flags: EXITING,
                wait_status,
                ..FakeProcess::default()
            };

            let inspection = process.inspect();

            assert!(!inspection.traced, "{state}");
            assert_eq!(inspection.dying, expected, "{state}");
        }
    }

    #[test]
    fn init_and_a_missing_process_are_neither_traced_nor_dying() {
        for pid in [1, -1] {
            assert_eq!(inspect(Pid::from_raw(pid)), Inspection::default());
        }
    }

    #[test]
    fn shared_mapping_is_found_only_in_a_process_that_has_it() {
        let page = SharedPage::new().unwrap();
        let address = std::ptr::from_ref(page.words()).addr();
        assert_eq!(shares_mapping(Pid::this(), address), Some(true));
        assert_eq!(
            shares_mapping(Pid::this(), address + 1),
            None,
            "no mapping begins here"
        );

        // spawn() returns shortly before the child has its own address space.
        let (mut child, pid) = spawn_sleep();
        clock::poll_until(TIMEOUT, || shares_mapping(pid, address) == Some(false));
        assert_eq!(shares_mapping(pid, address), Some(false));

        child.kill().unwrap();
        child.wait().unwrap();

        // The result is normally `None` now, unless the pid has been reused.
        assert_ne!(shares_mapping(pid, address), Some(true));
    }

    #[test]
    fn child_is_described_until_it_is_reaped() {
        // spawn() returns shortly before /proc shows the execve(2).
        let (mut child, pid) = spawn_sleep();
        clock::poll_until(TIMEOUT, || !ChildInfo::of(pid).unwrap().has_not_execed);

        let info = ChildInfo::of(pid).unwrap();
        assert!(!info.has_not_execed, "{info:?}");
        assert!(!info.leads_session, "{info:?}");
        let [real_user, saved_user] = info.users;
        assert_eq!(real_user, saved_user);
        assert!(children().contains(&pid));
        assert!(threads().contains(&Pid::this()));

        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(ChildInfo::of(pid), None);
    }

    #[test]
    fn joined_thread_is_not_running_even_if_it_is_still_listed() {
        let own_id = || {
            let link = fs::read_link("/proc/thread-self").unwrap();
            Pid::from_raw(link.file_name().unwrap().to_str().unwrap().parse().unwrap())
        };
        assert!(is_running_thread(own_id()));

        for _ in 0..200 {
            let joined = std::thread::spawn(own_id).join().unwrap();

            assert!(!is_running_thread(joined));
        }
    }

    #[test]
    fn child_info_is_parsed_from_stat_and_status() {
        // Process 7 is in session 7, has the flag FORKED_WITHOUT_EXEC (64), and started at tick
        // 500. Its real, effective, saved and filesystem user ids are 1, 2, 3 and 4.
        let stat = "7 (a) (b) S 1 2 7 0 0 64 0 0 0 0 0 0 0 0 0 0 0 0 500 0";
        let status = "Name:\tx\nUid:\t1\t2\t3\t4\n";

        let info = ChildInfo::parse(Pid::from_raw(7), stat, status).unwrap();

        assert!(info.has_not_execed);
        assert!(info.leads_session);
        assert_eq!(info.users, [1, 3]);
        assert_eq!(info.started, tick() * 500);
    }

    #[test]
    fn start_time_beyond_32_bits_of_ticks_is_exact() {
        let start_ticks = 1_u64 << 33;
        let other_fields = " 0".repeat(STAT_START_TIME - STAT_FLAGS - 1);
        let stat = format!("7 (a) S 1 2 7 0 0 64{other_fields} {start_ticks} 0");

        let info = ChildInfo::parse(Pid::from_raw(7), &stat, "Uid:\t1\t2\t3\t4\n").unwrap();

        // A `Duration` can only be multiplied by 32 bits at a time.
        assert_eq!(info.started, tick() * (1 << 30) * 8);
    }
}
