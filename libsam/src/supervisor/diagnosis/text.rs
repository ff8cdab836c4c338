//! Turns a snapshot of a silent program's threads into a line of text.
//!
//! The text reports what was observed and draws no conclusion: a thread that waits on a futex may
//! be deadlocked, or may just be idle.

use std::fmt::{self, Write};
use std::time::Duration;

use crate::sys::snapshot::{Call, Snapshot, Thread};

/// The maximum number of thread groups that are described, in addition to the main thread.
const MAX_GROUPS: usize = 5;

/// The maximum length at which the name of a thread or of a kernel function is shown.
const MAX_NAME_CHARS: usize = 32;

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

/// What a thread is doing. The activities that say most about a hang come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Activity<'a> {
    Uninterruptible(Box<Activity<'a>>),
    Stopped,
    Traced,
    Starved,
    Running,
    OnDescriptor {
        name: &'a str,
        fd: i32,
        kind: Option<&'a str>,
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

/// Threads that have the same activity, and whose names differ at most in a trailing number.
struct Group<'a> {
    activity: Activity<'a>,
    /// The name without its trailing number.
    stem: &'a str,
    /// The name, if it is the same for all.
    name: Option<&'a str>,
    count: usize,
}

/// Returns a description such as `main thread blocked in write on fd 1 (pipe); "gc" running`.
pub fn describe(snapshot: &Snapshot, baseline: Option<&Baseline>) -> String {
    let Some((main, others)) = snapshot.threads.split_first() else {
        return String::new();
    };
    let mut text = format!("main thread {}", Activity::of(main, baseline));

    let groups = group(others, baseline);
    for group in groups.iter().take(MAX_GROUPS) {
        let _ = write!(text, "; {group}");
    }

    let omitted: usize = groups
        .iter()
        .skip(MAX_GROUPS)
        .map(|group| group.count)
        .sum();
    if omitted > 0 {
        let _ = write!(text, "; {omitted} more not shown");
    }

    let examined = snapshot.threads.len();
    let total = snapshot.total;
    if examined < total {
        let _ = write!(text, "; only {examined} of {total} threads examined");
    }
    text
}

/// Groups similar threads. The groups that say most about a hang come first.
fn group<'a>(threads: &'a [Thread], baseline: Option<&Baseline>) -> Vec<Group<'a>> {
    let mut groups: Vec<Group> = Vec::new();
    for thread in threads {
        let activity = Activity::of(thread, baseline);
        let stem = thread.name.trim_end_matches(|c: char| c.is_ascii_digit());

        let is_similar = |group: &&mut Group| group.activity == activity && group.stem == stem;
        if let Some(group) = groups.iter_mut().find(is_similar) {
            group.count += 1;
            if group.name != Some(&thread.name) {
                group.name = None;
            }
            continue;
        }

        // Insert a new group so that the list stays sorted by activity.
        let index = groups.partition_point(|group| group.activity <= activity);
        let group = Group {
            activity,
            stem,
            name: Some(&thread.name),
            count: 1,
        };
        groups.insert(index, group);
    }
    groups
}

impl<'a> Activity<'a> {
    /// Interprets the state letter of /proc/PID/stat, see proc_pid_stat(5).
    fn of(thread: &'a Thread, baseline: Option<&Baseline>) -> Activity<'a> {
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

    fn of_sleeping(thread: &'a Thread) -> Activity<'a> {
        match (&thread.call, thread.wait_channel.as_deref()) {
            (&Some(Call::OnDescriptor { name, fd, kind }), _) => {
                Activity::OnDescriptor { name, fd, kind }
            }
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
            Activity::OnDescriptor { name, fd, kind } => match kind {
                Some(kind) => write!(f, "blocked in {name} on fd {fd} ({kind})"),
                None => write!(f, "blocked in {name} on fd {fd}"),
            },
            Activity::WaitingForChild => f.write_str("waiting for a child process"),
            Activity::InKernelFunction(function) => {
                write!(f, "blocked in the kernel ({})", Untrusted(function))
            }
            Activity::WaitingOnFutex => {
                f.write_str("waiting on a futex (lock or condition variable)")
            }
            Activity::Polling => f.write_str("idle in poll"),
            Activity::Sleeping => f.write_str("idle in sleep"),
            Activity::Exited => f.write_str("exited"),
            Activity::Waiting => f.write_str("blocked (no details available)"),
        }
    }
}

impl fmt::Display for Group<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name {
            Some(name) => write!(f, "\"{}\"", Untrusted(name))?,
            None => write!(f, "\"{}*\"", Untrusted(self.stem))?,
        }
        if self.count > 1 {
            write!(f, " ({} threads)", self.count)?;
        }
        write!(f, " {}", self.activity)
    }
}

/// A name that is cut short and reduced to printable ASCII, so that it cannot leave its quotes.
struct Untrusted<'a>(&'a str);

