//! Running the command of `--check`, in the process that was forked for it.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use libsam::engine::fd::open_dev_null;
use libsam::engine::process::{ExitStatus, is_alive};
use libsam::engine::{priority, reap};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::prctl;
use nix::sys::signal::{SIGCHLD, SIGKILL, SIGTERM};
use nix::unistd::{Pid, pipe2};

use crate::cli::exit_code::exec_failure_code;
use crate::inherited::signals::InheritedSignals;
use crate::sys::process;

/// Only this many bytes at the end of the output are kept.
const TAIL_BYTES: usize = 4096;

/// The size of a pipe, unless a process has changed it (pipe(7)).
const PIPE_BYTES: u64 = 64 * 1024;

/// Runs the command until it exits or SIGTERM arrives, and kills what it leaves behind. Returns its
/// exit status and the last line of its output. `main` is the main process of the program.
pub fn run(
    words: &[OsString],
    main: Option<Pid>,
    signals: &'static InheritedSignals,
) -> (ExitStatus, Vec<u8>) {
    // Adopt the command's orphans, or the agent would mistake them for part of the program.
    let _ = prctl::set_child_subreaper(true);

    match try_run(words, main, signals) {
        Ok(result) => result,
        Err(error) => (
            ExitStatus::Exited(exec_failure_code(&error)),
            error.to_string().into_bytes(),
        ),
    }
}

fn try_run(
    words: &[OsString],
    main: Option<Pid>,
    signals: &'static InheritedSignals,
) -> io::Result<(ExitStatus, Vec<u8>)> {
    let signalfd = process::open_signalfd(&(SIGCHLD | SIGTERM))?;
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC)?;
    fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    let mut output = Output {
        pipe: reader.into(),
        tail: Vec::new(),
    };

    // `writer` stays open here, because a pipe at end-of-file would make the loop spin.
    let command = spawn(words, main, &writer, signals)?;
    let mut is_aborted = false;
    while is_alive(command) && !is_aborted {
        process::wait_for_input([signalfd.as_fd(), output.pipe.as_fd()], None);
        output.read();
        while let Ok(Some(info)) = signalfd.read_signal() {
            is_aborted |= info.ssi_signo == SIGTERM as u32;
        }
    }

    if is_aborted {
        // The result no longer counts, so the killed threads may take their time.
        reap::set_deadline(None);
    }

    // Kill the process group before reaping the command, while its id cannot have been reused.
    // Without /proc, this is the only way to reach the command's descendants.
    let _ = process::signal_group(command, SIGKILL);
    let status = process::reap(command).unwrap_or(ExitStatus::Unknown);
    process::kill_descendants();

    output.read();
    Ok((status, output.last_line().to_vec()))
}

fn spawn(
    words: &[OsString],
    main: Option<Pid>,
    output: &OwnedFd,
    signals: &'static InheritedSignals,
) -> io::Result<Pid> {
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .env(
            "MAINPID",
            main.map(|pid| pid.to_string()).unwrap_or_default(),
        )
        .stdin(Stdio::from(open_dev_null()?))
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?)
        .process_group(0);
    signals.pass_on(&mut command, || {
        priority::restore();
        Ok(())
    });

    let child = command.spawn()?;
    Ok(Pid::from_raw(child.id() as i32))
}

/// The end of what a command has printed.
struct Output {
    pipe: File,
    tail: Vec<u8>,
}

impl Output {
    /// Reads what the pipe holds, and returns even if the command never stops printing.
    fn read(&mut self) {
        // This fails with `WouldBlock` once the pipe is empty, and keeps what it has read.
        let _ = (&self.pipe).take(PIPE_BYTES).read_to_end(&mut self.tail);

        let excess = self.tail.len().saturating_sub(TAIL_BYTES);
        self.tail.drain(..excess);
    }

    fn last_line(&self) -> &[u8] {
        let mut lines = self.tail.trim_ascii_end().rsplit(|&byte| byte == b'\n');
        lines.next().unwrap_or_default().trim_ascii()
    }
}
