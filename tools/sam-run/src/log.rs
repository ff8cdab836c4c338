//! The log lines of sam-run itself.
//!
//! They go to the supervisor's log, under the supervisor's pid. A line that cannot be written at
//! once is dropped, because the agent must not be late with a heartbeat. Until the program has been
//! started for the first time, messages are [printed](print) instead.

use std::fmt::Display;
use std::io::{self, Write};

use libsam::engine::log::{LogId, Priority};
use libsam::engine::signal::without_write_signals;
use libsam::engine::text::escape;
use libsam::engine::{self, session};
use nix::unistd::Pid;

/// Prints an [escaped](escape) message on standard error. If the write fails, the message is lost,
/// but neither the start nor the exit status is affected.
pub fn print(text: impl Display) {
    let line = format!("sam-run: {}\n", escape(&text.to_string()));
    let _ = without_write_signals(|| io::stderr().write_all(line.as_bytes()));
}

#[derive(Debug)]
pub struct Log(engine::log::Log);

impl Log {
    pub fn open(supervisor: Pid) -> Log {
        let mut log = session::open_log();
        log.pid = supervisor.as_raw();
        Log(log)
    }

    pub fn warn(&mut self, text: impl Display) {
        self.0
            .write_message(Priority::Warning, LogId::Program, &text);
    }
}
