//! Reads facts about processes from /proc.

use std::collections::VecDeque;
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read};
use std::iter;
use std::os::fd::{AsFd, OwnedFd};

use libsam::engine::procfs::values_of;
use libsam::engine::wrapper::GUARD_NAME;
use nix::unistd::Uid;
use rustix::fs::{CWD, Dir, Mode, OFlags, openat, readlinkat};
use rustix::path::Arg;

use crate::clocks::ClockOffsets;

/// How much of /proc/PID/maps is read. An ordinary process needs less than a tenth of this. A
/// hostile one can have 65,530 mappings, which take the kernel 0.1 s to list.
const MAX_MAPS_BYTES: u64 = 256 * 1024;

/// How many processes are examined in a search for the main process of sam-run's program.
const MAX_DESCENDANTS: usize = 200;

/// The initial buffer size for a file in /proc. Most files then take a single read.
const BUFFER_BYTES: usize = 4096;

/// The number of the capability in <linux/capability.h>.
const CAP_SYS_PTRACE: u32 = 19;

/// A handle to a process.
///
/// It holds the process's directory in /proc open. Once the process has exited, every read fails
/// even if the pid has been reused, so facts about two processes are never mixed.
#[derive(Debug)]
pub struct Process {
    /// The pid in the PID namespace of sam-status.
    pub pid: u32,
    dir: OwnedFd,
}

impl Process {
    /// Returns `None` if there is no such process, or /proc hides it from this user.
    pub fn open(pid: u32) -> Option<Process> {
        let dir = open_dir(CWD, format!("/proc/{pid}")).ok()?;
        Some(Process { pid, dir })
    }

    /// Returns the calling process.
    ///
    /// # Errors
    ///
    /// Fails if /proc does not show it.
    pub fn current() -> io::Result<Process> {
        Ok(Process {
            pid: std::process::id(),
            dir: open_dir(CWD, "/proc/self")?,
        })
    }

    /// Opens /proc/PID/fd for listing.
    pub fn fd_dir(&self) -> Option<OwnedFd> {
        open(&self.dir, "fd", OFlags::DIRECTORY).ok()
    }

    /// Returns the filesystem user ID, which owns the files that the process creates.
    pub fn user(&self) -> Option<Uid> {
        filesystem_uid(&self.read("status")?)
    }

    /// Returns `true` if /proc shows that the process does not have `CAP_SYS_PTRACE`, which it needs
    /// to read the descriptors of other users' processes.
    pub fn lacks_cap_sys_ptrace(&self) -> bool {
        let status = self.read("status").unwrap_or_default();
        effective_capabilities(&status).is_some_and(|set| set & (1 << CAP_SYS_PTRACE) == 0)
    }

    /// Returns whether this is a thread other than the main thread of its process.
    pub fn is_thread(&self) -> bool {
        let status = self.read("status").unwrap_or_default();
        let process_id = values_of(&status, "Tgid").next();
        process_id.is_some_and(|id| id != self.pid.to_string())
    }

    /// Returns the systemd service that the process belongs to.
    pub fn service(&self) -> Option<String> {
        parse_service(&self.read("cgroup")?)
    }

    /// Returns the file name of the executable if it has been deleted or replaced.
    pub fn deleted_executable(&self) -> Option<Vec<u8>> {
        let path = self.read_link("exe")?;
        deleted_file_name(path.as_bytes()).map(<[u8]>::to_vec)
    }

    /// Returns the first [`MAX_MAPS_BYTES`] of /proc/PID/maps.
    pub fn mappings(&self) -> Vec<u8> {
        let mut mappings = Vec::with_capacity(BUFFER_BYTES);
        if let Ok(maps) = open(&self.dir, "maps", OFlags::empty()) {
            // This fails if the process exits meanwhile, and then its mappings no longer matter.
            let _ = File::from(maps)
                .take(MAX_MAPS_BYTES)
                .read_to_end(&mut mappings);
        }
        mappings
    }

    /// Returns `true` if /proc shows that this process is not in the PID namespace of `other`.
    pub fn is_outside_pid_namespace_of(&self, other: &Process) -> bool {
        match (self.read_link("ns/pid"), other.read_link("ns/pid")) {
            (Some(namespace), Some(other_namespace)) => namespace != other_namespace,
            // The process has just exited, or the kernel has no PID namespaces.
            _ => false,
        }
    }

    /// Returns how far this process's clocks are ahead of those of `other`, if /proc shows that.
    pub fn clocks_ahead_of(&self, other: &Process) -> Option<ClockOffsets> {
        if self.read_link("ns/time") == other.read_link("ns/time") {
            return Some(ClockOffsets::default());
        }

        let offsets = self.clock_offsets()?;
        let other_offsets = other.clock_offsets()?;
        Some(ClockOffsets {
            monotonic: offsets.monotonic.saturating_sub(other_offsets.monotonic),
            boottime: offsets.boottime.saturating_sub(other_offsets.boottime),
        })
    }

