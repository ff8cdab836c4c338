//! Reading the file of `--pid-file`.
//!
//! Each read takes place in a process of its own, so that a slow file system can never block the
//! agent. Another user may control the file, so neither its type nor its contents are trusted.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;
use std::{fmt, str};

use libsam::engine::process::{ExitStatus, exit_now};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::prctl;
use nix::sys::signal::{SIGKILL, kill};
use nix::sys::stat::Mode;
use nix::unistd::{ForkResult, Pid, pipe2};

use crate::state::Time;
use crate::sys;

pub const READER_NAME: &CStr = c"sam-pid-file";

/// The most bytes that are read of the file.
const MAX_BYTES: u64 = 64;

/// The byte order mark with which some libraries and editors begin a file in UTF-8.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The number of finished orphans that are remembered. All processes of a pipeline exit together.
const MAX_FINISHED_ORPHANS: usize = 64;

/// The exit code of a reader that has found something other than a regular file. Any other code
/// except 0 is an errno.
const NOT_REGULAR: i32 = 255;

/// The reason for which the pid file names no main process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The read has not finished.
    NoAnswer,
    Unreadable(Errno),
    NotRegular,
    NoPid,
    /// The pid is not that of a living process of the program.
    Stale(Pid),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::NoAnswer => f.write_str("could not be read in time"),
            Problem::Unreadable(errno) => write!(f, "cannot be read: {}", errno.desc()),
            Problem::NotRegular => f.write_str("is not a regular file"),
            Problem::NoPid => f.write_str("contains no pid"),
            Problem::Stale(pid) => write!(
                f,
                "names pid {pid}, which is not a running process of the program"
            ),
        }
    }
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Problem {
        Problem::Unreadable(error.raw_os_error().map_or(Errno::EIO, Errno::from_raw))
    }
}

/// A process that is reading the file.
#[derive(Debug)]
struct Reader {
    pid: Pid,
    /// The pipe to which the process copies the beginning of the file before it exits.
    contents: File,
    /// `true` if the file may have been written since the process was started.
    is_outdated: bool,
}

impl Reader {
    /// Returns the pid in the file, once the process has exited with `status`.
    fn result(&mut self, status: ExitStatus) -> Result<Pid, Problem> {
        match status {
            ExitStatus::Exited(0) => {}
            ExitStatus::Exited(NOT_REGULAR) => return Err(Problem::NotRegular),
            ExitStatus::Exited(errno) => return Err(Problem::Unreadable(Errno::from_raw(errno))),
            ExitStatus::Killed { .. } | ExitStatus::Unknown => return Err(Problem::NoAnswer),
        }

        let mut contents = Vec::new();
        self.contents.read_to_end(&mut contents)?;
        parse(&contents).ok_or(Problem::NoPid)
    }
}

#[derive(Debug)]
pub struct PidFile {
    pub path: &'static Path,
    /// Why the last finished read has yielded no main process.
    pub problem: Problem,
    /// `true` if the file may have been written since that read began.
    is_problem_outdated: bool,
    /// The last orphans of the program that have exited without a failure. If the file names one, it
    /// was a job in the background, and not a daemon that has failed to start.
    finished_orphans: VecDeque<Pid>,
    /// The pid that the last successful read has found.
    pub last_named: Option<Pid>,
    reader: Option<Reader>,
    last_start: Option<Time>,
}

impl PidFile {
    pub fn new(path: &'static Path) -> PidFile {
        PidFile {
            path,
            problem: Problem::NoAnswer,
            is_problem_outdated: false,
            finished_orphans: VecDeque::new(),
            last_named: None,
            reader: None,
            last_start: None,
        }
    }

    pub fn note_finished(&mut self, orphan: Pid) {
        self.finished_orphans.truncate(MAX_FINISHED_ORPHANS - 1);
        self.finished_orphans.push_front(orphan);
    }

    pub fn has_finished(&self, pid: Pid) -> bool {
        self.finished_orphans.contains(&pid)
    }

    /// Notes that the file may have been written, so that only a read which begins from now on can
    /// tell what is wrong with it.
    pub fn note_possible_write(&mut self) {
        self.is_problem_outdated = true;
        if let Some(reader) = &mut self.reader {
            reader.is_outdated = true;
        }
    }

    /// Like [`Self::note_possible_write`], but also discards what earlier reads have found.
    pub fn forget_problem(&mut self) {
        self.problem = Problem::NoAnswer;
        self.note_possible_write();
    }

    /// Returns `true` unless a read has finished that began after the last possible write.
    pub fn needs_read(&self) -> bool {
        self.problem == Problem::NoAnswer || self.is_problem_outdated
    }

    /// Returns the process that is reading the file at the moment.
    pub fn reader(&self) -> Option<Pid> {
        self.reader.as_ref().map(|reader| reader.pid)
    }

    /// Returns the time of the next read if reads are `period` apart, or `None` during a read.
    pub fn due(&self, period: Duration) -> Option<Time> {
        let next_start = self.last_start.map_or(Time::ZERO, |start| start + period);
        self.reader.is_none().then_some(next_start)
    }

    /// Starts a read. Its result is available from [`Self::reader_exited`].
    pub fn start_read(&mut self, now: Time) {
        self.last_start = Some(now);
        match spawn_reader(self.path) {
            Ok(reader) => self.reader = Some(reader),
            Err(errno) => {
                self.problem = Problem::Unreadable(errno);
                self.is_problem_outdated = false;
            }
        }
    }

