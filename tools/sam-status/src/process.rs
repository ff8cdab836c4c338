//! Facts about processes that /proc shows.

use std::collections::VecDeque;
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};

use libsam::engine::procfs::values_of;
use libsam::engine::wrapper::GUARD_NAME;
use nix::unistd::Uid;
use rustix::fs::{CWD, Dir, Mode, OFlags, openat, readlinkat};
use rustix::path::Arg;

use crate::clocks::ClockOffsets;

/// The largest part of a list of mappings that is read. An ordinary one has less than a tenth of it, and a hostile process
/// may have 65,530 mappings, for which the kernel needs 0.1 s.
const MAX_MAPPINGS: u64 = 256 * 1024;

/// The number of processes below sam-run among which the main process is looked for.
const MAX_DESCENDANTS: usize = 200;

/// The capacity for the text of a file in /proc. Longer texts take more reads.
const TEXT: usize = 4096;

/// A process.
///
/// Its folder in /proc stays that of this process: once the process has ended, all reads fail, also if another process
/// has the same pid by then. So facts of two processes are never mixed.
#[derive(Debug)]
pub struct Process {
    /// The pid in the PID namespace of this process.
    pub pid: u32,
    folder: OwnedFd,
}

impl Process {
    /// Returns the process with the given pid. `None` if there is none, or /proc hides it from this user.
    pub fn of(pid: u32) -> Option<Process> {
        Some(Process {
            pid,
            folder: folder(CWD, format!("/proc/{pid}")).ok()?,
        })
    }

    /// Returns the process that runs this code.
    ///
    /// # Errors
    /// /proc does not show this process.
    pub fn own() -> io::Result<Process> {
        Ok(Process {
            pid: std::process::id(),
            folder: folder(CWD, "/proc/self")?,
        })
    }

    /// Opens the folder with the descriptors of the process.
    pub fn descriptors(&self) -> Option<OwnedFd> {
        open(&self.folder, "fd", OFlags::DIRECTORY).ok()
    }

    /// Returns the user who owns the files that the process makes.
    pub fn user(&self) -> Option<Uid> {
        self.status(user)
    }

    /// Compares the clocks of this process with those of `other`. `None` if /proc does not show the difference.
    pub fn clocks_ahead_of(&self, other: &Process) -> Option<ClockOffsets> {
        if self.link("ns/time") == other.link("ns/time") {
            return Some(ClockOffsets::default());
        }
        let (own, others) = (self.clock_offsets()?, other.clock_offsets()?);
        Some(ClockOffsets {
            monotonic: own.monotonic.saturating_sub(others.monotonic),
            since_boot: own.since_boot.saturating_sub(others.since_boot),
        })
    }

    /// Compares the clocks of this process with those of the first time namespace.
    fn clock_offsets(&self) -> Option<ClockOffsets> {
        // The file is about the namespace of children that the process creates, which may be another one.
        if self.link("ns/time")? != self.link("ns/time_for_children")? {
            return None;
        }
        clock_offsets_in(&text(&self.folder, "timens_offsets")?)
    }

    /// Returns the pid of the program whose supervisor this process is: that of the instance, or below sam-run that of its
    /// descendant `named`. The arguments are pids in the supervisor's namespace, the result is one in that of sam-status.
    pub fn program(&self, instance: i32, named: Option<i32>) -> Option<u32> {
        let (instance, status) = self.child(instance)?;
        if values_of(&status, "Name").next()?.as_bytes() != GUARD_NAME.to_bytes() {
            return Some(instance.pid);
        }
        let agent = Process::of(*instance.children().first()?)?;
        let mut descendants = VecDeque::from(agent.children());
        for _ in 0..MAX_DESCENDANTS {
            let Some(process) = Process::of(descendants.pop_front()?) else {
                continue;
            };
            // An older sam-run names none. Its agent starts the program before any other process.
            if named.is_none() || process.status(own_pid) == named {
                return Some(process.pid);
            }
            descendants.extend(process.children());
        }
        None
    }

    /// Returns the child that has the pid `own` in its own PID namespace, and its `status` file.
    pub fn child(&self, own: i32) -> Option<(Process, String)> {
        let if_it = |pid| {
            let child = Process::of(pid)?;
            let status = text(&child.folder, "status")?;
            (own_pid(&status)? == own && parent(&status)? == self.pid).then_some((child, status))
        };
        // Without PID namespaces, both pids are the same.
        if_it(own.try_into().ok()?).or_else(|| self.children().into_iter().find_map(if_it))
    }

