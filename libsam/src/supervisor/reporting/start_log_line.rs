//! The log line about the start of an instance under sam-run.
//!
//! Its field SAM_PID should be the pid of the program, as in all later lines. That pid is not known
//! until the wrapper has started the program, so the line is held back for a moment.

use std::time::Duration;

use super::log_fields::instance_fields;
use crate::log::{Entry, Log, LogId, Priority};
use crate::signal::Pid;
use crate::time::MonotonicTime;

/// The longest wait for the pid. A program usually starts within a millisecond, but it may have to
/// wait for quorum.
const TIMEOUT: Duration = Duration::from_millis(250);

/// The start of an instance whose program has no known pid yet.
pub struct StartLine {
    pub id: u32,
    /// The line `started` or `restarted`, until it is written.
    entry: Option<Entry>,
    wrapper: Pid,
    deadline: MonotonicTime,
}

impl StartLine {
    /// Holds back `entry`, which still lacks the field SAM_PID. `id` and `wrapper` are the id and
    /// the pid of the instance.
    pub fn new(entry: Entry, id: u32, wrapper: Pid, now: MonotonicTime) -> StartLine {
        StartLine {
            id,
            entry: Some(entry),
            wrapper,
            deadline: now + TIMEOUT,
        }
    }

    /// Returns when the line must be written, or `None` if it already has been.
    pub fn due(&self) -> Option<MonotonicTime> {
        self.entry.as_ref().map(|_| self.deadline)
    }

    /// Writes the line with the pid of the wrapper, because no program has started so far.
    pub fn write_without_program(&mut self, log: &mut Log) {
        self.write(self.wrapper, log);
    }

    /// Writes the line if it is still held back, followed by one that announces the program's pid.
    pub fn finish(mut self, program: Pid, log: &mut Log) {
        self.write(program, log);
        log.write(&Entry {
            priority: Priority::Info,
            id: LogId::Program,
            text: format!("instance {} has pid {program}", self.id),
            fields: instance_fields(Some(self.id), Some(program)),
        });
    }

    fn write(&mut self, pid: Pid, log: &mut Log) {
        if let Some(mut entry) = self.entry.take() {
            entry.fields.push(("PID", pid.to_string()));
            log.write(&entry);
        }
    }
}
