//! Finds the supervisor that the command line names, and signals it.

use std::io;

use libsam::engine::process::{Pid, ProcessHandle};
use libsam::engine::procfs;
use libsam::engine::signal::Signal;
use nix::errno::Errno;
use sam_status::cli::Wanted;
use sam_status::found::Found;
use sam_status::listing::{Listing, Verdict};
use sam_status::report::Report;
use sam_status::supervisor::Supervisor;

/// The supervisor that a command acts on.
pub struct Target {
    /// The program as the search has found it.
    pub report: Report,
    pub supervisor: Supervisor,
    /// What the supervisor's pages showed when it was opened.
    pub found: Found,
    process: ProcessHandle,
}

impl Target {
    /// Opens the supervisor of the one program that is wanted, and passes any messages to `warn`.
    ///
    /// # Errors
    ///
    /// Returns the exit status if there is no such supervisor, or it cannot be opened.
    pub fn select(wanted: &Wanted, warn: fn(&str)) -> Result<Target, Verdict> {
        let fail = |message: String, verdict| {
            warn(&message);
            verdict
        };

        let listing =
            Listing::search(wanted).map_err(|error| fail(search_error(error), Verdict::Error))?;
        let report = listing.single(wanted, warn)?;
        match Target::open(report) {
            Ok(Some(target)) => Ok(target),
            Ok(None) => Err(fail(just_exited(report), Verdict::Missing)),
            Err(message) => Err(fail(message, Verdict::Error)),
        }
    }

    /// Returns `None` if the supervisor has exited since the search.
    fn open(report: &Report) -> Result<Option<Target>, String> {
        if !procfs::shows_our_pids() {
            return Err(format!(
                "cannot signal the supervisor of {}: /proc belongs to another PID namespace",
                report.program
            ));
        }

        // The pidfd is opened first. If the pid still has the same status page afterwards, the
        // pidfd refers to that supervisor.
        let process = ProcessHandle::open(Pid::from_raw(report.supervisor as i32));
        let supervisor = Supervisor::open(report).map_err(search_error)?;
        let found = supervisor.as_ref().and_then(Supervisor::read);

        Ok(supervisor.zip(found).map(|(supervisor, found)| Target {
            report: report.clone(),
            supervisor,
            found,
            process,
        }))
    }

    /// Sends `signal` to the supervisor. Without pidfds, only a reading of its pages just before
    /// shows that its pid has not been reused.
    ///
    /// # Errors
    ///
    /// Returns a message if the signal is refused. A supervisor that has exited is no error, because
    /// the wait reports that.
    pub fn send(&self, signal: Signal) -> Result<(), String> {
        match self.process.send(signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(errno) => Err(format!(
                "cannot signal the supervisor of {} (pid {}): {}",
                self.report.program,
                self.report.supervisor,
                errno.desc()
            )),
        }
    }

    /// Returns `true` if the supervisor has exited, whether or not it has been reaped.
    ///
    /// By then it has released its locks and sockets, which outlast its status page.
    pub fn has_exited(&self) -> bool {
        self.process.has_exited()
    }
}

pub fn just_exited(report: &Report) -> String {
    format!("the supervisor of {} has just exited", report.program)
}

pub fn search_error(error: io::Error) -> String {
    format!("cannot search /proc for supervisors: {error}")
}