    fn status<T>(&self, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        parse(&text(&self.folder, "status")?)
    }

    /// Returns the pids of the children. Empty if the kernel has no `children` files (CONFIG_PROC_CHILDREN, see
    /// proc(5)).
    fn children(&self) -> Vec<u32> {
        let threads = open(&self.folder, "task", OFlags::DIRECTORY).and_then(Dir::new);
        let threads = threads.into_iter().flatten().flatten();
        let lists = threads.filter_map(|thread| {
            text(
                &self.folder,
                format!("task/{}/children", thread.file_name().to_str().ok()?),
            )
        });
        lists
            .flat_map(|list| {
                list.split(' ')
                    .filter_map(|pid| pid.parse().ok())
                    .collect::<Vec<_>>()
            })
            .collect()
    }

    /// Returns the name of the process that the kernel keeps.
    pub fn kernel_name(&self) -> Option<String> {
        let name = text(&self.folder, "comm")?;
        Some(name.strip_suffix('\n').unwrap_or(&name).to_owned())
    }

    /// Returns the systemd unit that the process belongs to, if it is a service.
    pub fn service(&self) -> Option<String> {
        service_in(&text(&self.folder, "cgroup")?)
    }

    /// Returns the text of the process's `maps` file (proc_pid_maps(5)), at most [`MAX_MAPPINGS`] bytes.
    pub fn mappings(&self) -> Vec<u8> {
        let mut mappings = Vec::with_capacity(TEXT);
        // A list that ends early, because the process has ended, is as good as none.
        let maps = open(&self.folder, "maps", OFlags::empty()).map(File::from);
        let _ = maps.map(|maps| maps.take(MAX_MAPPINGS).read_to_end(&mut mappings));
        mappings
    }

    fn link(&self, name: &str) -> Option<CString> {
        readlinkat(&self.folder, name, vec![]).ok()
    }
}

/// Opens a file for reading, with more flags. `folder` is the folder that the path begins at.
pub fn open(folder: impl AsFd, path: impl Arg, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    openat(
        folder,
        path,
        OFlags::RDONLY | OFlags::CLOEXEC | flags,
        Mode::empty(),
    )
}

/// Opens a folder, to open files in it.
pub fn folder(folder: impl AsFd, path: impl Arg) -> rustix::io::Result<OwnedFd> {
    open(folder, path, OFlags::PATH | OFlags::DIRECTORY)
}

/// Returns the text of a file in /proc. What is not UTF-8 is replaced, because the name of a process can be any bytes.
pub fn text(folder: impl AsFd, path: impl Arg) -> Option<String> {
    let mut text = Vec::with_capacity(TEXT);
    let file = File::from(open(folder, path, OFlags::empty()).ok()?);
    // `take` keeps the standard library from asking for the length, which /proc does not know.
    file.take(u64::MAX).read_to_end(&mut text).ok()?;
    Some(
        String::from_utf8(text)
            .unwrap_or_else(|text| String::from_utf8_lossy(text.as_bytes()).into_owned()),
    )
}

fn parent(status: &str) -> Option<u32> {
    values_of(status, "PPid").next()?.parse().ok()
}

/// Returns the pid of a process in its own PID namespace, in the text of its `/proc/PID/status` file. The line has the
/// pids from the outermost PID namespace to the innermost (proc(5)).
fn own_pid(status: &str) -> Option<i32> {
    // Linux has NSpid since 4.1, and only if it was built with PID namespaces.
    values_of(status, "NSpid")
        .chain(values_of(status, "Pid"))
        .next()?
        .split_whitespace()
        .last()?
        .parse()
        .ok()
}

/// Returns the user who owns the files that a process makes, in the text of its `/proc/PID/status` file. The line has the
/// real, the effective, the saved and the filesystem user id (credentials(7)), which differ in few processes.
fn user(status: &str) -> Option<Uid> {
    values_of(status, "Uid")
        .next()?
        .split_whitespace()
        .nth(3)?
        .parse()
        .ok()
        .map(Uid::from_raw)
}

