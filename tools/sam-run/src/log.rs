//! The log lines of sam-run itself. They go where the supervisor's go, under its pid.

use std::fmt::Display;

use libsam::engine::{self, LogId, Priority, session};
use nix::unistd::Pid;

/// The log.
#[derive(Debug)]
pub struct Log(engine::Log);

impl Log {
    /// Opens the log.
    pub fn open(supervisor: Pid) -> Log {
        let mut log = session::open_log();
        log.pid = supervisor;
        Log(log)
    }

    /// Writes a line. A line that cannot be written at once is lost, because the agent must not be late with a heartbeat.
    pub fn say(&mut self, text: impl Display) {
        self.0.say(Priority::Warning, LogId::Program, &text);
    }
}
