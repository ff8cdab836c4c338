//! Summarises the log lines of a program that keeps exiting with 0 at once.
//!
//! Such an exit is no failure, so the restart has no delay, and two lines for each of thousands of
//! restarts per second would fill a disk. Failures always keep their own lines.

use std::mem;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::log_text::{InstanceLabel, Millis};
use crate::log::Entry;
use crate::signal::ExitStatus;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::time::{Backoff, MonotonicTime};

/// A flood begins after this many clean exits within [`WINDOW`].
const MAX_EXITS: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);

/// A flood is over when there has been no clean exit for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The time that one summary covers, which grows while the flood lasts.
const SUMMARY_PERIODS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(60);

/// The number of events that may be held back about one instance.
const MAX_HELD: usize = 8;

/// The exits that have had no line yet.
struct Omitted {
    count: u64,
    since: MonotonicTime,
    summary_due: MonotonicTime,
    last_exit: LogEvent,
}

/// Recognises a flood, and keeps the events that the log has not shown.
#[derive(Default)]
pub struct Flood {
    /// The number of clean exits since `window_began`. There is a flood while it exceeds
    /// [`MAX_EXITS`].
    exits: u32,
    window_began: MonotonicTime,
    last_exit_at: MonotonicTime,
    summary_period: Backoff,
    omitted: Option<Omitted>,
    /// The routine events about the current instance, such as its start. They are dropped if that
    /// instance exits cleanly too.
    held: Vec<LogEvent>,
}

/// Returns `true` for an exit with 0 that no warning or request has caused, and that leads to a
/// restart.
fn is_clean_exit(kind: LogKind) -> bool {
    matches!(
        kind,
        LogKind::Lost {
            status: ExitStatus::Exited(0),
            reason: None,
            planned: false,
            restarts: true,
            ..
        }
    )
}

/// Returns `true` for an event that may accompany every clean exit.
fn is_routine(kind: LogKind) -> bool {
    matches!(
        kind,
        LogKind::Restarted { .. }
            | LogKind::Delayed { .. }
            | LogKind::Left { .. }
            | LogKind::Adopted { .. }
            | LogKind::GroupEnded { survived: 0, .. }
    )
}

impl Flood {
    /// Takes `event` if it is part of a flood. If this returns `false`, the caller has to log the
    /// [`summary`](Self::take_summary) and then the event.
    pub fn absorb(&mut self, event: LogEvent, now: MonotonicTime) -> bool {
        if is_clean_exit(event.kind) {
            self.count_exit(now);
            if self.is_under_way() {
                self.omit(event, now);
            }
            return self.is_under_way();
        }

        let may_hold = self.omitted.is_some() && is_routine(event.kind);
        if !may_hold || self.held.len() == MAX_HELD || self.held.try_reserve(1).is_err() {
            return false;
        }
        self.held.push(event);
        true
    }

    /// Returns when the summary has to be logged, if there is anything to summarise.
    pub fn due(&self) -> Option<MonotonicTime> {
        let omitted = self.omitted.as_ref()?;
        Some(omitted.summary_due.min(self.last_exit_at + QUIET_TIME))
    }

    /// Returns the line about the omitted exits, and the events that have followed the last one.
    pub fn take_summary(&mut self) -> Option<(Entry, Vec<LogEvent>)> {
        let omitted = self.omitted.take()?;
        let LogEvent { id, pid, .. } = omitted.last_exit;

        let mut entry = omitted.last_exit.entry();
        if omitted.count > 1 {
            entry.text = format!(
                "{} instances exited 0 and were restarted within {}, the last was {} \
                 (SAM_RESTART_DELAY slows this down)",
                omitted.count,
                Millis(self.last_exit_at.saturating_since(omitted.since)),
                InstanceLabel(id, pid)
            );
            entry.fields.push(("COUNT", omitted.count.to_string()));
        }
        Some((entry, mem::take(&mut self.held)))
    }

