//! A running program. It has a process group of its own, its output is read line by line, and every process that it
//! started is ended with it.

use std::fmt::{self, Display, Formatter};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, id};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{collections::HashMap, env, fs, mem, ptr, thread};

use nix::sys::signal::{SigHandler, SigSet, Signal, kill, killpg, signal};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, pipe2};
use nix::{errno::Errno, fcntl::OFlag, sys::prctl};

use super::{Process, lock, log, runner, unique_name};

/// The time limit for anything that must happen, long enough for a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// A program counts as stuck, or a process as left behind, when no process has run for this long.
const STILL: Duration = Duration::from_secs(4);
/// The time between two looks at the processes of a program.
const LOOK: Duration = Duration::from_millis(100);

/// The end of the process that the test started, which becomes the supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Ended with an exit code.
    Exit(i32),
    /// Killed by a signal.
    KilledBy(Signal),
    /// Killed by a real-time signal, given by its number.
    KilledByRealTime(i32),
    /// Still there when the time limit of the test had passed.
    TimedOut,
}

impl From<ExitStatus> for Status {
    fn from(status: ExitStatus) -> Status {
        match (status.code(), status.signal()) {
            (Some(code), _) => Status::Exit(code),
            (_, Some(number)) => {
                Signal::try_from(number).map_or(Status::KilledByRealTime(number), Status::KilledBy)
            }
            _ => unreachable!("a process that was waited for has ended"),
        }
    }
}

/// Resets what the test process inherits from the caller of the tests, and makes it the reaper of its programs'
/// orphans. It can wait for its children although the caller ignores SIGCHLD, it blocks no signal, and it makes files
/// with the usual modes.
pub fn reset_process_state() {
    // SAFETY: the default disposition runs no code.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.expect("reset SIGCHLD");
    SigSet::empty().thread_set_mask().expect("unblock signals");
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    prctl::set_child_subreaper(true).expect("become the subreaper of test programs");
}

/// Handles a signal that the caller ignores, as nohup(1) does, by doing nothing: exec(3) resets the signals that are
/// handled, and not those that are ignored. So a program needs no preparation between fork and exec, and std starts it by
/// posix_spawn(3), which does not copy the memory of this process. SIGPIPE is reset by std, which ignores it.
fn handle_if_ignored(number: libc::c_int) {
    extern "C" fn do_nothing(_: libc::c_int) {}
    // SAFETY: zeroes are a valid sigaction, both pointers are valid or null, and the handler does nothing. The calls fail
    // for the signals of the C library, which are never ignored.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        if libc::sigaction(number, ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
            && number != libc::SIGPIPE
        {
            action.sa_sigaction = do_nothing as extern "C" fn(libc::c_int) as usize;
            action.sa_flags = libc::SA_RESTART;
            libc::sigaction(number, &action, ptr::null_mut());
        }
    }
}

/// The origin of a line in a transcript.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Output,
    Error,
    /// The test, which notes its own actions.
    Test,
}

/// A line of a transcript.
#[derive(Clone, Debug)]
struct Line {
    source: Source,
    text: String,
}

impl Line {
    /// Returns the step if this is a line of the library's log.
    fn step(&self) -> Option<&'static str> {
        (self.source == Source::Error && self.text.starts_with("sam["))
            .then(|| log::event_of(&self.text))
    }
}

/// Returns a transcript for the message of a failure.
fn show(lines: &[Line]) -> String {
    lines
        .iter()
        .map(|line| format!("  {:?}:\t{}\n", line.source, line.text))
        .collect()
}

/// Returns the lines that the program wrote, without the notes of the test.
fn said(lines: &[Line]) -> Vec<String> {
    lines
        .iter()
        .filter(|line| line.source != Source::Test)
        .map(|line| line.text.clone())
        .collect()
}

/// The lines read so far, in order of arrival, and the number of pipes that are still open.
#[derive(Default)]
struct Text {
    lines: Vec<Line>,
    open: usize,
}

/// The shared transcript of a program, filled by one thread per pipe.
#[derive(Default)]
struct Transcript {
    text: Mutex<Text>,
    more: Condvar,
}

