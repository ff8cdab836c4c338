//! The updates of cmap, the key-value store of corosync: the state of the program that cmap is to show, and the times
//! at which a heartbeat is worth an update.

use std::time::Duration;

use crate::cluster::record::{CmapRecord, CmapState};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::time::MonotonicTime;

/// The longest interval with which heartbeats are published in cmap. With a longer one, corosync's watchdog service
/// still checks every 6 s (measured with corosync 3.1.10), and would take a healthy process for failed.
const LONGEST_INTERVAL: Duration = Duration::from_millis(120_000);

/// The shortest pause between two heartbeats that the supervisor publishes in cmap. corosync's watchdog service looks
/// twice per second at most.
const LEAST_PAUSE: Duration = Duration::from_millis(125);

/// The record that the supervisor last requested for cmap, and the state that cmap shows. A new state is requested
/// once, and a new heartbeat four times per interval at most.
#[derive(Debug, Clone, Hash, Default)]
pub struct CmapRequests {
    /// The interval for which heartbeats are published. `None` if there is none, or one above `LONGEST_INTERVAL`.
    interval: Option<Duration>,
    requested: Option<CmapRecord>,
    /// The state that cmap shows, as the cluster helper has reported it. `None` if that is not known.
    pub published: Option<CmapState>,
    /// The time at which the next heartbeat is to be published. `None` while no heartbeats are published.
    pub due: Option<MonotonicTime>,
}

impl CmapRequests {
    pub fn new(interval: Option<Duration>) -> CmapRequests {
        let interval = interval.filter(|&interval| interval <= LONGEST_INTERVAL);
        CmapRequests {
            interval,
            requested: None,
            published: None,
            due: None,
        }
    }

    /// Returns `true` if cmap shows the state that the supervisor requested last.
    pub fn is_done(&self) -> bool {
        self.published.is_some()
            && self.published == self.requested.map(|requested| requested.state)
    }

    /// Returns the record to request now, or `None` if cmap needs no update. `current` has the time of the last
    /// sign of life, which cmap shows as that of the last heartbeat. An earlier time than before has no effect.
    pub fn publish(&mut self, now: MonotonicTime, current: CmapRecord) -> Option<CmapRecord> {
        let state = current.state;
        let same_state = self.requested.filter(|requested| requested.state == state);
        if same_state.is_some() && self.due.is_none_or(|due| now < due) {
            return None;
        }

        let interval = match state {
            CmapState::Running => self.interval,
            _ => None,
        };
        self.due =
            interval.map(|interval| now + (interval / HEARTBEATS_PER_INTERVAL).max(LEAST_PAUSE));
        if same_state.is_none() {
            // The cluster helper will report the new state when cmap shows it.
            self.published = None;
        }

        // Without a time, the watchdog service ignores the age of the heartbeat.
        let has_age = state == CmapState::Failed || interval.is_some();
        let previous = same_state.and_then(|requested| requested.last_updated);
        let last_updated = match current.last_updated {
            Some(at) if has_age => previous.max(Some(at)),
            _ => None,
        };

        let record = CmapRecord {
            state,
            last_updated,
        };
        if self.requested == Some(record) {
            return None;
        }
        self.requested = Some(record);
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    fn showing(state: CmapState, last_updated: Option<MonotonicTime>) -> CmapRecord {
        CmapRecord {
            state,
            last_updated,
        }
    }

    #[test]
    fn running_process_with_an_interval_that_the_watchdog_supports_has_an_age() {
        for (state, interval, aged) in [
            (CmapState::Stopped, 1000, false),
            (CmapState::Waiting, 1000, false),
            (CmapState::Running, 1000, true),
            (CmapState::Running, 1, true),
            (CmapState::Running, 120_000, true),
            (CmapState::Running, 120_001, false),
            (CmapState::Running, 0, false),
            (CmapState::Failed, 0, true),
            (CmapState::Failed, 1000, true),
        ] {
            let interval = (interval != 0).then_some(ms(interval));
            let record =
                CmapRequests::new(interval).publish(at(5000), showing(state, Some(at(4900))));
            let last_updated = aged.then_some(at(4900));
            assert_eq!(
                record,
                Some(CmapRecord {
                    state,
                    last_updated
                }),
                "{state:?}, {interval:?}"
            );
        }
    }

    #[test]
    fn state_is_published_at_once_and_once_and_heartbeats_four_times_per_interval() {
        for (interval, pause) in [(1000, 250), (10_000, 2500), (100, 125)] {
            let mut requests = CmapRequests::new(Some(ms(interval)));
            assert!(
                requests
                    .publish(at(1), showing(CmapState::Stopped, None))
                    .is_some()
            );
            assert!(
                requests
                    .publish(at(2), showing(CmapState::Stopped, Some(at(2))))
                    .is_none()
            );
            let mut published = vec![];
            for now in (1000..1000 + 4 * pause).step_by(5) {
                let record =
                    requests.publish(at(now), showing(CmapState::Running, Some(at(now - 1))));
                published.extend(record.and_then(|record| record.last_updated));
            }
            assert_eq!(
                published,
                [0, 1, 2, 3].map(|beat| at(1000 + beat * pause - 1))
            );
            let due = 1000 + 4 * pause;
            assert_eq!(requests.due, Some(at(due)));
            // A heartbeat that is not new is not published, and is asked for again.
            assert!(
                requests
                    .publish(
                        at(due),
                        showing(CmapState::Running, published.last().copied())
                    )
                    .is_none()
            );
            assert_eq!(requests.due, Some(at(due + pause)));
            assert!(
                requests
                    .publish(at(due + 1), showing(CmapState::Stopped, Some(at(due))))
                    .is_some()
            );
            assert_eq!(requests.due, None);
        }
    }

    #[test]
    fn state_is_done_when_cmap_shows_it_and_not_before() {
        let mut requests = CmapRequests::new(None);
        assert!(!requests.is_done());
        for state in [CmapState::Stopped, CmapState::Running, CmapState::Stopped] {
            requests.publish(at(1), showing(state, Some(at(1))));
            assert!(!requests.is_done());
            requests.published = Some(state);
            assert!(requests.is_done());
        }
    }
}
