//! The past events that sam-status and `systemctl status` show.

use std::time::Duration;

use super::log_event::{InstanceLabel, LogEvent, LogKind};
use super::restarts::SHORTEST_JOB;
use crate::shared::status_page::RecentRestarts;
use crate::signal::ExitStatus;
use crate::time::MonotonicTime;

/// The latest events of each kind, with their times since boot.
#[derive(Debug, Clone, Copy, Default)]
pub struct EventHistory {
    /// The last event that is of interest to people, such as the exit of an instance.
    pub last: Option<(LogEvent, Duration)>,
    pub last_end: Option<(LogEvent, Duration)>,
    pub recent_restarts: RecentRestarts,
    /// The recent restarts, except those that followed a completed job.
    pub recent_failures: RecentRestarts,
    /// The time at which the latest instance was started.
    born: Duration,
    /// The event that explains why there is no instance now, such as a restart delay.
    awaited: Option<LogEvent>,
}

impl EventHistory {
    /// Returns the history of a supervisor that starts its first instance now.
    pub fn new(since_boot: Duration) -> EventHistory {
        EventHistory {
            born: since_boot,
            ..EventHistory::default()
        }
    }

    /// Records an event. `now` and `since_boot` are the same moment.
    pub fn note(&mut self, event: LogEvent, now: MonotonicTime, since_boot: Duration) {
        let this = Some((event, since_boot));
        match event.kind {
            LogKind::Left { .. }
            | LogKind::Delayed { .. }
            | LogKind::LaunchFailed { .. }
            | LogKind::LimitReached { .. } => self.awaited = Some(event),
            LogKind::Restarted { .. } => {
                self.awaited = None;
                self.recent_restarts.count(now);
                if !self.last_instance_completed_job() {
                    self.recent_failures.count(now);
                }
                self.born = since_boot;
            }
            LogKind::GroupEnded { .. } => {}
            LogKind::Lost { .. } => {
                self.last = this;
                self.last_end = this;
                self.awaited = None;
            }
            LogKind::Adopted { .. } => {
                self.last = this;
                self.awaited = None;
            }
            _ => self.last = this,
        }
    }

    fn last_instance_completed_job(&self) -> bool {
        let Some((end, at)) = self.last_end else {
            return false;
        };
        let has_succeeded = matches!(
            end.kind,
            LogKind::Lost {
                status: ExitStatus::Exited(0),
                reason: None,
                ..
            }
        );
        has_succeeded && at.saturating_sub(self.born) >= SHORTEST_JOB
    }

    /// Returns the line that `systemctl status` shows.
    pub fn line(&self, instance: Option<InstanceLabel>, restarts: u64) -> String {
        let mut line = match (instance, self.awaited) {
            (Some(instance), _) => instance.to_string(),
            (None, Some(awaited)) => awaited.to_string(),
            (None, None) => "no instance".to_owned(),
        };
        line += &format!(
            ", {restarts} restart{}",
            if restarts == 1 { "" } else { "s" }
        );
        if let Some((last, _)) = self.last {
            line += &format!(", last: {last}");
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::control_page::Phase;
    use crate::signal::Pid;

    #[test]
    fn only_exit_status_0_after_a_second_is_not_a_failure() {
        let now = MonotonicTime::from_ns(0);
        let silent = Some(crate::supervisor::log_event::WarnReason::Silent);
        for (code, reason, ran_ms, failures) in [
            (0, None, 1000, 0),
            (0, None, 999, 3),
            (1, None, 5000, 3),
            (0, silent, 5000, 3),
        ] {
            let mut time = Duration::from_secs(100);
            let mut history = EventHistory::new(time);
            for id in 1..=3 {
                time += Duration::from_millis(ran_ms);
                let lost = LogKind::Lost {
                    status: ExitStatus::Exited(code),
                    phase: Phase::Started,
                    reason,
                    planned: false,
                    restarts: true,
                };
                history.note(LogEvent::of(id, None, lost), now, time);
                let restarted = LogKind::Restarted {
                    took: Duration::ZERO,
                };
                history.note(LogEvent::of(id + 1, None, restarted), now, time);
            }
            assert_eq!(history.recent_restarts.number_at(now), 3);
            assert_eq!(
                history.recent_failures.number_at(now),
                failures,
                "{code} after {ran_ms} ms"
            );
        }
    }

    #[test]
    fn history_names_the_instance_the_restarts_and_the_last_event() {
        let (pid, now) = (Pid::from_raw, MonotonicTime::from_ns(0));
        let label = |id, number| Some(InstanceLabel(Some(id), Some(pid(number))));
        let mut history = EventHistory::default();
        assert_eq!(
            history.line(label(1, 70), 0),
            "instance 1 (pid 70), 0 restarts"
        );
        let lost = LogKind::Lost {
            status: ExitStatus::Exited(3),
            phase: Phase::Started,
            reason: None,
            planned: false,
            restarts: true,
        };
        history.note(LogEvent::of(1, Some(pid(70)), lost), now, Duration::ZERO);
        let last = "last: instance 1 (pid 70) exited 3 and is restarted";
        assert_eq!(
            history.line(None, 0),
            format!("no instance, 0 restarts, {last}"),
            "while the next is made"
        );
        let delayed = LogKind::Delayed {
            pause: Duration::from_millis(250),
        };
        history.note(LogEvent::of(2, None, delayed), now, Duration::ZERO);
        let waits = "instance 2 is started in 250 ms (restart delay)";
        assert_eq!(
            history.line(None, 0),
            format!("{waits}, 0 restarts, {last}")
        );
        let restarted = LogKind::Restarted {
            took: Duration::from_nanos(1),
        };
        history.note(
            LogEvent::of(2, Some(pid(71)), restarted),
            now,
            Duration::ZERO,
        );
        assert_eq!(
            history.line(label(2, 71), 1),
            format!("instance 2 (pid 71), 1 restart, {last}")
        );
    }
}
