//! The search for the process that continues in the place of an instance which exited with 0, as
//! after daemon(3).

use std::time::Duration;

use super::claims::SignOfLife;
use super::health::{Health, past};
use super::{Backoff, Effect, EventContext, Machine, RETRY_PAUSES, State};
use crate::cluster::record::CmapState;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid};
use crate::supervisor::log_event::{ForwardOutcome, LogKind};
use crate::time::MonotonicTime;
use crate::wrapper::{DEFAULT_WARNING_GRACE, LeftoverPolicy, MAX_DAEMON_AGE, NEW_INSTANCE_AGE};

/// The shortest wait before the supervisor adopts a process that has not called the library. Until
/// then the process may still execute another program, as the children of a shell do.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// The time limit of the search if the program is shutting down, or if the supervisor cannot see
/// the children of the instance.
const SEARCH_LIMIT: Duration = DEFAULT_WARNING_GRACE;

/// The result of a search for the process that continues after daemon(3), where the instance exits
/// with 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum DaemonizedChild {
    #[default]
    None,
    /// This process is the daemonized child: it has called the library since it was forked.
    Caller(Pid),
    /// No process has called the library yet, but some still may. The pid is given if there is only
    /// one candidate.
    Silent(Option<Pid>),
    /// The daemonized child has called the library, and failed before it could be adopted.
    Failed(ExitStatus),
    /// The search is impossible: the instance's orphans are not reparented to the supervisor, or
    /// /proc is unreadable.
    OutOfReach,
}

/// A child of the supervisor that an instance may have left behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Orphan {
    pub pid: Pid,
    /// `true` if it descends from the instance and has not called execve(2), so that it can still
    /// call the library.
    pub is_fork: bool,
    pub leads_session: bool,
    /// Whether it leads a session, has closed the library's descriptor, and shows no sign of having
    /// called the library. `None` if that is unknown.
    pub is_detached: Option<bool>,
    /// When it was forked, as the time since boot.
    pub started: Duration,
    /// The real and the saved user id. A process with one of these ids may signal it.
    pub users: [u32; 2],
}

/// An instance that exited with 0.
#[derive(Debug, Clone, Copy)]
pub struct ExitedInstance {
    /// Its real user ID.
    pub user: u32,
    /// The time of its exit, since boot.
    pub exited_at: Duration,
    /// The process that has asked to take the place of the instance. A hostile instance may name
    /// any process.
    pub claimant: Option<Pid>,
    /// `true` shortly after an exit while health checking was off. A daemon whose parent has waited
    /// for it to initialise may be about to call `sam_start`.
    pub expects_start: bool,
}

impl ExitedInstance {
    /// Chooses the daemonized child among the `orphans`, where `None` stands for an orphan that has
    /// just exited.
    pub fn choose(&self, orphans: &[Option<Orphan>]) -> DaemonizedChild {
        let mut daemon = None;
        let mut daemon_count = 0;
        // An orphan that has just exited may have left children, which the next search will find.
        let mut may_find_more = orphans.iter().any(Option::is_none);

        for orphan in orphans.iter().flatten() {
            if !self.may_be_replaced_by(orphan) {
                continue;
            }
            if self.claimant == Some(orphan.pid) {
                return DaemonizedChild::Caller(orphan.pid);
            }
            if self.looks_like_daemon(orphan) {
                daemon = Some(orphan.pid);
                daemon_count += 1;
            } else if orphan.leads_session {
                may_find_more |= self.expects_start || orphan.is_detached.is_none();
            }
        }

        match daemon_count {
            0 if !may_find_more => DaemonizedChild::None,
            1 => DaemonizedChild::Silent(daemon),
            _ => DaemonizedChild::Silent(None),
        }
    }

    /// Returns `true` if `orphan` is a fork of the instance, which the instance was allowed to
    /// signal.
    fn may_be_replaced_by(&self, orphan: &Orphan) -> bool {
        let was_root = self.user == 0;
        let could_signal = was_root || orphan.users.contains(&self.user);
        orphan.is_fork && could_signal
    }

