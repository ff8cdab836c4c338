//! Decides when to make a spare, which is the next instance, forked in advance.

use std::time::Duration;

use super::{Backoff, Effect, Event, EventContext, Machine, RETRY_PAUSES, State};
use crate::shared::status_page::Activity;
use crate::time::MonotonicTime;

/// The shortest duration of a fork that is worth a spare. Programs with some 50 MiB of memory or
/// more reach it. For others, a spare would only add to the load.
const SLOW_FORK: Duration = Duration::from_millis(2);

/// How long after the launch of an instance the next spare is forked. An earlier fork would slow
/// down the start of the instance.
const HEAD_START: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) enum Spare {
    /// There is no instance yet, or no restart can follow.
    #[default]
    Unneeded,
    /// There is no spare. One may be forked from this time on.
    AllowedFrom(MonotonicTime),
    Forked,
}

impl Machine {
    /// Returns the time at which the next spare has to be forked. `None` if no spare is needed.
    pub(super) fn spare_due(&self) -> Option<MonotonicTime> {
        match self.spare {
            Spare::AllowedFrom(at) if self.wants_spare() => Some(at),
            _ => None,
        }
    }

    /// Returns `true` after two slow forks in a row, unless SAM_STANDBY says otherwise. For a
    /// warned instance one slow fork is enough, provided that it takes at most a quarter of the
    /// time between the warning and the kill.
    fn wants_spare(&self) -> bool {
        if let Some(standby) = self.rules.settings.standby {
            return standby;
        }

        let [last, previous] = self.fork_times;
        let is_warned = self.activity().0 == Activity::Warned;
        let time_until_kill = self.warning_grace();
        let is_ready_in_time = last <= time_until_kill / 4;
        last >= SLOW_FORK && (previous >= SLOW_FORK || (is_warned && is_ready_in_time))
    }

    /// Requests a spare if one is due, and drops it when it is no longer wanted. This is called
    /// after each event.
    pub(super) fn maintain_spare(&mut self, event: Event, cx: &mut EventContext) {
        if cx.view.fork_starts_threads {
            // Such a thread would run in the spare, too, and take requests away from the instance.
            self.rules.settings.standby.get_or_insert(false);
        }

        // No restart can follow.
        if self.has_released_listeners {
            return;
        }

        match event {
            Event::SpareMade => self.spare_retry = Backoff::default(),
            Event::SpareLost => {
                self.spare = Spare::AllowedFrom(cx.now + self.spare_retry.advance(RETRY_PAUSES))
            }
            Event::Launched(_) => self.spare = Spare::AllowedFrom(cx.now + HEAD_START),
            _ => {}
        }

        let is_due = self.spare_due().is_some_and(|at| cx.now >= at);
        let has_spare = self.spare == Spare::Forked;
        let is_healthy = self.activity().0 == Activity::Watched;
        if self.state == State::Watching && is_due {
            self.spare = Spare::Forked;
            cx.effects.push(Effect::MakeSpare);
        } else if has_spare && is_healthy && !self.wants_spare() {
            self.spare = Spare::AllowedFrom(cx.now);
            cx.effects.push(Effect::DropSpare);
        }
    }
}