impl Transcript {
    fn text(&self) -> MutexGuard<'_, Text> {
        lock(&self.text)
    }

    /// Reads lines from a pipe until its end, in a thread with a small stack, because a soak test has hundreds of them.
    fn read(self: &Arc<Transcript>, pipe: impl Read + Send + 'static, source: Source) {
        self.text().open += 1;
        let transcript = Arc::clone(self);
        let read = move || {
            // Fill the buffer once, so that it is in memory before the first read(2). During a page fault the kernel would
            // keep the lock of the pipe, for which a program that writes to the pipe waits.
            let mut pipe = BufReader::with_capacity(4096, io::repeat(0).take(4096).chain(pipe));
            let filled = pipe.fill_buf().expect("zeroes").len();
            pipe.consume(filled);
            for line in pipe.split(b'\n').map_while(Result::ok) {
                let text = String::from_utf8_lossy(&line).into_owned();
                transcript.text().lines.push(Line { source, text });
                transcript.more.notify_all();
            }
            transcript.text().open -= 1;
            transcript.more.notify_all();
        };
        thread::Builder::new()
            .stack_size(1 << 17)
            .spawn(read)
            .expect("start a reader thread");
    }

    /// Waits until `is_there` is true of the lines, all pipes are closed, or `TEST_TIMEOUT` has passed.
    fn wait(&self, is_there: impl Fn(&[Line]) -> bool) -> MutexGuard<'_, Text> {
        let goes_on = |text: &mut Text| text.open > 0 && !is_there(&text.lines);
        self.more
            .wait_timeout_while(self.text(), TEST_TIMEOUT, goes_on)
            .unwrap_or_else(PoisonError::into_inner)
            .0
    }
}

/// A started program. Dropping it ends all its processes, and adds its transcript to the message of a failing test.
pub struct Running {
    title: String,
    started: Instant,
    group: Pid,
    /// The environment variable that identifies the processes of this program, also those that left its process group.
    mark: String,
    transcript: Arc<Transcript>,
    /// The number of lines that `next_line` has consumed.
    read: usize,
    child: Child,
}

impl Running {
    /// Starts a command with one pipe for standard output and standard error, so that lines of both keep their order.
    pub fn start_with_one_pipe(mut command: Command) -> Running {
        let (reader, writer) = pipe2(OFlag::O_CLOEXEC).expect("make a pipe");
        command
            .stdout(writer.try_clone().expect("duplicate a descriptor"))
            .stderr(writer);
        let running = Running::start(command);
        running
            .transcript
            .read(fs::File::from(reader), Source::Output);
        running
    }

    /// Starts a command, and reads its standard output and standard error if they are pipes.
    pub fn start(mut command: Command) -> Running {
        let title = format!("{command:?}");
        let name = "LIBSAM_TEST_PROGRAM";
        // A program that this driver has started may use it, too, and not end what it has started.
        let value = unique_name(&env::var(name).unwrap_or_default()) + "/";
        command.env(name, &value).process_group(0);
        (1..=libc::SIGRTMAX()).for_each(handle_if_ignored);
        // Taken before the program starts, so that a lifetime is never measured as shorter than it was.
        let started = Instant::now();
        let mut child = command
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {title}: {error}"));
        let transcript = Arc::<Transcript>::default();
        child
            .stdout
            .take()
            .into_iter()
            .for_each(|pipe| transcript.read(pipe, Source::Output));
        child
            .stderr
            .take()
            .into_iter()
            .for_each(|pipe| transcript.read(pipe, Source::Error));
        let group = Pid::from_raw(child.id() as i32);
        Running {
            title,
            started,
            group,
            mark: format!("{name}={value}"),
            transcript,
            read: 0,
            child,
        }
    }

    /// Returns the pid of the process that was started, the later supervisor.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Writes a line to the program's standard input, which must be a pipe.
    pub fn send_line(&mut self, line: &str) {
        self.note(line.to_owned());
        let input = self
            .child
            .stdin
            .as_mut()
            .expect("the program's standard input is a pipe");
        // The line is written in one call, because the program may act on a part of it.
        input
            .write_all(format!("{line}\n").as_bytes())
            .expect("write to the program");
    }

