//! The exit status and the output of a program that has finished.

use std::fmt::{self, Display, Formatter};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::runner;
use super::transcript::{Line, Source, format_lines, program_output};

/// How the process that the test started (usually the supervisor) terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It exited with this code.
    Exit(i32),
    /// It was killed by this signal.
    KilledBy(Signal),
    /// It was killed by the real-time signal with this number.
    KilledByRealTime(i32),
    /// It was still running when the test gave up waiting.
    TimedOut,
}

impl From<ExitStatus> for Status {
    fn from(status: ExitStatus) -> Status {
        if let Some(code) = status.code() {
            return Status::Exit(code);
        }

        let number = status.signal().expect("an exit code or a signal");
        match Signal::try_from(number) {
            Ok(signal) => Status::KilledBy(signal),
            Err(_) => Status::KilledByRealTime(number),
        }
    }
}

/// The record of a program that has exited or was killed.
pub struct Outcome {
    pub(super) command_line: String,
    /// How the process that the test started terminated.
    pub status: Status,
    /// The wait status of that process, or `None` after a timeout.
    pub wait_status: Option<ExitStatus>,
    /// How long that process ran.
    pub lifetime: Duration,
    pub(super) lines: Vec<Line>,
    /// The descendants that were still running well after that process had exited.
    pub left_behind: Vec<String>,
}

impl Outcome {
    fn lines_from(&self, source: Source) -> impl Iterator<Item = &str> {
        self.lines
            .iter()
            .filter(move |line| line.source == source)
            .map(|line| line.text.as_str())
    }

    /// Returns everything that the program wrote to standard output and standard error.
    pub fn text(&self) -> String {
        let lines = program_output(&self.lines);
        lines.into_iter().map(|line| line + "\n").collect()
    }

    /// Returns the lines on standard output, except notes, which start with `#`.
    pub fn stdout_lines(&self) -> Vec<&str> {
        self.lines_from(Source::Stdout)
            .filter(|text| !text.starts_with('#'))
            .collect()
    }

    /// Returns the lines on standard error.
    pub fn stderr_lines(&self) -> Vec<String> {
        self.lines_from(Source::Stderr).map(str::to_owned).collect()
    }

    /// Returns the events that the library logged to standard error, in order.
    pub fn log_events(&self) -> Vec<&'static str> {
        self.lines.iter().filter_map(Line::log_event).collect()
    }

    /// Returns the lines that the library logged for `event`.
    pub fn logged(&self, event: &str) -> Vec<&str> {
        self.lines
            .iter()
            .filter(|line| line.log_event() == Some(event))
            .map(|line| line.text.as_str())
            .collect()
    }

    /// Returns the number that the program printed in a note of the form `# NAME NUMBER`.
    pub fn noted_number(&self, name: &str) -> i64 {
        let start = format!("# {name} ");
        self.lines_from(Source::Stdout)
            .find_map(|line| line.strip_prefix(&start)?.parse().ok())
            .unwrap_or_else(|| panic!("the program printed no note {name:?}: {self}"))
    }

    /// Returns `true` if the program terminated with `status`, printed exactly `stdout`, and left
    /// no process behind.
    pub fn is(&self, status: Status, stdout: &[&str]) -> bool {
        self.status == status && self.stdout_lines() == stdout && self.left_behind.is_empty()
    }

    /// Skips the test if the program reported that it cannot run on this host.
    pub(super) fn skip_if_unsupported(&self) {
        if let Some(reason) = self.skip_reason() {
            runner::skip(reason);
        }
    }

    /// Returns the reason why the program cannot run on this host, if it printed one.
    pub fn skip_reason(&self) -> Option<&str> {
        self.lines.iter().find_map(Line::skip_reason)
    }

    /// Asserts [`Outcome::is`]. Skips the test instead if the program cannot run on this host.
    pub fn expect(&self, status: Status, stdout: &[&str]) {
        self.skip_if_unsupported();
        assert!(
            self.is(status, stdout),
            "expected {status:?} and output {stdout:#?}, but {self}"
        );
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} finished with {:?} after {:?}",
            self.command_line, self.status, self.lifetime
        )?;
        f.write_str(&format_lines(&self.lines))?;

        for process in &self.left_behind {
            writeln!(f, "  left behind {process}")?;
        }
        Ok(())
    }
}
