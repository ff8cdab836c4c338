//! The log lines of sam-run itself.
//!
//! They go to the supervisor's log, under the supervisor's pid. A line that cannot be written at
//! once is dropped, because the agent must not be late with a heartbeat.

use std::fmt::Display;

use libsam::engine::log::{LogId, Priority};
use libsam::engine::text::is_printable;
use libsam::engine::{self, session};
use nix::unistd::Pid;

#[derive(Debug)]
pub struct Log(engine::log::Log);

impl Log {
    pub fn open(supervisor: Pid) -> Log {
        let mut log = session::open_log();
        log.pid = supervisor.as_raw();
        Log(log)
    }

    /// Logs a warning. The text is [escaped](escape), because it may quote a command, its output or
    /// the name of a process.
    pub fn warn(&mut self, text: impl Display) {
        let line = escape(&text.to_string());
        self.0
            .write_message(Priority::Warning, LogId::Program, &line);
    }
}

/// Escapes control characters and invisible characters, such as those that change the direction of
/// text, so that `text` can neither control a terminal nor pass for a different text.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if is_printable(character) {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_default());
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_invisible_characters_are_escaped() {
        assert_eq!(escape("a\n\x1b[2J"), r"a\n\u{1b}[2J");
        assert_eq!(
            escape("\u{202e}a'\u{2066}\u{200f}\u{61c}\u{2028}\u{200b}"),
            r"\u{202e}a'\u{2066}\u{200f}\u{61c}\u{2028}\u{200b}"
        );
    }

    #[test]
    fn visible_characters_are_kept() {
        let text = "can't \"open\" C:\\ \u{e4} e\u{301} \u{5d0}\u{5d1} \u{7a0b}";
        assert_eq!(escape(text), text);
    }
}
