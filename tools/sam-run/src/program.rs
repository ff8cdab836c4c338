//! Starting the program, with what sam-run itself was started with.

use std::ffi::OsStr;
use std::io;
use std::process::Command;

use libsam::engine::priority;
use libsam::engine::settings::variables;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getpid, getppid};
use sam_run::state::Rules;

use crate::exit_code::{FAILED, exec_failure_code};
use crate::log::Log;
use crate::setup::Setup;
use crate::{process, sys};

/// The variables by which a service manager speaks to the process that it starts.
const SERVICE_MANAGER_VARIABLES: [&str; 7] = [
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
    "LISTEN_PID",
    "LISTEN_PIDFDID",
    "LISTEN_FDS",
    "LISTEN_FDNAMES",
];

/// The reason for which the program could not be started.
#[derive(Debug)]
pub struct StartError {
    pub code: i32,
    pub message: String,
}

impl StartError {
    /// Returns the error for a step of sam-run's own that has failed.
    pub fn cannot(action: &str, error: impl std::fmt::Display) -> StartError {
        StartError {
            code: FAILED,
            message: format!("cannot {action}: {error}"),
        }
    }

    fn of_exec(program: &OsStr, error: &io::Error) -> StartError {
        let program = program.to_string_lossy();
        let mut message = format!("cannot execute {program}: {error}");
        if error.kind() == io::ErrorKind::NotFound && program.contains(' ') {
            message +=
                ". Write a program and its arguments without quotes around them, or after sh -c";
        }
        StartError {
            code: exec_failure_code(error),
            message,
        }
    }
}

/// Starts the program as a child of the calling process, which is the agent.
///
/// Also removes the variables that are meant for sam-run from the agent's environment.
pub fn start(setup: &'static Setup, notify_socket: &'static OsStr) -> Result<Pid, StartError> {
    for name in variables().chain(SERVICE_MANAGER_VARIABLES) {
        sys::remove_variable(name);
    }
    setup.first_start.restore();

    let words = &setup.options.command;
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);

    let agent = getpid();
    setup.signals.pass_on(&mut command, move || {
        // A signal that the program sends to its own group, as with `kill 0`, is not for the
        // supervisor.
        process::start_group()?;
        setup.terminal.begin();

        // The last resort, in case all processes of sam-run are killed at once.
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() != agent {
            return Err(io::ErrorKind::BrokenPipe.into());
        }

        // sam-run stays above a real-time program, so that it can kill one that spins.
        priority::restore();

        setup.sockets.pass_on()?;
        set_notify_variables(setup, notify_socket)
    });

    match command.spawn() {
        Ok(child) => Ok(Pid::from_raw(child.id() as i32)),
        Err(error) => Err(StartError::of_exec(&words[0], &error)),
    }
}

fn set_notify_variables(setup: &Setup, notify_socket: &OsStr) -> io::Result<()> {
    sys::set_variable("NOTIFY_SOCKET", notify_socket)?;
    if let (true, Some(interval)) = (setup.options.watchdog, setup.options.interval()) {
        sys::set_variable("WATCHDOG_USEC", interval.as_micros().to_string())?;
        sys::set_variable("WATCHDOG_PID", getpid().to_string())?;
    }
    Ok(())
}

/// Reports that the program could not be started. Returns `true` if sam-run has to give up.
///
/// After the first start, the supervisor tries again: an upgrade may be replacing the file.
pub fn report_failure(error: &StartError, rules: &Rules, log: &mut Log) -> bool {
    if rules.is_first {
        eprintln!("sam-run: {}", error.message);
    } else {
        log.warn(&error.message);
    }
    rules.is_first || rules.is_final_code(error.code)
}
