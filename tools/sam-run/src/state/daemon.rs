//! The guess whether the program continues in another process after its main process has exited.
//! It applies only without `--pid-file` and `--keep-leftovers`.
//!
//! A process that serves a client, such as a session of sshd, looks just like a daemon: it has the
//! program's name and a session of its own. What sets a daemon apart is that programs daemonize
//! while they start. In case of doubt the program is restarted, because a wrong restart is visible,
//! whereas a wrong adoption hides an outage.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::{LeftoverPolicy, MAX_DAEMON_AGE};

use super::{State, Time};
use crate::sys::procfs::Origin;

/// The time in which a program that has just started, or just become healthy, may still daemonize.
const STARTUP_TIME: Duration = Duration::from_secs(10);

impl State {
    /// Returns `true` if an exit with `status` may be that of a daemon's parent.
    pub fn may_have_daemonized(&self, now: Time, status: ExitStatus) -> bool {
        let healthy_since = self.health.healthy_since;
        let has_long_been_healthy = healthy_since.is_some_and(|since| now >= since + STARTUP_TIME);
        let may_guess =
            !self.rules.pid_file && self.rules.wrapper.leftovers == LeftoverPolicy::Terminate;

        may_guess && self.is_voluntary_success(now, status) && !has_long_been_healthy
    }
}

/// Returns `true` if an orphan with this `origin` may be the daemon of a main process that has
/// exited at `now`.
///
/// A program may load its data for any time before it forks, and the parent may wait any time for
/// the daemon. But an old process that has called execve(2) more likely serves a client.
pub fn may_be_daemon(origin: Origin, now: Time) -> bool {
    !origin.has_execed || origin.age <= MAX_DAEMON_AGE || now < STARTUP_TIME
}
