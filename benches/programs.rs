//! Runs the C programs of this directory with the library to be measured, and kills every process that they leave behind.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;

use crate::Outcome;

#[derive(Clone, Copy, PartialEq)]
pub enum Library {
    Corosync,
    Ours,
}

/// The time limit for a program that should take seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The compiled programs and the libraries to compare.
pub struct Programs {
    directory: PathBuf,
    /// The directory of this library.
    ours: PathBuf,
}

impl Programs {
    /// Checks that the programs find two different libraries.
    pub fn new(directory: &Path, ours: &Path) -> Outcome<Programs> {
        let directory = directory.canonicalize()?;
        let programs = Programs {
            directory,
            ours: ours.canonicalize()?,
        };
        let loaded = |who| -> Outcome<PathBuf> {
            let mut command = programs.command(who, "./empty-linked");
            let output = command.env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
            let text = String::from_utf8(output.stdout)?;
            let line = text
                .lines()
                .find_map(|line| line.trim().strip_prefix("libsam.so.4 => "));
            let file = line.and_then(|line| Some(line.rsplit_once(" (0x")?.0)); // a path may have a space
            Ok(Path::new(file.ok_or("the programs find no libsam.so.4")?).canonicalize()?)
        };
        let ours = loaded(Library::Ours)?;
        let libsam4 = loaded(Library::Corosync)?;
        if !ours.starts_with(&programs.ours) || libsam4 == ours {
            return Err(format!(
                "cannot compare {} with {}: expected this library and corosync's libsam",
                ours.display(),
                libsam4.display()
            )
            .into());
        }
        // Until the file of the library is on the disk, the kernel counts its pages as memory that the supervisor has written.
        File::open(ours)?.sync_all()?;
        // Instances whose supervisor was killed are reparented to this process.
        nix::sys::prctl::set_child_subreaper(true)?;
        Ok(programs)
    }

    /// Returns the command that runs a program with a library.
    fn command(&self, who: Library, words: &str) -> Command {
        let mut words = words.split_whitespace();
        let program = words.next().unwrap_or_default();
        let mut command = Command::new(self.directory.join(program));
        command.args(words).current_dir(&self.directory);
        command
            .env_remove("LD_LIBRARY_PATH")
            .env_remove("SAM_STANDBY");
        // Some of the programs crash in a loop.
        command.env("SAM_RESTART_DELAY", "0");
        if who == Library::Ours {
            command.env("LD_LIBRARY_PATH", &self.ours);
        }
        command
    }

    /// Runs a program and returns the samples that it prints.
    pub fn run(&self, who: Library, words: &str) -> Outcome<Vec<f64>> {
        let printed = self.directory.join("printed");
        let complaints = self.directory.join("complaints");
        let mut command = self.command(who, words);
        command
            .stdin(Stdio::null())
            .stdout(File::create(&printed)?)
            .stderr(File::create(&complaints)?);
        let mut child = command.process_group(0).spawn()?;
        if !wait_with_timeout(&mut child)? {
            let errors = fs::read_to_string(&complaints)?;
            let last_lines = errors.lines().rev().take(5).collect::<Vec<_>>();
            return Err(format!("{words} failed: {}", last_lines.join("; ")).into());
        }
        Ok(fs::read_to_string(&printed)?
            .lines()
            .map(str::parse)
            .collect::<Result<_, _>>()?)
    }
}

/// Waits for a program, and kills the rest of its process group. Returns `true` if it succeeded within the time limit.
fn wait_with_timeout(child: &mut Child) -> Outcome<bool> {
    let group = Pid::from_raw(child.id() as i32);
    let (done, is_done) = channel::<()>();
    let status = std::thread::scope(|scope| {
        scope.spawn(move || {
            if is_done.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                let _ = killpg(group, Signal::SIGKILL);
            }
        });
        let status = child.wait();
        drop(done);
        status
    })?;
    let _ = killpg(group, Signal::SIGKILL);
    while waitpid(Pid::from_raw(-group.as_raw()), None).is_ok() {}
    Ok(status.success())
}
