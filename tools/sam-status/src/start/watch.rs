//! Follows the wanted programs from one search of `--started` to the next.

use std::io;

use libsam::engine::process::{Pid, ProcessHandle};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::Start;
use crate::cli::Wanted;
use crate::listing::Listing;
use crate::report::Report;
use crate::{chain, search};

/// The wanted programs, and the processes that their pids stood for when the wait began.
pub struct Watch {
    wanted: Wanted,
    /// The processes that have not exited yet. One that /proc hides is among them.
    running: Vec<ProcessHandle>,
}

impl Watch {
    pub fn new(wanted: &Wanted) -> Watch {
        raise_descriptor_limit();

        // For kill(2), 0 stands for the caller's process group.
        let (exited_pids, pids): (Vec<u32>, _) = wanted.pids().iter().partition(|&&pid| pid == 0);
        let open = |pid| ProcessHandle::open(Pid::from_raw(pid as i32));
        Watch {
            wanted: Wanted {
                exited_pids,
                ..wanted.clone()
            },
            running: pids.into_iter().map(open).collect(),
        }
    }

    /// Searches for the wanted programs, and judges their start.
    ///
    /// # Errors
    ///
    /// Fails if /proc cannot be searched.
    pub fn look(&mut self) -> io::Result<Start> {
        loop {
            let listing = Listing::search(&self.wanted)?;
            let successors = unlisted_successors(&listing.reports)?;

            // After an exit, the search may have found another program under that pid.
            let (exited, running): (Vec<_>, _) =
                self.running.drain(..).partition(ProcessHandle::has_exited);
            self.running = running;
            if exited.is_empty() {
                return Ok(Start::new(listing, successors, &self.wanted.exited_pids));
            }

            let pids = exited.iter().map(|process| process.pid.as_raw() as u32);
            self.wanted.exited_pids.extend(pids);
        }
    }
}

/// Makes room for a pidfd for each wanted pid, as far as the hard limit allows.
fn raise_descriptor_limit() {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // The usual soft limit is enough for about a thousand pids.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
}

/// Returns the later supervisors of the `listed` programs that have upgraded themselves before
/// `sam_start`. A name selects those anyway, but a pid does not.
fn unlisted_successors(listed: &[Report]) -> io::Result<Vec<Report>> {
    let mut reports = listed.to_vec();
    loop {
        let instances: Vec<u32> = reports
            .iter()
            .filter(|report| report.is_finalized_before_start())
            .filter(|report| chain::successor(report, &reports).is_none())
            .filter_map(|report| report.finalized_instance)
            .collect();
        if instances.is_empty() {
            break;
        }

        let found = search::supervisors_among(&instances)?.supervisors;
        if found.is_empty() {
            break;
        }
        reports.extend(found.iter().map(Report::new));
    }
    Ok(reports.split_off(listed.len()))
}
