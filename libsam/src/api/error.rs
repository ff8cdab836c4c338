//! The error type of the Rust interface.

use std::os::fd::RawFd;
use std::{error, fmt, io};

use super::threads;
use crate::error::Error as Engine;
use crate::printable::quote;

/// A specialized `Result` type for this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type of this crate.
///
/// `Debug` prints a readable message with its cause, because that is what users see when `main`
/// returns an error. `?` converts from and to [`io::Error`], so a function may return either type.
///
/// # Examples
///
/// ```no_run
/// use libsam::{Error, Supervisor};
///
/// match Supervisor::without_interval().register() {
///     Ok(instance) => println!("instance {}", instance.id()),
///     Err(Error::Variable { name, .. }) => eprintln!("check {name} in /etc/default/shop"),
///     Err(error) => eprintln!("{error:?}"),
/// }
/// ```
#[non_exhaustive]
pub enum Error {
    /// The process has this many threads, but an instance would have only the one that registers.
    ///
    /// The message names the other threads. Without `/proc`, their names are unknown and the number
    /// is always 2.
    Threads(usize),
    /// The process has this epoll descriptor, which all instances would share. An async runtime is
    /// the usual owner.
    Epoll(RawFd),
    /// The process has already registered, or has tried to with different settings.
    AlreadyRegistered,
    /// An environment variable has an invalid value.
    #[non_exhaustive]
    Variable {
        /// The name of the variable, such as `SAM_RESTART_LIMIT`.
        name: &'static str,
        /// The first 100 characters of its value.
        value: String,
        /// The accepted forms, such as `expected 0, 1 or ready`.
        expected: &'static str,
    },
    /// The program passed a value that is out of range, or made a call that its settings rule out.
    InvalidArgument(String),
    /// corosync cannot be reached, or its client libraries are not installed.
    Corosync(String),
    /// The program has called unshare(2) for a namespace of this kind, `time` or `PID`, and has not
    /// forked since.
    Namespace(&'static str),
    /// The supervisor was killed. The instance also receives SIGTERM, unless a change of its user or
    /// group has cleared that signal; see sam_start(3).
    SupervisorLost,
    /// The supervisor was asked to stop the program while
    /// [`Instance::start`](crate::Instance::start) waited for quorum. If `main` returns this error,
    /// the supervisor exits with status 0.
    StopRequested,
    /// The program has already called [`Instance::end`](crate::Instance::end).
    Ended,
    /// The system denied this crate a resource, such as memory or a process.
    #[non_exhaustive]
    System {
        /// The step that failed, such as `store the data`.
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// An I/O operation of the program failed.
    Io(io::Error),
}

impl Error {
    /// Returns a function that converts an error which the engine reports during `action`.
    pub(crate) fn during(action: &'static str) -> impl Fn(Engine) -> Error {
        move |error| match error {
            // The types rule out every other wrong order of calls.
            Engine::WrongState => Error::Ended,
            Engine::SupervisorLost => Error::SupervisorLost,
            Engine::StopRequested => Error::StopRequested,
            Engine::NewNamespace(kind) => Error::Namespace(kind),
            Engine::NotInstalled(_) | Engine::Corosync(_) | Engine::Unreachable(..) => {
                Error::Corosync(error.to_string())
            }
            Engine::System(errno) => Error::System {
                action,
                source: io::Error::from_raw_os_error(errno),
            },
            Engine::NoMemory | Engine::TooBig => Error::System {
                action,
                source: io::ErrorKind::OutOfMemory.into(),
            },
            Engine::InvalidArgument | Engine::DescriptorLost | Engine::Internal => Error::System {
                action,
                source: io::Error::other(error),
            },
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Threads(count) => threads::explain_refusal(*count, f),
            Error::Epoll(fd) => write!(
                f,
                "cannot register a process that holds an epoll descriptor ({fd}), because all \
                 instances would share it: register first in main, then build the async runtime \
                 (without #[tokio::main])"
            ),
            Error::AlreadyRegistered => f.write_str("this process has called register before"),
            Error::Variable {
                name,
                value,
                expected,
            } => write!(f, "{name} is {}, {expected}", quote(value)),
            Error::InvalidArgument(text) | Error::Corosync(text) => f.write_str(text),
            Error::Namespace(kind) => Engine::NewNamespace(kind).fmt(f),
            Error::SupervisorLost => Engine::SupervisorLost.fmt(f),
            Error::StopRequested => Engine::StopRequested.fmt(f),
            Error::Ended => f.write_str("the program has ended its supervision"),
            Error::System { action, .. } => write!(f, "cannot {action}"),
            Error::Io(error) => error.fmt(f),
        }
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")?;
        if let Some(cause) = error::Error::source(self) {
            write!(f, ": {cause}")?;
        }
        Ok(())
    }
}

impl error::Error for Error {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        match self {
            Error::System { source, .. } => Some(source),
            Error::Io(error) => error.source(),
            _ => None,
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Io(error)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        match error {
            Error::Io(error) => error,
            Error::System { ref source, .. } => io::Error::new(source.kind(), error),
            error => io::Error::other(error),
        }
    }
}
