//! Turns a snapshot of a silent program into a line of text.
//!
//! The observations that say most about a hang come first. The threads that wait in an ordinary way
//! are summarised, in one phrase for each kind of wait.

use std::fmt::{self, Write};

use super::activity::{Activity, Baseline, Rank, Untrusted};
use crate::sys::snapshot::{Snapshot, Thread};

/// The maximum number of groups that are described, in addition to the main thread.
const MAX_GROUPS: usize = 7;

/// The maximum number of pids that are shown for a group.
const MAX_PIDS: usize = 3;

/// The place of a thread in the program. Among groups of the same rank, this is their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    MainThread,
    /// The main thread of a descendant, which stands for that process.
    Child,
    Thread,
    ThreadOfChild,
}

/// Threads that are described together.
struct Group<'a> {
    role: Role,
    activity: Activity<'a>,
    /// The name, if it is the same for all.
    name: Option<&'a str>,
    /// The name without its trailing number, if that is the same for all.
    stem: Option<&'a str>,
    /// The processes to which the threads belong.
    pids: Vec<i32>,
    count: usize,
}

/// Returns a description such as `"gc" running; main thread waiting in poll`.
pub fn describe(snapshot: &Snapshot, baseline: Option<&Baseline>) -> String {
    let mut text = String::new();
    let mut shown = 0;
    let mut omitted = 0;

    // Writing to a `String` cannot fail.
    for group in group(&snapshot.threads, baseline) {
        if group.role != Role::MainThread {
            if shown == MAX_GROUPS {
                omitted += group.count;
                continue;
            }
            shown += 1;
        }
        let separator = if text.is_empty() { "" } else { "; " };
        let _ = write!(text, "{separator}{group}");
    }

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

/// Groups similar threads, and returns the groups in the order in which they are shown.
fn group<'a>(threads: &'a [Thread], baseline: Option<&Baseline>) -> Vec<Group<'a>> {
    let mut groups: Vec<Group> = Vec::new();
    for thread in threads {
        let new = Group::of(thread, threads[0].process, baseline);
        match groups.iter_mut().find(|group| group.is_similar_to(&new)) {
            Some(group) => group.add(thread, new.stem),
            None => {
                let index = groups.partition_point(|group| group.position() <= new.position());
                groups.insert(index, new);
            }
        }
    }
    groups
}

impl<'a> Group<'a> {
    /// Returns a group of one thread. `program` is the pid of the main process.
    fn of(thread: &'a Thread, program: i32, baseline: Option<&Baseline>) -> Group<'a> {
        let role = match (thread.process == program, thread.is_main()) {
            (true, true) => Role::MainThread,
            (true, false) => Role::Thread,
            (false, true) => Role::Child,
            (false, false) => Role::ThreadOfChild,
        };
        Group {
            role,
            activity: Activity::of(thread, baseline),
            name: Some(&thread.name),
            stem: Some(thread.name.trim_end_matches(|c: char| c.is_ascii_digit())),
            pids: vec![thread.process],
            count: 1,
        }
    }

    /// Returns `true` if one phrase can describe both groups. Processes always keep their names,
    /// and threads do unless their activity is ordinary.
    fn is_similar_to(&self, other: &Group) -> bool {
        let keeps_name = self.role == Role::Child || self.rank() != Rank::Ordinary;
        self.role == other.role
            && self.activity == other.activity
            && (self.stem == other.stem || !keeps_name)
    }

    fn add(&mut self, thread: &Thread, stem: Option<&str>) {
        self.count += 1;
        if self.name != Some(&thread.name) {
            self.name = None;
        }
        if self.stem != stem {
            self.stem = None;
        }
        if !self.pids.contains(&thread.process) {
            self.pids.push(thread.process);
        }
    }

    /// Returns the rank of the activity in this place of the program.
    ///
    /// Pools hand out work and collect results through pipes, so a reader of a pipe says little,
    /// unless it is the main thread or reads the program's standard input.
    fn rank(&self) -> Rank {
        let is_on_stdin = matches!(self.activity, Activity::OnDescriptor { fd: 0, .. });
        let may_belong_to_pool = match self.role {
            Role::MainThread => false,
            Role::Thread => !is_on_stdin,
            Role::Child | Role::ThreadOfChild => true,
        };

        if may_belong_to_pool && self.activity.reads_pipe() {
            Rank::AwaitingWork
        } else {
            self.activity.rank()
        }
    }

    /// Returns the key by which groups are sorted. The main thread usually sends the heartbeats, so
    /// it comes first unless its activity is ordinary.
    fn position(&self) -> Option<(Rank, Role)> {
        let rank = self.rank();
        let comes_first = self.role == Role::MainThread && rank != Rank::Ordinary;
        (!comes_first).then_some((rank, self.role))
    }

    /// Writes the name in quotes, with `*` in the place of numbers that differ.
    fn write_name(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name {
            Some(name) => write!(f, "\"{}\"", Untrusted(name)),
            None => write!(f, "\"{}*\"", Untrusted(self.stem.unwrap_or_default())),
        }
    }

    /// Writes `"gc"`, `"worker-*" (7 threads)` or `20 threads`.
    fn write_threads(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.stem.is_none() {
            return write!(f, "{} threads", self.count);
        }

        self.write_name(f)?;
        if self.count > 1 {
            write!(f, " ({} threads)", self.count)?;
        }
        Ok(())
    }

    /// Writes `child process "nginx" (pid 12)` or `2 child processes "nginx" (pids 12, 13)`.
    fn write_children(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => f.write_str("child process ")?,
            count => write!(f, "{count} child processes ")?,
        }
        self.write_name(f)?;
        write!(f, " ({})", Pids(&self.pids))
    }
}

