//! A supervisor's keys in cmap, corosync's key-value store.
//!
//! corosync's watchdog service starts to watch a process as soon as its `state` key is created, so
//! the helper writes that key last and deletes it first. The watchdog service treats every state
//! except "stopped" as running, and may reset the machine if `last_updated` is missing or stale.
//!
//! corosync postpones the deletion of a key at which any client's iteration stands, such as that of
//! corosync-cmapctl(8). A value that is written meanwhile vanishes with the key, although every call
//! succeeds. So the helper overwrites a key instead of deleting it, wherever it can.

use std::ffi::CString;

use crate::cluster::grace;
use crate::cluster::mailbox::Mailbox;
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::signal::Pid;
use crate::sys::clock;
use crate::sys::corosync::{Cmap, CorosyncError};

/// One supervisor's keys in cmap, and the values last written to them.
#[derive(Debug)]
pub struct CmapKeys {
    rules: Rules,
    /// The supervisor's pid, which is part of every key name.
    pid: Pid,
    /// What the keys currently hold, given that no other process changes them. `None` if keys may
    /// be missing: before the first write, after corosync has exited, and after a write or deletion
    /// that failed halfway.
    written: Option<CmapRecord>,
    /// `true` if an earlier process with the same pid may have left keys behind. Its `state` is
    /// deleted before the first write, and its other keys are overwritten.
    may_have_stale_keys: bool,
    /// `true` if the keys were written through an earlier connection, and the helper has yet to
    /// check whether corosync still has them.
    may_be_lost: bool,
}

impl CmapKeys {
    pub fn new(rules: Rules, pid: Pid, mailbox: &Mailbox) -> CmapKeys {
        CmapKeys {
            rules,
            pid,
            written: None,
            // After the first connection, the keys are ours. The published state cannot tell that,
            // because a helper that is killed during a change of state leaves it empty.
            may_have_stale_keys: !mailbox.has_connected(),
            may_be_lost: mailbox.has_connected(),
        }
    }

    /// Records that the connection to cmap has failed, so that all keys are written again.
    pub fn note_disconnection(&mut self) {
        self.written = None;
        self.may_be_lost = true;
    }

    /// Writes the record that the supervisor has requested to cmap, and reports through the mailbox
    /// that its state is published.
    ///
    /// # Errors
    /// The error from corosync's client library. Only some of the keys may have been written.
    pub fn publish(&mut self, cmap: &Cmap, mailbox: &Mailbox) -> Result<(), CorosyncError> {
        let Some(requested) = mailbox.requested() else {
            return Ok(());
        };

        // If at most the heartbeat has changed, the state in the mailbox remains correct.
        let published_state = mailbox.report().published;
        let written_state = self.written.map(|written| written.state);
        if published_state == Some(requested.state) && written_state == Some(requested.state) {
            return self.write(cmap, requested, mailbox);
        }

        // Withdraw the published state, and only then read the request that is to be written. The
        // supervisor relies on this order, see `Mailbox::set_published`.
        mailbox.set_published(None);
        let Some(requested) = mailbox.requested() else {
            return Ok(());
        };
        self.write(cmap, requested, mailbox)?;
        mailbox.set_published(Some(requested.state));
        Ok(())
    }

    /// Brings cmap in line with `requested`. For [`CmapState::Gone`], that means deleting all keys.
    fn write(
        &mut self,
        cmap: &Cmap,
        requested: CmapRecord,
        mailbox: &Mailbox,
    ) -> Result<(), CorosyncError> {
        // This must precede the deletion of a stale `state`, which would look like a loss.
        if self.may_be_lost && requested.state != CmapState::Gone {
            self.begin_grace_if_lost(cmap, mailbox)?;
            self.may_be_lost = false;
        }

        let requested = grace::apply(requested, mailbox.grace_end(), clock::now());
        if self.written == Some(requested) {
            return Ok(());
        }
        // If anything below fails, `written` stays `None` and the next call writes all keys.
        let previous = self.written.take();

        if requested.state == CmapState::Gone {
            // Delete the state first, so that the watchdog service stops reading the others.
            for name in ["state", "last_updated", "poll_period", "recovery"] {
                cmap.delete(&self.key(name))?;
            }
        } else if self.may_have_stale_keys {
            // Only a new `state` key makes the watchdog service forget the earlier process.
            cmap.delete(&self.key("state"))?;
            self.may_have_stale_keys = false;
        }
        self.write_changes(cmap, previous, requested)?;

        self.written = Some(requested);
        Ok(())
    }

    /// Begins a [grace period](grace) if the policy is QUIT and corosync no longer has the keys.
    fn begin_grace_if_lost(&self, cmap: &Cmap, mailbox: &Mailbox) -> Result<(), CorosyncError> {
        if self.rules.policy.recovery == Recovery::Quit && !cmap.has_key(&self.key("state"))? {
            mailbox.set_grace_end(clock::now() + grace::length(self.rules.interval));
        }
        Ok(())
    }

    /// Writes the keys that differ from `previous`, which is `None` if keys may be missing.
    fn write_changes(
        &self,
        cmap: &Cmap,
        previous: Option<CmapRecord>,
        requested: CmapRecord,
    ) -> Result<(), CorosyncError> {
        // `Gone` has no name and no keys, so there is nothing to write.
        let Some(state) = requested.state.name() else {
            return Ok(());
        };
        let is_state_current = match previous {
            Some(previous) => previous.state == requested.state,
            None => cmap.has_string(&self.key("state"), state)?,
        };

        if previous.is_none() {
            self.write_rules(cmap)?;
        }
        if previous.is_none_or(|previous| previous.last_updated != requested.last_updated) {
            let last_updated_ns = requested.last_updated.unwrap_or_default().as_ns();
            cmap.set_uint64(&self.key("last_updated"), last_updated_ns)?;
        }

        // Write the state last, because that key makes corosync's watchdog service read the others.
        if !is_state_current {
            cmap.set_string(&self.key("state"), state)?;
        }
        Ok(())
    }

    /// Writes the keys that never change: the recovery policy and the interval.
    fn write_rules(&self, cmap: &Cmap) -> Result<(), CorosyncError> {
        let recovery = if self.rules.policy.recovery == Recovery::Quit {
            c"quit"
        } else {
            c"restart"
        };
        let interval_ms = self.rules.interval.unwrap_or_default().as_millis() as u64;

        cmap.set_string(&self.key("recovery"), recovery)?;
        cmap.set_uint64(&self.key("poll_period"), interval_ms)
    }

    /// Returns the full name of one of this supervisor's keys.
    fn key(&self, name: &str) -> CString {
        CString::new(format!("resources.process.{}.{name}", self.pid)).unwrap_or_default()
    }
}
