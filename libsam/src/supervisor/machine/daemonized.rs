//! The search for the process that continues in the place of an instance which exited with 0, as after daemon(3).

use std::time::Duration;

use super::health::{Health, QUORUM_GRACE, past};
use super::signals::NEW_INSTANCE_AGE;
use super::{Backoff, Effect, EventContext, Machine, RETRY_PAUSES, State};
use crate::cluster::record::CmapState;
use crate::shared::control_page::Phase;
use crate::signal::{ExitStatus, Pid};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::sys::proc::ChildInfo;
use crate::time::MonotonicTime;

/// The shortest wait before the supervisor adopts a process that has not called the library. Until then the process may
/// still execute another program, as the children of a shell do.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// The longest search for the process that continues after daemon(3), if the program was told to stop or the supervisor
/// cannot see the children of the instance.
const SEARCH_LIMIT: Duration = QUORUM_GRACE;

/// The longest time between the fork of a daemon and the exit of the instance. daemon(3) exits right after its fork, so
/// a process that was forked earlier is probably a worker.
const FRESH: Duration = Duration::from_secs(2);

/// The result of a search for the process that continues after daemon(3), where the instance exits with 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum DaemonizedChild {
    #[default]
    None,
    /// This process is the daemonized child: it has called the library since it was forked.
    Caller(Pid),
    /// No process has called the library yet, but some may still do so. The pid is given if there is only one.
    Silent(Option<Pid>),
    /// The daemonized child has called the library, and failed before it could be adopted.
    Failed(ExitStatus),
    /// The daemonized child cannot be found: the instance's children are not those of the supervisor, or /proc is unreadable.
    OutOfReach,
}

/// An instance that exited with 0.
#[derive(Debug, Clone, Copy)]
pub struct ExitedInstance {
    pub user: u32,
    pub ended: Duration,
    /// The process that has asked to take the place of the instance. A hostile instance may name any process.
    pub claimant: Option<Pid>,
}

impl ExitedInstance {
    /// Chooses the process that continues in the place of the instance: a descendant that the instance could signal. `None`
    /// stands for an orphan that has just exited.
    pub fn choose(&self, orphans: &[Option<ChildInfo>]) -> DaemonizedChild {
        let descendants = orphans
            .iter()
            .flatten()
            .filter(|orphan| orphan.is_as_forked);
        let candidates =
            descendants.filter(|orphan| self.user == 0 || orphan.users.contains(&self.user));
        if let Some(caller) = candidates
            .clone()
            .find(|orphan| Some(orphan.pid) == self.claimant)
        {
            return DaemonizedChild::Caller(caller.pid);
        }
        let mut daemons =
            candidates.filter(|it| it.leads_session || it.started + FRESH >= self.ended);
        match (daemons.next(), daemons.next()) {
            (Some(only), None) => DaemonizedChild::Silent(Some(only.pid)),
            // An orphan that has just exited may have left children of its own, which the next look finds.
            (None, _) if orphans.iter().all(Option::is_some) => DaemonizedChild::None,
            _ => DaemonizedChild::Silent(None),
        }
    }
}

impl Machine {
    /// Handles an instance that exited with 0. Starts the search for a process that continues in its place, unless the
    /// instance was warned before or has clearly finished.
    pub(super) fn begin_search(&mut self, cx: &mut EventContext) {
        let phase = self.watch.phase(cx.view);
        self.catch_up_quietly(cx);

        let has_finished = match phase {
            Phase::Finalized => true,
            // A program may call sam_stop, daemon(3), and then sam_start again.
            Phase::Stopped => self.termination.is_some() || self.rules.settings.wrapper.is_some(),
            _ => false,
        };
        let has_failed = cx.view.marked_failed
            || self.watch.reason.is_some()
            || self.watch.health != Health::Healthy;
        if has_finished || has_failed {
            return self.died(ExitStatus::Exited(0), cx);
        }

        self.retry = Backoff::default();
        self.enter(State::Searching(cx.now), None);
        cx.effects.push(Effect::FindDaemonizedChild);
    }

