//! Decides when to make a spare, which is the next instance, forked in advance.

use std::time::Duration;

use super::{Context, Effect, Event, Machine, State};
use crate::shared::status_page::Activity;
use crate::time::MonotonicTime;

/// The shortest duration of a fork that is worth a spare. Programs with some 50 MiB of memory or
/// more reach it. For others, a spare would only add to the load.
const SLOW_FORK: Duration = Duration::from_millis(2);

/// The time from the launch of an instance to the fork of the next spare, which would delay the start of the instance.
const HEAD_START: Duration = Duration::from_millis(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SpareState {
    /// There is no spare, and one may be forked from this time on. `None` until an instance was launched.
    Due(Option<MonotonicTime>),
    /// There is a spare, or the state machine has requested one.
    Ready,
}

impl Machine {
    /// Returns the time at which the next spare has to be forked. `None` if no spare is needed.
    pub(super) fn spare_due(&self) -> Option<MonotonicTime> {
        let SpareState::Due(at) = self.spare else { return None };
        at.filter(|_| self.wants_spare())
    }

    /// Returns `true` after two slow forks in a row, unless SAM_STANDBY decides. For a warned instance one is enough, if
    /// the fork is over well before the kill.
    fn wants_spare(&self) -> bool {
        let [last, before] = self.fork_times;
        let fits = self.activity().0 == Activity::Warned && last <= self.quorum_grace() / 4;
        self.rules.settings.standby.unwrap_or(last >= SLOW_FORK && (before >= SLOW_FORK || fits))
    }

    /// Requests a spare if one is due, and drops it when it is no longer wanted. To be called after each event.
    pub(super) fn maintain_spare(&mut self, event: Event, cx: &mut Context<'_>) {
        if self.has_released {
            return;
        }
        match event {
            Event::SpareMade => self.spare_retry.reset(),
            Event::SpareLost => self.spare = SpareState::Due(Some(cx.now + self.spare_retry.advance())),
            Event::Launched(_) => self.spare = SpareState::Due(Some(cx.now + HEAD_START)),
            _ => {}
        }
        if !matches!(self.state, State::Watching(_)) {
            return;
        }
        let is_healthy = self.activity().0 == Activity::Watched;
        if self.spare_due().is_some_and(|at| cx.now >= at) {
            self.spare = SpareState::Ready;
            cx.ask_for(Effect::MakeSpare);
        } else if self.spare == SpareState::Ready && is_healthy && !self.wants_spare() {
            self.spare = SpareState::Due(Some(cx.now));
            cx.ask_for(Effect::DropSpare);
        }
    }
}
