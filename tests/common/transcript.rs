//! The output of a running program, collected line by line by one thread per pipe.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use super::{TEST_TIMEOUT, lock, log};

/// The stack size of a reader thread. It is small because the soak test has hundreds of them.
const READER_STACK_BYTES: usize = 128 * 1024;
const READ_BUFFER_BYTES: usize = 4096;

/// The origin of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Stdout,
    Stderr,
    /// A note in which the test records one of its own actions.
    Test,
}

/// A line of a transcript, without the newline.
#[derive(Clone, Debug)]
pub struct Line {
    pub source: Source,
    pub text: String,
}

impl Line {
    /// Returns the event if this line belongs to the library's log.
    pub fn log_event(&self) -> Option<&'static str> {
        let is_log_line = self.source == Source::Stderr && self.text.starts_with("sam[");
        is_log_line.then(|| log::event_of(&self.text))
    }

    /// Returns the reason if the program says with this line that it cannot run on this host.
    pub fn skip_reason(&self) -> Option<&str> {
        let reason = self.text.strip_prefix("left out: ")?;
        (self.source == Source::Stdout).then_some(reason)
    }
}

/// Formats lines for the message of a failed test.
pub fn format_lines(lines: &[Line]) -> String {
    lines
        .iter()
        .map(|line| format!("  {:?}:\t{}\n", line.source, line.text))
        .collect()
}

/// Returns the lines that the program wrote, without the test's notes.
pub fn program_output(lines: &[Line]) -> Vec<String> {
    lines
        .iter()
        .filter(|line| line.source != Source::Test)
        .map(|line| line.text.clone())
        .collect()
}

/// The part of a [`Transcript`] that its lock protects.
#[derive(Default)]
pub struct Contents {
    /// The lines in order of arrival.
    pub lines: Vec<Line>,
    pub open_pipes: usize,
}

/// The output of a program, shared between the test and the reader threads.
#[derive(Default)]
pub struct Transcript {
    contents: Mutex<Contents>,
    changed: Condvar,
}

impl Transcript {
    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        lock(&self.contents)
    }

    /// Appends a line.
    pub fn push(&self, source: Source, text: String) {
        self.contents().lines.push(Line { source, text });
        self.changed.notify_all();
    }

    /// Starts a thread that appends the lines from `pipe` until the end of the file.
    pub fn spawn_reader(self: &Arc<Self>, pipe: impl Read + Send + 'static, source: Source) {
        self.contents().open_pipes += 1;

        let transcript = Arc::clone(self);
        thread::Builder::new()
            .stack_size(READER_STACK_BYTES)
            .spawn(move || transcript.read_lines(pipe, source))
            .expect("start a reader thread");
    }

    fn read_lines(&self, pipe: impl Read, source: Source) {
        for line in prefaulted_reader(pipe).split(b'\n').map_while(Result::ok) {
            self.push(source, String::from_utf8_lossy(&line).into_owned());
        }

        self.contents().open_pipes -= 1;
        self.changed.notify_all();
    }

    /// Waits until `condition` is true, all pipes are closed, or [`TEST_TIMEOUT`] has passed.
    pub fn wait_until(&self, condition: impl Fn(&[Line]) -> bool) -> MutexGuard<'_, Contents> {
        let (contents, _timeout) = self
            .changed
            .wait_timeout_while(self.contents(), TEST_TIMEOUT, |contents| {
                contents.open_pipes > 0 && !condition(&contents.lines)
            })
            .unwrap_or_else(PoisonError::into_inner);
        contents
    }

    /// Waits until all pipes are closed or [`TEST_TIMEOUT`] has passed.
    pub fn wait_until_closed(&self) -> MutexGuard<'_, Contents> {
        self.wait_until(|_| false)
    }
}

/// Returns a buffered reader whose buffer is already paged in.
///
/// The kernel holds the lock of a pipe while it handles a page fault in read(2), which would block
/// the program that writes to the pipe. So the buffer is filled once with zeroes beforehand.
fn prefaulted_reader(pipe: impl Read) -> impl BufRead {
    let zeroes = io::repeat(0).take(READ_BUFFER_BYTES as u64);
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, zeroes.chain(pipe));

    let filled = reader.fill_buf().expect("read zeroes").len();
    reader.consume(filled);
    reader
}
