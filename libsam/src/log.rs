//! The log of a supervisor: one line per recovery step.
//!
//! SAM_LOG selects syslog, the systemd journal or standard error. By default, the log goes to
//! whichever of them is being read.
//!
//! The supervisor never blocks on the log. A line that cannot be written at once is dropped, and
//! the next line that succeeds is preceded by the number of dropped ones.

mod id;
mod stderr_writer;

use std::any::Any;
use std::fmt::{Display, Write as _};
use std::io::{self, IsTerminal};
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::PollTimeout;

pub use self::id::LogId;
use self::stderr_writer::{FLUSH_TIMEOUT, StderrWriter};
use crate::printable::escape;
use crate::settings::{LogTarget, on_demand};
use crate::sys::stream_socket::{Stream, has_unread};
use crate::sys::{clock, process, program, stderr};
use crate::time::MonotonicTime;

const SYSLOG: &str = "/dev/log";
const JOURNAL: &str = "/run/systemd/journal/socket";

/// How soon the log looks for the socket [`SYSLOG`] again after it was missing.
const SYSLOG_RECHECK_TIME: Duration = Duration::from_millis(1);

/// The syslog facility of every line, see syslog(3).
const LOG_DAEMON: u8 = 3;

/// The severity of a line, as syslog(3) numbers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// An instance was lost or killed, or the library could not do something.
    Error = 3,
    /// A problem that may need attention, such as a silent instance.
    Warning = 4,
    /// An event worth knowing about, such as a restart.
    Notice = 5,
    /// A planned event, such as an exit on request.
    Info = 6,
}

/// One line of the log.
#[derive(Debug)]
pub struct Entry {
    pub priority: Priority,
    pub id: LogId,
    /// The text of the line, without the prefix `sam: `.
    pub text: String,
    /// The journal fields, named without the prefix `SAM_`.
    pub fields: Vec<(&'static str, String)>,
}

/// The log of one process: a supervisor, or the program itself.
#[derive(Debug, Default)]
pub struct Log {
    target: LogTarget,
    /// `true` if standard error is connected to the journal, and SAM_LOG allows the journal.
    stderr_is_journal: bool,
    /// SAM_LOG_TIME. Without it, lines on standard error begin with the time only on a terminal.
    shows_time: Option<bool>,
    program: String,
    /// The pid that the lines show.
    pub pid: i32,
    /// The socket for the journal and for syslog. It stays open, because the process may have no
    /// free descriptor later. If it is `None`, the next line that needs a socket opens one.
    socket: Option<UnixDatagram>,
    /// The connection to a syslog daemon that listens on a stream socket.
    stream: Option<Stream>,
    /// Until this time, the syslog daemon is assumed to be still absent.
    syslog_absent_until: MonotonicTime,
    /// `true` in a supervisor, which leaves writing to standard error to `writer`.
    uses_writer: bool,
    pub writer: StderrWriter,
    /// The number of dropped lines that have not been reported yet.
    lost: u64,
}

impl Log {
    /// Opens the log of a supervisor. Another process writes to standard error, so that the
    /// supervisor never waits.
    pub fn open(target: LogTarget) -> Log {
        Log {
            uses_writer: true,
            ..Log::of_program(target)
        }
    }

    /// Opens a log for lines that the library writes in the program itself, for example about an
    /// invalid setting.
    pub fn of_program(target: LogTarget) -> Log {
        let socket = match target {
            LogTarget::Stderr | LogTarget::Off => None,
            _ => datagram_socket().ok(),
        };
        let stderr_is_journal = matches!(target, LogTarget::Auto | LogTarget::Journal)
            && program::variable("JOURNAL_STREAM")
                .is_some_and(|stream| stderr::matches_journal_stream(&stream));

        Log {
            target,
            stderr_is_journal,
            shows_time: on_demand::log_time(),
            program: on_demand::program_name(),
            pid: process::own_pid().as_raw(),
            socket,
            ..Log::default()
        }
    }

    /// Waits up to two seconds for all lines to be read. The supervisor calls this before it exits.
    pub fn finish(&mut self) {
        self.writer.finish();
        let Some(socket) = &self.socket else { return };
        clock::poll_until(FLUSH_TIMEOUT, || !has_unread(socket));

        // journald looks up the sender's unit just after it has read a line. If the sender has
        // exited by then, `journalctl -u` does not show the line.
        std::thread::sleep(Duration::from_millis(1));
    }

    /// Writes a line from a process that may be about to exit. The text is [escaped](escape),
    /// because it may quote the environment, a command, its output or the name of a process.
    ///
    /// If standard error is connected to the journal, the line goes there. journald cannot find the
    /// systemd unit of a sender that has exited, but it does know the unit of that stream.
    pub fn write_message(&mut self, priority: Priority, id: LogId, text: &dyn Display) {
        let entry = Entry {
            priority,
            id,
            text: escape(&text.to_string()),
            fields: vec![],
        };

        if self.stderr_is_journal {
            let result = self.write_to_journal_stream(&entry);
            if result.is_ok() {
                return;
            }
        }
        self.write(&entry);
    }

