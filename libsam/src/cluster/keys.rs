//! The keys of a supervisor in cmap, the key-value store of corosync.
//!
//! corosync's watchdog service watches a process from the moment when its key `state` is created. So the helper writes
//! `state` last and deletes it first. The watchdog takes every state but "stopped" for running, and may reset the
//! machine if `last_updated` is missing or old.

use std::ffi::CString;

use crate::cluster::mailbox::Mailbox;
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::signal::Pid;
use crate::sys::corosync::{Cmap, Refusal};

/// The keys of one supervisor in cmap, and the values that they have there.
#[derive(Debug)]
pub struct CmapKeys {
    rules: Rules,
    /// The pid of the supervisor, which is in the names of the keys.
    pid: Pid,
    /// The facts that the keys show. `None` if keys are missing or may be: before the first write, after the end of
    /// corosync, and when a deletion was cut off. No other process changes the keys.
    pub written: Option<CmapRecord>,
    /// `true` if cmap may have keys of an earlier process with the same pid. They are deleted before the first write.
    may_be_foreign: bool,
}

impl CmapKeys {
    pub fn new(rules: Rules, pid: Pid, mailbox: &Mailbox) -> CmapKeys {
        CmapKeys {
            rules,
            pid,
            written: None,
            may_be_foreign: mailbox.report().published.is_none(),
        }
    }

    /// Writes to cmap the state that the supervisor has requested, and then notes in the mailbox that cmap shows this
    /// state.
    ///
    /// # Errors
    /// The error of corosync's client library. In this case some keys may be written and others not.
    pub fn publish(&mut self, cmap: &Cmap, mailbox: &Mailbox) -> Result<(), Refusal> {
        let Some(requested) = mailbox.requested() else {
            return Ok(());
        };
        let is_published = mailbox.report().published == Some(requested.state);
        if is_published
            && self
                .written
                .is_some_and(|written| written.state == requested.state)
        {
            return self.write(cmap, requested);
        }
        mailbox.set_published(None);
        let Some(requested) = mailbox.requested() else {
            return Ok(());
        };
        self.write(cmap, requested)?;
        mailbox.set_published(Some(requested.state));
        Ok(())
    }

    /// Writes the keys that are missing or have changed, or deletes all for [`CmapState::Gone`].
    fn write(&mut self, cmap: &Cmap, requested: CmapRecord) -> Result<(), Refusal> {
        let (
            pid,
            Rules {
                policy, interval, ..
            },
        ) = (self.pid, self.rules);
        let key = |name: &str| {
            CString::new(format!("resources.process.{pid}.{name}")).unwrap_or_default()
        };
        if self.written == Some(requested) {
            return Ok(());
        }
        // After an error, the next call writes everything.
        let written = self.written.take();
        if self.may_be_foreign || requested.state == CmapState::Gone {
            for name in ["state", "last_updated", "poll_period", "recovery"] {
                cmap.delete(&key(name))?;
            }
            self.may_be_foreign = false;
        }
        if let Some(state) = requested.state.name() {
            let mut is_shown = written.is_some_and(|written| written.state == requested.state);
            if written.is_none() {
                is_shown = cmap.has_string(&key("state"), state)?;
                let recovery = if policy.recovery == Recovery::Quit {
                    c"quit"
                } else {
                    c"restart"
                };
                cmap.set_string(&key("recovery"), recovery)?;
                cmap.set_uint64(
                    &key("poll_period"),
                    interval.unwrap_or_default().as_millis() as u64,
                )?;
            }
            if written.is_none_or(|written| written.last_updated != requested.last_updated) {
                cmap.set_uint64(
                    &key("last_updated"),
                    requested.last_updated.unwrap_or_default().as_ns(),
                )?;
            }
            if !is_shown {
                cmap.set_string(&key("state"), state)?;
            }
        }
        self.written = Some(requested);
        Ok(())
    }
}