    /// Returns `true` if `orphan` was forked shortly before the exit, or has called setsid(2).
    ///
    /// A helper may call setsid(2) too, so an old orphan must also have kept our descriptor.
    /// Corosync's libsam likewise follows a child only while that keeps its pipe open.
    fn looks_like_daemon(&self, orphan: &Orphan) -> bool {
        let is_young = orphan.started + MAX_DAEMON_AGE >= self.exited_at;
        is_young || (orphan.leads_session && orphan.is_detached == Some(false))
    }
}

/// The progress of the search for a daemonized child.
#[derive(Debug, Clone, Copy, PartialEq, Hash)]
pub(super) struct Search {
    exited_at: MonotonicTime,
    /// `true` once the one search that may follow the time limit has been requested.
    has_requested_last: bool,
}

impl Search {
    /// Asks the event loop to look at the orphans.
    pub(super) fn request(self, cx: &mut EventContext) {
        let sign = if !self.has_new_heartbeat(cx) {
            SignOfLife::None
        } else if cx.view.since + MAX_DAEMON_AGE >= self.exited_at {
            SignOfLife::StartAndHeartbeat
        } else {
            SignOfLife::Heartbeat
        };
        cx.effects.push(Effect::FindDaemonizedChild(sign));
    }

    fn has_new_heartbeat(self, cx: &EventContext) -> bool {
        past(cx.now, cx.view.heartbeat) > Some(self.exited_at)
    }
}

impl Machine {
    /// Handles an exit with 0. Starts the search for a daemonized child, unless the instance has
    /// failed or has clearly finished.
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
        // A kept login looks like a daemon, especially if /proc hides its mappings.
        let keeps_orphans = self.rules.settings.leftover_policy() == Some(LeftoverPolicy::Keep);
        if has_finished || has_failed || keeps_orphans {
            return self.handle_exit(ExitStatus::Exited(0), cx);
        }

