//! The forks of an instance, and the world's own account of the wait for them.

use std::time::Duration;

use super::{SECOND, World};
use crate::supervisor::machine::Event;
use crate::time::MonotonicTime;

const WAIT: &str = "the restart after a failure waits for workers, for a limited time";

#[derive(Debug, Clone, Copy, Hash, Default)]
pub struct Workers {
    /// `true` while a fork of the latest instance is running.
    pub exist: bool,
    /// The time limit of the wait, if the last exit calls for one.
    awaited_until: Option<MonotonicTime>,
}

impl World {
    pub(super) fn fork_worker(&mut self) {
        self.page.has_forked = true;
        self.workers.exist = true;
    }

    pub(super) fn exit_workers(&mut self) {
        self.workers.exist = false;
        self.wake_up(None);
    }

    pub(super) fn find_workers(&self) -> Event {
        assert!(self.page.has_forked, "{WAIT}: the instance has not forked");
        assert!(self.workers.awaited_until.is_some(), "{WAIT}: none applies");
        Event::FoundWorkers(self.workers.exist)
    }

    /// Notes the exit of the instance. `is_recovery` is `true` if it has failed and is restarted.
    pub(super) fn begin_wait_for_workers(&mut self, is_recovery: bool) {
        let rules = &self.machine.rules;
        let two_intervals = 2 * rules.interval.unwrap_or_default();
        let until = match rules.settings.worker_wait {
            _ if rules.settings.kill_group || rules.settings.wrapper.is_some() => None,
            Some(Duration::ZERO) => None,
            Some(time) => Some(self.now + time),
            None if !rules.settings.is_c_program() => None,
            None => Some((self.last_activity + two_intervals).max(self.now + SECOND)),
        };
        self.workers.awaited_until = until.filter(|_| is_recovery);
    }

    /// Returns the latest time for the next launch, if that is waiting for workers. A restart delay
    /// may take a second.
    pub(super) fn latest_launch(&self) -> Option<MonotonicTime> {
        let until = self.workers.awaited_until.filter(|_| self.workers.exist)?;
        Some(until.max(self.now + SECOND))
    }

    /// Checks that the next instance may be launched. Any remaining workers are not its own.
    pub(super) fn end_wait_for_workers(&mut self) {
        let workers = std::mem::take(&mut self.workers);
        let is_early = workers.awaited_until > Some(self.now);
        assert!(!(workers.exist && is_early), "{WAIT}: launched early");
    }
}
