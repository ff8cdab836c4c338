//! The errors of the engine. The C functions convert them to `cs_error_t`, and the Rust interface
//! to its own type.

mod code;
mod obstacle;

use std::{fmt, io};

use nix::errno::Errno;

pub use self::code::ErrorCode;
use self::code::ErrorCode::*;
pub use self::obstacle::Obstacle;
use self::obstacle::connection_error;

/// The reason why a call failed. A call that fails has changed nothing, unless its documentation
/// says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Error {
    /// The call is not allowed now, for example `sam_start` before `sam_register`.
    WrongState,
    InvalidArgument,
    TooBig,
    NoMemory,
    /// This client library of corosync cannot be loaded.
    NotInstalled(&'static str),
    /// corosync's client library returned this `cs_error_t`.
    Corosync(i32),
    /// The call cannot reach corosync, which the recovery policy needs, and returns this code.
    Unreachable(ErrorCode, Obstacle),
    /// The program has called unshare(2) for a namespace of this kind, "time" or "PID". Its child
    /// processes would be in that namespace, where they cannot be supervised.
    NewNamespace(&'static str),
    /// The supervisor has died.
    SupervisorLost,
    /// The program was asked to stop while `sam_start` waited for quorum.
    StopRequested,
    /// The application has closed a descriptor that the library needs.
    DescriptorLost,
    /// A system call failed with this `errno`.
    System(i32),
    /// A bug in this library.
    Internal,
}

pub type Result<T> = std::result::Result<T, Error>;

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::WrongState => {
                f.write_str("call not allowed in the current state of the session")
            }
            Error::InvalidArgument => f.write_str("argument out of range"),
            Error::TooBig => f.write_str("data too large for the memory of a process"),
            Error::NoMemory => f.write_str("not enough memory"),
            Error::NotInstalled(file) => {
                // A static program cannot load any library.
                let advice = if cfg!(target_feature = "crt-static") {
                    "link with libsam.so in place of libsam.a"
                } else {
                    "install it, or preload it if the program calls chroot(2) or enters a sandbox"
                };
                write!(
                    f,
                    "{file} cannot be opened (CS_ERR_NOT_SUPPORTED), the recovery policy needs \
                     it: {advice}"
                )
            }
            Error::Corosync(number) => match connection_error(*number) {
                Some((code, hint)) => write!(
                    f,
                    "corosync cannot be reached ({code:?}), the recovery policy needs it: {hint}"
                ),
                None => f.write_str(
                    "corosync cannot be reached (an error that has no name in \
                     <corosync/corotypes.h>), the recovery policy needs it",
                ),
            },
            Error::Unreachable(code, obstacle) => write!(
                f,
                "corosync cannot be reached ({code:?}), the recovery policy needs it: {obstacle}"
            ),
            Error::NewNamespace(kind) => write!(
                f,
                "child processes of the program would be in a new {kind} namespace \
                 (CS_ERR_NOT_SUPPORTED): fork once after unshare(2), as unshare --fork does"
            ),
            Error::SupervisorLost => f.write_str("the supervisor has ended"),
            Error::StopRequested => {
                f.write_str("the program was asked to stop while it waited for quorum")
            }
            Error::DescriptorLost => {
                f.write_str("the application closed a descriptor of the library")
            }
            Error::System(errno) => write!(f, "{}", io::Error::from_raw_os_error(*errno)),
            Error::Internal => f.write_str("internal error of the library"),
        }
    }
}

impl From<Error> for ErrorCode {
    fn from(error: Error) -> Self {
        match error {
            Error::WrongState => CS_ERR_BAD_HANDLE,
            Error::Unreachable(code, _) => code,
            Error::InvalidArgument => CS_ERR_INVALID_PARAM,
            Error::TooBig => CS_ERR_TOO_BIG,
            Error::NoMemory => CS_ERR_NO_MEMORY,
            Error::NotInstalled(_) | Error::NewNamespace(_) => CS_ERR_NOT_SUPPORTED,
            Error::Corosync(number) => {
                connection_error(number).map_or(CS_ERR_LIBRARY, |(code, _)| code)
            }
            Error::SupervisorLost
            | Error::StopRequested
            | Error::DescriptorLost
            | Error::System(_)
            | Error::Internal => CS_ERR_LIBRARY,
        }
    }
}

impl std::error::Error for Error {}

/// Returns a short description of an `errno` for the log, such as "Permission denied".
pub fn describe(errno: i32) -> &'static str {
    match errno {
        // nix says only "Try again". This is the wording of strerror(3), which people search for.
        libc::EAGAIN => "Resource temporarily unavailable",
        _ => Errno::from_raw(errno).desc(),
    }
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Self {
        match errno {
            Errno::ENOMEM => Error::NoMemory,
            errno => Error::System(errno as i32),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corosync_error_is_shown_by_its_name_and_with_a_hint() {
        assert_eq!(
            Error::Corosync(CS_ERR_LIBRARY as i32).to_string(),
            "corosync cannot be reached (CS_ERR_LIBRARY), the recovery policy needs it: \
             it is not running, is in another network namespace, or refuses this user"
        );
    }

    #[test]
    fn any_corosync_error_is_one_short_message_without_its_number() {
        // corosync numbers its errors from 2 upwards, except for CS_ERR_SECURITY, which is 100.
        for code in (0..=30).chain([100]) {
            let text = Error::Corosync(code).to_string();

            assert!(
                text.contains("CS_ERR_") || text.contains("no name"),
                "{text}"
            );
            assert!(!text.contains(&format!(" {code} ")), "{text}");
            assert!(text.len() < 160, "{text}");
        }
    }
}