    /// Like [`Log::write_message`], but falls back to standard error if the log is off or has
    /// dropped the line.
    pub fn write_message_or_stderr(&mut self, priority: Priority, id: LogId, text: &dyn Display) {
        self.write_message(priority, id, text);

        let is_missing_from_log = self.target == LogTarget::Off || self.lost > 0;
        if is_missing_from_log && stderr::is_unchanged_since_load() {
            let _ = self.write_to_stderr(&escape(&text.to_string()));
        }
    }

    /// Writes a line, or drops it if that would block or fails. The next line that succeeds is
    /// preceded by the number of dropped ones.
    pub fn write(&mut self, entry: &Entry) {
        if self.target == LogTarget::Off {
            return;
        }

        let result = self.report_lost_lines().and_then(|()| self.send(entry));
        if result.is_err() {
            self.lost += 1;
        }
    }

    /// Logs how many lines have been dropped, if any, and resets that count.
    fn report_lost_lines(&mut self) -> io::Result<()> {
        let lines_were = match self.lost {
            0 => return Ok(()),
            1 => "line of this log was",
            _ => "lines of this log were",
        };
        let text = format!(
            "{} {lines_were} lost before this line: the log took no lines, supervision went on",
            self.lost
        );

        self.send(&Entry {
            priority: Priority::Warning,
            id: LogId::LinesLost,
            text,
            fields: vec![],
        })?;
        self.lost = 0;
        Ok(())
    }

    /// Sends `entry` to the destination that SAM_LOG selects. An unreachable destination may have a
    /// fallback, but one that is merely full has none.
    fn send(&mut self, entry: &Entry) -> io::Result<()> {
        match self.target {
            LogTarget::Off => Ok(()),
            LogTarget::Stderr => self.write_to_stderr(&entry.text),
            LogTarget::Syslog => self.write_to_syslog(entry),
            LogTarget::Journal | LogTarget::Auto if self.stderr_is_journal => {
                match self.write_to_journal(entry) {
                    // A sandbox may hide the journal's socket, but it leaves standard error alone.
                    Err(error) if !is_full(&error) => self.write_to_journal_stream(entry),
                    result => result,
                }
            }
            LogTarget::Journal => self.write_to_journal(entry),
            LogTarget::Auto => match self.write_to_syslog(entry) {
                Err(error) if !is_full(&error) => self.fall_back_to_stderr(entry),
                result => result,
            },
        }
    }

    /// Writes to standard error because there is no log daemon, as in most containers.
    ///
    /// Standard error belongs to the program, and others may parse it. So it gets only problems and
    /// their resolution, and nothing if it is a file of the program's own or a client's connection.
    fn fall_back_to_stderr(&mut self, entry: &Entry) -> io::Result<()> {
        if !stderr::is_unchanged_since_load() {
            return Err(io::ErrorKind::NotFound.into());
        }

        // A lower number means a more severe priority.
        if entry.priority <= Priority::Warning || entry.id.is_recovery() {
            self.write_to_stderr(&entry.text)?;
        }
        Ok(())
    }

    fn write_to_journal(&mut self, entry: &Entry) -> io::Result<()> {
        self.send_to(JOURNAL, journal_entry(&self.program, entry).as_bytes())
    }

    fn write_to_syslog(&mut self, entry: &Entry) -> io::Result<()> {
        // Check for a daemon first, because formatting the local date dirties two pages of the C
        // library.
        if self.stream.is_none() && !self.syslog_socket_exists() {
            return Err(io::ErrorKind::NotFound.into());
        }

        // The facility and the severity share one number, see section 4.1.1 of RFC 3164.
        let priority = (LOG_DAEMON << 3) | entry.priority as u8;
        let date = clock::local_date();
        let record = format!(
            "<{priority}>{date} {}[{}]: sam: {}\0",
            syslog_tag(&self.program),
            self.pid,
            entry.text
        );
        self.send_to_syslog(record.as_bytes())
    }

    /// Returns whether the syslog daemon's socket exists. Lines come in bursts, and looking up a
    /// missing file is slow, so a negative answer is reused for [`SYSLOG_RECHECK_TIME`].
    fn syslog_socket_exists(&mut self) -> bool {
        let now = clock::now();
        if now < self.syslog_absent_until {
            return false;
        }

        let exists = nix::unistd::access(SYSLOG, nix::unistd::AccessFlags::F_OK).is_ok();
        if !exists {
            self.syslog_absent_until = now + SYSLOG_RECHECK_TIME;
        }
        exists
    }

    /// Sends one record to the syslog daemon. `record` ends with a NUL byte, which is left out in a
    /// datagram.
    fn send_to_syslog(&mut self, record: &[u8]) -> io::Result<()> {
        if let Some(stream) = &self.stream {
            match stream.send(record) {
                Ok(()) => return Ok(()),
                Err(Errno::EAGAIN) => return Err(Errno::EAGAIN.into()),
                // The daemon was restarted, and its new socket may be of the other type.
                Err(_) => self.stream = None,
            }
        }

        match self.send_to(SYSLOG, &record[..record.len() - 1]) {
            // The daemon has a stream socket.
            Err(error) if error.raw_os_error() == Some(libc::EPROTOTYPE) => {
                let stream = Stream::connect(SYSLOG)?;
                stream.send(record)?;
                self.stream = Some(stream);
                Ok(())
            }
            result => result,
        }
    }

