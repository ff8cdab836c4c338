//! Interacting with a running program: reading its output, writing to it and waiting for it.

use std::fmt::{self, Display, Formatter};
use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{mem, thread};

use nix::fcntl::OFlag;
use nix::unistd::pipe2;

use super::process_tree::{ProcessTree, WhenStuck};
use super::transcript::{Line, Source, Transcript, format_lines, program_output};
use super::{Outcome, Status, TEST_TIMEOUT, runner};

/// A running program.
///
/// Dropping it kills all its processes. If the test is failing, the program's output is added to
/// the failure message.
pub struct Running {
    command_line: String,
    started: Instant,
    processes: ProcessTree,
    transcript: Arc<Transcript>,
    /// The number of transcript lines that `next_line` has consumed.
    consumed: usize,
}

impl Running {
    /// Starts a command, and collects its standard output and standard error if they are pipes.
    pub fn start(mut command: Command) -> Running {
        let command_line = format!("{command:?}");

        // Read the clock first, so that the lifetime of the program is never underestimated.
        let started = Instant::now();
        let mut processes = ProcessTree::spawn(&mut command)
            .unwrap_or_else(|error| panic!("cannot start {command_line}: {error}"));

        let transcript = Arc::new(Transcript::default());
        if let Some(pipe) = processes.take_stdout() {
            transcript.spawn_reader(pipe, Source::Stdout);
        }
        if let Some(pipe) = processes.take_stderr() {
            transcript.spawn_reader(pipe, Source::Stderr);
        }

        Running {
            command_line,
            started,
            processes,
            transcript,
            consumed: 0,
        }
    }

    /// Starts a command with a single pipe for standard output and standard error, which keeps
    /// their lines in order. All lines count as standard output.
    pub fn start_with_one_pipe(mut command: Command) -> Running {
        let (reader, writer) = pipe2(OFlag::O_CLOEXEC).expect("create a pipe");
        command.stdout(writer.try_clone().expect("duplicate a descriptor"));
        command.stderr(writer);

        let running = Running::start(command);
        let reader = File::from(reader);
        running.transcript.spawn_reader(reader, Source::Stdout);
        running
    }

    /// Returns the pid of the process that the test started, which becomes the supervisor.
    pub fn pid(&self) -> u32 {
        self.processes.root_pid()
    }

    /// Writes a line to the program's standard input, which must be a pipe.
    pub fn send_line(&mut self, line: &str) {
        self.note(line.to_owned());

        // Use a single write, because the program might act on a partial line.
        let stdin = self.processes.stdin().expect("standard input is a pipe");
        stdin
            .write_all(format!("{line}\n").as_bytes())
            .expect("write to the program");
    }

    /// Adds a note to the transcript, which is shown if the test fails.
    pub fn note(&self, text: String) {
        self.transcript.push(Source::Test, text);
    }

    /// Waits for a line on standard output that starts with `start`, and returns the rest of it.
    pub fn wait_for_stdout(&self, start: &str) -> String {
        let line = self.wait_for_line(start, |line| {
            line.source == Source::Stdout && line.text.starts_with(start)
        });
        line[start.len()..].to_owned()
    }

    /// Waits until instance `id` of `c-tests/steps` has executed `pid`, and returns its pid.
    pub fn wait_for_instance(&self, id: usize) -> String {
        self.wait_for_stdout(&format!("# pid of {id} "))
    }

    /// Waits for a line on standard error that contains `part`, and returns it.
    pub fn wait_for_stderr(&self, part: &str) -> String {
        self.wait_for_line(part, |line| {
            line.source == Source::Stderr && line.text.contains(part)
        })
    }

    /// Waits until the library has logged `event` to standard error, and returns the line.
    pub fn wait_for_log_event(&self, event: &str) -> String {
        self.wait_for_line(event, |line| line.log_event() == Some(event))
    }

    /// Skips the test if the program reports instead that it cannot run on this host.
    fn wait_for_line(&self, what: &str, is_wanted: impl Fn(&Line) -> bool) -> String {
        let ends_wait = |line: &Line| is_wanted(line) || line.skip_reason().is_some();
        let contents = self
            .transcript
            .wait_until(|lines| lines.iter().any(ends_wait));

        let Some(line) = contents.lines.iter().find(|line| ends_wait(line)) else {
            panic!("the program did not print {what:?} within {TEST_TIMEOUT:?}");
        };
        if let Some(reason) = line.skip_reason() {
            runner::skip(reason);
        }
        line.text.clone()
    }

