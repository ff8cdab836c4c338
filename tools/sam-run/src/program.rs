//! The program as a process: it starts with what sam-run itself was started with.

use std::env;
use std::ffi::{CStr, CString, OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

use libsam::engine::process::exit_now;
use libsam::engine::settings::{Settings, variables};
use libsam::engine::{self, session::Session};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::unistd::{Pid, getpid, getppid, setpgid};
use sam_run::options::Options;

use crate::first_start::FirstStart;
use crate::log::Log;
use crate::notify::NotifySocket;
use crate::process;
use crate::sockets::Sockets;
use crate::terminal::Terminal;

/// The exit code if sam-run itself fails.
pub const FAILED: i32 = 125;

/// The variables by which a service manager speaks to the process that it starts.
const OWN_VARIABLES: [&str; 7] = [
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
    "LISTEN_PID",
    "LISTEN_PIDFDID",
    "LISTEN_FDS",
    "LISTEN_FDNAMES",
];

/// The options, sockets and other resources that all instances share.
#[derive(Debug)]
pub struct Setup {
    pub session: &'static Session,
    pub settings: Settings,
    pub options: Options,
    /// The words of the check command. None without a check.
    pub check_words: Vec<OsString>,
    pub inherited: Inherited,
    pub sockets: &'static Sockets,
    pub notify: &'static NotifySocket,
    pub terminal: Terminal,
    pub first_start: FirstStart,
    /// The pid of the supervisor in its own PID namespace.
    pub supervisor: Pid,
    /// The pidfd of the supervisor. `None` if the kernel has none.
    pub supervisor_pidfd: Option<OwnedFd>,
}

impl Setup {
    pub fn log(&self) -> Log {
        Log::open(self.supervisor)
    }

    /// Removes the socket files if the supervisor was killed, so that it could not.
    pub fn remove_files_if_orphaned(&self) {
        if self
            .supervisor_pidfd
            .as_ref()
            .is_some_and(process::has_ended)
        {
            self.sockets.remove_files();
            self.notify.remove_files();
        }
    }
}

/// The signal mask and dispositions that sam-run was started with, and that the program gets back.
#[derive(Debug, Clone)]
pub struct Inherited {
    mask: SigSet,
    /// The signals that are ignored, as a shell makes it for jobs in the background.
    pub ignored: Vec<engine::signal::Signal>,
}

impl Inherited {
    pub fn current() -> nix::Result<Inherited> {
        let changed = engine::signal::Signal::TERMINATION
            .into_iter()
            .chain([engine::signal::Signal::CHLD, engine::signal::Signal::PIPE]);
        let ignored = changed
            .filter(|&signal| engine::signal::is_ignored(signal))
            .collect();
        Ok(Inherited {
            mask: SigSet::thread_get_mask()?,
            ignored,
        })
    }

    fn restore(&self) -> io::Result<()> {
        set_ignored(
            Signal::SIGCHLD,
            self.ignored.contains(&engine::signal::Signal::CHLD),
        )?;
        set_ignored(
            Signal::SIGPIPE,
            self.ignored.contains(&engine::signal::Signal::PIPE),
        )?;
        Ok(self.mask.thread_set_mask()?)
    }

    /// Gives a command the signals of the program. Before, calls `prepare` in the new process with all signals blocked.
    pub fn pass_on(
        &self,
        command: &mut Command,
        prepare: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) {
        let inherited = self.clone();
        let prepare = move || {
            // std has unblocked them.
            SigSet::all().thread_set_mask()?;
            prepare()?;
            inherited.restore()
        };
        // SAFETY: this process has one thread, so the new process may call any function.
        unsafe { command.pre_exec(prepare) };
    }
}

/// Ignores a signal, or gives it its default action.
pub fn set_ignored(which: Signal, is_ignored: bool) -> nix::Result<()> {
    // SAFETY: neither disposition runs code.
    unsafe {
        signal(
            which,
            if is_ignored {
                SigHandler::SigIgn
            } else {
                SigHandler::SigDfl
            },
        )
    }
    .map(drop)
}

/// Removes from the environment what is meant for sam-run and not for the program.
pub fn clear_environment() {
    for name in variables().chain(OWN_VARIABLES) {
        // SAFETY: this process has one thread.
        unsafe { env::remove_var(name) };
    }
}

/// Starts the program as a child of the calling process, the agent.
pub fn start(setup: &'static Setup) -> io::Result<Pid> {
    let options = &setup.options;
    setup.first_start.restore();
    setup.sockets.listen_again();
    let mut command = Command::new(&options.command[0]);
    command.args(&options.command[1..]);
    let agent = getpid();
    setup.inherited.pass_on(&mut command, move || {
        // Signals of the program to its own group, such as `kill 0` in a shell script, are not for the supervisor.
        setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
        setup.terminal.begin();
        // The last resort, if all processes of sam-run are killed at once.
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if getppid() != agent {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let own_pid = getpid().to_string();
        let sockets = &setup.sockets;
        if sockets.count > 0 {
            set_variable(c"LISTEN_FDS", &sockets.count.to_string())?;
            set_variable(c"LISTEN_PID", &own_pid)?;
            sockets.pass_on()?;
        }
        if let Some(names) = &sockets.names {
            set_variable(c"LISTEN_FDNAMES", names)?;
        }
        if setup.options.watchdog {
            set_variable(c"WATCHDOG_PID", &own_pid)?;
        }
        Ok(())
    });
    Ok(Pid::from_raw(command.spawn()?.id() as i32))
}

/// Returns the exit code and the message for a program that cannot be executed.
pub fn explain(program: &OsStr, error: &io::Error) -> (i32, String) {
    let program = program.to_string_lossy();
    let text = format!("cannot execute {program}: {error}");
    match error.kind() {
        io::ErrorKind::NotFound if program.contains(' ') => (
            127,
            text + ". Write a program and its arguments without quotes around them, or after sh -c",
        ),
        io::ErrorKind::NotFound => (127, text),
        _ => (126, text),
    }
}

/// Sets a variable in a process that [`Command`] has forked. There, std's own function would wait for ever for a lock
/// that the forked thread holds.
fn set_variable(name: &CStr, value: &str) -> io::Result<()> {
    let value = CString::new(value)?;
    // SAFETY: both are C strings, and this process has one thread.
    Ok(Errno::result(unsafe { libc::setenv(name.as_ptr(), value.as_ptr(), 1) }).map(drop)?)
}

/// Ends the calling process with `code`, because the program could not be started. After the first start the supervisor
/// tries again, because a file may only be replaced at the moment.
pub fn give_up(mut log: Log, is_first: bool, code: i32, error: &str) -> ! {
    if is_first {
        eprintln!("sam-run: {error}");
    } else {
        log.warn(error);
    }
    exit_now(code)
}
