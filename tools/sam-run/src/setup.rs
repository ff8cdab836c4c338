//! What the supervisor prepares once, and every instance inherits.

use std::ffi::OsString;
use std::os::fd::OwnedFd;

use libsam::engine::environment::variable;
use libsam::engine::process::pidfd;
use libsam::engine::settings::Settings;
use libsam::engine::wrapper::{LeftoverPolicy, Wrapper};
use nix::unistd::{Pid, getpid};

use crate::check::Target;
use crate::cli::options::Options;
use crate::inherited::descriptors::{self, FirstStart};
use crate::inherited::signals::InheritedSignals;
use crate::inherited::terminal::Terminal;
use crate::listen::{self, Sockets};
use crate::log::Log;
use crate::notify::socket::NotifySocket;
use crate::sys::{self, process};

#[derive(Debug)]
pub struct Setup {
    /// The whole command line, for a tip if the program cannot be executed.
    pub arguments: Vec<OsString>,
    pub options: Options,
    pub settings: Settings,
    pub wrapper: Wrapper,
    pub check: Option<Target>,
    pub signals: InheritedSignals,
    pub sockets: Sockets,
    pub notify: NotifySocket,
    pub terminal: Terminal,
    pub first_start: FirstStart,
    /// The pid of the supervisor in its own PID namespace.
    pub supervisor: Pid,
    /// `None` if the kernel has no pidfds.
    pub supervisor_pidfd: Option<OwnedFd>,
}

impl Setup {
    /// Prepares the calling process to become the supervisor.
    ///
    /// # Errors
    /// A message for the user. No file is left behind.
    pub fn open(options: Options, arguments: &[OsString]) -> Result<Setup, String> {
        let standard = descriptors::occupy_standard_descriptors()
            .map_err(|error| format!("cannot replace a closed standard descriptor: {error}"))?;
        let signals = InheritedSignals::current()
            .map_err(|error| format!("cannot read the signal mask: {error}"))?;

        let check = Target::from_options(&options)?;
        let settings = options.settings(variable)?;
        let wrapper = options.wrapper(&settings, variable, &signals.ignored);
        sys::set_variable("SAM_NAME", options.name(variable))
            .map_err(|error| format!("cannot set the name: {error}"))?;

        if wrapper.leftovers == LeftoverPolicy::Keep {
            listen::require_no_sockets(&options.listen)?;
        }

        // The sockets come first, because they need certain descriptor numbers.
        let sockets = Sockets::open(&options.listen, options.socket_mode)?;
        let notify = match NotifySocket::open() {
            Ok(notify) => notify,
            Err(error) => {
                sockets.remove_files();
                return Err(format!("cannot open a socket for notifications: {error}"));
            }
        };

        Ok(Setup {
            first_start: FirstStart::record(&standard, sockets.slots(), options.non_blocking),
            terminal: Terminal::open(),
            supervisor: getpid(),
            supervisor_pidfd: pidfd(getpid()).ok(),
            arguments: arguments.to_vec(),
            options,
            settings,
            wrapper,
            check,
            signals,
            sockets,
            notify,
        })
    }

    pub fn log(&self) -> Log {
        Log::open(self.supervisor)
    }

    /// Removes the files that sam-run has created.
    ///
    /// A directory is removed only if it is empty. sam-run does not look for files that other runs
    /// have left behind, because a matching name proves nothing.
    pub fn remove_files(&self) {
        self.sockets.remove_files();
        self.notify.remove_files(self.wrapper.leftovers);
    }

    /// Removes the files if the supervisor was killed and could not do so itself.
    pub fn remove_files_if_orphaned(&self) {
        let supervisor = self.supervisor_pidfd.as_ref();
        if supervisor.is_some_and(process::has_exited) {
            self.remove_files();
        }
    }
}
