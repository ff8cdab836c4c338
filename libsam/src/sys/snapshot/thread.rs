//! Reads what a thread of another process is doing from /proc.
//!
//! The supervisor must never wait for a stuck process, so what is read depends on the locks that
//! each file takes (fs/proc/base.c and array.c of Linux 6.12):
//!
//! - `status`, `schedstat` and `children` take no lock that a sleeping task holds.
//! - `syscall`, `wchan` and the links in `fd` wait while the process replaces its image in
//!   execve(2), so they are read only when `status` shows that it is not doing that.
//! - `cmdline`, `maps` and `environ` wait for the process's memory, and are never read.
//!
//! The program's files are not touched either, because they may be on a mount that hangs.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;

use crate::signal::Pid;
use crate::sys::{heap, proc};

/// The size of one read. That is a whole file, unless it lists hundreds of groups or children.
const READ_BYTES: usize = 4096;

/// How much is kept of each line of `status`. The lines that matter here are much shorter.
const MAX_LINE_BYTES: u64 = 128;

#[derive(Debug, Clone, Default)]
pub struct Thread {
    pub id: i32,
    /// The id of the thread's process, which is that of its main thread.
    pub process: i32,
    /// The number of threads in that process.
    pub threads_in_process: usize,
    /// The name, which the program has chosen.
    pub name: String,
    /// The letter of the state, such as `R` or `S`, see proc_pid_status(5).
    pub state: char,
    /// The CPU time so far. Read only for a runnable thread.
    pub cpu_time: Option<Duration>,
    /// The number of times that the thread has gone to sleep.
    pub sleeps: Option<u64>,
    /// The system call in which the thread sleeps, if it is known.
    pub call: Option<Call>,
    /// The kernel function in which the thread sleeps. Read only if `call` is not known.
    pub wait_channel: Option<String>,
}

impl Thread {
    /// Returns `true` if this is the main thread of its process.
    pub fn is_main(&self) -> bool {
        self.id == self.process
    }
}

/// A system call in which a thread can sleep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    OnDescriptor {
        name: &'static str,
        fd: i32,
        target: Option<Target>,
    },
    Futex,
    Poll,
    Sleep,
    WaitForChild,
}

/// What a descriptor refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// An object without a name, such as a "pipe".
    Kind(&'static str),
    /// A file, a FIFO or a device. The path is only text, and must never be opened.
    Path(String),
}

/// Reads the files in /proc/PID/task for one process.
pub(super) struct Reader {
    pub(super) process: Pid,
    pub(super) has_exec_update_lock: bool,
}

impl Reader {
    /// Reads the state of the thread `id`. Returns `None` if it has exited.
    pub(super) fn thread(&self, id: i32) -> Option<Thread> {
        let status = read_status(self.open(id, "status")?).ok()?;
        let value = |name| proc::values_of(&status, name).next();

        let mut thread = Thread {
            id,
            process: self.process.as_raw(),
            threads_in_process: value("Threads")?.parse().ok()?,
            name: value("Name")?.to_owned(),
            state: value("State")?.chars().next()?,
            sleeps: value("voluntary_ctxt_switches").and_then(|count| count.parse().ok()),
            ..Thread::default()
        };

        // Reading `syscall` or `wchan` blocks while execve(2) holds its lock. It takes that lock
        // only after the other threads are gone. From then on, it either sleeps uninterruptibly
        // (state D), or has an address space without a program (`is_mid_exec`).
        let is_outside_exec =
            thread.threads_in_process > 1 || (thread.state == 'S' && !proc::is_mid_exec(&status));

        match thread.state {
            // Runnable.
            'R' => thread.cpu_time = self.cpu_time(id),
            // Sleeping, interruptibly or not.
            'S' | 'D' => {
                if is_outside_exec && self.has_exec_update_lock {
                    thread.call = self.call(id);
                }
                if is_outside_exec && thread.call.is_none() {
                    thread.wait_channel = self.wait_channel(id);
                }
            }
            _ => {}
        }
        Some(thread)
    }

    /// Returns the processes that the thread `id` has forked, or a few hundred of them. There are
    /// none on a kernel without CONFIG_PROC_CHILDREN.
    pub(super) fn children(&self, id: i32) -> Vec<Pid> {
        parse_children(&self.read(id, "children").unwrap_or_default())
    }