    fn write_to_stderr(&mut self, text: &str) -> io::Result<()> {
        let shows_time = *self
            .shows_time
            .get_or_insert_with(|| io::stderr().is_terminal());
        let time = if shows_time {
            clock::local_date() + " "
        } else {
            String::new()
        };
        self.write_line(&format!("{time}sam[{}]: {text}\n", self.pid))
    }

    /// Writes a line to standard error, which is connected to the journal. journald reads the
    /// leading number as the priority (see sd-daemon(3)), and adds the name and the pid.
    fn write_to_journal_stream(&mut self, entry: &Entry) -> io::Result<()> {
        self.write_line(&format!("<{}>sam: {}\n", entry.priority as u8, entry.text))
    }

    fn write_line(&mut self, line: &str) -> io::Result<()> {
        if self.uses_writer {
            self.writer.send(line.as_bytes())?;
        } else {
            stderr::write(line.as_bytes(), PollTimeout::ZERO)?;
        }
        Ok(())
    }

    fn send_to(&mut self, address: &str, datagram: &[u8]) -> io::Result<()> {
        let socket = match &mut self.socket {
            Some(socket) => socket,
            None => self.socket.insert(datagram_socket()?),
        };
        socket.send_to(datagram, address)?;
        Ok(())
    }
}

/// Returns the tag under which `program` logs to syslog.
///
/// journald recognises no tag that contains whitespace, but accepts every other character. The
/// space is the only whitespace that is left in the name of a program.
pub fn syslog_tag(program: &str) -> String {
    program.replace(' ', "_")
}

/// Returns `true` if `error` means that the log daemon exists but has no room for a line.
fn is_full(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

/// Returns the message of a panic.
pub fn text_of_panic(panic: &(dyn Any + Send)) -> &str {
    if let Some(text) = panic.downcast_ref::<&str>() {
        text
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text
    } else {
        "panic"
    }
}

/// Returns a new non-blocking datagram socket.
///
/// # Errors
/// Fails if the process has no free descriptor, or may not use Unix sockets.
pub fn datagram_socket() -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Formats a log entry in the native protocol of systemd-journald(8). No value contains a newline,
/// which would need the protocol's binary form.
fn journal_entry(program: &str, entry: &Entry) -> String {
    let message = &entry.text;
    let priority = entry.priority as u8;
    let id = entry.id.message_id();
    let step = entry.id.name();

    let mut text = format!(
        "MESSAGE=sam: {message}\n\
         PRIORITY={priority}\n\
         SYSLOG_FACILITY={LOG_DAEMON}\n\
         SYSLOG_IDENTIFIER={program}\n\
         MESSAGE_ID={id}\n\
         SAM_STEP={step}\n"
    );
    for (name, value) in &entry.fields {
        let _ = writeln!(text, "SAM_{name}={value}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_entry_has_one_field_per_line() {
        let entry = Entry {
            priority: Priority::Warning,
            id: LogId::Warned,
            text: "instance 4 (pid 456) silent".to_owned(),
            fields: vec![
                ("INSTANCE", "4".to_owned()),
                ("REASON", "silent".to_owned()),
            ],
        };

        assert_eq!(
            journal_entry("prog", &entry),
            "MESSAGE=sam: instance 4 (pid 456) silent\n\
             PRIORITY=4\n\
             SYSLOG_FACILITY=3\n\
             SYSLOG_IDENTIFIER=prog\n\
             MESSAGE_ID=c8c4ccfdda5c1a07b6d9b83941dcc93f\n\
             SAM_STEP=warned\n\
             SAM_INSTANCE=4\n\
             SAM_REASON=silent\n"
        );
    }

    #[test]
    fn steps_have_distinct_names_and_message_ids() {
        let is_lowercase_hex = |c| matches!(c, '0'..='9' | 'a'..='f');
        for id in LogId::ALL {
            // A message id has 128 bits, written as lower-case hexadecimal digits.
            assert_eq!(id.message_id().len(), 32, "{id:?}");
            assert!(id.message_id().chars().all(is_lowercase_hex), "{id:?}");

            for other in LogId::ALL.iter().filter(|other| *other != id) {
                assert_ne!(id.name(), other.name());
                assert_ne!(id.message_id(), other.message_id());
            }
        }
    }

    #[test]
    fn journal_stream_is_a_device_and_an_inode_number() {
        let (device, inode) = stderr::identity().unwrap();
        assert!(stderr::matches_journal_stream(
            format!("{device}:{inode}").as_bytes()
        ));

        for malformed in [
            String::new(),
            format!("{device}:"),
            format!("{device}:{inode}:2"),
        ] {
            assert!(
                !stderr::matches_journal_stream(malformed.as_bytes()),
                "{malformed:?}"
            );
        }
    }
}
