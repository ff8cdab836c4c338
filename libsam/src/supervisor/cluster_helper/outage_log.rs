//! Decides which lines the log gets while corosync cannot be used: one for each cause, and one when
//! the outage is over.

use std::time::Duration;

use crate::cluster::mailbox::Link;
use crate::error::Obstacle;
use crate::supervisor::log_event::LogKind;

/// The number of causes that are logged for one outage.
const MAX_CAUSES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Lost,
    Stalled,
    Obstacle(Obstacle),
}

#[derive(Debug, Default)]
pub struct OutageLog {
    /// The causes that have been logged since corosync last worked.
    logged: [Option<Cause>; MAX_CAUSES],
    /// `true` from the failure of a helper until another one has kept running for a while. A helper
    /// that connects and then crashes, again and again, does not end the outage.
    has_helper_failed: bool,
    /// Why the last helper has failed, if the one before it has failed too.
    repeated_failure: Option<Obstacle>,
}

impl OutageLog {
    /// Records that a helper has exited or could not be forked. A single failure is no outage,
    /// because the helper is replaced at once.
    pub fn note_helper_failure(&mut self, obstacle: Obstacle) {
        if self.has_helper_failed {
            self.repeated_failure = Some(obstacle);
        }
        self.has_helper_failed = true;
    }

    /// Records that the current helper has kept running for a while.
    pub fn note_helper_works(&mut self) {
        self.has_helper_failed = false;
        self.repeated_failure = None;
    }

    /// Returns the event for a helper that corosync has blocked for `silent`, unless it is not news.
    pub fn note_stall(&mut self, silent: Duration) -> Option<LogKind> {
        self.record(Cause::Stalled)
            .then_some(LogKind::CorosyncStalled { silent })
    }

    /// Returns the next event that the state of the helper calls for, if any. `loses_quorum` says
    /// whether a lost connection counts as a loss of quorum.
    pub fn note_link(&mut self, link: Link, loses_quorum: bool) -> Option<LogKind> {
        if let Some(event) = self.explain(self.repeated_failure) {
            return Some(event);
        }

        match link {
            Link::Down(cause) => {
                let is_new = self.record(Cause::Lost);
                if is_new {
                    return Some(LogKind::CorosyncLost { loses_quorum });
                }
                self.explain(cause.map(Obstacle::from))
            }
            Link::Up if !self.has_helper_failed && self.logged[0].is_some() => {
                self.logged = Default::default();
                Some(LogKind::CorosyncBack)
            }
            Link::Up | Link::Unknown => None,
        }
    }

    fn explain(&mut self, obstacle: Option<Obstacle>) -> Option<LogKind> {
        let obstacle = obstacle?;
        self.record(Cause::Obstacle(obstacle))
            .then_some(LogKind::CorosyncUnusable { obstacle })
    }

    /// Records `cause`. Returns `false` if it is already known, or there is no room for it.
    fn record(&mut self, cause: Cause) -> bool {
        if self.logged.contains(&Some(cause)) {
            return false;
        }
        let Some(free) = self.logged.iter_mut().find(|entry| entry.is_none()) else {
            return false;
        };

        *free = Some(cause);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::corosync::MISSING;

    const LOST: Option<LogKind> = Some(LogKind::CorosyncLost { loses_quorum: true });
    const BACK: Option<LogKind> = Some(LogKind::CorosyncBack);

    fn unusable(obstacle: Obstacle) -> Option<LogKind> {
        Some(LogKind::CorosyncUnusable { obstacle })
    }

    #[test]
    fn each_cause_is_logged_once_per_outage() {
        let mut log = OutageLog::default();

        for _outage in 0..2 {
            for (link, expected) in [
                (Link::Up, None),
                (Link::Down(None), LOST),
                (Link::Down(Some(MISSING)), unusable(Obstacle::NoLibrary)),
                (Link::Down(None), None),
                (Link::Down(Some(MISSING)), None),
                (Link::Up, BACK),
            ] {
                assert_eq!(log.note_link(link, true), expected, "{link:?}");
            }
        }
    }

    #[test]
    fn freeze_is_logged_once_and_so_is_its_end() {
        let mut log = OutageLog::default();

        assert!(log.note_stall(Duration::from_secs(5)).is_some());
        assert_eq!(log.note_link(Link::Unknown, true), None);
        assert_eq!(log.note_stall(Duration::from_secs(6)), None);
        assert_eq!(log.note_link(Link::Up, true), BACK);
    }

    #[test]
    fn outage_begins_with_the_second_failure_of_a_helper_and_lasts_until_one_works() {
        let mut log = OutageLog::default();
        log.note_helper_failure(Obstacle::NoThread);
        assert_eq!(log.note_link(Link::Up, true), None);

        log.note_helper_failure(Obstacle::NoThread);
        assert_eq!(log.note_link(Link::Up, true), unusable(Obstacle::NoThread));
        assert_eq!(log.note_link(Link::Up, true), None);

        log.note_helper_works();
        assert_eq!(log.note_link(Link::Up, true), BACK);
    }
}