    /// Handles the result of a look for the daemonized child, the process that continues in the place of the instance.
    ///
    /// Adopts a process that has called the library. Where no heartbeat is due, also adopts the only process that may
    /// still call it, because nobody else would pass signals on to that process. After `sam_stop`, such a process is
    /// more likely a worker that is about to exit, so the supervisor only waits for it.
    pub(super) fn searched(
        &mut self,
        since: MonotonicTime,
        daemon: DaemonizedChild,
        cx: &mut EventContext,
    ) {
        self.watch.note_activity(self.watch.last_activity_in(cx));
        let is_stopped = cx.view.phase == Phase::Stopped;
        let due_interval = match cx.view.phase {
            Phase::Started => self.rules.interval,
            _ => None,
        };

        let adopts_silent = due_interval.is_none() && !is_stopped && cx.now >= since + SETTLE_TIME;
        match daemon {
            DaemonizedChild::Caller(pid) => return self.adopt(pid, cx),
            DaemonizedChild::Silent(Some(pid)) if adopts_silent => return self.adopt(pid, cx),
            DaemonizedChild::Failed(status) => return self.died(status, cx),
            _ => {}
        }

        let limit = self.search_limit(daemon, due_interval, is_stopped);
        let until = limit.map(|limit| since + limit);
        let may_live_on = due_interval.is_none() || past(cx.now, cx.view.heartbeat) > Some(since);
        if until.is_none_or(|until| cx.now < until) {
            if self.wake.is_none() {
                self.log(LogKind::Left { limit }, cx);
            }
            self.wake = until
                .into_iter()
                .chain([cx.now + self.retry.advance(RETRY_PAUSES)])
                .min();
        } else if daemon == DaemonizedChild::OutOfReach && may_live_on && !is_stopped {
            // A restart would run the program twice.
            self.watch.pid = None;
            self.log(LogKind::OutOfReach, cx);
            cx.effects.push(Effect::CleanUp(self.id));
            self.close(ExitStatus::Exited(0), CmapState::Gone, cx);
        } else {
            self.died(ExitStatus::Exited(0), cx);
        }
    }

    /// Returns how long the search may take, or `None` if it lasts for as long as candidates exist.
    fn search_limit(
        &self,
        daemon: DaemonizedChild,
        due_interval: Option<Duration>,
        is_stopped: bool,
    ) -> Option<Duration> {
        let limit = match daemon {
            DaemonizedChild::None => Some(Duration::ZERO),
            DaemonizedChild::OutOfReach if is_stopped => Some(Duration::ZERO),
            DaemonizedChild::OutOfReach => due_interval.or(Some(SEARCH_LIMIT)),
            _ => due_interval,
        };

        let is_shutting_down =
            self.termination.is_some() || (is_stopped && self.rules.settings.kill_group);
        if is_shutting_down {
            return Some(limit.unwrap_or(SEARCH_LIMIT).min(SEARCH_LIMIT));
        }
        limit
    }

    fn adopt(&mut self, pid: Pid, cx: &mut EventContext) {
        cx.effects.push(Effect::Adopt(pid));
        let before = self.watch.pid.replace(pid);
        self.log(LogKind::Adopted { before }, cx);
        let now = cx.now;
        // A termination signal may have come too late for the process that exited.
        let told = self
            .termination
            .filter(|&told| self.delivery(told, now) == ForwardOutcome::Forwarded);
        if let Some(received) = told {
            cx.effects.push(Effect::Forward(received));
            let (signal, sender, delivery) =
                (received.signal, received.sender, ForwardOutcome::Forwarded);
            self.log(
                LogKind::StopRequested {
                    signal,
                    sender,
                    delivery,
                },
                cx,
            );
        }
        if std::mem::take(&mut self.watch.traced) {
            self.watch.note_activity(now);
        }
        (self.state, self.watch.ready_at) = (State::Watching, now + NEW_INSTANCE_AGE);
        self.evaluate(cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_or_only_daemon_is_chosen_among_descendants_that_the_instance_could_signal() {
        let (pid, at) = (Pid::from_raw(71), Duration::from_secs);
        let fresh = ChildInfo {
            pid,
            is_as_forked: true,
            leads_session: false,
            started: at(199),
            users: [1, 7],
        };
        let (worker, foreign) = (
            ChildInfo {
                started: at(150),
                ..fresh
            },
            ChildInfo {
                is_as_forked: false,
                ..fresh
            },
        );
        let (leader, other) = (
            ChildInfo {
                leads_session: true,
                ..worker
            },
            ChildInfo {
                pid: Pid::from_raw(70),
                ..fresh
            },
        );
        for (user, claimant, orphans, expected) in [
            (
                0,
                Some(pid),
                &[Some(other), Some(worker)][..],
                DaemonizedChild::Caller(pid),
            ),
            (7, Some(pid), &[Some(fresh)], DaemonizedChild::Caller(pid)),
            (65534, Some(pid), &[Some(fresh)], DaemonizedChild::None),
            (0, Some(pid), &[Some(foreign)], DaemonizedChild::None),
            (
                0,
                None,
                &[Some(foreign), Some(worker)],
                DaemonizedChild::None,
            ),
            (
                0,
                None,
                &[Some(worker), Some(leader)],
                DaemonizedChild::Silent(Some(pid)),
            ),
            (
                0,
                None,
                &[Some(worker), Some(fresh)],
                DaemonizedChild::Silent(Some(pid)),
            ),
            (
                0,
                None,
                &[Some(leader), Some(other)],
                DaemonizedChild::Silent(None),
            ),
            (0, None, &[None], DaemonizedChild::Silent(None)),
        ] {
            let exited = ExitedInstance {
                user,
                ended: at(200),
                claimant,
            };
            assert_eq!(exited.choose(orphans), expected, "{exited:?}, {orphans:?}");
        }
    }
}