    /// Adds a note of the test to the transcript.
    pub fn note(&self, text: String) {
        self.transcript.text().lines.push(Line {
            source: Source::Test,
            text,
        });
    }

    /// Waits until the program has printed a line that starts with `start`, and returns the rest of that line.
    pub fn wait_for(&self, start: &str) -> String {
        let line = self.wait_for_line(start, |line| {
            line.source == Source::Output && line.text.starts_with(start)
        });
        line[start.len()..].to_owned()
    }

    /// Waits until an instance of `c-tests/steps` has executed `pid`, and returns its pid.
    pub fn instance(&self, id: usize) -> String {
        self.wait_for(&format!("# pid of {id} "))
    }

    /// Waits until the program has printed a line that contains `part` on standard error, and returns that line.
    pub fn wait_for_stderr(&self, part: &str) -> String {
        self.wait_for_line(part, |line| {
            line.source == Source::Error && line.text.contains(part)
        })
    }

    /// Waits until the library has logged a line of this step on standard error, and returns that line.
    pub fn wait_for_log_event(&self, step: &str) -> String {
        self.wait_for_line(step, |line| line.step() == Some(step))
    }

    fn wait_for_line(&self, what: &str, is_wanted: impl Fn(&Line) -> bool) -> String {
        let text = self.transcript.wait(|lines| lines.iter().any(&is_wanted));
        let found = text.lines.iter().find(|line| is_wanted(line));
        found
            .unwrap_or_else(|| panic!("the program did not print {what:?} within {TEST_TIMEOUT:?}"))
            .text
            .clone()
    }

    /// Waits for the next line from either pipe. Returns `None` when the program and all its descendants have closed
    /// their output.
    pub fn next_line(&mut self) -> Option<String> {
        let next =
            |lines: &[Line]| (self.read..lines.len()).find(|&at| lines[at].source != Source::Test);
        let text = self.transcript.wait(|lines| next(lines).is_some());
        let next = next(&text.lines);
        assert!(
            next.is_some() || text.open == 0,
            "the program printed nothing for {TEST_TIMEOUT:?}"
        );
        self.read = next? + 1;
        Some(text.lines[next?].text.clone())
    }

    /// Returns the lines that the program has written and that `next_line` has not returned yet.
    pub fn unread(&self) -> Vec<String> {
        said(&self.transcript.text().lines[self.read..])
    }

    /// Returns all lines that the program has written so far.
    pub fn lines_so_far(&self) -> Vec<String> {
        said(&self.transcript.text().lines)
    }

    /// Waits for the end of the process that the test started.
    pub fn wait_for_exit(&mut self) -> Status {
        self.wait(TEST_TIMEOUT, false, |program| program.status().is_some());
        self.status()
            .unwrap_or_else(|| panic!("the program did not end within {TEST_TIMEOUT:?}"))
            .into()
    }

    /// Waits for the end of every process that the program has started. Returns the processes that do not end.
    pub fn left_behind(&mut self, timeout: Duration) -> Vec<String> {
        if self.wait(timeout, true, Running::is_gone) {
            vec![]
        } else {
            self.processes().into_keys().collect()
        }
    }

    /// Waits for the program and every process it started. Ends what is left after `timeout`.
    pub fn finish(self, timeout: Duration) -> Outcome {
        self.finish_or_stick(timeout, false)
    }

