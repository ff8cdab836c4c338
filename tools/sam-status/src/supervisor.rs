//! Follows one supervisor that a search has found.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use libsam::engine::status_page::Status;
use rustix::path::DecInt;

use crate::found::{Found, PageLocation, Reader, read_page};
use crate::process::Process;
use crate::report::Report;
use crate::search;

/// A handle to a supervisor. It never refers to another process, even if the pid is reused.
pub struct Supervisor {
    reader: Reader,
    process: Process,
    fd_dir: OwnedFd,
    location: PageLocation,
    page: File,
}

impl Supervisor {
    /// Opens the supervisor of `report`. Returns `None` if it has exited since the search.
    ///
    /// # Errors
    ///
    /// Fails if /proc does not show this process or a memfd cannot be created.
    pub fn open(report: &Report) -> io::Result<Option<Supervisor>> {
        Reader::new().map(|reader| Supervisor::open_with(reader, report))
    }

    fn open_with(reader: Reader, report: &Report) -> Option<Supervisor> {
        let process = Process::open(report.supervisor)?;
        let fd_dir = process.fd_dir()?;
        let location = report.status_page;
        let page = reader.open_page(&fd_dir, location)?;
        Some(Supervisor {
            reader,
            process,
            fd_dir,
            location,
            page,
        })
    }

    /// Opens the [successor](crate::chain) of this supervisor, if it has one.
    ///
    /// # Errors
    ///
    /// Fails if /proc does not show this process or a memfd cannot be created.
    pub fn open_successor(&self) -> io::Result<Option<Supervisor>> {
        let Some(pid) = self.read().and_then(|found| found.finalized_instance()) else {
            return Ok(None);
        };
        match search::supervisors_among(&[pid])?.supervisors.first() {
            Some(found) => Supervisor::open(&Report::new(found)),
            None => Ok(None),
        }
    }

    pub fn pid(&self) -> u32 {
        self.process.pid
    }

    /// Returns the status page, which this process has opened for itself.
    pub fn page(&self) -> &File {
        &self.page
    }

    /// Reads the supervisor's pages. Returns `None` once it has exited.
    pub fn read(&self) -> Option<Found> {
        let fd = DecInt::new(self.location.fd);
        self.reader.read_supervisor(&self.process, &self.fd_dir, fd)
    }

    /// Returns what a supervisor that has exited has left on its status page.
    pub fn last_status(&self) -> Status<String> {
        Status::read(&read_page(&self.page).unwrap_or_default())
    }

    /// Returns the processes whose exit the supervisor waits for, according to its pages `found`.
    pub fn awaited_processes(&self, found: &Found) -> Vec<u32> {
        match found.instance {
            Some(pid) => vec![pid],
            None => self.remains_of_instance(&found.status),
        }
    }

    /// Returns the processes that keep an instance of sam-run alive after its main process has
    /// exited: the children of the agent, or else the guard itself.
    fn remains_of_instance(&self, status: &Status<String>) -> Vec<u32> {
        let Some(guard) = status.pid.and_then(|pid| self.process.child(pid)) else {
            return Vec::new();
        };
        match guard.agent().map(|agent| agent.children()) {
            Some(children) if !children.is_empty() => children,
            _ => vec![guard.pid()],
        }
    }
}