        let search = Search {
            exited_at: cx.now,
            has_requested_last: false,
        };
        self.retry = Backoff::default();
        self.enter(State::Searching(search), None);
        search.request(cx);
    }

    /// Handles the result of a search.
    ///
    /// A process that has called the library is adopted. If no heartbeat is due, so is the only
    /// process that still might call it, because nobody else would forward signals to that process.
    /// After `sam_stop`, such a process is more likely a worker that is about to exit, so the
    /// supervisor only waits for it.
    pub(super) fn handle_search_result(
        &mut self,
        search: Search,
        found: DaemonizedChild,
        cx: &mut EventContext,
    ) {
        self.watch.note_activity(self.watch.last_activity_in(cx));

        let adopts_silent = self.interval_in_force(cx.view).is_none()
            && cx.view.phase != Phase::Stopped
            && cx.now >= search.exited_at + SETTLE_TIME;
        match found {
            DaemonizedChild::Caller(pid) => self.adopt(pid, cx),
            DaemonizedChild::Silent(Some(pid)) if adopts_silent => self.adopt(pid, cx),
            DaemonizedChild::Failed(status) => self.handle_exit(status, cx),
            _ => self.continue_search(search, found, cx),
        }
    }

    /// Returns the interval if heartbeats are currently due.
    fn interval_in_force(&self, view: &View) -> Option<Duration> {
        match view.phase {
            Phase::Started => self.rules.interval,
            _ => None,
        }
    }

    /// Schedules another search, unless the time limit has passed.
    fn continue_search(&mut self, search: Search, found: DaemonizedChild, cx: &mut EventContext) {
        let limit = self.search_limit(found, cx.view);
        let deadline = limit.map(|limit| search.exited_at + limit);
        if deadline.is_some_and(|deadline| cx.now >= deadline) {
            return self.handle_search_timeout(search, found, cx);
        }

        let is_first_search = self.wake.is_none();
        if is_first_search {
            self.log(LogKind::Left { limit }, cx);
        }

        let retry_at = cx.now + self.retry.advance(RETRY_PAUSES);
        self.wake = Some(deadline.map_or(retry_at, |deadline| deadline.min(retry_at)));
    }

    /// Gives up, except that a new heartbeat earns one last search. A daemon may have called
    /// `sam_start` while the supervisor was reading /proc, in which case `found` is out of date.
    fn handle_search_timeout(
        &mut self,
        mut search: Search,
        found: DaemonizedChild,
        cx: &mut EventContext,
    ) {
        if search.has_requested_last || !search.has_new_heartbeat(cx) {
            return self.give_up_search(search, found, cx);
        }

        search.has_requested_last = true;
        self.state = State::Searching(search);
        search.request(cx);
    }

    /// Treats the exit like any other, unless the program may still be running out of the
    /// supervisor's reach. A restart would then run it twice, so the supervisor exits.
    ///
    /// A process that has stayed silent is left running. It may be a daemon without heartbeats, but
    /// a background job makes the same system calls.
    fn give_up_search(&mut self, search: Search, found: DaemonizedChild, cx: &mut EventContext) {
        let may_be_silent = self.interval_in_force(cx.view).is_none();
        let may_be_running = found == DaemonizedChild::OutOfReach
            && cx.view.phase != Phase::Stopped
            && (search.has_new_heartbeat(cx) || may_be_silent);
        if !may_be_running {
            return self.handle_exit(ExitStatus::Exited(0), cx);
        }

        self.watch.pid = None;
        self.log(LogKind::OutOfReach, cx);
        cx.effects.push(Effect::CleanUp(self.id));
        self.close(ExitStatus::Exited(0), CmapState::Gone, cx);
    }

    /// Returns how long the search may take, or `None` if it lasts for as long as candidates exist.
    fn search_limit(&self, found: DaemonizedChild, view: &View) -> Option<Duration> {
        let interval = self.interval_in_force(view);
        let is_stopped = view.phase == Phase::Stopped;
        let limit = match found {
            DaemonizedChild::None => Some(Duration::ZERO),
            DaemonizedChild::OutOfReach if is_stopped => Some(Duration::ZERO),
            DaemonizedChild::OutOfReach => interval.or(Some(SEARCH_LIMIT)),
            _ => interval,
        };

        let is_shutting_down =
            self.termination.is_some() || (is_stopped && self.rules.settings.kill_group);
        if is_shutting_down {
            return Some(limit.unwrap_or(SEARCH_LIMIT).min(SEARCH_LIMIT));
        }
        limit
    }

    /// Supervises `pid` in place of the instance that has exited.
    fn adopt(&mut self, pid: Pid, cx: &mut EventContext) {
        cx.effects.push(Effect::Adopt(pid));
        let before = self.watch.pid.replace(pid);
        self.log(LogKind::Adopted { before }, cx);

        // A termination signal may have arrived too late for the process that exited.
        if let Some(received) = self.termination {
            let delivery = self.delivery(received, cx.now);
            if delivery == ForwardOutcome::Forwarded {
                cx.effects.push(Effect::Forward(received));
                self.log_stop_request(received, delivery, cx);
            }
        }

        // If a debugger held the instance, the silence of its child begins now.
        if self.watch.traced {
            self.watch.traced = false;
            self.watch.note_activity(cx.now);
        }

        self.state = State::Watching;
        self.watch.ready_at = cx.now + NEW_INSTANCE_AGE;
        self.evaluate(cx);

        // A worker may have called `sam_mark_failed` during the search.
        if self.must_kill_for_mark(cx.view) {
            cx.effects.push(Effect::Inspect);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DaemonizedChild::{Caller, Silent};
    use super::*;

    const ROOT: u32 = 0;
    const DAEMON_USER: u32 = 7;
    const UNRELATED_USER: u32 = 65534;
    const PID: Pid = Pid::from_raw(71);
    const EXITED_AT: Duration = Duration::from_secs(200);

    /// A process that was forked just before the instance exited.
    const DAEMON: Orphan = Orphan {
        pid: PID,
        is_fork: true,
        leads_session: false,
        is_detached: Some(false),
        started: Duration::from_secs(199),
        users: [1, DAEMON_USER],
    };
    const OTHER_DAEMON: Orphan = Orphan {
        pid: Pid::from_raw(70),
        ..DAEMON
    };
    const OTHER_PROGRAM: Orphan = Orphan {
        is_fork: false,
        ..DAEMON
    };
    /// A process that was forked long before the instance exited.
    const WORKER: Orphan = Orphan {
        started: Duration::from_secs(150),
        ..DAEMON
    };
    const SESSION_LEADER: Orphan = Orphan {
        leads_session: true,
        ..WORKER
    };
    const DETACHED_HELPER: Orphan = Orphan {
        pid: Pid::from_raw(69),
        is_detached: Some(true),
        ..SESSION_LEADER
    };

    #[test]
    fn claimant_is_chosen_if_it_is_a_fork_that_the_instance_could_signal() {
        for (user, orphans, expected) in [
            // The claimant is chosen even if it is a worker, and another orphan looks like a
            // daemon.
            (ROOT, vec![Some(OTHER_DAEMON), Some(WORKER)], Caller(PID)),
            (DAEMON_USER, vec![Some(DAEMON)], Caller(PID)),
            (UNRELATED_USER, vec![Some(DAEMON)], DaemonizedChild::None),
            (ROOT, vec![Some(OTHER_PROGRAM)], DaemonizedChild::None),
        ] {
            let instance = ExitedInstance {
                user,
                exited_at: EXITED_AT,
                claimant: Some(PID),
                expects_start: false,
            };

            assert_eq!(instance.choose(&orphans), expected, "{user}, {orphans:?}");
        }
    }

    #[test]
    fn without_a_claimant_only_a_sole_daemon_is_chosen() {
        let instance = ExitedInstance {
            user: ROOT,
            exited_at: EXITED_AT,
            claimant: None,
            expects_start: false,
        };
        let hidden_helper = Orphan {
            is_detached: None,
            ..DETACHED_HELPER
        };

        for (orphans, expected) in [
            (
                vec![Some(OTHER_PROGRAM), Some(WORKER)],
                DaemonizedChild::None,
            ),
            (vec![Some(WORKER), Some(SESSION_LEADER)], Silent(Some(PID))),
            (vec![Some(WORKER), Some(DAEMON)], Silent(Some(PID))),
            // Two orphans look like daemons, so neither is chosen.
            (vec![Some(SESSION_LEADER), Some(OTHER_DAEMON)], Silent(None)),
            // An orphan that has just exited may have left a daemon.
            (vec![None], Silent(None)),
            // An old orphan whose descriptors are unknown is awaited, but not chosen.
            (vec![Some(hidden_helper), Some(WORKER)], Silent(None)),
        ] {
            assert_eq!(instance.choose(&orphans), expected, "{orphans:?}");
        }
    }

    #[test]
    fn detached_orphan_is_chosen_only_if_it_is_young() {
        let detached_daemon = Orphan {
            leads_session: true,
            is_detached: Some(true),
            ..DAEMON
        };

        for (expects_start, orphans, expected) in [
            (false, vec![Some(DETACHED_HELPER)], DaemonizedChild::None),
            // The search goes on, in case the orphan calls `sam_start`.
            (true, vec![Some(DETACHED_HELPER)], Silent(None)),
            (false, vec![Some(detached_daemon)], Silent(Some(PID))),
            // The helper does not keep the supervisor from choosing the daemon.
            (
                true,
                vec![Some(DETACHED_HELPER), Some(DAEMON)],
                Silent(Some(PID)),
            ),
        ] {
            let instance = ExitedInstance {
                user: ROOT,
                exited_at: EXITED_AT,
                claimant: None,
                expects_start,
            };

            assert_eq!(instance.choose(&orphans), expected, "{orphans:?}");
        }
    }
}
