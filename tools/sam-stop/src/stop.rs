//! Requests the stop, waits for the exit of the supervisor, and tells the user about it.

use std::iter;
use std::time::{Duration, Instant};

use libsam::engine::process::die_of;
use libsam::engine::signal::Signal;
use libsam::engine::status_page::Status;
use sam_restart::common::interrupts::Interrupts;
use sam_restart::common::lock::RequestLock;
use sam_restart::common::target::{Target, search_error};
use sam_restart::common::{PATIENCE, PAUSES, command};
use sam_status::found::Found;
use sam_status::listing::Verdict;
use sam_status::poll;
use sam_status::supervisor::Supervisor;

use crate::decision::{self, Request};
use crate::exits::Exits;
use crate::messages::{self, warn};

pub struct Stop<'a> {
    /// The first supervisor of the program, which passes the signal on and exits last.
    target: &'a Target,
    /// The further supervisors of a program that has upgraded itself.
    successors: Vec<Supervisor>,
    interrupts: Interrupts,
    began: Instant,
    /// The value of `--wait`.
    timeout: Option<Duration>,
    /// What has been done about the request.
    request: Option<Request>,
    /// Held from the decision to send the request until the pages show it.
    lock: Option<RequestLock>,
    /// When to explain the wait. `None` once that is done.
    explain_at: Option<Duration>,
    exits: Exits,
}

impl Stop<'_> {
    pub fn new(target: &Target, timeout: Option<Duration>) -> Result<Stop<'_>, String> {
        let mut successors: Vec<Supervisor> = Vec::new();
        loop {
            let newest = successors.last().unwrap_or(&target.supervisor);
            match newest.open_successor().map_err(search_error)? {
                Some(successor) => successors.push(successor),
                None => break,
            }
        }

        let newest = successors.last().and_then(Supervisor::read);
        Ok(Stop {
            exits: Exits::new(newest.as_ref().unwrap_or(&target.found)),
            target,
            successors,
            interrupts: Interrupts::catch()?,
            began: Instant::now(),
            timeout,
            request: None,
            lock: None,
            explain_at: Some(PATIENCE),
        })
    }

    /// Stops the program, and prints the result.
    ///
    /// # Errors
    ///
    /// Returns a message if the supervisor cannot be signalled.
    pub fn run(mut self) -> Result<Verdict, String> {
        let timeout = self.timeout.unwrap_or(Duration::MAX);
        poll::until(timeout, PAUSES, || self.look(), |&has_exited| has_exited)?;

        // The supervisor may have exited since the last look, if this process has been stalled.
        let result = if self.target.has_exited() {
            self.conclude()
        } else {
            Err(self.unfinished("--wait has expired"))
        };
        Ok(command::verdict_of_wait(result, warn))
    }

    fn supervisors(&self) -> impl Iterator<Item = &Supervisor> {
        iter::once(&self.target.supervisor).chain(&self.successors)
    }

    fn read_chain(&self) -> Vec<Found> {
        self.supervisors().map_while(Supervisor::read).collect()
    }

    /// Locks the newest supervisor, which is the one that all commands for this program know.
    fn wait_for_lock(&self) -> Option<RequestLock> {
        let newest = self.successors.last().unwrap_or(&self.target.supervisor);
        let time_left = self
            .timeout
            .map(|timeout| timeout.saturating_sub(self.began.elapsed()));

        RequestLock::acquire(newest, time_left, &self.interrupts, warn)
    }

    /// Does what is due, and returns `true` if the supervisor has exited.
    fn look(&mut self) -> Result<bool, String> {
        if self.target.has_exited() {
            return Ok(true);
        }

        let mut chain = self.read_chain();
        let is_undecided = matches!(self.request, None | Some(Request::Postpone));
        if is_undecided && !chain.is_empty() && decision::request(&chain) == Request::Send {
            // Another command may have come to the same decision, so decide again under the lock.
            self.lock = self.wait_for_lock();
            chain = self.read_chain();
        }
        // A supervisor without pages is exiting, and its pid may soon be reused.
        if is_undecided && !chain.is_empty() {
            self.carry_out(decision::request(&chain))?;
        }
        if self.request != Some(Request::Send) || decision::has_arrived(&chain) {
            self.lock = None;
        }
        if let Some(newest) = chain.get(self.successors.len()) {
            self.warn_of_unclean_shutdown(&newest.status);
        }

        if let Some(signal) = self.interrupts.take() {
            warn(&self.unfinished("interrupted"));
            // Dying of the signal makes a shell script stop after Ctrl-C too.
            die_of(signal);
        }
        if self.explain_at.is_some_and(|at| self.began.elapsed() >= at) {
            self.explain_at = None;
            self.explain(&chain);
        }
        Ok(false)
    }

    fn carry_out(&mut self, request: Request) -> Result<(), String> {
        if request == Request::Send {
            self.target.send(Signal::TERM)?;
            self.explain_at = Some(self.began.elapsed() + PATIENCE);
        }

        // A suspended supervisor would not act, and a shutdown that is under way would not end, as
        // after Ctrl-C and Ctrl-Z. The supervisor passes SIGCONT on, so it is sent even if the
        // supervisor itself is running.
        if self.request != Some(request) {
            self.target.send(Signal::CONT)?;
        }

        if request == Request::Omit {
            warn(&messages::not_repeated(&self.target.report));
        }
        self.request = Some(request);
        Ok(())
    }

    fn warn_of_unclean_shutdown(&mut self, newest: &Status<String>) {
        if let Some(message) = self.exits.check(newest) {
            warn(&message);
        }
    }

    fn explain(&self, chain: &[Found]) {
        let newest = self.supervisors().zip(chain).last();
        let (supervisor, found) = newest.unwrap_or((&self.target.supervisor, &self.target.found));

        let mut pids = supervisor.awaited_processes(found);
        if pids.is_empty() || chain.is_empty() {
            pids = vec![supervisor.pid()];
        }
        warn(&messages::slow_shutdown(found, &pids, self.request));
    }

    fn unfinished(&self, cause: &str) -> String {
        messages::unfinished(cause, self.request, &self.target.report)
    }

    /// Prints the result after the exit of the supervisor. The error says why the program may still
    /// be running.
    fn conclude(&mut self) -> Result<(), String> {
        let chain: Vec<Status<String>> = self.supervisors().map(Supervisor::last_status).collect();
        self.warn_of_unclean_shutdown(&chain[self.successors.len()]);

        let killed = decision::killed_supervisor(&chain);
        if let Some(killed) = killed.and_then(|position| self.supervisors().nth(position)) {
            return Err(messages::supervisor_killed(
                &self.target.report,
                killed.pid(),
            ));
        }
        command::print_success(&messages::success(&self.target.report));
        Ok(())
    }
}