impl fmt::Display for Group<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            Role::MainThread => f.write_str("main thread")?,
            Role::Child => self.write_children(f)?,
            Role::Thread => self.write_threads(f)?,
            Role::ThreadOfChild => {
                self.write_threads(f)?;
                write!(f, " of {}", Pids(&self.pids))?;
            }
        }
        write!(f, " {}", self.activity)
    }
}

/// Pids that are shown as `pid 12` or `pids 12, 13, 14, ...`.
struct Pids<'a>(&'a [i32]);

impl fmt::Display for Pids<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut prefix = if self.0.len() == 1 { "pid" } else { "pids" };
        for pid in self.0.iter().take(MAX_PIDS) {
            write!(f, "{prefix} {pid}")?;
            prefix = ",";
        }
        if self.0.len() > MAX_PIDS {
            f.write_str(", ...")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sys::snapshot::{Call, Target};

    const PROGRAM: i32 = 100;
    const ON_FUTEX: &str = "waiting on a futex (lock or condition variable)";

    /// Returns a thread of the program. [`snapshot`] makes the first one its main thread.
    fn thread(name: &str, state: char, call: Option<Call>) -> Thread {
        Thread {
            process: PROGRAM,
            name: name.to_owned(),
            state,
            call,
            ..Thread::default()
        }
    }

    fn waiting(name: &str, call: Call) -> Thread {
        thread(name, 'S', Some(call))
    }

    /// Makes `thread` the main thread of the process `pid`.
    fn child(pid: i32, thread: Thread) -> Thread {
        Thread {
            id: pid,
            ..in_child(pid, thread)
        }
    }

    fn in_child(process: i32, thread: Thread) -> Thread {
        Thread { process, ..thread }
    }

    fn on(name: &'static str, kind: &'static str) -> Call {
        Call::OnDescriptor {
            name,
            fd: 1,
            target: Some(Target::Kind(kind)),
        }
    }

    fn snapshot(mut threads: Vec<Thread>) -> Snapshot {
        threads[0].id = PROGRAM;
        Snapshot {
            total: threads.len(),
            threads,
        }
    }

    fn phrases(threads: Vec<Thread>) -> Vec<String> {
        let text = describe(&snapshot(threads), None);
        text.split("; ").map(str::to_owned).collect()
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
    fn blocked_main_thread_comes_first_and_equal_threads_are_grouped() {
        let mut threads = vec![waiting("server", on("write", "pipe"))];
        for number in 1..=7 {
            threads.push(waiting(&format!("worker-{number}"), Call::Futex));
        }
        threads.extend([
            waiting("io", Call::Poll),
            waiting("io", Call::Poll),
            thread("gc", 'R', None),
        ]);

        let expected = [
            "main thread blocked in write on fd 1 (pipe)",
            "\"gc\" running",
            &format!("\"worker-*\" (7 threads) {ON_FUTEX}"),
            "\"io\" (2 threads) waiting in poll",
        ];
        assert_eq!(phrases(threads), expected);
    }

    #[test]
    fn informative_observations_precede_an_ordinary_main_thread() {
        let threads = vec![
            waiting("server", Call::Sleep),
            waiting("listener", on("accept", "socket")),
            waiting("timer", on("read", "timerfd")),
            waiting("client", on("recv", "socket")),
            child(101, waiting("logger", on("write", "pipe"))),
            in_child(101, thread("zip", 'R', None)),
            child(102, thread("cp", 'D', None)),
        ];

        let expected = [
            "child process \"cp\" (pid 102) in uninterruptible sleep",
            "\"zip\" of pid 101 running",
            "child process \"logger\" (pid 101) blocked in write on fd 1 (pipe)",
            "\"client\" blocked in recv on fd 1 (socket)",
            "main thread sleeping",
            "\"listener\" blocked in accept on fd 1 (socket)",
            "\"timer\" blocked in read on fd 1 (timerfd)",
        ];
        assert_eq!(phrases(threads), expected);
    }

    #[test]
    fn readers_of_pipes_come_last_unless_they_read_the_input_of_the_program() {
        let on_stdin = Call::OnDescriptor {
            name: "read",
            fd: 0,
            target: Some(Target::Kind("pipe")),
        };
        let without_call = Thread {
            wait_channel: Some("anon_pipe_read".to_owned()),
            ..thread("hidden", 'S', None)
        };
        let threads = vec![
            waiting("server", Call::Sleep),
            child(101, waiting("worker", on_stdin.clone())),
            child(102, without_call),
            waiting("results", on("read", "pipe")),
            waiting("stuck", Call::Futex),
            waiting("input", on_stdin),
        ];

        let expected = [
            "\"input\" blocked in read on fd 0 (pipe)",
            "main thread sleeping",
            &format!("\"stuck\" {ON_FUTEX}"),
            "child process \"worker\" (pid 101) blocked in read on fd 0 (pipe)",
            "child process \"hidden\" (pid 102) blocked in the kernel (anon_pipe_read)",
            "\"results\" blocked in read on fd 1 (pipe)",
        ];
        assert_eq!(phrases(threads), expected);
    }

    #[test]
    fn file_is_named_by_the_end_of_its_path_as_harmless_text() {
        let long_name = "x".repeat(120);
        for (path, shown) in [
            ("/srv/größe.db", "/srv/größe.db"),
            ("/a\")\n\x1b[2J\u{202e}b", "/a?)??[2J?b"),
            (&format!("/srv/{long_name}"), &format!("...{long_name}")),
        ] {
            let call = Call::OnDescriptor {
                name: "flock",
                fd: 5,
                target: Some(Target::Path(path.to_owned())),
            };

            let expected = format!("main thread blocked in flock on fd 5 (\"{shown}\")");
            assert_eq!(phrases(vec![waiting("server", call)]), [expected]);
        }
    }

    #[test]
    fn name_keeps_its_printable_characters() {
        // The kernel cuts a name off after 15 bytes, even within a character.
        let cut_name = String::from_utf8_lossy(&"数据库".as_bytes()[..8]);
        for (name, shown) in [
            ("größe", "größe"),
            (&cut_name, "数据\u{fffd}"),
            ("a\"\\\x1b\u{9b}\u{202e}b", "a?????b"),
        ] {
            let threads = vec![waiting("main", Call::Poll), thread(name, 'R', None)];

            assert_eq!(phrases(threads)[0], format!("\"{shown}\" running"));
        }
    }

    #[test]
    fn ordinary_threads_take_one_phrase_for_each_kind_of_wait() {
        let mut threads = vec![waiting("java", Call::Futex)];
        for letter in 'a'..='t' {
            threads.push(waiting(&letter.to_string(), Call::Futex));
        }
        threads.extend([waiting("x", Call::Poll), waiting("y", Call::Poll)]);

        let expected = [
            &format!("main thread {ON_FUTEX}"),
            &format!("20 threads {ON_FUTEX}"),
            "2 threads waiting in poll",
        ];
        assert_eq!(phrases(threads), expected);
    }

    #[test]
    fn ordinary_child_processes_keep_their_names_and_some_pids() {
        let mut threads = vec![waiting("sh", Call::WaitForChild)];
        for pid in 101..=104 {
            threads.push(child(pid, waiting("worker", Call::Poll)));
            threads.push(in_child(pid, waiting("timer", Call::Sleep)));
        }
        threads.push(child(105, waiting("cache", Call::Poll)));

        let expected = [
            "main thread waiting for a child process",
            "4 child processes \"worker\" (pids 101, 102, 103, ...) waiting in poll",
            "child process \"cache\" (pid 105) waiting in poll",
            "\"timer\" (4 threads) of pids 101, 102, 103, ... sleeping",
        ];
        assert_eq!(phrases(threads), expected);
    }

    #[test]
    fn wait_channel_stands_in_for_an_unknown_system_call() {
        for (function, expected) in [
            ("futex_wait_queue_me", ON_FUTEX),
            ("poll_schedule_timeout.constprop.0", "waiting in poll"),
            ("hrtimer_nanosleep", "sleeping"),
            ("do_wait", "waiting for a child process"),
            ("pipe_write", "blocked in the kernel (pipe_write)"),
        ] {
            assert_described('S', Some(function), expected);
        }

        let on_nfs = "in uninterruptible sleep, blocked in the kernel (rpc_wait_bit_killable)";
        assert_described('D', Some("rpc_wait_bit_killable"), on_nfs);

        // Without a wait channel, only the state is known.
        assert_described('S', None, "waiting (no details available)");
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
        let mut threads = vec![waiting("main", Call::Poll)];
        for letter in 'a'..='z' {
            let hostile_name = format!("{letter}\"\n\x1b{}", "é".repeat(100));
            threads.push(thread(&hostile_name, 'R', None));
        }
        let mut snapshot = snapshot(threads);
        snapshot.total = 2000;

        let text = describe(&snapshot, None);

        // Seven groups of one thread each are shown, and the main thread always is.
        let omissions =
            "; main thread waiting in poll; 19 more not shown; only 27 of 2000 threads examined";
        assert!(text.ends_with(omissions), "{text}");
        assert!(text.len() < 600, "{text}");
        assert!(text.chars().all(|c| matches!(c, ' '..='~' | 'é')), "{text}");

        // The only quotes are the pair around the name of each group.
        assert_eq!(text.matches('"').count(), 2 * MAX_GROUPS);
    }
}