/// Returns the offsets in the text of a `/proc/PID/timens_offsets` file: for each clock its name, seconds and ns.
fn clock_offsets_in(text: &str) -> Option<ClockOffsets> {
    let offset = |clock: &str| {
        let mut numbers = text
            .lines()
            .find_map(|line| line.strip_prefix(clock))?
            .split_whitespace();
        let mut next = || numbers.next()?.parse::<i64>().ok();
        next()?.checked_mul(1_000_000_000)?.checked_add(next()?)
    };
    Some(ClockOffsets {
        monotonic: offset("monotonic")?,
        since_boot: offset("boottime")?,
    })
}

/// Returns the service in the text of a `/proc/PID/cgroup` file (cgroups(7)).
fn service_in(groups: &str) -> Option<String> {
    let folders = groups
        .lines()
        .filter_map(|line| line.splitn(3, ':').nth(2))
        .flat_map(|path| path.rsplit('/'));
    let mut services =
        folders.filter(|folder| folder.ends_with(".service") && !folder.starts_with("user@"));
    services.next().map(str::to_owned)
}

/// Returns `false` if the process with these [`mappings`](Process::mappings) has mapped no file for which `is_wanted`
/// returns `true`.
pub fn may_have_mapped(mappings: &[u8], is_wanted: impl Fn(&[u8]) -> bool) -> bool {
    mappings.len() as u64 == MAX_MAPPINGS || mapped_files(mappings).any(is_wanted)
}

/// Returns the paths in the text of a `/proc/PID/maps` file (proc_pid_maps(5)).
pub fn mapped_files(mappings: &[u8]) -> impl Iterator<Item = &[u8]> {
    // The columns before the path have no slash.
    mappings
        .split(|&byte| byte == b'\n')
        .filter_map(|line| line.get(line.iter().position(|&byte| byte == b'/')?..))
}

/// Returns `true` if a mapped file is a deleted libsam.so.4.
pub fn is_deleted_library(file: &[u8]) -> bool {
    let name = file
        .rsplit(|&byte| byte == b'/')
        .next()
        .and_then(|name| name.strip_suffix(b" (deleted)"));
    name.is_some_and(|name| name == b"libsam.so.4" || name.starts_with(b"libsam.so.4."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_in_namespaces_has_one_pid_for_each() {
        assert_eq!(own_pid("Name:\tx\nPid:\t7\nPPid:\t1\nNSpid:\t7\n"), Some(7));
        assert_eq!(own_pid("NSpid:\t4711\t12\t1\nNSpgid:\t1\n"), Some(1));
        assert_eq!(own_pid("Name:\tx\n"), None);
        assert_eq!(parent("Name:\tx\nPid:\t7\nPPid:\t5\nNSpid:\t7\n"), Some(5));
    }

    #[test]
    fn user_is_the_owner_of_new_files() {
        assert_eq!(
            user("Name:\tx\nUid:\t1000\t0\t0\t0\n"),
            Some(Uid::from_raw(0))
        );
        assert_eq!(
            user("Uid:\t0\t0\t0\t33\nGid:\t1\t1\t1\t1\n"),
            Some(Uid::from_raw(33))
        );
        assert_eq!(user("Name:\tx\n"), None);
    }

    #[test]
    fn clock_offsets_are_read_in_ns() {
        let text = "monotonic      100000         5\nboottime           -1 999999999\n";
        let offsets = ClockOffsets {
            monotonic: 100_000_000_000_005,
            since_boot: -1,
        };
        assert_eq!(clock_offsets_in(text), Some(offsets));
        assert_eq!(
            clock_offsets_in("monotonic 9223372036854775807 0\nboottime 0 0\n"),
            None
        );
        assert_eq!(clock_offsets_in(""), None);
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
            assert_eq!(service_in(groups).as_deref(), service, "{groups}");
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
        assert!(was_replaced("libsam.so.4.4.0 (deleted)") && was_replaced("libsam.so.4 (deleted)"));
        assert!(!was_replaced("libsam.so.4.4.0") && !was_replaced("libsample.so.4 (deleted)"));
    }

    #[test]
    fn mapped_file_is_found() {
        let mappings = Process::own().unwrap().mappings();
        let program = std::env::current_exe().unwrap();
        assert!(may_have_mapped(&mappings, |file| file
            == program.as_os_str().as_encoded_bytes()));
        assert!(!may_have_mapped(&mappings, |file| file == b"/no/such/file"));
    }
}
