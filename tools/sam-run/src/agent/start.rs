//! Starting the program, in the same process state that sam-run itself was started in.

use std::ffi::OsStr;
use std::io;
use std::process::Command;

use libsam::engine::priority;
use libsam::engine::settings::variable_names;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getpid, getppid};

use super::exec_error;
use crate::cli::exit_code::{FAILED, exec_failure_code};
use crate::cli::usage_hints::{append_tip, typing_tip};
use crate::log::{self, Log};
use crate::setup::Setup;
use crate::state::Rules;
use crate::sys::{self, process};

/// The variables that a service manager sets for the process that it starts.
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
    /// Returns the error for a failure of sam-run itself, as opposed to one of execve(2).
    pub fn cannot(action: &str, error: impl std::fmt::Display) -> StartError {
        StartError {
            code: FAILED,
            message: format!("cannot {action}: {error}"),
        }
    }

    fn exec_failed(setup: &Setup, rules: &Rules, error: &io::Error) -> StartError {
        let command = &setup.options.command;
        let program = &command[0];
        let name = program.to_string_lossy();
        let explanation = exec_error::explain(program, error);
        let is_missing = explanation.is_none() && error.kind() == io::ErrorKind::NotFound;

        // A command line that has worked once has no mistake.
        let typing_mistake = if rules.is_first {
            typing_tip(&setup.arguments, is_missing.then_some(&name))
        } else {
            None
        };
        let other_meaning = if rules.is_first && explanation.is_none() {
            exec_error::missing_program_tip(command)
        } else {
            None
        };

        let cause = explanation.unwrap_or_else(|| error.to_string());
        let message = format!("cannot execute {name}: {cause}");
        StartError {
            code: exec_failure_code(error),
            message: append_tip(message, typing_mistake.or(other_meaning)),
        }
    }

    /// Prints the error for the first instance, and logs it for any later one.
    pub fn report(&self, rules: &Rules, log: &mut Log) {
        if rules.is_first {
            log::print(&self.message);
        } else {
            log.warn(&self.message);
        }
    }

    /// Returns `true` if sam-run has to give up. After the first start, the supervisor normally
    /// tries again, because an upgrade may be replacing the program's file.
    pub fn is_final(&self, rules: &Rules) -> bool {
        rules.is_first || rules.is_final_code(self.code)
    }
}

/// Starts the program as a child of the calling process, which is the agent.
///
/// Also removes the variables that are meant for sam-run from the agent's environment.
pub fn start(
    setup: &'static Setup,
    rules: &Rules,
    notify_socket: &'static OsStr,
) -> Result<Pid, StartError> {
    for name in variable_names().chain(SERVICE_MANAGER_VARIABLES) {
        sys::remove_variable(name);
    }
    setup.first_start.restore();

    let words = &setup.options.command;
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);

    let agent = getpid();
    setup.signals.pass_on(&mut command, move || {
        prepare_child(setup, agent, notify_socket)
    });

    match command.spawn() {
        Ok(child) => Ok(Pid::from_raw(child.id() as i32)),
        Err(error) => Err(StartError::exec_failed(setup, rules, &error)),
    }
}

/// Runs in the program's process, between fork(2) and execve(2).
fn prepare_child(setup: &Setup, agent: Pid, notify_socket: &OsStr) -> io::Result<()> {
    // A signal that the program sends to its own group, as with `kill 0`, must not reach the
    // supervisor.
    process::create_group()?;
    setup.terminal.prepare_for_start();

    // The parent-death signal is the last resort if all processes of sam-run are killed at once.
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // That signal never comes if the agent has died before it was set.
    if getppid() != agent {
        return Err(io::ErrorKind::BrokenPipe.into());
    }

    // sam-run keeps a higher priority than a real-time program, so that it can kill one that spins.
    priority::restore();

    setup.sockets.pass_on()?;
    set_notify_variables(setup, notify_socket)
}

fn set_notify_variables(setup: &Setup, notify_socket: &OsStr) -> io::Result<()> {
    sys::set_variable("NOTIFY_SOCKET", notify_socket)?;
    if !setup.options.watchdog {
        return Ok(());
    }

    if let Some(interval) = setup.options.interval() {
        sys::set_variable("WATCHDOG_USEC", interval.as_micros().to_string())?;
        sys::set_variable("WATCHDOG_PID", getpid().to_string())?;
    }
    Ok(())
}
