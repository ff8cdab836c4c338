//! The check command, which tells whether the program works.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use libsam::engine;
use libsam::engine::process::{ExitStatus, exit_now};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{ForkResult, Pid, fork};
use sam_run::values::show_time;

use crate::process;
use crate::program::Inherited;

/// The longest pause between two checks until one has succeeded, so that a long `--check-every` does not miss the start.
const START_PAUSE: Duration = Duration::from_millis(500);

/// A command that is run again and again.
#[derive(Debug)]
pub struct Check {
    /// The command as it was given, for the log.
    command: String,
    words: &'static [OsString],
    every: Duration,
    timeout: Duration,
    /// The time of the next start.
    due: Instant,
    /// The process that runs the check, and its start.
    running: Option<(Pid, Instant)>,
    has_passed: bool,
    /// The last log line about a check that failed.
    said: Option<String>,
}

impl Check {
    /// Returns a check that is due at `now`.
    pub fn new(
        command: &OsStr,
        words: &'static [OsString],
        (every, timeout): (Duration, Duration),
        now: Instant,
    ) -> Check {
        let command = command.to_string_lossy().into_owned();
        Check {
            command,
            words,
            every,
            timeout,
            due: now,
            running: None,
            has_passed: false,
            said: None,
        }
    }

    /// Returns when to call `run_due`.
    pub fn due(&self) -> Instant {
        self.running
            .map_or(self.due, |(_, started)| started + self.timeout)
    }

    /// Starts the check, or ends one that takes too long. Returns a line for the log.
    pub fn run_due(
        &mut self,
        now: Instant,
        is_excused: bool,
        inherited: &Inherited,
    ) -> Option<String> {
        if now < self.due() {
            return None;
        }
        if let Some((pid, _)) = self.running.take() {
            let _ = kill(pid, Signal::SIGTERM);
            self.due = self.due.max(now);
            return self.failed(
                format!("was killed after {}", show_time(self.timeout)),
                is_excused,
            );
        }
        self.due = now
            + if self.has_passed {
                self.every
            } else {
                self.every.min(START_PAUSE)
            };
        // SAFETY: this process has one thread, so the new process may call any function.
        match unsafe { fork() } {
            Ok(ForkResult::Child) => run(self.words, inherited),
            Ok(ForkResult::Parent { child }) => {
                self.running = Some((child, now));
                None
            }
            Err(error) => self.failed(format!("cannot be started: {error}"), false),
        }
    }

    /// Takes the end of the process that runs the check. Returns a line for the log.
    pub fn ended(&mut self, status: ExitStatus, is_excused: bool) -> Option<String> {
        let (_, started) = self.running.take()?;
        match status {
            ExitStatus::Exited(0) => {
                (self.has_passed, self.due) = (true, started + self.every);
                self.said
                    .take()
                    .map(|_| format!("check `{}` succeeds again", self.command))
            }
            ExitStatus::Exited(126) => self.failed(
                "exited 126, as for a file that is not executable".into(),
                false,
            ),
            ExitStatus::Exited(127) => self.failed(
                "exited 127, as for a command that is not found".into(),
                false,
            ),
            status => self.failed(status.to_string(), is_excused),
        }
    }

    /// Returns the process that runs the check.
    pub fn pid(&self) -> Option<Pid> {
        self.running.map(|(pid, _)| pid)
    }

    /// Returns a line for the log, unless the last one said the same, or the program may still be starting.
    fn failed(&mut self, how: String, is_excused: bool) -> Option<String> {
        if is_excused && !self.has_passed {
            return None;
        }
        let line = format!("check `{}` {how}", self.command);
        (self.said.replace(line.clone()).as_ref() != Some(&line)).then_some(line)
    }
}

/// Runs the command in the calling process, which was forked for it, and ends as the command ends, or at SIGTERM. The
/// orphans of the command become children of this process, so that none is taken for one of the program.
fn run(words: &[OsString], inherited: &Inherited) -> ! {
    let _ = prctl::set_name(c"sam-check");
    let _ = prctl::set_child_subreaper(true);
    let _ = prctl::set_pdeathsig(Signal::SIGTERM);
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let null = || engine::fd::open_dev_null().map_or_else(|_| Stdio::null(), Stdio::from);
    command.stdin(null()).stdout(null()).stderr(null());
    command
        .env_remove("NOTIFY_SOCKET")
        .env_remove("WATCHDOG_USEC");
    command.process_group(0);
    inherited.pass_on(&mut command, || Ok(()));
    let main = match command.spawn() {
        Ok(main) => Pid::from_raw(main.id() as i32),
        Err(error) if error.kind() == io::ErrorKind::NotFound => exit_now(127),
        Err(_) => exit_now(126),
    };
    let signals: SigSet = [Signal::SIGCHLD, Signal::SIGTERM].into_iter().collect();
    let status = loop {
        if signals.wait() == Ok(Signal::SIGTERM) {
            break ExitStatus::Exited(1);
        }
        if let Some(status) = process::reap(main) {
            break status;
        }
    };
    // Where /proc cannot be read, its group is all that is found.
    let _ = killpg(main, Signal::SIGKILL);
    process::end_children();
    process::exit_as(status)
}
