//! Decides from a supervisor's pages whether a restart may be requested, and how far it has got.

use std::time::Duration;

use libsam::engine::status_page::{Activity, Status, next_id};
use libsam::engine::wrapper::{DAEMON_GRACE, NEW_INSTANCE_AGE, StartEvidence};
use sam_restart::common::shutdown::{is_stopping_for_good, starts_no_more_instances};
use sam_status::found::Found;
use sam_status::state::State;

/// The time in which the supervisor has to take the request.
pub const ANSWER_TIME: Duration = Duration::from_secs(5);

/// The reason for which no request is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The page does not announce restarts, so the signal of a request could harm the program.
    NotAnnounced,
    /// sam-run has `--restart never`, or `--end-signal` names the signal of the request.
    Disabled,
    Stopping,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// The supervisor has not taken the request yet.
    Sent,
    /// The old instance is still there.
    ShuttingDown,
    Starting,
    /// The new instance is running, but nothing checks its health, and it may still fail at once.
    OnProbation,
    Complete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    NotTaken,
    /// The program is stopping for good, or has stopped.
    Stopped,
    SupervisorKilled,
    CannotFork,
    /// The new instance has exited, and sam-run starts another one.
    Retrying,
    /// The new instance has exited, and so does sam-run.
    GaveUp,
}

/// A request for a restart. Its times count from the moment at which it was sent.
#[derive(Debug, PartialEq)]
pub struct Request {
    /// The number of requests that the supervisor had taken before this one.
    earlier_requests: Option<u64>,
    /// The value of `--wait`.
    timeout: Option<Duration>,
    running: Option<Sighting>,
}

/// The times at which an instance was seen running.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Sighting {
    instance: u32,
    first: Duration,
    /// The beginning of its probation. `None` while it is starting again, during a handover.
    since: Option<Duration>,
}

impl Request {
    /// Prepares a request to the supervisor `found`.
    ///
    /// # Errors
    ///
    /// Fails if the request would have no effect, or would do harm.
    pub fn new(found: &Found, timeout: Option<Duration>) -> Result<Request, Refusal> {
        let status = &found.status;
        match status.takes_restart_requests {
            None => Err(Refusal::NotAnnounced),
            Some(false) => Err(Refusal::Disabled),
            Some(true) if is_stopping_for_good(found) => Err(Refusal::Stopping),
            Some(true) => Ok(Request {
                earlier_requests: status.restart_requests,
                timeout,
                running: None,
            }),
        }
    }

    /// Returns `true` if the supervisor has agreed to a restart, whatever has happened since.
    ///
    /// # Errors
    ///
    /// Fails if the request has come too late for a restart, or is overdue at `now`.
    pub fn is_accepted(&self, status: &Status<String>, now: Duration) -> Result<bool, Failure> {
        match (self.is_taken(status), status.requested_instance) {
            (true, Some(_)) => Ok(true),
            (true, None) => Err(Failure::Stopped),
            (false, _) if now < ANSWER_TIME => Ok(false),
            (false, _) => Err(Failure::NotTaken),
        }
    }

    /// Returns how far the restart has got at `now`.
    ///
    /// # Errors
    ///
    /// Fails once it is clear that the restart does not succeed.
    pub fn progress(&mut self, found: &Found, now: Duration) -> Result<Progress, Failure> {
        let status = &found.status;
        if starts_no_more_instances(status) {
            return Err(self.final_failure(status));
        }
        if !self.is_accepted(status, now)? {
            return Ok(Progress::Sent);
        }

        // This is the instance for the latest request, so overlapping commands follow the same one.
        let requested = status.requested_instance.ok_or(Failure::Stopped)?;
        if status.is_replacing_instance() {
            return if is_stopping_for_good(found) {
                Err(Failure::Stopped)
            } else {
                Ok(Progress::ShuttingDown)
            };
        }
        if status.instance != Some(requested) {
            return Err(Failure::Retrying);
        }

        match State::new(status, found.view) {
            // No restart delay precedes this instance.
            State::Delayed => Err(Failure::CannotFork),
            State::Running | State::Starting if self.wait_ends_first_second(status, now) => {
                Ok(Progress::Complete)
            }
            State::Running => Ok(self.progress_of_running(requested, found, now)),
            State::Starting => {
                // If a daemon takes over from its launcher, it is the daemon that has to survive.
                if let Some(sighting) = &mut self.running {
                    sighting.since = None;
                }
                Ok(Progress::Starting)
            }
            _ => Ok(Progress::Starting),
        }
    }

    fn progress_of_running(&mut self, instance: u32, found: &Found, now: Duration) -> Progress {
        let earlier = self.running.filter(|seen| seen.instance == instance);
        let since = earlier.and_then(|earlier| earlier.since).unwrap_or(now);
        self.running = Some(Sighting {
            instance,
            first: earlier.map_or(now, |earlier| earlier.first),
            since: Some(since),
        });

        let mut probation = match start_evidence(&found.status) {
            Some(StartEvidence::Health) => Duration::ZERO,
            // Scripts rely on a short --wait to succeed once the file has been written.
            Some(StartEvidence::PidFile) if self.has_expired(now) => Duration::ZERO,
            Some(StartEvidence::PidFile) | None => NEW_INSTANCE_AGE,
        };
        if found.instance.is_none() {
            // Either /proc hides the main process, or it has exited and sam-run looks for a daemon.
            probation += DAEMON_GRACE;
        }

        if now >= since + probation {
            Progress::Complete
        } else {
            Progress::OnProbation
        }
    }

    /// Returns `true` if `--wait` has expired within a second after the pid file was written.
    ///
    /// That is a success even if the launcher is just handing over to its daemon. A handover that
    /// lasts longer may never end.
    fn wait_ends_first_second(&self, status: &Status<String>, now: Duration) -> bool {
        let (Some(sighting), Some(timeout)) = (self.running, self.timeout) else {
            return false;
        };

        start_evidence(status) == Some(StartEvidence::PidFile)
            && status.instance == Some(sighting.instance)
            && self.has_expired(now)
            && timeout <= sighting.first + NEW_INSTANCE_AGE
    }

    /// Returns `true` if the time that `--wait` allows is over at `now`.
    pub fn has_expired(&self, now: Duration) -> bool {
        self.timeout.is_some_and(|timeout| now >= timeout)
    }

    /// Returns the failure for a supervisor that has exited with this `status`, or is going to.
    pub fn final_failure(&self, status: &Status<String>) -> Failure {
        if status.end_is_final == Some(true) {
            return Failure::Stopped;
        }
        if status.activity != Some(Activity::Over) {
            return Failure::SupervisorKilled;
        }

        let was_restarted = self.is_taken(status)
            && status.requested_instance.is_some()
            && !old_instance_exited_last(status);
        if was_restarted {
            Failure::GaveUp
        } else {
            Failure::Stopped
        }
    }

    fn is_taken(&self, status: &Status<String>) -> bool {
        status.restart_requests > self.earlier_requests
    }
}

/// Returns what an instance has shown by the time that it is running.
pub fn start_evidence(status: &Status<String>) -> Option<StartEvidence> {
    if status.confirms_start != Some(true) {
        None
    } else if status.checks_health == Some(false) {
        Some(StartEvidence::PidFile)
    } else {
        Some(StartEvidence::Health)
    }
}

/// Returns `true` if the instance that exited last is the one before the requested instance.
fn old_instance_exited_last(status: &Status<String>) -> bool {
    status.end_instance.map(next_id) == status.requested_instance
}

#[cfg(test)]
mod tests;
