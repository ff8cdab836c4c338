//! Runs the C programs of this directory with the library to be measured, and kills every process
//! that they leave behind.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;

use crate::Result;

#[derive(Clone, Copy, PartialEq)]
pub enum Library {
    Corosync,
    LibsamRs,
}

/// The time limit for a program that should take seconds.
const TIMEOUT: Duration = Duration::from_secs(120);

/// How many lines of a failed program's standard error are reported.
const MAX_ERROR_LINES: usize = 5;

/// The compiled programs and the libraries to compare.
pub struct Programs {
    directory: PathBuf,
    /// The directory that contains libsam-rs. The programs find corosync's libsam by themselves.
    library_dir: PathBuf,
}

impl Programs {
    /// Prepares for running the programs in `directory`.
    ///
    /// # Errors
    /// Fails unless the programs can load both libsam-rs and corosync's libsam.
    pub fn new(directory: &Path, library_dir: &Path) -> Result<Programs> {
        let programs = Programs {
            directory: directory.canonicalize()?,
            library_dir: library_dir.canonicalize()?,
        };

        let libsam_rs = programs.loaded_file(Library::LibsamRs)?;
        let corosync = programs.loaded_file(Library::Corosync)?;
        if !libsam_rs.starts_with(&programs.library_dir) || is_libsam_rs(&corosync)? {
            return Err(format!(
                "cannot compare {} with {}: expected this library and corosync's libsam",
                libsam_rs.display(),
                corosync.display()
            )
            .into());
        }

        // Until a newly built library is written to disk, its pages are dirty, and would count as
        // private memory of the supervisor.
        File::open(libsam_rs)?.sync_all()?;
        // Instances whose supervisor was killed are reparented to this process.
        nix::sys::prctl::set_child_subreaper(true)?;
        Ok(programs)
    }

    /// Returns the file that the dynamic loader picks for libsam.so.4 when `library` is requested.
    fn loaded_file(&self, library: Library) -> Result<PathBuf> {
        let mut command = self.command(library, "./empty-linked");
        let output = command.env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
        let text = String::from_utf8(output.stdout)?;

        // The line is "libsam.so.4 => PATH (0xADDRESS)", where the path may contain spaces.
        let (path, _address) = text
            .lines()
            .find_map(|line| line.trim().strip_prefix("libsam.so.4 => "))
            .and_then(|rest| rest.rsplit_once(" (0x"))
            .ok_or("the programs find no libsam.so.4")?;
        Ok(Path::new(path).canonicalize()?)
    }

    /// Returns the command that runs `command_line` with `library`.
    fn command(&self, library: Library, command_line: &str) -> Command {
        let mut words = command_line.split_whitespace();
        let program = words.next().unwrap_or_default();

        let mut command = Command::new(self.directory.join(program));
        command
            .args(words)
            .current_dir(&self.directory)
            .env_remove("LD_LIBRARY_PATH")
            .env_remove("SAM_STANDBY");
        // The figures must not depend on whether the benchmark itself runs in a unit of systemd.
        command.env_remove("INVOCATION_ID").env_remove("MANAGERPID");
        // Some of the programs crash in a loop, and must be restarted at once.
        command.env("SAM_RESTART_DELAY", "0");
        if library == Library::LibsamRs {
            command.env("LD_LIBRARY_PATH", &self.library_dir);
        }
        command
    }

    /// Runs a program, and returns the samples that it prints.
    pub fn run(&self, library: Library, command_line: &str) -> Result<Vec<f64>> {
        let stdout_path = self.directory.join("printed");
        let stderr_path = self.directory.join("complaints");
        let mut child = self
            .command(library, command_line)
            .stdin(Stdio::null())
            .stdout(File::create(&stdout_path)?)
            .stderr(File::create(&stderr_path)?)
            .process_group(0)
            .spawn()?;

        let status = wait_with_timeout(&mut child)?;
        if !status.success() {
            let errors = fs::read_to_string(&stderr_path)?;
            let last_lines: Vec<&str> = errors.lines().rev().take(MAX_ERROR_LINES).collect();
            return Err(format!("{command_line} failed: {}", last_lines.join("; ")).into());
        }

        let mut samples = Vec::new();
        for line in fs::read_to_string(&stdout_path)?.lines() {
            samples.push(line.parse()?);
        }
        Ok(samples)
    }
}

/// Returns `true` if the file is any version of libsam-rs. corosync's libsam knows no `SAM_LOG`.
fn is_libsam_rs(library: &Path) -> Result<bool> {
    Ok(String::from_utf8_lossy(&fs::read(library)?).contains("SAM_LOG"))
}

/// Waits for a program, or kills it after [`TIMEOUT`]. Then kills the rest of its process group.
fn wait_with_timeout(child: &mut Child) -> Result<ExitStatus> {
    let group = Pid::from_raw(child.id() as i32);

    // Nothing is sent on this channel. Dropping the sender cancels the timer.
    let (cancel, cancelled) = channel::<()>();
    let status = std::thread::scope(|scope| {
        scope.spawn(move || {
            if cancelled.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                let _ = killpg(group, Signal::SIGKILL);
            }
        });
        let status = child.wait();
        drop(cancel);
        status
    })?;

    let _ = killpg(group, Signal::SIGKILL);
    let any_in_group = Pid::from_raw(-group.as_raw());
    while waitpid(any_in_group, None).is_ok() {}
    Ok(status)
}
