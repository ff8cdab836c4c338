//! Facts about processes, read from /proc. Where /proc cannot be read, or shows another PID namespace, the results are
//! empty.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::mem::offset_of;
use std::os::fd::{AsRawFd, RawFd};
use std::path::Path;
use std::time::Duration;
use std::{fs, iter};

use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

use super::{heap, wait};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::time;

/// The flag in /proc/PID/stat of a process that is exiting (PF_EXITING in Linux).
const EXITING: u64 = 0x4;

/// The flag in /proc/PID/stat of a process that was forked and has executed no program since (PF_FORKNOEXEC in Linux).
const FORKED_WITHOUT_EXEC: u64 = 0x40;

// The numbers of some fields in /proc/PID/stat, see proc_pid_stat(5).
const STAT_PARENT: usize = 4;
const STAT_SESSION: usize = 6;
const STAT_FLAGS: usize = 9;
const STAT_START_TIME: usize = 22;
const STAT_EXIT_CODE: usize = 52;

/// Returns `true` if the pids in /proc are those of the PID namespace of this process. After `unshare --pid` without a new
/// /proc, they are those of other processes.
pub fn shows_our_pids() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| own.as_os_str() == &*std::process::id().to_string())
}

/// Returns the text of the file /proc/PID/`name`.
pub fn read(process: Pid, name: &str) -> String {
    if !shows_our_pids() {
        return String::new();
    }

    let text = fs::read(format!("/proc/{process}/{name}")).unwrap_or_default();
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns `true` if the kernel reserves memory for each private page that a process may write (proc_sys_vm(5)).
pub fn memory_is_accounted_strictly() -> bool {
    fs::read("/proc/sys/vm/overcommit_memory").is_ok_and(|mode| mode.starts_with(b"2"))
}

/// Returns the lines of /proc/PID/maps. There are none if the main thread has exited, or if this process may
/// not see its memory (ptrace(2)).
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

/// Returns `true` if `process` has the same file or shared memory mapped at `address` as this process. `None` if /proc does
/// not tell.
pub fn shares_mapping(process: Pid, address: usize) -> Option<bool> {
    let start = format!("{address:08x}-");
    let own = mappings(Pid::this()).find(|line| line.starts_with(start.as_bytes()))?;

    let mut theirs = mappings(process).peekable();
    theirs.peek()?;
    Some(theirs.any(|line| line == own))
}

/// Returns the text by which /proc shows the memory file `name`, see memfd_create(2).
fn shown(name: &CStr) -> String {
    format!("/memfd:{} (deleted)", name.to_string_lossy())
}

/// Returns `true` if `process` has a memory file with this name mapped. Returns `false` if that is unknown.
pub fn has_mapped_memory_file(process: Pid, name: &CStr) -> bool {
    let shown = shown(name);
    mappings(process).any(|line| line.ends_with(shown.as_bytes()))
}

/// Returns `true` if `link`, a descriptor in /proc, is a memory file with this name.
pub fn is_memory_file(link: &Path, name: &CStr) -> bool {
    fs::read_link(link).is_ok_and(|target| target.as_os_str() == &*shown(name))
}

/// Returns the parent of `process`. `None` if `process` has none in this PID namespace.
pub fn parent_of(process: Pid) -> Option<Pid> {
    let parent = stat_field(&read(process, "stat"), STAT_PARENT)?
        .try_into()
        .ok()?;
    (parent != 0).then_some(Pid::from_raw(parent))
}

/// Returns the values of the lines `name`, such as S for the line `State: S`.
pub fn values_of<'a>(status: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    status
        .lines()
        .filter_map(move |line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

/// The state of the instance in /proc. The supervisor reads it before it warns or kills a silent instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Inspection {
    /// `true` if a debugger traces the process.
    pub traced: bool,
    /// The exit status of a process whose core file the kernel is writing, or whose memory it is freeing.
    /// `Unknown` on kernels that do not show it.
    pub dying: Option<ExitStatus>,
    /// `true` while the kernel writes the core file of the process.
    pub is_dumping: bool,
}

pub fn inspect(process: Pid) -> Inspection {
    let status = read(process, "status");
    // Reading `stat` would wait for the execve(2), which may be closing a file on a mount that hangs.
    let stat = if is_without_code(&status) {
        String::new()
    } else {
        read(process, "stat")
    };
    Inspection::of(&status, &stat)
}

/// Returns `true` if `status` is that of a process whose execve(2) has not mapped the new program yet.
pub(super) fn is_without_code(status: &str) -> bool {
    values_of(status, "VmExe").any(|size| size == "0 kB")
}

impl Inspection {
    fn of(status: &str, stat: &str) -> Inspection {
        // A tracer outside of this container has no pid here, but the stop that it causes shows.
        let traced = values_of(status, "State").any(|state| state.starts_with('t'))
            || values_of(status, "TracerPid").any(|pid| pid != "0");
        let is_dumping = values_of(status, "CoreDumping").any(|dumps| dumps == "1");
        let wait_status = stat_field(stat, STAT_EXIT_CODE).map_or(0, |status| status as i32);

        // If only the main thread has exited, it is a zombie without an exit status.
        let lives_on = |state: &str| state.starts_with('Z') && wait_status == 0;
        let is_exiting = stat_field(stat, STAT_FLAGS).is_some_and(|flags| flags & EXITING != 0)
            && values_of(status, "State").any(|state| !lives_on(state));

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

/// Returns a numeric field of /proc/PID/stat. `place` is its number in proc_pid_stat(5), at least 4.
pub fn stat_field(stat: &str, place: usize) -> Option<u64> {
    // The second field, the name of the process, may contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(place - 3)?.parse().ok()
}

/// A living child of this process, as /proc shows it. After daemon(3), the supervisor looks for a child that takes
/// the place of the instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChildInfo {
    pub pid: Pid,
    /// `true` if the child has executed no other program since it was forked, so it can still call this library. The
    /// supervisor clears it for a child that does not descend from the instance.
    pub is_as_forked: bool,
    /// `true` if the child leads a session, as a process does after daemon(3).
    pub leads_session: bool,
    /// The time from the boot of the machine until the child was forked, rounded down to [`tick`].
    pub started: Duration,
    /// The real and the saved user id. A process with one of these ids may signal the child.
    pub users: [u32; 2],
}

impl ChildInfo {
    /// Returns the facts about `pid`, or `None` if it is not a living child of this process.
    pub fn of(pid: Pid) -> Option<ChildInfo> {
        let info = ChildInfo::in_text(pid, &read(pid, "stat"), &read(pid, "status"));
        // /proc shows the state of the main thread, which may have exited before the others.
        if wait::is_alive(pid) { info } else { None }
    }

    fn in_text(pid: Pid, stat: &str, status: &str) -> Option<ChildInfo> {
        let users = values_of(status, "Uid").next()?;
        let user = |place| users.split_ascii_whitespace().nth(place)?.parse().ok();
        Some(ChildInfo {
            pid,
            leads_session: stat_field(stat, STAT_SESSION)? == u64::try_from(pid.as_raw()).ok()?,
            is_as_forked: stat_field(stat, STAT_FLAGS)? & FORKED_WITHOUT_EXEC != 0,
            started: duration_of_ticks(stat_field(stat, STAT_START_TIME)?),
            users: [user(0)?, user(2)?],
        })
    }
}

/// Returns the unit of start times in /proc, usually 10 ms.
pub fn tick() -> Duration {
    // SAFETY: sysconf takes a number.
    let per_second = unsafe { libc::sysconf(libc::_SC_CLK_TCK) };
    Duration::from_secs(1) / u32::try_from(per_second).unwrap_or(100).max(1)
}

fn duration_of_ticks(ticks: u64) -> Duration {
    Duration::from_nanos(time::ns(tick()).saturating_mul(ticks))
}

/// Returns the pids of all children that are not reaped yet. If memory is short, some are missing.
pub fn children() -> Vec<Pid> {
    let list = |thread| read(Pid::this(), &format!("task/{thread}/children"));
    let pids = |list: String| {
        heap::gather(
            list.split(' ')
                .filter_map(|pid| pid.parse().ok())
                .map(Pid::from_raw),
        )
    };
    let listed = heap::gather(threads().into_iter().map(list).flat_map(pids));
    if !listed.is_empty() || !wait::has_children() || !shows_our_pids() {
        return listed;
    }
    // The kernel was built without these lists (CONFIG_PROC_CHILDREN).
    let all = numbers(c"/proc").into_iter().map(Pid::from_raw);
    heap::gather(all.filter(|&pid| !wait::is_reaped_by_another(pid)))
}

/// Returns the ids of all threads of this process. If memory is short, some are missing.
pub fn threads() -> Vec<Pid> {
    heap::gather(numbers(c"/proc/self/task").into_iter().map(Pid::from_raw))
}

/// Returns the ids of all threads of `process`. If memory is short, some are missing.
pub fn threads_of(process: Pid) -> Vec<Pid> {
    match CString::new(format!("/proc/{process}/task")) {
        Ok(path) if shows_our_pids() => heap::gather(numbers(&path).into_iter().map(Pid::from_raw)),
        _ => Vec::new(),
    }
}

/// Returns the open descriptors of this process. If memory is short, some are missing.
pub fn descriptors() -> Vec<RawFd> {
    numbers(c"/proc/self/fd")
}

/// Returns the names in a directory of /proc that are numbers.
///
/// opendir(3) is not used: it needs the heap of the application, which may be full or damaged. `sam_start`
/// gets here, also on the small stack of a signal handler.
fn numbers(directory: &CStr) -> Vec<i32> {
    heap::gather(iterate_numbers(directory))
}

/// Like [`numbers`], but reads only as much of the directory as the caller consumes.
pub(super) fn iterate_numbers(directory: &CStr) -> impl Iterator<Item = i32> + use<> {
    let directory = open(directory, OFlag::O_CLOEXEC, Mode::empty()).ok();
    let batches = iter::from_fn(move || {
        let directory = directory.as_ref()?;
        let mut buffer = [0; 256];
        // SAFETY: the kernel writes at most the given length to the buffer.
        let length = unsafe {
            libc::syscall(
                libc::SYS_getdents64,
                directory.as_raw_fd(),
                buffer.as_mut_ptr(),
                buffer.len(),
            )
        };
        if length <= 0 {
            return None;
        }

        let entries = buffer.get(..length as usize)?;
        let numbers = names(entries).filter_map(|name| name.to_str().ok()?.parse().ok());
        Some(heap::gather(numbers))
    });
    batches.flatten()
}

/// Returns the file names in a buffer that getdents64(2) has filled.
fn names(mut entries: &[u8]) -> impl Iterator<Item = &CStr> {
    const LENGTH: usize = offset_of!(libc::dirent64, d_reclen);
    iter::from_fn(move || {
        let length = u16::from_ne_bytes([*entries.get(LENGTH)?, *entries.get(LENGTH + 1)?]);
        let (entry, rest) = entries.split_at_checked(length.into())?;
        entries = rest;
        CStr::from_bytes_until_nul(entry.get(offset_of!(libc::dirent64, d_name)..)?).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inspection_shows_tracer_and_crash() {
        let inspect = |state: &str, flags: u64, tracer: u32, dumping: u32, end: i32| {
            let status = format!(
                "Name:\tTracerPid:\tState\nState:\t{state}\nTracerPid:\t{tracer}\nCoreDumping:\t{dumping}\n"
            );
            let stat = format!("1 (a) b) R 0 0 0 0 0 {flags}{} {end}\n", " 0".repeat(42));
            let Inspection { traced, dying, .. } = Inspection::of(&status, &stat);
            (traced, dying)
        };
        let lives = |state, tracer| inspect(state, FORKED_WITHOUT_EXEC, tracer, 0, 0);
        assert_eq!(lives("S (sleeping)", 0), (false, None));
        assert_eq!(lives("S (sleeping)", 12), (true, None));
        assert_eq!(lives("t (tracing stop)", 0), (true, None));
        assert_eq!(lives("T (stopped)", 0), (false, None));
        let crashed = ExitStatus::Killed {
            signal: Signal::SEGV,
            core: true,
        };
        assert_eq!(
            inspect("D (disk sleep)", 0, 0, 1, 11),
            (false, Some(crashed))
        );
        assert_eq!(
            inspect("R (running)", EXITING, 0, 0, 0x300),
            (false, Some(ExitStatus::Exited(3)))
        );
        assert_eq!(
            inspect("R (running)", EXITING, 0, 0, 0),
            (false, Some(ExitStatus::Unknown))
        );
        assert_eq!(
            inspect("Z (zombie)", EXITING, 0, 0, 0),
            (false, None),
            "its other threads may go on"
        );
        assert_eq!(
            [1, -1].map(|pid| self::inspect(Pid::from_raw(pid))),
            [Inspection::default(); 2]
        );
    }

    #[test]
    fn shared_memory_is_found_in_a_process_that_has_it_and_in_no_other() {
        let page = super::super::shared_page::SharedPage::new().unwrap();
        let address = std::ptr::from_ref(page.words()).addr();
        assert_eq!(shares_mapping(Pid::this(), address), Some(true));
        assert_eq!(
            shares_mapping(Pid::this(), address + 1),
            None,
            "no mapping begins here"
        );
        let mut child = std::process::Command::new("sleep")
            .arg("100")
            .spawn()
            .unwrap();
        // spawn() returns shortly before the child has memory of its own.
        let shares = || shares_mapping(Pid::from_raw(child.id() as i32), address);
        super::super::clock::poll_until(Duration::from_secs(60), || shares() == Some(false));
        assert_eq!(shares(), Some(false));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_ne!(
            shares_mapping(Pid::from_raw(child.id() as i32), address),
            Some(true)
        );
    }

    #[test]
    fn child_that_executed_a_program_is_not_as_forked() {
        let mut child = std::process::Command::new("sleep")
            .arg("100")
            .spawn()
            .unwrap();
        let pid = Pid::from_raw(child.id() as i32);
        // spawn() returns shortly before the kernel has changed all facts.
        let patience = std::time::Instant::now() + Duration::from_secs(60);
        let executed = iter::repeat_with(|| ChildInfo::of(pid).unwrap())
            .find(|info| !info.is_as_forked || std::time::Instant::now() > patience);
        let info = executed.unwrap();
        assert!(
            !info.is_as_forked && !info.leads_session && info.users[0] == info.users[1],
            "{info:?}"
        );
        assert!(children().contains(&pid) && threads().contains(&Pid::this()));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(ChildInfo::of(pid), None);
        let stat = "7 (a) (b) S 1 2 7 0 0 64 0 0 0 0 0 0 0 0 0 0 0 0 500 0";
        let info =
            ChildInfo::in_text(Pid::from_raw(7), stat, "Name:\tx\nUid:\t1\t2\t3\t4\n").unwrap();
        assert_eq!(
            (info.is_as_forked, info.leads_session, info.users),
            (true, true, [1, 3])
        );
        assert_eq!(info.started, tick() * 500);
    }

    #[test]
    fn start_time_beyond_32_bits_of_ticks_is_exact() {
        let stat = format!("7 (a) S 1 2 7 0 0 64{} {} 0", " 0".repeat(12), 1_u64 << 33);
        let info = ChildInfo::in_text(Pid::from_raw(7), &stat, "Uid:\t1\t2\t3\t4\n").unwrap();
        assert_eq!(info.started, tick() * (1 << 30) * 8);
    }
}