    /// Waits as `finish` does. `c-tests/steps` must exit with 0 after so many instances, which print nothing else.
    pub fn expect_instances(self, count: usize) -> Outcome {
        let outcome = self.finish(TEST_TIMEOUT);
        let says: Vec<String> = (1..=count).map(|id| format!("instance {id}")).collect();
        outcome.expect(
            Status::Exit(0),
            &says.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        outcome
    }

    /// Waits as `finish` does, but ends the program as soon as it is stuck: none of its processes has run for a while.
    pub fn finish_when_stuck(self) -> Outcome {
        self.finish_or_stick(TEST_TIMEOUT, true)
    }

    /// Waits for the program, ends what it leaves behind, and returns what happened.
    fn finish_or_stick(mut self, timeout: Duration, may_stick: bool) -> Outcome {
        self.wait(timeout, may_stick, |program| program.status().is_some());
        let status = self.status();
        let lived = self.started.elapsed();
        let said_so_far = self.transcript.text().lines.len();
        // A program that has not ended leaves nothing behind: all of it is still there, which `TimedOut` says.
        let left_behind = if status.is_some() {
            self.left_behind(timeout)
        } else {
            vec![]
        };
        self.end_all();
        let mut text = self.transcript.wait(|_| false);
        assert!(
            text.open == 0,
            "a process still holds the program's output open"
        );
        let mut lines = mem::take(&mut text.lines);
        if status.is_none() {
            lines.truncate(said_so_far);
        }
        let ended = status.map_or(Status::TimedOut, Status::from);
        Outcome {
            title: self.title.clone(),
            ended,
            status,
            lived,
            lines,
            left_behind,
        }
    }

    fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("wait for a test program")
    }

    /// Waits until `is_done`. Returns `false` after `timeout`, or when the program is stuck if `may_stick`.
    fn wait(
        &mut self,
        timeout: Duration,
        may_stick: bool,
        is_done: fn(&mut Running) -> bool,
    ) -> bool {
        let begin = Instant::now();
        let (mut looked, mut moved) = (begin, begin);
        let mut seen = HashMap::new();
        while !is_done(self) {
            if may_stick && looked.elapsed() > LOOK {
                let before = mem::replace(&mut seen, self.processes());
                looked = Instant::now();
                moved = if seen == before { moved } else { looked };
            }
            if looked - moved >= STILL || begin.elapsed() > timeout {
                return false;
            }
            thread::sleep(Duration::from_millis(5));
        }
        true
    }

    /// Returns `true` if no process of the program's group lives. Reaps the group's zombies that were reparented to
    /// this process.
    fn group_is_gone(&mut self) -> bool {
        // Wait for the first process separately, because its exit status is needed later.
        if self.status().is_none() {
            return false;
        }
        while let Ok(news) = waitpid(
            Pid::from_raw(-self.group.as_raw()),
            Some(WaitPidFlag::WNOHANG),
        ) {
            if news == WaitStatus::StillAlive {
                return false;
            }
        }
        killpg(self.group, None) == Err(Errno::ESRCH)
    }

    /// Returns `true` if no process of the program lives, in its process group or outside.
    fn is_gone(&mut self) -> bool {
        self.group_is_gone() && self.strays().is_empty()
    }

    /// Kills every remaining process of the program.
    fn end_all(&mut self) {
        let is_gone = self.wait(TEST_TIMEOUT, false, |program| {
            if !program.group_is_gone() {
                let _ = killpg(program.group, Signal::SIGKILL);
            }
            for stray in program.strays() {
                let _ = kill(stray, Signal::SIGKILL).and_then(|()| waitpid(stray, None));
            }
            program.is_gone()
        });
        assert!(
            is_gone || thread::panicking(),
            "{}: still there {TEST_TIMEOUT:?} after SIGKILL",
            self.title
        );
    }

    /// Returns the processes of the program that were reparented to this process, because their parents have ended. They
    /// may have left its process group.
    fn strays(&self) -> Vec<Pid> {
        let children = Process::of(id()).children().into_iter();
        children
            .filter(|pid| self.has_marked(&Process::of(pid)))
            .map(Pid::from_raw)
            .collect()
    }

    /// Returns `true` if a process has the mark of this program, or of one that it has started with this driver.
    fn has_marked(&self, process: &Process) -> bool {
        process.read("environ").contains(&self.mark)
    }

