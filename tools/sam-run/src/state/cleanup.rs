//! The time from SIGTERM to SIGKILL for the processes that the program leaves behind.
//!
//! One of them may be the real server, with data to save, if the main process was a script that has
//! been told to exit. After a crash they are more likely workers, which hold up the recovery.

use std::time::Duration;

use libsam::engine::process::ExitStatus;
use libsam::engine::signal::Signal;
use libsam::engine::wrapper::USUAL_STOP_TIMEOUT;

use super::{Phase, State, Time};

/// The time for leftovers that are unlikely to include the server, and the least time for any.
const SHORT_TIME: Duration = Duration::from_secs(1);

/// The default time for leftovers that may include the server, if nobody has asked for the outage.
/// It has to end well within the 60 s after which Pacemaker counts an outage as a failure.
const SERVER_TIME: Duration = Duration::from_secs(30);

/// The default time after a request to stop or restart, if all leftovers are dead already.
const DEAD_TIME_AFTER_REQUEST: Duration = Duration::from_secs(5);

/// The time for the final work of leftovers that have not had SIGTERM, once all others are gone. Any
/// less would cut off a filter that has closed its input, and the processes that it has started.
const STRAGGLER_GRACE: Duration = Duration::from_secs(5);

/// The shortest time from the SIGTERM for filters to SIGKILL. That SIGTERM is due at least half of
/// [`SHORT_TIME`] before the kill. This time must be shorter, or a postponed kill would postpone
/// the SIGTERM too.
const MIN_TIME_AFTER_SIGTERM: Duration = Duration::from_millis(400);
const _: () = assert!(2 * MIN_TIME_AFTER_SIGTERM.as_nanos() < SHORT_TIME.as_nanos());

/// How long the agent waits for leftover processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cleanup {
    /// The time at which they are killed.
    pub until: Time,
    /// The end of the wait if none of them can save anything any more, like a dead process that a
    /// debugger holds.
    pub until_if_dead: Time,
    /// `true` if a longer `--stop-timeout` would give them more time.
    pub follows_stop_timeout: bool,
}

impl State {
    /// Returns how long the agent waits for leftover processes, if the program has exited.
    pub fn cleanup(&self) -> Option<Cleanup> {
        match self.phase {
            Phase::Exited { cleanup } => Some(cleanup),
            _ => None,
        }
    }

    /// Returns `true` unless the user or the program has asked for the time that the leftovers have.
    pub fn has_default_cleanup_time(&self, now: Time) -> bool {
        self.rules.wrapper.stop_timeout.is_none() && now >= self.end_of_extension()
    }

    /// Returns `true` if all leftovers should get SIGTERM, given that those which have had it are
    /// gone since `gone_since`.
    pub fn are_stragglers_due(&self, now: Time, gone_since: Time) -> bool {
        let grace_began = gone_since.max(self.end_of_extension());
        self.has_default_cleanup_time(now) && now >= grace_began + STRAGGLER_GRACE
    }

    /// Returns the end of the time for a shutdown that the program has asked for, or else zero.
    fn end_of_extension(&self) -> Time {
        self.extension.map_or(Time::ZERO, |excuse| excuse.until)
    }

    /// Returns the cleanup for a main process that exits `now` with `status`.
    pub(super) fn plan_cleanup(&self, now: Time, status: ExitStatus) -> Cleanup {
        if self.is_told_to_exit() {
            return self.cleanup_after_request(now);
        }

        let server_deadline = self.server_deadline(now, status);
        let announced_kill = self.announced_kill(now).unwrap_or(Time::MAX);
        let until = server_deadline.unwrap_or(now).min(announced_kill);
        Cleanup {
            until: self.within_stop_timeout(until.max(now + SHORT_TIME)),
            until_if_dead: now + SHORT_TIME,
            follows_stop_timeout: server_deadline.is_some_and(|deadline| deadline < announced_kill),
        }
    }

    /// Returns the cleanup after a request to stop or restart. A leftover may be the real server, so
    /// it gets all the time that the program was granted.
    fn cleanup_after_request(&self, now: Time) -> Cleanup {
        let default = self.end_of_extension().max(now + USUAL_STOP_TIMEOUT);
        Cleanup {
            until: self.stop_deadline.unwrap_or(default),
            until_if_dead: self.stop_deadline.unwrap_or(now + DEAD_TIME_AFTER_REQUEST),
            follows_stop_timeout: true,
        }
    }

    /// Returns until when a server among the leftovers may save its data, after an exit that nobody
    /// has requested. Returns `None` if there is no reason to expect such a server.
    fn server_deadline(&self, now: Time, status: ExitStatus) -> Option<Time> {
        let stop_timeout = self.rules.wrapper.stop_timeout;
        let deadline = now + stop_timeout.unwrap_or(SERVER_TIME);

        if self.is_launching() {
            return self.may_have_unnamed_daemon().then_some(deadline);
        }
        if self.is_killed() {
            return self.end_of_late_start();
        }
        if self.announced_kill(now).is_some() {
            return Some(deadline);
        }
        if !matches!(
            status.signal(),
            Some(Signal::TERM | Signal::INT | Signal::HUP)
        ) {
            return None;
        }

        match self.rules.interval {
            // By default, the outage lasts no longer than the program may be silent.
            Some(interval) if stop_timeout.is_none() && self.has_health_source() => {
                Some(deadline.min(now + interval))
            }
            _ => Some(deadline),
        }
    }

    /// Gives leftover processes the time for a stop that is requested `now`, if the program has
    /// exited already.
    pub(super) fn extend_cleanup_for_stop(&mut self, now: Time) {
        let after_request = self.cleanup_after_request(now);
        if let Phase::Exited { cleanup } = &mut self.phase {
            *cleanup = Cleanup {
                until: cleanup.until.max(after_request.until),
                ..after_request
            };
        }
    }

    /// Postpones the kill of leftover processes, if the program has exited.
    pub(super) fn extend_cleanup(&mut self, until: Time) {
        let until = self.within_stop_timeout(until);
        if let Phase::Exited { cleanup } = &mut self.phase {
            cleanup.until = cleanup.until.max(until);
        }
    }

    /// Postpones the kill of leftover processes if they could not act on a SIGTERM that is sent
    /// `now`. `--stop-timeout` remains a hard limit.
    pub fn allow_time_after_sigterm(&mut self, now: Time) {
        self.extend_cleanup(now + MIN_TIME_AFTER_SIGTERM);
    }
}