    /// Waits for the next line from either pipe. Returns `None` once the program and all its
    /// descendants have closed their output.
    pub fn next_line(&mut self) -> Option<String> {
        let contents = self
            .transcript
            .wait_until(|lines| self.index_of_next_line(lines).is_some());

        let Some(index) = self.index_of_next_line(&contents.lines) else {
            assert!(
                contents.open_pipes == 0,
                "the program printed nothing for {TEST_TIMEOUT:?}"
            );
            return None;
        };
        self.consumed = index + 1;
        Some(contents.lines[index].text.clone())
    }

    fn index_of_next_line(&self, lines: &[Line]) -> Option<usize> {
        (self.consumed..lines.len()).find(|&index| lines[index].source != Source::Test)
    }

    /// Returns the lines that the program has written and `next_line` has not returned yet.
    pub fn unread(&self) -> Vec<String> {
        program_output(&self.transcript.contents().lines[self.consumed..])
    }

    /// Returns all lines that the program has written so far.
    pub fn lines_so_far(&self) -> Vec<String> {
        program_output(&self.transcript.contents().lines)
    }

    /// Waits for the process that the test started to exit.
    pub fn wait_for_exit(&mut self) -> Status {
        self.processes
            .wait_for_root(TEST_TIMEOUT, WhenStuck::KeepWaiting)
            .unwrap_or_else(|| panic!("the program did not exit within {TEST_TIMEOUT:?}"))
            .into()
    }

    /// Waits for all processes of the program to exit, and returns those that do not.
    pub fn left_behind(&mut self, timeout: Duration) -> Vec<String> {
        self.processes.wait_for_all(timeout)
    }

    /// Waits for the program and its descendants to exit. Kills whatever is left after `timeout`.
    pub fn finish(self, timeout: Duration) -> Outcome {
        self.into_outcome(timeout, WhenStuck::KeepWaiting)
    }

    /// Like [`Running::finish`], but gives up as soon as no process has run for a few seconds.
    pub fn finish_when_stuck(self) -> Outcome {
        self.into_outcome(TEST_TIMEOUT, WhenStuck::GiveUp)
    }

    /// Waits for `c-tests/steps` to finish. Asserts that it exited with 0 after `count` instances,
    /// and that the instances printed nothing but their numbers.
    pub fn expect_instances(self, count: usize) -> Outcome {
        let outcome = self.finish(TEST_TIMEOUT);

        let lines: Vec<String> = (1..=count).map(|id| format!("instance {id}")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        outcome.expect(Status::Exit(0), &lines);
        outcome
    }

    fn into_outcome(mut self, timeout: Duration, when_stuck: WhenStuck) -> Outcome {
        let wait_status = self.processes.wait_for_root(timeout, when_stuck);
        let lifetime = self.started.elapsed();
        let lines_before_kill = self.transcript.contents().lines.len();

        // After a timeout the whole program is still running, so nothing counts as left behind.
        let left_behind = match wait_status {
            Some(_) => self.left_behind(timeout),
            None => Vec::new(),
        };
        self.kill_all();

        let mut lines = self.take_all_lines();
        if wait_status.is_none() {
            // Discard whatever the program printed in reaction to being killed.
            lines.truncate(lines_before_kill);
        }

        Outcome {
            command_line: self.command_line.clone(),
            status: wait_status.map_or(Status::TimedOut, Status::from),
            wait_status,
            lifetime,
            lines,
            left_behind,
        }
    }

    /// Waits until the pipes are closed, and moves all lines out of the transcript.
    fn take_all_lines(&self) -> Vec<Line> {
        let mut contents = self.transcript.wait_until_closed();
        assert!(
            contents.open_pipes == 0,
            "a process still holds the program's output open"
        );
        mem::take(&mut contents.lines)
    }

    fn kill_all(&mut self) {
        let all_exited = self.processes.kill_all();

        // A second panic would abort the whole test program.
        assert!(
            all_exited || thread::panicking(),
            "{}: still running {TEST_TIMEOUT:?} after SIGKILL",
            self.command_line
        );
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill_all();
        if thread::panicking() {
            runner::explain_failure(&self.to_string());
        }
    }
}

impl Display for Running {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let thread = thread::current();
        let thread_name = thread.name().unwrap_or_default();
        writeln!(f, "{thread_name}: {}", self.command_line)?;
        f.write_str(&format_lines(&self.transcript.contents().lines))
    }
}
