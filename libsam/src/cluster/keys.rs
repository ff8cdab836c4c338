//! The keys of a supervisor in cmap, the key-value store of corosync.
//!
//! corosync's watchdog service watches a process from the moment when its key `state` is created. So the helper writes
//! `state` last and deletes it first. The watchdog takes every state but "stopped" for running, and may reset the
//! machine if `last_updated` is missing or old.

#![forbid(unsafe_code)]

use std::ffi::{CStr, CString};

use super::Subject;
use crate::cluster::mailbox::HelperSide;
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::sys::corosync::{Cmap, Refusal};
use crate::time::MonotonicTime;

/// The names of the four keys, such as `resources.process.4711.state` for the supervisor with the pid 4711.
#[derive(Debug)]
struct Names {
    recovery: CString,
    poll_period: CString,
    last_updated: CString,
    state: CString,
}

/// The keys of one supervisor in cmap, and the values that they have there.
#[derive(Debug)]
pub struct CmapKeys {
    names: Names,
    subject: Subject,
    /// The facts that the keys show. `None` if keys are missing or may be: before the first write, after the end of
    /// corosync, and when a deletion was cut off. No other process changes the keys.
    written: Option<CmapRecord>,
    /// `true` if cmap may have keys of an earlier process with the same pid. They are deleted before the first write.
    may_be_foreign: bool,
}

impl CmapKeys {
    /// Makes the names of the keys. Writes nothing to cmap yet.
    pub fn new(subject: Subject, mailbox: HelperSide<'_>) -> CmapKeys {
        let name =
            |key: &str| CString::new(format!("resources.process.{}.{key}", subject.pid)).unwrap_or_default();
        let names = Names {
            recovery: name("recovery"),
            poll_period: name("poll_period"),
            last_updated: name("last_updated"),
            state: name("state"),
        };
        CmapKeys { names, subject, written: None, may_be_foreign: mailbox.report().published.is_none() }
    }

    /// Notes that corosync has ended, and cmap with it. The next call of `publish` writes all keys again.
    pub fn forget(&mut self) {
        self.written = None;
    }

    /// Writes to cmap the state that the supervisor has requested, and then notes in the mailbox that cmap shows this
    /// state. Returns `true` if the supervisor has to be woken.
    ///
    /// # Errors
    /// The error of corosync's client library. In this case some keys may be written and others not.
    pub fn publish(&mut self, cmap: &Cmap, mailbox: HelperSide<'_>) -> Result<bool, Refusal> {
        let Some(requested) = mailbox.requested() else { return Ok(false) };
        let is_published = mailbox.report().published == Some(requested.state);
        if is_published && self.written.is_some_and(|written| written.state == requested.state) {
            return self.write(cmap, requested).map(|()| false);
        }
        mailbox.set_published(None);
        let Some(requested) = mailbox.requested() else { return Ok(true) };
        if self.written.is_none() {
            self.write_all(cmap, requested)?;
        } else {
            self.write(cmap, requested)?;
        }
        mailbox.set_published(Some(requested.state));
        Ok(true)
    }

    /// Writes all four keys, `state` last, because corosync's watchdog service reads the others once `state` exists.
    /// Deletes all for [`CmapState::Gone`].
    fn write_all(&mut self, cmap: &Cmap, requested: CmapRecord) -> Result<(), Refusal> {
        if self.may_be_foreign || requested.state == CmapState::Gone {
            self.delete(cmap)?;
            self.may_be_foreign = false;
        }
        if requested.state == CmapState::Gone {
            self.written = Some(requested);
            return Ok(());
        }
        let found = cmap.string(&self.names.state)?;
        cmap.set_string(&self.names.recovery, recovery_name(self.subject.policy.recovery))?;
        cmap.set_uint64(
            &self.names.poll_period,
            self.subject.interval.map_or(0, |interval| interval.as_millis() as u64),
        )?;
        cmap.set_uint64(&self.names.last_updated, last_updated(requested))?;
        self.write_state(cmap, found.as_deref(), requested.state)?;
        self.written = Some(requested);
        Ok(())
    }

    fn write_state(&self, cmap: &Cmap, found: Option<&CStr>, state: CmapState) -> Result<(), Refusal> {
        match state.name() {
            Some(name) if found != Some(name) => cmap.set_string(&self.names.state, name),
            _ => Ok(()),
        }
    }

    /// Writes the keys that have changed, or deletes all for [`CmapState::Gone`]. Does nothing before
    /// [`write_all`](CmapKeys::write_all).
    fn write(&mut self, cmap: &Cmap, requested: CmapRecord) -> Result<(), Refusal> {
        let Some(written) = self.written else { return Ok(()) };
        if requested.state == CmapState::Gone {
            if written.state != CmapState::Gone {
                self.delete(cmap)?;
                self.written = Some(requested);
            }
            return Ok(());
        }
        if requested.last_updated != written.last_updated {
            cmap.set_uint64(&self.names.last_updated, last_updated(requested))?;
        }
        self.written = Some(CmapRecord { last_updated: requested.last_updated, ..written });
        self.write_state(cmap, written.state.name(), requested.state)?;
        self.written = Some(requested);
        Ok(())
    }

    fn delete(&mut self, cmap: &Cmap) -> Result<(), Refusal> {
        self.written = None;
        for key in
            [&self.names.state, &self.names.last_updated, &self.names.poll_period, &self.names.recovery]
        {
            cmap.delete(key)?;
        }
        Ok(())
    }
}

/// Returns the value of the key `last_updated`: the last heartbeat in ns of CLOCK_MONOTONIC, or 0 for none.
fn last_updated(record: CmapRecord) -> u64 {
    record.last_updated.map_or(0, MonotonicTime::as_ns)
}

/// Returns the value of the key `recovery`, the name of the recovery policy.
fn recovery_name(recovery: Recovery) -> &'static CStr {
    match recovery {
        Recovery::Quit => c"quit",
        Recovery::Restart => c"restart",
    }
}
