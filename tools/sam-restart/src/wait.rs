//! Waits for the result of a request, and tells the user about it.

use std::time::{Duration, Instant};

use libsam::engine::process::die_of;
use libsam::engine::signal::Signal;
use sam_restart::common::interrupts::Interrupts;
use sam_restart::common::lock::RequestLock;
use sam_restart::common::{PATIENCE, PAUSES, command, shutdown};
use sam_status::found::Found;
use sam_status::poll;
use sam_status::report::Report;
use sam_status::supervisor::Supervisor;

use crate::messages::{self, warn};
use crate::progress::{Progress, Request};

pub struct Wait<'a> {
    /// The program as it was before the request.
    before: &'a Report,
    supervisor: &'a Supervisor,
    request: Request,
    /// Held until the status page shows the request.
    lock: Option<RequestLock>,
    sent_at: Instant,
    progress: Progress,
    /// When to explain the wait, unless there is progress first. `None` once that is done.
    explain_at: Option<Duration>,
    /// `true` once the user has been told that the shutdown was not clean.
    has_warned: bool,
}

impl<'a> Wait<'a> {
    /// Begins the wait for a request that has just been sent.
    pub fn new(
        supervisor: &'a Supervisor,
        before: &'a Report,
        request: Request,
        lock: Option<RequestLock>,
    ) -> Wait<'a> {
        Wait {
            before,
            supervisor,
            request,
            lock,
            sent_at: Instant::now(),
            progress: Progress::Sent,
            explain_at: None,
            has_warned: false,
        }
    }

    /// Waits until the restart is complete, and prints the result.
    ///
    /// # Errors
    ///
    /// Returns a message if the restart has failed, or `--wait` has expired.
    pub fn until_complete(mut self, interrupts: &Interrupts) -> Result<(), String> {
        let look = || {
            if let Some(signal) = interrupts.take() {
                self.exit_interrupted(signal);
            }
            self.look()
        };
        let is_complete = |&progress: &Progress| progress == Progress::Complete;
        poll::until(Duration::MAX, PAUSES, look, is_complete).map(drop)
    }

    /// Waits until the supervisor has taken the request.
    ///
    /// # Errors
    ///
    /// Returns a message if it does not take the request, or the program is stopping for good.
    pub fn until_taken(self, interrupts: &Interrupts) -> Result<(), String> {
        let look = || {
            // If the program has started this command, the restart itself sends it SIGTERM, which
            // can overtake the answer. The wait for the answer is limited anyway.
            if interrupts.take() == Some(Signal::INT) {
                self.exit_interrupted(Signal::INT);
            }
            self.look_for_answer()
        };
        poll::until(Duration::MAX, PAUSES, look, |&is_taken| is_taken).map(drop)
    }

    fn look_for_answer(&self) -> Result<bool, String> {
        let now = self.sent_at.elapsed();
        let found = self.supervisor.read();
        let has_exited = found.is_none();
        let status = found.map_or_else(|| self.supervisor.last_status(), |found| found.status);

        let mut answer = self.request.is_accepted(&status, now);
        if has_exited && answer != Ok(true) {
            answer = Err(self.request.final_failure(&status));
        }
        answer.map_err(|failure| messages::failure(failure, &status, self.before))
    }

    /// Dies of `signal`, so that a shell script stops after Ctrl-C too.
    fn exit_interrupted(&self, signal: Signal) {
        let message = messages::unfinished("interrupted", self.progress, self.before);
        warn(&message);
        die_of(signal);
    }

    /// Reads the supervisor's pages once. The error is the message that ends the wait.
    fn look(&mut self) -> Result<Progress, String> {
        // The clock comes first, so that a stall of this process cannot outdate the pages.
        let now = self.sent_at.elapsed();
        let Some(found) = self.supervisor.read() else {
            let status = self.supervisor.last_status();
            let failure = self.request.final_failure(&status);
            return Err(messages::failure(failure, &status, self.before));
        };

        let progress = self
            .request
            .progress(&found, now)
            .map_err(|failure| messages::failure(failure, &found.status, self.before))?;
        if progress != Progress::Sent {
            self.lock = None;
        }
        if progress != self.progress {
            self.progress = progress;
            self.explain_at = Some(now + PATIENCE);
        }

        self.warn_of_unclean_shutdown(&found);
        if progress == Progress::Complete {
            command::print_success(&messages::success(&found));
        } else if self.request.has_expired(now) {
            let cause = "--wait has expired";
            return Err(messages::unfinished(cause, progress, self.before));
        } else if self.explain_at.is_some_and(|at| now >= at) {
            self.explain_at = None;
            self.explain(&found);
        }
        Ok(progress)
    }

    fn explain(&self, found: &Found) {
        if self.progress != Progress::ShuttingDown {
            warn(&messages::slow_start(found));
            return;
        }

        let pids = self.supervisor.awaited_processes(found);
        if !pids.is_empty() {
            warn(&messages::slow_shutdown(found, &pids));
        }
    }

    /// Warns as early as possible, because the exit of the next instance overwrites the evidence.
    fn warn_of_unclean_shutdown(&mut self, found: &Found) {
        if self.has_warned {
            return;
        }
        if let Some(message) = shutdown::unclean_shutdown(&found.status, self.before) {
            warn(&message);
            self.has_warned = true;
        }
    }
}
