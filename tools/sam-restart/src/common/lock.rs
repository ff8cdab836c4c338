//! Makes the commands that signal the same supervisor take turns.
//!
//! A command decides from the status page, which shows a request only once the supervisor has taken
//! it. So each command locks that page with flock(2) before it decides, and until the page shows its
//! request. The supervisor knows nothing of the lock.

use std::fs::File;
use std::time::Duration;
use std::{io, process};

use libsam::engine::process::die_of;
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use sam_status::poll;
use sam_status::supervisor::Supervisor;

use super::PAUSES;
use super::interrupts::Interrupts;

/// The longest wait for the lock. Any process that can read the page can hold it forever.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// The lock on a status page. It is released when it is dropped.
pub struct RequestLock {
    _page: Flock<File>,
}

impl RequestLock {
    /// Waits for the lock of `supervisor`, and leaves at least half of the command's remaining
    /// `timeout` for the request. Returns `None` if the lock is not to be had, in which case the
    /// command goes on without it.
    ///
    /// If the wait is interrupted, this passes a message to `warn`, and terminates the command.
    pub fn acquire(
        supervisor: &Supervisor,
        timeout: Option<Duration>,
        interrupts: &Interrupts,
        warn: fn(&str),
    ) -> Option<RequestLock> {
        let look = || {
            if let Some(signal) = interrupts.take() {
                warn("interrupted before the request was sent");
                die_of(signal);
                // The first process of a PID namespace survives that.
                process::exit(128 + signal.number());
            }
            RequestLock::try_acquire(supervisor)
        };

        poll::until(wait_limit(timeout), PAUSES, look, Option::is_some).unwrap_or(None)
    }

    /// Returns `None` if another process has the lock.
    fn try_acquire(supervisor: &Supervisor) -> io::Result<Option<RequestLock>> {
        let page = supervisor.page().try_clone()?;
        match Flock::lock(page, FlockArg::LockExclusiveNonblock) {
            Ok(page) => Ok(Some(RequestLock { _page: page })),
            Err((_, Errno::EWOULDBLOCK)) => Ok(None),
            Err((_, errno)) => Err(errno.into()),
        }
    }
}

/// Returns how long a command with this `timeout` waits for the lock.
fn wait_limit(timeout: Option<Duration>) -> Duration {
    timeout.map_or(MAX_WAIT, |timeout| MAX_WAIT.min(timeout / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_for_the_lock_takes_at_most_two_seconds_and_half_of_the_timeout() {
        for (timeout_ms, limit_ms) in [
            (None, 2000),
            (Some(60_000), 2000),
            (Some(4000), 2000),
            (Some(2000), 1000),
            (Some(50), 25),
            (Some(0), 0),
        ] {
            let limit = wait_limit(timeout_ms.map(Duration::from_millis));

            assert_eq!(limit, Duration::from_millis(limit_ms), "{timeout_ms:?}");
        }
    }
}