    /// Returns the offsets of the process's clocks from the initial time namespace.
    fn clock_offsets(&self) -> Option<ClockOffsets> {
        // timens_offsets describes the namespace of future children, so it is useless if the
        // process itself is in a different one.
        if self.read_link("ns/time")? != self.read_link("ns/time_for_children")? {
            return None;
        }
        parse_clock_offsets(&self.read("timens_offsets")?)
    }

    /// Returns the child that has the pid `inner_pid` in its own PID namespace.
    pub fn child(&self, inner_pid: i32) -> Option<Child> {
        // Without PID namespaces the two pids are equal, which saves listing the children.
        if let Some(child) = self.matching_child(inner_pid.try_into().ok()?, inner_pid) {
            return Some(child);
        }
        self.children()
            .into_iter()
            .find_map(|pid| self.matching_child(pid, inner_pid))
    }

    /// Returns the process `pid` if it is a child of this one and has `inner_pid` in its namespace.
    fn matching_child(&self, pid: u32, inner_pid: i32) -> Option<Child> {
        let process = Process::open(pid)?;
        let status = process.read("status")?;
        if innermost_pid(&status)? != inner_pid || parent_pid(&status)? != self.pid {
            return None;
        }
        Some(Child { process, status })
    }

    /// Returns the pid of the descendant that has the pid `inner_pid` in its own PID namespace.
    fn descendant(&self, inner_pid: i32) -> Option<u32> {
        // Without PID namespaces the two pids are equal, however many descendants there are.
        let pid = inner_pid.try_into().ok()?;
        if let Some(process) = Process::open(pid) {
            // The pid comes from the program, which could name anybody's process.
            if process.has_inner_pid(inner_pid)
                && !process.is_thread()
                && process.descends_from(self)
            {
                return Some(pid);
            }
        }

        // Search breadth first.
        let mut queue = VecDeque::from(self.children());
        for _ in 0..MAX_DESCENDANTS {
            let Some(process) = Process::open(queue.pop_front()?) else {
                continue;
            };
            if process.has_inner_pid(inner_pid) {
                return Some(process.pid);
            }
            queue.extend(process.children());
        }
        None
    }

    fn has_inner_pid(&self, inner_pid: i32) -> bool {
        self.read("status").as_deref().and_then(innermost_pid) == Some(inner_pid)
    }

    fn descends_from(&self, ancestor: &Process) -> bool {
        iter::successors(self.parent(), Process::parent)
            .take(MAX_DESCENDANTS)
            .any(|process| process.pid == ancestor.pid)
    }

    fn parent(&self) -> Option<Process> {
        Process::open(parent_pid(&self.read("status")?)?)
    }

    /// Returns the pids of the children, or none if the kernel lacks CONFIG_PROC_CHILDREN.
    pub fn children(&self) -> Vec<u32> {
        let Ok(threads) = open(&self.dir, "task", OFlags::DIRECTORY).and_then(Dir::new) else {
            return Vec::new();
        };

        let mut children = Vec::new();
        for thread in threads.flatten() {
            let tid = thread.file_name().to_string_lossy();
            let Some(list) = self.read(&format!("task/{tid}/children")) else {
                continue;
            };
            children.extend(list.split(' ').filter_map(|pid| pid.parse::<u32>().ok()));
        }
        children
    }

