//! The workers of an instance, ordered by their last heartbeat.

use std::collections::BTreeMap;

use crate::shared::control_page::WorkerName;
use crate::time::MonotonicTime;

/// The heartbeat that is reported for a failed worker. It is older than any real one, and is not
/// 0, which the control page uses for "no workers".
const LONG_AGO: MonotonicTime = MonotonicTime::from_ns(1);

/// The position of a worker in the [`Roster`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) heartbeat: MonotonicTime,
    /// Distinguishes workers whose heartbeats have the same time.
    pub(super) id: u64,
}

#[derive(Debug)]
pub(super) struct Roster {
    workers: BTreeMap<Key, WorkerName>,
    /// The first worker that has reported a failure. Nothing clears it.
    failed: Option<WorkerName>,
    next_id: u64,
}

impl Roster {
    pub(super) const fn new() -> Roster {
        Roster {
            workers: BTreeMap::new(),
            failed: None,
            next_id: 0,
        }
    }

    pub(super) fn add(&mut self, name: WorkerName, now: MonotonicTime) -> Key {
        let key = Key {
            heartbeat: now,
            id: self.next_id,
        };
        self.next_id += 1;
        self.workers.insert(key, name);
        key
    }

    /// Records a heartbeat. From then on, the worker's key has the time `now`.
    pub(super) fn heartbeat(&mut self, key: Key, now: MonotonicTime) {
        if let Some(name) = self.workers.remove(&key) {
            let key = Key {
                heartbeat: now,
                ..key
            };
            self.workers.insert(key, name);
        }
    }

    pub(super) fn remove(&mut self, key: Key) {
        self.workers.remove(&key);
    }

    /// Records a failure. Returns `true` if it is the first one.
    pub(super) fn fail(&mut self, name: WorkerName) -> bool {
        let is_first = self.failed.is_none();
        self.failed.get_or_insert(name);
        is_first
    }

    /// Returns `true` if every worker has finished, and none has failed.
    pub(super) fn is_finished(&self) -> bool {
        self.slowest().is_none()
    }

    /// Returns the last heartbeat and the name of the worker that has been silent the longest.
    pub(super) fn slowest(&self) -> Option<(MonotonicTime, &WorkerName)> {
        if let Some(name) = &self.failed {
            return Some((LONG_AGO, name));
        }

        let (key, name) = self.workers.first_key_value()?;
        Some((key.heartbeat, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ns: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ns)
    }

    #[test]
    fn slowest_worker_follows_heartbeats_and_removals() {
        let [first, second] = ["first", "second"].map(WorkerName::new);
        let mut roster = Roster::new();
        let first_key = roster.add(first, at(10));
        let second_key = roster.add(second, at(10));

        // In a tie, the worker that was added first counts as the slowest.
        assert_eq!(roster.slowest(), Some((at(10), &first)));

        roster.heartbeat(first_key, at(20));
        assert_eq!(roster.slowest(), Some((at(10), &second)));

        roster.remove(second_key);
        assert_eq!(roster.slowest(), Some((at(20), &first)));

        // The heartbeat has changed the time in the first worker's key.
        roster.remove(Key {
            heartbeat: at(20),
            ..first_key
        });
        assert!(roster.is_finished());
    }

    #[test]
    fn first_failure_outlasts_its_worker() {
        let [first, second] = ["first", "second"].map(WorkerName::new);
        let mut roster = Roster::new();
        let key = roster.add(first, at(10));

        assert!(roster.fail(first), "this is the first failure");
        assert!(!roster.fail(second), "this is not the first failure");
        roster.remove(key);

        assert_eq!(roster.slowest(), Some((LONG_AGO, &first)));
        assert!(!roster.is_finished());
    }
}