    /// Handles the exit of the reader, and returns the pid in the file, if it has found one.
    pub fn reader_exited(&mut self, status: ExitStatus) -> Option<Pid> {
        let mut reader = self.reader.take()?;
        let result = reader.result(status);

        self.problem = match result {
            Ok(pid) => Problem::Stale(pid),
            Err(problem) => problem,
        };
        self.is_problem_outdated = reader.is_outdated;

        // An outdated pid is still of use. If it were discarded, a program whose orphans exit all
        // the time could never hand over.
        self.last_named = result.ok().or(self.last_named);
        result.ok()
    }

    /// Kills the reader, if there is one.
    pub fn abort(&mut self) {
        if let Some(reader) = self.reader.take() {
            // The reader has not been reaped, so the pid is still its own.
            let _ = kill(reader.pid, SIGKILL);
        }
    }
}

fn spawn_reader(path: &Path) -> nix::Result<Reader> {
    let (output, input) = pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)?;
    match sys::fork()? {
        ForkResult::Child => run_reader(path, input.into()),
        ForkResult::Parent { child } => Ok(Reader {
            pid: child,
            contents: output.into(),
            is_outdated: false,
        }),
    }
}

fn run_reader(path: &Path, mut pipe: File) -> ! {
    let _ = prctl::set_name(READER_NAME);
    let _ = prctl::set_pdeathsig(SIGKILL);

    match read_regular_file(path) {
        Ok(contents) => {
            // The pipe is empty, so this fails only if the agent no longer wants the result.
            let _ = pipe.write_all(&contents);
            exit_now(0)
        }
        Err(Problem::Unreadable(errno)) => exit_now(errno as i32),
        Err(_) => exit_now(NOT_REGULAR),
    }
}

/// Returns the beginning of a regular file. A FIFO or a device is never opened, because that alone
/// can have an effect, such as starting a watchdog.
fn read_regular_file(path: &Path) -> Result<Vec<u8>, Problem> {
    let handle = open_file(path, OFlag::O_PATH)?;
    if !handle.metadata()?.is_file() {
        return Err(Problem::NotRegular);
    }

    // The link in /proc leads to the same file even if `path` has been replaced since. Without
    // /proc, the flags make a replacement harmless.
    let link = format!("/proc/self/fd/{}", handle.as_raw_fd());
    let file = open_file(link.as_ref(), OFlag::O_NONBLOCK)
        .or_else(|_| open_file(path, OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW))?;

    let mut contents = Vec::new();
    file.take(MAX_BYTES).read_to_end(&mut contents)?;
    Ok(contents)
}

fn open_file(path: &Path, flags: OFlag) -> io::Result<File> {
    Ok(open(path, flags, Mode::empty())?.into())
}

/// Returns the pid on the first line. PostgreSQL, for example, writes more lines after it. As in
/// systemd, a NUL ends the line too, because some programs write the terminator of their string.
fn parse(contents: &[u8]) -> Option<Pid> {
    let contents = contents.strip_prefix(BYTE_ORDER_MARK).unwrap_or(contents);
    let line = contents.split(|&byte| byte == b'\n' || byte == 0).next()?;
    let pid = str::from_utf8(line.trim_ascii()).ok()?.parse().ok()?;
    (pid > 0).then_some(Pid::from_raw(pid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pid_is_the_first_line_without_whitespace() {
        for contents in [
            "4711",
            "4711\n",
            "      4711\r\n",
            "4711\n/var/lib/data\n",
            "4711\0",
        ] {
            let pid = parse(contents.as_bytes());
            assert_eq!(pid, Some(Pid::from_raw(4711)), "{contents:?}");
        }
    }

    #[test]
    fn byte_order_mark_may_precede_the_pid() {
        assert_eq!(parse(b"\xef\xbb\xbf4711\r\n"), Some(Pid::from_raw(4711)));
        assert_eq!(parse(b"\xef\xbb\xbf"), None);
    }

    /// Pretends that a read has begun.
    fn begin_read(file: &mut PidFile) {
        file.reader = Some(Reader {
            pid: Pid::this(),
            contents: File::open("/dev/null").unwrap(),
            is_outdated: false,
        });
    }

    #[test]
    fn outdated_read_says_what_is_wrong_but_does_not_replace_another_read() {
        let missing = ExitStatus::Exited(Errno::ENOENT as i32);
        let mut file = PidFile::new(Path::new("pid"));

        begin_read(&mut file);
        file.note_possible_write();
        file.reader_exited(missing);
        assert_eq!(file.problem, Problem::Unreadable(Errno::ENOENT));
        assert!(file.needs_read());

        begin_read(&mut file);
        file.reader_exited(ExitStatus::Exited(0));
        assert!(!file.needs_read());

        file.note_possible_write();
        assert_eq!(file.problem, Problem::NoPid);
        assert!(file.needs_read());
    }

    #[test]
    fn anything_but_one_positive_number_is_no_pid() {
        // To kill(2), 0 and negative numbers mean groups of processes.
        for contents in ["", "\n", "0", "-1", "47 11", "\x0047", "x", "4294967297"] {
            assert_eq!(parse(contents.as_bytes()), None, "{contents:?}");
        }
    }
}