    fn is_under_way(&self) -> bool {
        self.exits > MAX_EXITS
    }

    fn count_exit(&mut self, now: MonotonicTime) {
        let counts_until = if self.is_under_way() {
            self.last_exit_at + QUIET_TIME
        } else {
            self.window_began + WINDOW
        };
        if now >= counts_until {
            self.exits = 0;
            self.window_began = now;
            self.summary_period = Backoff::default();
        }

        self.exits = self.exits.saturating_add(1);
        self.last_exit_at = now;
    }

    fn omit(&mut self, exit: LogEvent, now: MonotonicTime) {
        self.held.clear();
        match &mut self.omitted {
            Some(omitted) => {
                omitted.count += 1;
                omitted.last_exit = exit;
            }
            None => {
                self.omitted = Some(Omitted {
                    count: 1,
                    since: now,
                    summary_due: now + self.summary_period.advance(SUMMARY_PERIODS),
                    last_exit: exit,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::control_page::Phase;
    use crate::supervisor::log_event::WarnReason;

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_ns((100_000 + ms) * 1_000_000)
    }

    fn exit(id: u32, code: i32, reason: Option<WarnReason>) -> LogEvent {
        let kind = LogKind::Lost {
            status: ExitStatus::Exited(code),
            phase: Phase::Started,
            reason,
            marked_failed: false,
            planned: false,
            restarts: true,
        };
        LogEvent::of(id, None, kind)
    }

    fn restart(id: u32) -> LogEvent {
        let took = Duration::ZERO;
        LogEvent::of(id, None, LogKind::Restarted { took })
    }

    /// Lets `count` instances exit with 0, one every `period_ms`. Returns how many got no line.
    fn run(flood: &mut Flood, count: u32, period_ms: u64) -> u32 {
        let mut omitted = 0;
        for id in 1..=count {
            let now = at(u64::from(id) * period_ms);
            let is_omitted = flood.absorb(exit(id, 0, None), now);
            assert_eq!(flood.absorb(restart(id + 1), now), is_omitted);
            omitted += u32::from(is_omitted);
        }
        omitted
    }

    #[test]
    fn only_more_than_ten_exits_per_second_are_a_flood() {
        for (count, period_ms, omitted) in [(100, 1, 0), (1000, 100, 0), (1000, 99, 900)] {
            assert_eq!(run(&mut Flood::default(), count, period_ms), omitted);
        }
    }

    #[test]
    fn summary_has_the_exact_count_and_is_followed_by_the_last_restart() {
        let mut flood = Flood::default();
        run(&mut flood, 150, 1);
        assert_eq!(flood.due(), Some(at(1101)));

        let (summary, held) = flood.take_summary().unwrap();

        let expected = "50 instances exited 0 and were restarted within 49 ms, the last was \
                        instance 150";
        assert!(summary.text.starts_with(expected), "{}", summary.text);
        assert!(summary.fields.contains(&("COUNT", "50".to_owned())));
        assert_eq!(held, [restart(151)]);
        assert_eq!(flood.due(), None);
    }

    #[test]
    fn failure_in_a_flood_keeps_its_lines() {
        for failure in [exit(151, 1, None), exit(151, 0, Some(WarnReason::Silent))] {
            let mut flood = Flood::default();
            run(&mut flood, 150, 1);

            assert!(!flood.absorb(failure, at(151)));
            assert!(flood.take_summary().is_some());
            assert!(!flood.absorb(restart(152), at(151)));
        }
    }

    #[test]
    fn flood_is_over_after_a_quiet_second() {
        for (next_exit_ms, is_omitted) in [(1149, true), (1150, false)] {
            let mut flood = Flood::default();
            run(&mut flood, 150, 1);

            assert_eq!(
                flood.absorb(exit(151, 0, None), at(next_exit_ms)),
                is_omitted
            );
        }
    }
}
