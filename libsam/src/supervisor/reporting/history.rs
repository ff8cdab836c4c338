//! The past events that sam-status and `systemctl status` show.

use std::time::Duration;

use super::log_text::InstanceLabel;
use crate::shared::status_page::RecentRestarts;
use crate::signal::ExitStatus;
use crate::supervisor::crash_loop::SHORTEST_JOB;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::time::MonotonicTime;

/// The latest events of each kind, with their times since boot.
#[derive(Debug, Clone, Copy, Default)]
pub struct EventHistory {
    /// The last event that is of interest to people, such as the exit of an instance.
    pub last: Option<(LogEvent, Duration)>,
    /// The last exit of an instance.
    pub last_exit: Option<(LogEvent, Duration)>,
    pub recent_restarts: RecentRestarts,
    /// The recent restarts, except those that followed a completed job or a requested shutdown.
    pub recent_failures: RecentRestarts,
    /// The time at which the latest instance was started.
    born: Duration,
    /// The event that explains why there is no instance now, such as a restart delay.
    waiting_for: Option<LogEvent>,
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
        let timed_event = Some((event, since_boot));
        match event.kind {
            LogKind::Left { .. }
            | LogKind::Delayed { .. }
            | LogKind::AwaitingWorkers { .. }
            | LogKind::LaunchFailed { .. }
            | LogKind::LimitReached { .. } => self.waiting_for = Some(event),
            LogKind::Restarted { .. } => {
                self.waiting_for = None;
                self.recent_restarts.record(now);
                if !self.last_instance_succeeded() {
                    self.recent_failures.record(now);
                }
                self.born = since_boot;
            }
            LogKind::GroupEnded { .. }
            | LogKind::WatchdogGrace { .. }
            | LogKind::WatchdogGracePossible => {}
            LogKind::Lost { .. } => {
                self.last = timed_event;
                self.last_exit = timed_event;
                self.waiting_for = None;
            }
            LogKind::Adopted { .. } => {
                self.last = timed_event;
                self.waiting_for = None;
            }
            _ => self.last = timed_event,
        }
    }

    /// Returns `true` if the last instance shut down on request, or exited with 0, unwarned, after
    /// a run of some length.
    fn last_instance_succeeded(&self) -> bool {
        let Some((exit, exited_at)) = self.last_exit else {
            return false;
        };
        let LogKind::Lost {
            status,
            reason,
            planned,
            ..
        } = exit.kind
        else {
            return false;
        };

        let has_succeeded = status == ExitStatus::Exited(0) && reason.is_none();
        planned || (has_succeeded && exited_at.saturating_sub(self.born) >= SHORTEST_JOB)
    }

    /// Returns the line that `systemctl status` shows.
    pub fn line(&self, instance: Option<InstanceLabel>, restarts: u64) -> String {
        let mut line = match (instance, self.waiting_for) {
            (Some(instance), _) => instance.to_string(),
            (None, Some(event)) => event.to_string(),
            (None, None) => "no instance".to_owned(),
        };

        let plural = if restarts == 1 { "" } else { "s" };
        line += &format!(", {restarts} restart{plural}");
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
    use crate::supervisor::log_event::WarnReason;

    const NOW: MonotonicTime = MonotonicTime::from_ns(0);
    const RESTARTED: LogKind = LogKind::Restarted {
        took: Duration::ZERO,
    };

    fn exit_with(code: i32, reason: Option<WarnReason>) -> LogKind {
        LogKind::Lost {
            status: ExitStatus::Exited(code),
            phase: Phase::Started,
            reason,
            marked_failed: false,
            planned: false,
            restarts: true,
        }
    }

    #[test]
    fn only_exit_status_0_after_a_second_is_not_a_failure() {
        for (code, reason, ran_ms, expected_failures) in [
            (0, None, 1000, 0),
            (0, None, 999, 3),
            (1, None, 5000, 3),
            (0, Some(WarnReason::Silent), 5000, 3),
        ] {
            let mut uptime = Duration::from_secs(100);
            let mut history = EventHistory::new(uptime);

            // Three instances in a row run and exit in the same way.
            for id in 1..=3 {
                uptime += Duration::from_millis(ran_ms);
                history.note(LogEvent::of(id, None, exit_with(code, reason)), NOW, uptime);
                history.note(LogEvent::of(id + 1, None, RESTARTED), NOW, uptime);
            }

            assert_eq!(history.recent_restarts.count_at(NOW), 3);
            let failures = history.recent_failures.count_at(NOW);
            assert_eq!(failures, expected_failures, "{code} after {ran_ms} ms");
        }
    }

    #[test]
    fn line_names_the_instance_the_restarts_and_the_last_event() {
        let first_pid = Some(Pid::from_raw(70));
        let second_pid = Some(Pid::from_raw(71));
        let last = "last: instance 1 (pid 70) exited 3 and is restarted";

        // The first instance is running.
        let mut history = EventHistory::default();
        let line = history.line(Some(InstanceLabel(Some(1), first_pid)), 0);
        assert_eq!(line, "instance 1 (pid 70), 0 restarts");

        // It has exited.
        let exit = LogEvent::of(1, first_pid, exit_with(3, None));
        history.note(exit, NOW, Duration::ZERO);
        let line = history.line(None, 0);
        assert_eq!(line, format!("no instance, 0 restarts, {last}"));

        // The restart is delayed.
        let pause = Duration::from_millis(250);
        let delay = LogEvent::of(2, None, LogKind::Delayed { pause });
        history.note(delay, NOW, Duration::ZERO);
        let waiting = "instance 2 is started in 250 ms (restart delay)";
        let line = history.line(None, 0);
        assert_eq!(line, format!("{waiting}, 0 restarts, {last}"));

        // The second instance is running.
        history.note(LogEvent::of(2, second_pid, RESTARTED), NOW, Duration::ZERO);
        let line = history.line(Some(InstanceLabel(Some(2), second_pid)), 1);
        assert_eq!(line, format!("instance 2 (pid 71), 1 restart, {last}"));
    }
}