    /// Returns the living processes of the program: pid, name and state of each, with text that changes whenever one of
    /// its threads runs.
    fn processes(&self) -> HashMap<String, String> {
        let mut processes = HashMap::new();
        for entry in fs::read_dir("/proc").expect("/proc").flatten() {
            let process = Process::of(entry.file_name().to_string_lossy());
            let stat = process.read("stat");
            let Some((name, rest)) = stat.rsplit_once(") ") else {
                continue;
            };
            let fields: Vec<&str> = rest.split(' ').collect();
            let (state, is_member) = (fields[0], fields[2].parse() == Ok(self.group.as_raw()));
            if ["Z", "X"].contains(&state) || !is_member && !self.has_marked(&process) {
                continue;
            }
            let turns: &mut String = processes.entry(format!("{name}) {state}")).or_default();
            for thread in fs::read_dir(entry.path().join("task"))
                .into_iter()
                .flatten()
                .flatten()
            {
                let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
                turns.extend(status.lines().filter(|line| line.contains("ctxt_switches")));
                if status.contains("State:\tR") || status.contains("State:\tD") {
                    *turns += &format!("{:?}", Instant::now());
                }
            }
        }
        processes
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end_all();
        if thread::panicking() {
            runner::explain_failure(&self.to_string());
        }
    }
}

impl Display for Running {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {}",
            thread::current().name().unwrap_or_default(),
            self.title
        )?;
        f.write_str(&show(&self.transcript.text().lines))
    }
}

/// The recorded run of a program that has ended or was ended.
pub struct Outcome {
    title: String,
    /// The end of the process that the test started.
    pub ended: Status,
    /// The wait status of that process, or `None` if it had not ended.
    pub status: Option<ExitStatus>,
    /// The time from the start to the end of that process.
    pub lived: Duration,
    lines: Vec<Line>,
    /// Processes of the program that were still there well after its end.
    pub left_behind: Vec<String>,
}

impl Outcome {
    /// Returns the lines from `source`.
    fn from(&self, source: Source) -> impl Iterator<Item = &str> {
        self.lines
            .iter()
            .filter(move |line| line.source == source)
            .map(|line| line.text.as_str())
    }

    /// Returns all that the program wrote.
    pub fn text(&self) -> String {
        said(&self.lines)
            .into_iter()
            .map(|line| line + "\n")
            .collect()
    }

    /// Returns the lines that the program printed, without its notes (`# ..`).
    pub fn stdout_lines(&self) -> Vec<&str> {
        self.from(Source::Output)
            .filter(|text| !text.starts_with('#'))
            .collect()
    }

    /// Returns the lines that the program wrote to standard error.
    pub fn stderr_lines(&self) -> Vec<String> {
        self.from(Source::Error).map(str::to_owned).collect()
    }

    /// Returns the steps of the lines that the library logged on standard error.
    pub fn log_events(&self) -> Vec<&'static str> {
        self.lines.iter().filter_map(Line::step).collect()
    }

    /// Returns the lines that the library logged of this step.
    pub fn logged(&self, step: &str) -> Vec<&str> {
        self.lines
            .iter()
            .filter(|line| line.step() == Some(step))
            .map(|line| line.text.as_str())
            .collect()
    }

    /// Returns the number in the note `# NAME NUMBER` that the program printed.
    pub fn note(&self, name: &str) -> i64 {
        let start = format!("# {name} ");
        let number = self
            .from(Source::Output)
            .find_map(|line| line.strip_prefix(&start)?.parse().ok());
        number.unwrap_or_else(|| panic!("the program printed no note {name:?}: {self}"))
    }

    /// Returns `true` if the program ended with `ended`, printed exactly `says`, and left no process behind.
    pub fn is(&self, ended: Status, says: &[&str]) -> bool {
        self.ended == ended && self.stdout_lines() == says && self.left_behind.is_empty()
    }

    /// Returns the reason why the program cannot run on this machine, if it printed one.
    pub fn skip_reason(&self) -> Option<&str> {
        self.stdout_lines()
            .into_iter()
            .find_map(|line| line.strip_prefix("left out: "))
    }

    /// Fails unless `is` returns `true`. Ends the calling test as skipped if the program printed that it cannot run
    /// here.
    pub fn expect(&self, ended: Status, says: &[&str]) {
        if let Some(reason) = self.skip_reason() {
            runner::skip(reason);
        }
        assert!(
            self.is(ended, says),
            "expected end {ended:?} and output {says:#?}, but {self}"
        );
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} ended {:?} after {:?}",
            self.title, self.ended, self.lived
        )?;
        f.write_str(&show(&self.lines))?;
        self.left_behind
            .iter()
            .try_for_each(|process| writeln!(f, "  left behind {process}"))
    }
}
