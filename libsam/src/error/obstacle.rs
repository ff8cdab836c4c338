//! What keeps the cluster helper from talking to corosync, and what an administrator can do.

use std::fmt;

use super::ErrorCode::{self, *};
use super::describe;
use crate::signal::{ExitStatus, Signal};

/// The reason why the cluster helper does not work. It is shown with its remedy, as a clause that
/// follows "corosync cannot be reached".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// A client library of corosync cannot be loaded.
    NoLibrary,
    /// A client library returned this `cs_error_t`.
    Refused(i32),
    /// The helper could not be forked, with this errno.
    NoProcess(i32),
    /// The helper could not start its second thread.
    NoThread,
    /// The helper has terminated for another reason.
    Died(ExitStatus),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Obstacle::NoLibrary => f.write_str(
                "its client libraries cannot be loaded; preload them if the program calls \
                 chroot(2) or enters a sandbox, or else check that they are installed and that \
                 RLIMIT_NOFILE, RLIMIT_DATA and RLIMIT_AS leave room for them",
            ),
            Obstacle::Refused(number) => match connection_error(number) {
                Some((_, hint)) => f.write_str(hint),
                None => write!(f, "its client library returned the cs_error_t {number}"),
            },
            Obstacle::NoProcess(errno) => write!(
                f,
                "the cluster helper cannot be forked ({}); check RLIMIT_NPROC, TasksMax= and the \
                 free memory",
                describe(errno)
            ),
            Obstacle::NoThread => f.write_str(
                "the cluster helper cannot start a thread; check RLIMIT_NPROC, TasksMax=, \
                 RLIMIT_DATA, RLIMIT_AS and, after mlockall(2), RLIMIT_MEMLOCK",
            ),
            Obstacle::Died(status) => {
                write!(f, "the cluster helper {status}{}", advice_after(status))
            }
        }
    }
}

fn advice_after(status: ExitStatus) -> &'static str {
    match status.signal().map(Signal::number) {
        Some(libc::SIGSEGV) => "; it needs an RLIMIT_STACK of 2 MiB",
        Some(libc::SIGSYS) => "; a seccomp filter forbids one of its system calls",
        Some(libc::SIGABRT) => "; check RLIMIT_DATA and RLIMIT_AS",
        _ => "",
    }
}

/// Returns the code and a hint for the administrator, if the `number` that a client library has
/// returned is one of those that say why corosync cannot be used.
pub(super) fn connection_error(number: i32) -> Option<(ErrorCode, &'static str)> {
    const NOT_RUNNING: &str =
        "it is not running, is in another network namespace, or refuses this user";
    const NO_SERVICE: &str = "it runs without this service, or does not share our /dev/shm";
    const NO_MEMORY: &str = "memory is short, or RLIMIT_AS or RLIMIT_DATA is too low";
    const LOW_LIMIT: &str = "a limit such as RLIMIT_NOFILE is too low, here or in corosync";
    const ALLOW_USER: &str =
        "allow this user in uidgid of corosync.conf(5), and /dev/shm in any sandbox";
    const HINTS: [(ErrorCode, &str); 13] = [
        (CS_ERR_LIBRARY, NOT_RUNNING),
        (CS_ERR_VERSION, "its client library has another version"),
        (CS_ERR_INIT, "its client library cannot be initialised"),
        (CS_ERR_TIMEOUT, "it is running, but does not answer"),
        (CS_ERR_TRY_AGAIN, "it is starting, or not running"),
        (CS_ERR_NO_MEMORY, NO_MEMORY),
        (CS_ERR_BUSY, "it is busy"),
        (CS_ERR_ACCESS, ALLOW_USER),
        (CS_ERR_NOT_EXIST, NO_SERVICE),
        (CS_ERR_NO_SPACE, "/dev/shm is full or too small"),
        (CS_ERR_NO_RESOURCES, LOW_LIMIT),
        (CS_ERR_NOT_SUPPORTED, "it runs without this service"),
        (CS_ERR_SECURITY, ALLOW_USER),
    ];

    HINTS.into_iter().find(|&(code, _)| code as i32 == number)
}