impl fmt::Display for Untrusted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars().take(MAX_NAME_CHARS) {
            let is_plain = matches!(character, ' '..='~') && !matches!(character, '"' | '\\');
            f.write_char(if is_plain { character } else { '?' })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread(name: &str, state: char, call: Option<Call>) -> Thread {
        Thread {
            name: name.to_owned(),
            state,
            call,
            ..Thread::default()
        }
    }

    fn snapshot(threads: Vec<Thread>) -> Snapshot {
        Snapshot {
            total: threads.len(),
            threads,
        }
    }

    /// Checks the description of a main thread with this state letter from proc_pid_stat(5).
    #[track_caller]
    fn assert_described(state: char, wait_channel: Option<&str>, expected: &str) {
        let main = Thread {
            wait_channel: wait_channel.map(str::to_owned),
            ..thread("x", state, None)
        };

        let text = describe(&snapshot(vec![main]), None);

        assert_eq!(text, format!("main thread {expected}"));
    }

    #[test]
    fn main_thread_comes_first_and_equal_threads_are_grouped() {
        let write = Call::OnDescriptor {
            name: "write",
            fd: 1,
            kind: Some("pipe"),
        };
        let mut threads = vec![thread("server", 'S', Some(write))];
        for number in 1..=7 {
            threads.push(thread(&format!("worker-{number}"), 'S', Some(Call::Futex)));
        }
        threads.extend([
            thread("io", 'S', Some(Call::Poll)),
            thread("io", 'S', Some(Call::Poll)),
            thread("gc", 'R', None),
        ]);

        assert_eq!(
            describe(&snapshot(threads), None),
            "main thread blocked in write on fd 1 (pipe); \"gc\" running; \
             \"worker-*\" (7 threads) waiting on a futex (lock or condition variable); \
             \"io\" (2 threads) idle in poll"
        );
    }

    #[test]
    fn wait_channel_stands_in_for_an_unknown_system_call() {
        let on_futex = "waiting on a futex (lock or condition variable)";
        for (function, expected) in [
            ("futex_wait_queue_me", on_futex),
            ("poll_schedule_timeout.constprop.0", "idle in poll"),
            ("hrtimer_nanosleep", "idle in sleep"),
            ("do_wait", "waiting for a child process"),
            ("pipe_write", "blocked in the kernel (pipe_write)"),
        ] {
            assert_described('S', Some(function), expected);
        }

        let on_nfs = "in uninterruptible sleep, blocked in the kernel (rpc_wait_bit_killable)";
        assert_described('D', Some("rpc_wait_bit_killable"), on_nfs);

        // Without a wait channel, only the state is known.
        assert_described('S', None, "blocked (no details available)");
        assert_described('D', None, "in uninterruptible sleep");
        assert_described('t', None, "stopped by a debugger");
    }

    /// Returns a snapshot of one runnable thread, with its CPU time and how often it has slept.
    fn runnable(cpu_ms: u64, sleeps: u64) -> Snapshot {
        snapshot(vec![Thread {
            cpu_time: Some(Duration::from_millis(cpu_ms)),
            sleeps: Some(sleeps),
            ..thread("x", 'R', None)
        }])
    }

    #[test]
    fn thread_is_starved_only_if_it_was_runnable_throughout_and_got_little_cpu() {
        let baseline = Baseline {
            snapshot: runnable(5000, 7),
            age: Duration::from_millis(250),
        };
        let starved = "main thread runnable but starved of CPU";
        let running = "main thread running";

        // The thread has not slept again. It is starved below a tenth of the 250 ms, which is
        // 25 ms.
        assert_eq!(describe(&runnable(5000 + 24, 7), Some(&baseline)), starved);
        assert_eq!(describe(&runnable(5000 + 25, 7), Some(&baseline)), running);

        // It has slept once more, which explains the little CPU time.
        assert_eq!(describe(&runnable(5000 + 1, 8), Some(&baseline)), running);

        // Without a baseline, starvation cannot be detected.
        assert_eq!(describe(&runnable(5000 + 1, 7), None), running);
    }

    #[test]
    fn text_is_bounded_and_says_what_it_leaves_out() {
        let mut threads = vec![];
        for letter in 'a'..='z' {
            let hostile_name = format!("{letter}\"\n\x1b{}", "é".repeat(100));
            threads.push(thread(&hostile_name, 'S', Some(Call::Futex)));
        }
        let total = 2000;

        let text = describe(&Snapshot { threads, total }, None);

        // The main thread and five groups of one thread each are shown, which leaves 20 of the 26.
        let omissions = "; 20 more not shown; only 26 of 2000 threads examined";
        assert!(text.ends_with(omissions), "{text}");
        assert!(text.len() < 600, "{text}");
        assert!(text.chars().all(|c| matches!(c, ' '..='~')), "{text}");

        // The only quotes are the pair around the name of each group.
        assert_eq!(text.matches('"').count(), 2 * MAX_GROUPS);
    }
}
