//! What a single thread is doing, and how to say so.
//!
//! The words report what was observed and draw no conclusion: a thread that waits on a futex may be
//! deadlocked, or may just have nothing to do.

use std::fmt::{self, Write};
use std::time::Duration;

use crate::printable::is_printable;
use crate::sys::snapshot::{Call, Snapshot, Target, Thread};

/// The maximum length at which the name of a thread or of a kernel function is shown.
const MAX_NAME_CHARS: usize = 32;

/// The maximum length at which a path is shown.
const MAX_PATH_CHARS: usize = 120;

/// A thread is starved if it is runnable throughout, but gets less than one part in this many of a
/// CPU.
const STARVED_FRACTION: u32 = 10;

/// A snapshot from shortly before, which shows how much CPU time each thread has had since.
#[derive(Debug, Clone)]
pub struct Baseline {
    pub snapshot: Snapshot,
    /// The time between the two snapshots.
    pub age: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Activity<'a> {
    Uninterruptible(Box<Activity<'a>>),
    Stopped,
    Traced,
    Starved,
    Running,
    OnDescriptor {
        name: &'a str,
        fd: i32,
        target: Option<&'a Target>,
    },
    WaitingForChild,
    InKernelFunction(&'a str),
    WaitingOnFutex,
    Polling,
    Sleeping,
    Exited,
    /// The thread is not runnable, and /proc does not say more.
    Waiting,
}

/// How much an activity says about a hang. The most informative comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The thread cannot continue, whatever the rest of the program does.
    Halted,
    Runnable,
    /// The thread waits for a descriptor in a call that normally returns soon, such as write(2).
    Blocked,
    /// The thread waits for input, or sleeps in a kernel function that is not known here.
    Reading,
    /// Most threads of a healthy program wait like this most of the time.
    Ordinary,
    /// The thread waits on a pipe, as the idle workers of a pool do.
    AwaitingWork,
}

impl<'a> Activity<'a> {
    /// Interprets the state letter of /proc/PID/stat, see proc_pid_stat(5).
    pub fn of(thread: &'a Thread, baseline: Option<&Baseline>) -> Activity<'a> {
        let is_starved = || baseline.is_some_and(|baseline| baseline.shows_starvation_of(thread));
        match thread.state {
            'R' if is_starved() => Activity::Starved,
            'R' => Activity::Running,
            'D' => Activity::Uninterruptible(Box::new(Activity::of_sleeping(thread))),
            'T' => Activity::Stopped,
            't' => Activity::Traced,
            'Z' | 'X' => Activity::Exited,
            _ => Activity::of_sleeping(thread),
        }
    }

    pub fn rank(&self) -> Rank {
        match *self {
            Activity::Uninterruptible(_) | Activity::Stopped | Activity::Traced => Rank::Halted,
            Activity::Starved | Activity::Running => Rank::Runnable,
            Activity::OnDescriptor { name, target, .. } => match (name, target) {
                ("accept", _) => Rank::Ordinary,
                ("read", Some(Target::Kind("eventfd" | "signalfd" | "timerfd" | "inotify"))) => {
                    Rank::Ordinary
                }
                ("read" | "recv", _) => Rank::Reading,
                _ => Rank::Blocked,
            },
            Activity::InKernelFunction(_) => Rank::Reading,
            Activity::WaitingForChild
            | Activity::WaitingOnFutex
            | Activity::Polling
            | Activity::Sleeping
            | Activity::Exited
            | Activity::Waiting => Rank::Ordinary,
        }
    }

    /// Returns `true` if the thread waits for input from a pipe.
    pub fn reads_pipe(&self) -> bool {
        match *self {
            Activity::OnDescriptor { name, target, .. } => {
                name == "read" && target == Some(&Target::Kind("pipe"))
            }
            Activity::InKernelFunction(function) => function.ends_with("pipe_read"),
            _ => false,
        }
    }

    fn of_sleeping(thread: &'a Thread) -> Activity<'a> {
        match (&thread.call, thread.wait_channel.as_deref()) {
            (Some(Call::OnDescriptor { name, fd, target }), _) => Activity::OnDescriptor {
                name,
                fd: *fd,
                target: target.as_ref(),
            },
            (Some(Call::Futex), _) => Activity::WaitingOnFutex,
            (Some(Call::Poll), _) => Activity::Polling,
            (Some(Call::Sleep), _) => Activity::Sleeping,
            (Some(Call::WaitForChild), _) => Activity::WaitingForChild,
            (None, Some(function)) => Activity::in_kernel_function(function),
            (None, None) => Activity::Waiting,
        }
    }

    /// Infers the activity from the kernel function in which a thread sleeps. The full names differ
    /// between kernels and compilers, but these parts of them have been stable.
    fn in_kernel_function(function: &'a str) -> Activity<'a> {
        const POLLING: &[&str] = &[
            "ep_poll",
            "epoll_wait",
            "poll_schedule",
            "do_sys_poll",
            "do_select",
        ];
        const SLEEPING: &[&str] = &["nanosleep", "sys_pause", "sigsuspend", "sigtimedwait"];

        let contains_any = |parts: &[&str]| parts.iter().any(|part| function.contains(part));
        if contains_any(&["futex"]) {
            Activity::WaitingOnFutex
        } else if contains_any(POLLING) {
            Activity::Polling
        } else if contains_any(SLEEPING) {
            Activity::Sleeping
        } else if function == "do_wait" {
            Activity::WaitingForChild
        } else {
            Activity::InKernelFunction(function)
        }
    }
}

impl Baseline {
    /// Returns `true` if `thread` has been runnable ever since the baseline, but got little CPU
    /// time.
    fn shows_starvation_of(&self, thread: &Thread) -> bool {
        let threads = &self.snapshot.threads;
        let Some(before) = threads.iter().find(|before| before.id == thread.id) else {
            return false;
        };
        let (Some(cpu_before), Some(cpu_now)) = (before.cpu_time, thread.cpu_time) else {
            return false;
        };

        let has_not_slept = before.sleeps.is_some() && before.sleeps == thread.sleeps;
        has_not_slept && cpu_now.saturating_sub(cpu_before) < self.age / STARVED_FRACTION
    }
}

impl fmt::Display for Activity<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Activity::Uninterruptible(inner) if **inner == Activity::Waiting => {
                f.write_str("in uninterruptible sleep")
            }
            Activity::Uninterruptible(inner) => write!(f, "in uninterruptible sleep, {inner}"),
            Activity::Stopped => f.write_str("stopped by a signal"),
            Activity::Traced => f.write_str("stopped by a debugger"),
            Activity::Starved => f.write_str("runnable but starved of CPU"),
            Activity::Running => f.write_str("running"),
            Activity::OnDescriptor { name, fd, target } => match target {
                Some(Target::Kind(kind)) => write!(f, "blocked in {name} on fd {fd} ({kind})"),
                Some(Target::Path(path)) => {
                    write!(
                        f,
                        "blocked in {name} on fd {fd} (\"{}\")",
                        UntrustedPath(path)
                    )
                }
                None => write!(f, "blocked in {name} on fd {fd}"),
            },
            Activity::WaitingForChild => f.write_str("waiting for a child process"),
            Activity::InKernelFunction(function) => {
                write!(f, "blocked in the kernel ({})", Untrusted(function))
            }
            Activity::WaitingOnFutex => {
                f.write_str("waiting on a futex (lock or condition variable)")
            }
            Activity::Polling => f.write_str("waiting in poll"),
            Activity::Sleeping => f.write_str("sleeping"),
            Activity::Exited => f.write_str("exited"),
            Activity::Waiting => f.write_str("waiting (no details available)"),
        }
    }
}

/// A name that is cut short, and can neither leave its quotes nor control a terminal.
pub struct Untrusted<'a>(pub &'a str);

impl fmt::Display for Untrusted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars().take(MAX_NAME_CHARS) {
            let is_plain = is_printable(character) && !matches!(character, '"' | '\\');
            f.write_char(if is_plain { character } else { '?' })?;
        }
        Ok(())
    }
}

/// A path that is cut down to its end, and can neither leave its quotes nor control a terminal.
struct UntrustedPath<'a>(&'a str);

impl fmt::Display for UntrustedPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let excess = self.0.chars().count().saturating_sub(MAX_PATH_CHARS);
        if excess > 0 {
            f.write_str("...")?;
        }

        for character in self.0.chars().skip(excess) {
            let is_plain = is_printable(character) && character != '"';
            f.write_char(if is_plain { character } else { '?' })?;
        }
        Ok(())
    }
}