    fn open(&self, thread: i32, name: &str) -> Option<File> {
        File::open(format!("/proc/{}/task/{thread}/{name}", self.process)).ok()
    }

    /// Returns the first [`READ_BYTES`] of a file.
    fn read(&self, thread: i32, name: &str) -> Option<String> {
        let mut file = self.open(thread, name)?;
        let mut bytes = vec![0; READ_BYTES];
        let length = file.read(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
    }

    fn cpu_time(&self, thread: i32) -> Option<Duration> {
        let schedstat = self.read(thread, "schedstat")?;
        let ns = schedstat.split(' ').next()?.parse().ok()?;
        // A kernel that keeps no such statistics shows zeros.
        (ns > 0).then(|| Duration::from_nanos(ns))
    }

    fn wait_channel(&self, thread: i32) -> Option<String> {
        // If the kernel cannot name the function, the file holds a number, which may be an address.
        let text = self.read(thread, "wchan")?;
        text.starts_with(|first: char| !first.is_ascii_digit())
            .then_some(text)
    }

    /// Returns the system call in which `thread` sleeps, if it is in one of the tables below.
    fn call(&self, thread: i32) -> Option<Call> {
        let (number, first_argument) = parse_syscall(&self.read(thread, "syscall")?)?;

        if let Some(&(_, name)) = DESCRIPTOR_CALLS.iter().find(|(known, _)| *known == number) {
            let fd = first_argument as i32;
            return Some(Call::OnDescriptor {
                name,
                fd,
                target: self.target_of(thread, fd),
            });
        }

        let (_, call) = WAITING_CALLS.iter().find(|(known, _)| *known == number)?;
        Some(call.clone())
    }

    fn target_of(&self, thread: i32, fd: i32) -> Option<Target> {
        let link = fs::read_link(format!("/proc/{}/task/{thread}/fd/{fd}", self.process)).ok()?;
        let text = link.to_string_lossy();
        if link.is_absolute() {
            return Some(Target::Path(text.into_owned()));
        }

        let (_, kind) = DESCRIPTOR_KINDS
            .iter()
            .find(|(prefix, _)| text.starts_with(prefix))?;
        Some(Target::Kind(kind))
    }
}

/// Returns `true` on Linux 5.7 and later. On older kernels, reading `syscall` blocks for the whole
/// of any thread's execve(2), including the path lookup.
pub(super) fn has_exec_update_lock() -> bool {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map_while(|number| number.parse::<u32>().ok());

    // Compare the version number by number, as in `6.12.1` >= `5.7`.
    numbers.ge([5, 7])
}

/// Reads a `status` file to its end, but cuts long lines short. The list of groups can take 700 KB,
/// which the supervisor may be unable to allocate.
fn read_status(file: impl Read) -> io::Result<String> {
    let mut file = BufReader::with_capacity(READ_BYTES, file);
    let mut text = Vec::with_capacity(READ_BYTES);

    loop {
        let mut line = file.by_ref().take(MAX_LINE_BYTES);
        let length = line.read_until(b'\n', &mut text)?;
        if length == 0 {
            return Ok(String::from_utf8_lossy(&text).into_owned());
        }

        if !text.ends_with(b"\n") {
            file.skip_until(b'\n')?;
            text.push(b'\n');
        }
    }
}

/// Returns the pids in the text of a `children` file, in which a space follows each of them.
fn parse_children(text: &str) -> Vec<Pid> {
    let (complete, _cut_off) = text.rsplit_once(' ').unwrap_or_default();
    let pids = complete.split(' ').filter_map(|pid| pid.parse().ok());
    heap::gather(pids.map(Pid::from_raw))
}

/// Returns the number and the first argument from the text of a `syscall` file, see
/// proc_pid_syscall(5).
fn parse_syscall(text: &str) -> Option<(libc::c_long, u64)> {
    // The number is followed by six arguments, the stack pointer and the program counter.
    let mut fields = text.split_ascii_whitespace();
    let number = fields.next()?.parse().ok()?;
    let mut registers =
        fields.map_while(|field| u64::from_str_radix(field.strip_prefix("0x")?, 16).ok());
    let first_argument = registers.next()?;
    let stack_pointer = registers.nth(5)?; // skips the other five arguments

    // A 32-bit program on a 64-bit kernel uses different system call numbers. It can be recognised
    // by its stack pointer.
    let is_64_bit = stack_pointer > u32::MAX.into();
    (is_64_bit == cfg!(target_pointer_width = "64")).then_some((number, first_argument))
}

/// The kinds of objects without a name, by the beginning of their link in /proc.
const DESCRIPTOR_KINDS: &[(&str, &str)] = &[
    ("pipe:", "pipe"),
    ("socket:", "socket"),
    ("anon_inode:[eventfd]", "eventfd"),
    ("anon_inode:[signalfd]", "signalfd"),
    ("anon_inode:[timerfd]", "timerfd"),
    ("anon_inode:inotify", "inotify"),
];

// These tables need not be complete, because the wait channel stands in for any other call.

/// The system calls whose first argument is a descriptor.
const DESCRIPTOR_CALLS: &[(libc::c_long, &str)] = &[
    (libc::SYS_read, "read"),
    (libc::SYS_readv, "read"),
    (libc::SYS_pread64, "read"),
    (libc::SYS_write, "write"),
    (libc::SYS_writev, "write"),
    (libc::SYS_pwrite64, "write"),
    (libc::SYS_recvfrom, "recv"),
    (libc::SYS_recvmsg, "recv"),
    (libc::SYS_sendto, "send"),
    (libc::SYS_sendmsg, "send"),
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    (libc::SYS_accept, "accept"),
    (libc::SYS_accept4, "accept"),
    (libc::SYS_connect, "connect"),
    (libc::SYS_fsync, "fsync"),
    (libc::SYS_fdatasync, "fsync"),
    (libc::SYS_flock, "flock"),
    (libc::SYS_fcntl, "fcntl"),
    (libc::SYS_ioctl, "ioctl"),
];

const WAITING_CALLS: &[(libc::c_long, Call)] = &[
    (libc::SYS_futex, Call::Futex),
    (libc::SYS_ppoll, Call::Poll),
    (libc::SYS_pselect6, Call::Poll),
    (libc::SYS_epoll_pwait, Call::Poll),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_poll, Call::Poll),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_epoll_wait, Call::Poll),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_pause, Call::Sleep),
    (libc::SYS_nanosleep, Call::Sleep),
    (libc::SYS_clock_nanosleep, Call::Sleep),
    (libc::SYS_rt_sigsuspend, Call::Sleep),
    (libc::SYS_rt_sigtimedwait, Call::Sleep),
    (libc::SYS_wait4, Call::WaitForChild),
    (libc::SYS_waitid, Call::WaitForChild),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_call_is_parsed_only_for_a_program_of_the_same_word_size() {
        // System call 4 with the first argument 9, five more arguments, the stack pointer and the
        // program counter.
        let parse_with_stack =
            |stack| parse_syscall(&format!("4 0x9 0x0 0x0 0x0 0x0 0x0 {stack} 0x401000\n"));
        let (native_stack, foreign_stack) = if cfg!(target_pointer_width = "64") {
            ("0x7ffc00001000", "0xffd01000")
        } else {
            ("0xffd01000", "0x7ffc00001000")
        };

        assert_eq!(parse_with_stack(native_stack), Some((4, 9)));
        assert_eq!(parse_with_stack(foreign_stack), None);
    }

    #[test]
    fn thread_outside_a_system_call_has_none() {
        for text in ["running\n", "-1 0x7ffc00001000 0x401000\n", ""] {
            assert_eq!(parse_syscall(text), None, "{text:?}");
        }
    }

    #[test]
    fn lines_after_a_list_of_groups_of_any_length_are_read() {
        for length in (0..200).chain(4000..4200).chain([720_896]) {
            let groups = "1".repeat(length);
            let file = format!("Name:\tx\nGroups:\t{groups}\nThreads:\t12\n");

            let status = read_status(file.as_bytes()).unwrap();

            assert!(status.starts_with("Name:\tx\n"), "{length}");
            assert!(status.ends_with("\nThreads:\t12\n"), "{length}");
            assert!(status.len() < 200, "{length}");
        }
    }

    #[test]
    fn pid_that_is_cut_off_is_not_a_child() {
        assert_eq!(parse_children("12 345 67"), [12, 345].map(Pid::from_raw));
    }
}
