//! Decides when to update the program's state and heartbeat in cmap, corosync's key-value store.

use std::time::Duration;

use crate::cluster::record::{CmapRecord, CmapState};
use crate::settings::HEARTBEATS_PER_INTERVAL;
use crate::time::MonotonicTime;

/// The longest interval for which heartbeats are published in cmap. With a longer one, corosync's
/// watchdog service still checks every 6 s (measured with corosync 3.1.10), and would consider a
/// healthy process failed.
const LONGEST_INTERVAL: Duration = Duration::from_millis(120_000);

/// The shortest pause between two published heartbeats. corosync's watchdog service checks at most
/// twice per second.
const SHORTEST_PAUSE: Duration = Duration::from_millis(125);

/// The record that the supervisor last requested for cmap, and the state that cmap shows. A new
/// state is requested once, and a new heartbeat four times per interval at most.
#[derive(Debug, Clone, Hash, Default)]
pub struct CmapRequests {
    /// The interval for which heartbeats are published. `None` if there is none, or one above
    /// `LONGEST_INTERVAL`.
    interval: Option<Duration>,
    requested: Option<CmapRecord>,
    /// The state that cmap shows, as the cluster helper has reported it. `None` if that is not
    /// known.
    pub published: Option<CmapState>,
    /// The time at which the next heartbeat is to be published. `None` while no heartbeats are
    /// published.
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

    /// Returns the record to request now, or `None` if cmap needs no update.
    ///
    /// `current.last_updated` is the last sign of life, which cmap shows as the last heartbeat.
    /// Within one state, the published time never goes backwards.
    pub fn publish(&mut self, now: MonotonicTime, current: CmapRecord) -> Option<CmapRecord> {
        let state = current.state;
        let same_state_request = self.requested.filter(|requested| requested.state == state);
        let is_new_state = same_state_request.is_none();
        let is_heartbeat_due = self.due.is_some_and(|due| now >= due);
        let needs_update = is_new_state || is_heartbeat_due;
        if !needs_update {
            return None;
        }

        let interval = match state {
            CmapState::Running => self.interval,
            _ => None,
        };
        self.due =
            interval.map(|interval| now + (interval / HEARTBEATS_PER_INTERVAL).max(SHORTEST_PAUSE));
        if is_new_state {
            // The cluster helper will report the new state when cmap shows it.
            self.published = None;
        }

        // If no time is published, the watchdog service does not check the age of the heartbeat.
        let shows_heartbeat = state.is_failure() || interval.is_some();
        let previous = same_state_request.and_then(|requested| requested.last_updated);
        let last_updated = match current.last_updated {
            Some(at) if shows_heartbeat => previous.max(Some(at)),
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
    use super::CmapState::{Failed, Running, Stopped, Waiting};
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns(ms * 1_000_000)
    }

    fn record(state: CmapState, last_updated: Option<MonotonicTime>) -> CmapRecord {
        CmapRecord {
            state,
            last_updated,
        }
    }

    #[test]
    fn heartbeat_time_is_published_only_if_the_watchdog_should_check_it() {
        for (state, interval, shows_heartbeat) in [
            (Stopped, Some(ms(1000)), false),
            (Waiting, Some(ms(1000)), false),
            (Running, Some(ms(1000)), true),
            (Running, Some(ms(1)), true),
            (Running, Some(ms(120_000)), true),
            // This interval is just above `LONGEST_INTERVAL`.
            (Running, Some(ms(120_001)), false),
            (Running, None, false),
            (Failed, None, true),
            (Failed, Some(ms(1000)), true),
        ] {
            let heartbeat = at(4900);
            let mut requests = CmapRequests::new(interval);

            let request = requests.publish(at(5000), record(state, Some(heartbeat)));

            let expected = record(state, shows_heartbeat.then_some(heartbeat));
            assert_eq!(request, Some(expected), "{state:?}, {interval:?}");
        }
    }

    #[test]
    fn state_is_published_once_and_heartbeats_four_times_per_interval() {
        let running = |heartbeat_ms| record(Running, Some(at(heartbeat_ms)));
        let stopped = |heartbeat_ms| record(Stopped, Some(at(heartbeat_ms)));

        // The pause is a quarter of the interval, but at least `SHORTEST_PAUSE`.
        for (interval, pause) in [(1000, 250), (10_000, 2500), (100, 125)] {
            let mut requests = CmapRequests::new(Some(ms(interval)));

            // The state of a stopped program is published only once.
            assert!(requests.publish(at(1), record(Stopped, None)).is_some());
            assert!(requests.publish(at(2), stopped(2)).is_none());

            // The program runs for four pauses. Every 5 ms, it has a new heartbeat that is 1 ms
            // old.
            let start = 1000;
            let due = start + 4 * pause;
            let mut published = vec![];
            for now in (start..due).step_by(5) {
                published.extend(requests.publish(at(now), running(now - 1)));
            }
            let expected = [0, 1, 2, 3].map(|n| running(start + n * pause - 1));
            assert_eq!(published, expected);
            assert_eq!(requests.due, Some(at(due)));

            // An unchanged heartbeat is not published again, but the next check is scheduled.
            assert!(requests.publish(at(due), published[3]).is_none());
            assert_eq!(requests.due, Some(at(due + pause)));

            // A new state does not wait for that check.
            assert!(requests.publish(at(due + 1), stopped(due)).is_some());
            assert_eq!(requests.due, None);
        }
    }

    #[test]
    fn request_is_done_only_when_cmap_shows_its_state() {
        let mut requests = CmapRequests::new(None);
        assert!(!requests.is_done());

        // Stopped comes twice, because its first confirmation must not count for the second
        // request.
        for state in [Stopped, Running, Stopped] {
            requests.publish(at(1), record(state, Some(at(1))));
            assert!(!requests.is_done());

            requests.published = Some(state);
            assert!(requests.is_done());
        }
    }
}