    /// Reads a file in the process's directory. Invalid UTF-8 is replaced, because a process name
    /// can contain any bytes.
    fn read(&self, path: &str) -> Option<String> {
        let file = File::from(open(&self.dir, path, OFlags::empty()).ok()?);
        let mut bytes = Vec::with_capacity(BUFFER_BYTES);
        // `take` stops the standard library from asking for the size, which /proc does not know.
        file.take(u64::MAX).read_to_end(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn read_link(&self, path: &str) -> Option<CString> {
        readlinkat(&self.dir, path, Vec::new()).ok()
    }
}

/// A child of a supervisor: its instance or its spare.
pub struct Child {
    process: Process,
    /// The contents of /proc/PID/status.
    status: String,
}

impl Child {
    pub fn pid(&self) -> u32 {
        self.process.pid
    }

    /// Returns whether this is sam-run's guard, which is the instance in place of the program.
    pub fn is_guard(&self) -> bool {
        let name = values_of(&self.status, "Name").next();
        name.is_some_and(|name| name.as_bytes() == GUARD_NAME.to_bytes())
    }

    /// Returns the agent of a guard, which is its child.
    pub fn agent(&self) -> Option<Process> {
        Process::open(*self.process.children().first()?)
    }

    /// Returns the pid of the program that this instance stands for.
    ///
    /// Under sam-run that is the descendant with the pid `main_pid` in its own PID namespace.
    pub fn program_pid(&self, main_pid: Option<i32>) -> Option<u32> {
        if !self.is_guard() {
            return Some(self.pid());
        }

        let agent = self.agent()?;
        match main_pid {
            Some(main_pid) => agent.descendant(main_pid),
            // A new guard publishes the pid only after the program has started. Until then, the
            // program is the agent's first child.
            None => agent.children().first().copied(),
        }
    }
}

/// Opens `path`, relative to `dir`, for reading.
pub fn open(dir: impl AsFd, path: impl Arg, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    openat(
        dir,
        path,
        OFlags::RDONLY | OFlags::CLOEXEC | flags,
        Mode::empty(),
    )
}

/// Opens a directory only as a starting point for relative paths.
pub fn open_dir(dir: impl AsFd, path: impl Arg) -> rustix::io::Result<OwnedFd> {
    open(dir, path, OFlags::PATH | OFlags::DIRECTORY)
}

fn parent_pid(status: &str) -> Option<u32> {
    values_of(status, "PPid").next()?.parse().ok()
}

/// Extracts a process's pid in its own PID namespace from /proc/PID/status.
fn innermost_pid(status: &str) -> Option<i32> {
    // NSpid lists the pids from the outermost namespace inwards. It needs Linux 4.1 and
    // CONFIG_PID_NS (proc_pid_status(5)).
    let pids = values_of(status, "NSpid")
        .chain(values_of(status, "Pid"))
        .next()?;
    pids.split_whitespace().last()?.parse().ok()
}

fn filesystem_uid(status: &str) -> Option<Uid> {
    // The line lists the real, effective, saved and filesystem user IDs.
    let uids = values_of(status, "Uid").next()?;
    let uid = uids.split_whitespace().nth(3)?.parse().ok()?;
    Some(Uid::from_raw(uid))
}

fn effective_capabilities(status: &str) -> Option<u64> {
    u64::from_str_radix(values_of(status, "CapEff").next()?, 16).ok()
}

/// Parses /proc/PID/timens_offsets, whose lines have a clock's name, seconds and nanoseconds.
fn parse_clock_offsets(text: &str) -> Option<ClockOffsets> {
    Some(ClockOffsets {
        monotonic: clock_offset_ns(text, "monotonic")?,
        boottime: clock_offset_ns(text, "boottime")?,
    })
}

fn clock_offset_ns(text: &str, clock: &str) -> Option<i64> {
    let line = text.lines().find_map(|line| line.strip_prefix(clock))?;
    let mut fields = line.split_whitespace();
    let seconds: i64 = fields.next()?.parse().ok()?;
    let nanoseconds: i64 = fields.next()?.parse().ok()?;
    seconds.checked_mul(1_000_000_000)?.checked_add(nanoseconds)
}

/// Extracts the innermost systemd service from /proc/PID/cgroup (cgroups(7)).
fn parse_service(cgroups: &str) -> Option<String> {
    // Each line is ID:CONTROLLERS:PATH. user@UID.service is only the user's service manager.
    cgroups
        .lines()
        .filter_map(|line| line.splitn(3, ':').nth(2))
        .flat_map(|path| path.rsplit('/'))
        .find(|unit| unit.ends_with(".service") && !unit.starts_with("user@"))
        .map(str::to_owned)
}

/// Returns whether a matching file is in [`Process::mappings`], or could be in the part that was
/// not read.
pub fn may_have_mapped(mappings: &[u8], matches: impl Fn(&[u8]) -> bool) -> bool {
    let is_truncated = mappings.len() as u64 == MAX_MAPS_BYTES;
    is_truncated || mapped_files(mappings).any(matches)
}

/// Returns the paths in /proc/PID/maps (proc_pid_maps(5)).
pub fn mapped_files(mappings: &[u8]) -> impl Iterator<Item = &[u8]> {
    mappings.split(|&byte| byte == b'\n').filter_map(|line| {
        // No column before the path contains a slash.
        let start = line.iter().position(|&byte| byte == b'/')?;
        Some(&line[start..])
    })
}

/// Returns whether a path from /proc is that of a deleted libsam.so.4.
pub fn is_deleted_library(path: &[u8]) -> bool {
    deleted_file_name(path)
        .is_some_and(|name| name == b"libsam.so.4" || name.starts_with(b"libsam.so.4."))
}

fn deleted_file_name(path: &[u8]) -> Option<&[u8]> {
    let file_name = path.rsplit(|&byte| byte == b'/').next()?;
    file_name.strip_suffix(b" (deleted)")
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn innermost_pid_is_the_last_one_in_nspid() {
        assert_eq!(
            innermost_pid("Name:\tx\nPid:\t7\nPPid:\t1\nNSpid:\t7\n"),
            Some(7)
        );
        assert_eq!(innermost_pid("NSpid:\t4711\t12\t1\nNSpgid:\t1\n"), Some(1));
        assert_eq!(innermost_pid("Name:\tx\n"), None);
    }

    #[test]
    fn parent_pid_is_read_from_ppid() {
        assert_eq!(
            parent_pid("Name:\tx\nPid:\t7\nPPid:\t5\nNSpid:\t7\n"),
            Some(5)
        );
    }

    #[test]
    fn user_is_the_owner_of_new_files() {
        // The filesystem user ID is the last of the four.
        assert_eq!(
            filesystem_uid("Name:\tx\nUid:\t1000\t0\t0\t0\n"),
            Some(Uid::from_raw(0))
        );
        assert_eq!(
            filesystem_uid("Uid:\t0\t0\t0\t33\nGid:\t1\t1\t1\t1\n"),
            Some(Uid::from_raw(33))
        );
        assert_eq!(filesystem_uid("Name:\tx\n"), None);
    }

    #[test]
    fn clock_offsets_are_read_in_ns() {
        let text = "monotonic      100000         5\nboottime           -1 999999999\n";
        let second_ns = 1_000_000_000;
        let offsets = ClockOffsets {
            monotonic: 100_000 * second_ns + 5,
            boottime: -second_ns + 999_999_999,
        };

        assert_eq!(parse_clock_offsets(text), Some(offsets));
    }

    #[test]
    fn clock_offsets_that_overflow_or_are_missing_are_unknown() {
        // i64::MAX seconds do not fit into an i64 of nanoseconds.
        assert_eq!(
            parse_clock_offsets("monotonic 9223372036854775807 0\nboottime 0 0\n"),
            None
        );
        assert_eq!(parse_clock_offsets(""), None);
    }

    #[test]
    fn service_is_the_innermost_one_of_the_control_group() {
        for (groups, service) in [
            (
                "0::/system.slice/counter.service\n",
                Some("counter.service"),
            ),
            (
                "0::/system.slice/counter.service/worker\n",
                Some("counter.service"),
            ),
            (
                "0::/user.slice/user-0.slice/user@0.service/app.slice/feed.service\n",
                Some("feed.service"),
            ),
            ("0::/user.slice/user-0.slice/session-1.scope\n", None),
            (
                "0::/user.slice/user-0.slice/user@0.service/init.scope\n",
                None,
            ),
            ("0::/\n", None),
            ("", None),
        ] {
            assert_eq!(parse_service(groups).as_deref(), service, "{groups}");
        }
    }

    #[test]
    fn library_was_replaced_if_its_file_is_deleted() {
        let was_replaced = |file: &str| {
            let start = "7f00-7f01 r-xp 00000000 08:01 123                        ";
            let mappings =
                format!("{start}\n{start}/usr/lib/x86_64-linux-gnu/{file}\n{start}[stack]\n");
            mapped_files(mappings.as_bytes()).any(is_deleted_library)
        };

        assert!(was_replaced("libsam.so.4.4.0 (deleted)"));
        assert!(was_replaced("libsam.so.4 (deleted)"));
        assert!(!was_replaced("libsam.so.4.4.0"));
        assert!(!was_replaced("libsample.so.4 (deleted)"));
    }

    #[test]
    fn only_a_descendant_is_accepted_as_the_main_process() {
        let start = || Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let children = [start(), start()];
        let [child, sibling] = children
            .each_ref()
            .map(|child| Process::open(child.id()).unwrap());
        let current = Process::current().unwrap();
        let find = |ancestor: &Process, pid: u32| ancestor.descendant(pid.try_into().unwrap());

        assert_eq!(find(&current, child.pid), Some(child.pid));
        for other in [child.pid, sibling.pid, current.pid, 1, 0] {
            assert_eq!(find(&child, other), None, "{other}");
        }

        for mut child in children {
            // This closes the standard input of cat.
            child.wait().unwrap();
        }
    }

    #[test]
    fn mapped_file_is_found() {
        let mappings = Process::current().unwrap().mappings();
        let executable = std::env::current_exe().unwrap();
        let executable = executable.as_os_str().as_encoded_bytes();

        assert!(may_have_mapped(&mappings, |file| file == executable));
        assert!(!may_have_mapped(&mappings, |file| file == b"/no/such/file"));
    }
}
