//! A small simulated world around the machine: an instance that may store anything on its control page, the kernel, a
//! debugger and corosync. It answers the effects of the machine as the event loop does, and panics if the machine breaks
//! one of the promises of the library.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::CmapState;
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::supervisor::machine::{
    DaemonizedChild, Effect, Event, EventContext, MAX_EFFECTS, Machine,
};
use crate::time::MonotonicTime;
use crate::wrapper::{EXIT_AFTER_HANG, SHUTDOWN_TIME};

// The promises of sam_overview(3) and docs/migrating.md. A panic begins with the promise that is broken.
const SILENCE: &str = "a silent instance is warned after an interval, and killed after another one";
const WARNING: &str = "no instance is killed without a warning that it had time to answer";
const DYING: &str =
    "a crashed instance is not taken for a silent one, and has the time to write its core file";
const QUORUM: &str =
    "an instance starts with quorum alone, and is killed an interval after its loss";
const WAKE_UP: &str = "the supervisor wakes up in time, and not all the time";
const DEAD: &str = "no signal is sent when the instance has ended";
const ONE: &str = "there is one instance at most, and one spare";
const NEXT: &str = "the next instance has the next id";
const RESTART: &str = "an instance that ended while started is restarted, unless it was not to be";
const TOLD: &str = "no restart follows when the program was told to end";
const END: &str = "the supervisor ends as its last instance did";
const CMAP: &str = "cmap shows heartbeats that were sent, and no failure where there was none";

const PID: Pid = Pid::from_raw(4711);
const SECOND: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL when the service manager aborts the program.
const ABORT_GRACE: Duration = Duration::from_secs(5);
/// The time that the kernel has to write a core file.
const CORE_GRACE: Duration = Duration::from_secs(30);
/// The time at which the first instance is made. All numbers in a world that are no times are smaller.
pub const START: MonotonicTime = MonotonicTime::from_ns(1 << 50);

/// Something that happens around the supervisor. Where it has a duration, the instance forges a time that is so much later
/// than the present.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Act {
    /// Time passes, until the supervisor wakes up at the latest.
    Pass(Duration),
    /// The supervisor sleeps until the machine wants to wake up, and so much longer.
    Sleep(Duration),
    Enter(Phase, Duration),
    Heartbeat(Duration),
    Unhealthy(Duration),
    MarkFailed,
    /// The instance stores these values on its control page.
    Store(View),
    /// The kernel wakes the supervisor for this event.
    Event(Event),
    /// From now on, this is the answer to a search for a daemonized child.
    Leave(DaemonizedChild),
    /// From now on, the kernel forks processes, or refuses to.
    Fork(bool),
    /// From now on, a debugger traces the instance, or none does.
    Trace(bool),
    /// The instance crashes, and the kernel begins to write its core file.
    Crash,
    Quorum(QuorumState),
    /// cmap shows the state that the supervisor published last.
    CmapShows,
}

/// The latest step of the recovery of a living instance.
#[derive(Debug, Clone, Copy, PartialEq, Hash, Default)]
enum Stage {
    #[default]
    Well,
    Warned,
    LostQuorum,
    Dying,
    /// The instance has called `Instance::end` after a warning.
    ShuttingDown,
    Aborted,
    Killed,
}

#[derive(Debug, Clone, Hash, Default)]
pub struct World {
    pub now: MonotonicTime,
    pub machine: Machine,
    page: View,
    lives: bool,
    has_spare: bool,
    id: u32,
    /// The latest time on the control page that is not forged, or the birth of the instance.
    last_activity: MonotonicTime,
    stage: Stage,
    /// The time of the warning, or of the last sign of life before it.
    since: MonotonicTime,
    /// The supervisor may put the next step off until this time.
    put_off: MonotonicTime,
    /// `true` if the supervisor has postponed the next step, after lateness or SIGCONT. That is allowed once per step.
    is_excused: bool,
    told_to_end: bool,
    /// `true` if the last exit followed an `Instance::end` that did not count.
    ended_after_warning: bool,
    /// The end of the last instance, and whether the log said that it is restarted.
    ended: (ExitStatus, bool),
    pub is_over: bool,
    daemon: DaemonizedChild,
    forks: bool,
    is_traced: bool,
    /// A debugger traced the instance at the last look, and its silence does not count.
    is_held: bool,
    is_dying: bool,
    /// The time of the last look that found no crash.
    seen_alive: MonotonicTime,
    quorum: QuorumState,
    /// The state that cmap is to show, and the one that it shows.
    cmap: [Option<CmapState>; 2],
}

impl World {
    /// Returns a world in which the first instance was just made.
    pub fn new(rules: Rules) -> World {
        let mut machine = Machine::new(rules, Some(Signal::TERM));
        // Long enough for a spare behind an instance that was warned.
        machine.note_fork(Duration::from_millis(5));
        let mut world = World {
            now: START,
            machine,
            forks: true,
            ..World::default()
        };
        world.wake_up(Some(Event::Launched(PID)));
        world
    }

    /// Does nothing if `act` is not possible.
    pub fn apply(&mut self, act: Act) {
        let now = self.now;
        match act {
            _ if self.is_over => {}
            Act::Pass(time) => {
                let wake = self.machine.wake_at().filter(|&wake| wake <= now + time);
                self.now = wake.unwrap_or(now + time);
                if wake.is_some() {
                    self.wake_up(None);
                }
            }
            Act::Sleep(late) => {
                let Some(wake) = self.machine.wake_at() else {
                    return;
                };
                self.now = wake + late;
                self.look_for_activity(false);
                let was_excused = self.is_excused;
                if !late.is_zero() && self.is_due() {
                    self.excuse();
                }
                self.wake_up(None);
                // A supervisor that still searches for a daemonized child has put no deadline off.
                self.is_excused &= self.lives || was_excused;
            }
            Act::Event(Event::Died(_) | Event::Stopped(_)) if !self.lives => {}
            Act::Event(Event::SpareLost) if !self.has_spare => {}
            Act::Event(event) => self.wake_up(Some(event)),
            Act::Leave(daemon) => self.daemon = daemon,
            Act::Fork(forks) => self.forks = forks,
            Act::Trace(is_traced) => self.is_traced = is_traced,
            Act::Quorum(quorum) => {
                self.quorum = quorum;
                self.wake_up(None);
            }
            Act::CmapShows => {
                self.cmap[1] = self.cmap[0];
                self.wake_up(None);
            }
            // The remaining acts are those of the instance, or of a process that may be its daemonized child.
            _ if matches!(self.stage, Stage::Killed | Stage::ShuttingDown)
                || self.is_dying
                || !self.lives && self.daemon == DaemonizedChild::None => {}
            Act::Crash => self.is_dying = self.lives,
            Act::Enter(phase, later) => (self.page.phase, self.page.since) = (phase, now + later),
            Act::Heartbeat(later) => self.page.heartbeat = Some(now + later),
            Act::Unhealthy(later) => self.page.unhealthy = Some(now + later),
            Act::MarkFailed => self.page.marked_failed = true,
            Act::Store(view) => self.page = view,
        }
    }

    /// Has the machine handle `event`, what follows from it, and a tick, as the event loop does before it sleeps again.
    fn wake_up(&mut self, event: Option<Event>) {
        let events = [event, self.report(), Some(Event::Tick)];
        let mut events: VecDeque<Event> = events.into_iter().flatten().collect();
        while let Some(event) = events.pop_front() {
            self.note(event);
            let mut effects = vec![];
            self.machine.handle(
                event,
                EventContext {
                    now: self.now,
                    view: &self.page,
                    effects: &mut effects,
                },
            );
            assert!(effects.len() <= MAX_EFFECTS);
            for effect in effects {
                self.carry_out(effect, &mut events);
                if self.is_over {
                    return;
                }
            }
        }
        self.check_sleep();
    }

    /// Returns what the cluster helper reports, if there is one.
    fn report(&self) -> Option<Event> {
        let policy = self.machine.rules.policy;
        let report = ClusterReport {
            quorum: self.quorum,
            published: self.cmap[1],
            lost: false,
        };
        (policy.quorum || policy.cmap).then_some(Event::Corosync(report))
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::Launched(_) => {
                (self.lives, self.page, self.last_activity) = (true, View::NO_INSTANCE, self.now);
                (self.is_dying, self.is_held) = (false, false);
                self.id += 1;
                self.enter(Stage::Well, self.now);
            }
            Event::Died(status) => (self.lives, self.ended) = (false, (status, false)),
            Event::Searched(DaemonizedChild::Failed(status)) => self.ended.0 = status,
            Event::Signal { received, .. } => self.told_to_end |= received.ends_program,
            Event::Aborted => self.told_to_end = true,
            Event::SpareLost => self.has_spare = false,
            _ => {}
        }
        if let Event::Inspected { traced, .. } = event {
            if !self.is_dying {
                self.seen_alive = self.now;
            }
            self.is_held = traced && self.machine.rules.settings.debug_hold;
        }
        self.look_for_activity(self.is_held && matches!(event, Event::Inspected { .. }));
        // After a sign of life, which would forget it.
        if matches!(event, Event::Signal { received, .. } if received.signal == Signal::CONT) {
            self.excuse();
        }
    }

    fn enter(&mut self, stage: Stage, since: MonotonicTime) {
        (self.stage, self.since, self.is_excused) = (stage, since, false);
    }

    /// A sign of life, or the end of health checking, calls a warning off. Only the latter helps after a loss of quorum.
    fn look_for_activity(&mut self, is_traced: bool) {
        let traced_at = is_traced.then_some(self.now);
        let signs = [Some(self.page.since), self.page.heartbeat, traced_at]
            .into_iter()
            .flatten();
        let last_activity = signs
            .filter(|&sign| sign <= self.now)
            .fold(self.last_activity, MonotonicTime::max);
        let is_alive = last_activity > self.last_activity;
        self.last_activity = last_activity;
        let is_started = self.page.phase == Phase::Started;
        if !is_started {
            // The next look is an interval later.
            self.put_off = self.in_an_interval();
        }
        let since = if is_started { last_activity } else { self.now };
        let is_well = match self.stage {
            Stage::Well => is_alive || since != self.since,
            Stage::Warned => is_alive || is_traced || !is_started,
            Stage::LostQuorum => !is_started,
            Stage::Dying | Stage::ShuttingDown | Stage::Aborted | Stage::Killed => false,
        };
        if is_well {
            self.enter(Stage::Well, since);
        }
    }

    fn in_an_interval(&self) -> MonotonicTime {
        self.now + self.machine.rules.interval.unwrap_or_default()
    }

    fn excuse(&mut self) {
        if !std::mem::replace(&mut self.is_excused, true) {
            self.put_off = self.in_an_interval();
        }
    }

    fn is_due(&self) -> bool {
        self.due().is_some_and(|due| due <= self.now)
    }

    /// Returns the time of the next step of the recovery, if nothing happens before.
    fn due(&self) -> Option<MonotonicTime> {
        let interval = self.machine.rules.interval;
        let wait = match self.stage {
            Stage::Well | Stage::Warned => interval?,
            Stage::LostQuorum => interval.unwrap_or(SECOND),
            Stage::Dying => CORE_GRACE,
            Stage::ShuttingDown => SHUTDOWN_TIME,
            Stage::Aborted => ABORT_GRACE,
            Stage::Killed => return None,
        };
        Some(self.since + wait)
    }

    fn has_ended_conditionally(&self) -> bool {
        self.page.phase == Phase::Finalized && self.page.end_is_conditional
    }

    fn lacks_quorum(&self) -> bool {
        self.machine.rules.policy.quorum
            && matches!(self.quorum, QuorumState::No | QuorumState::Gone)
    }

    fn check_sleep(&self) {
        let wake = self.machine.wake_at();
        assert!(
            wake.is_none_or(|wake| wake > self.now),
            "{WAKE_UP}: {wake:?}"
        );
        if !self.lives {
            let soon = self.now + SECOND;
            return assert!(
                wake.is_some_and(|wake| wake <= soon),
                "{WAKE_UP}: {wake:?}, no instance"
            );
        }
        let is_checked =
            self.page.phase == Phase::Started && matches!(self.stage, Stage::Well | Stage::Warned);
        assert!(
            !(is_checked && self.lacks_quorum()),
            "{QUORUM}: it was not warned"
        );
        let mut latest = self.due();
        if matches!(self.stage, Stage::Well | Stage::Warned) {
            latest = latest.map(|due| due.max(self.put_off));
        }
        let is_in_time = latest.is_none_or(|latest| wake.is_some_and(|wake| wake <= latest));
        let promise = if self.stage == Stage::LostQuorum {
            QUORUM
        } else {
            SILENCE
        };
        assert!(
            is_in_time,
            "{promise}: wakes up at {wake:?}, due at {latest:?}"
        );
    }

    fn carry_out(&mut self, effect: Effect, events: &mut VecDeque<Event>) {
        let answer = match effect {
            Effect::Launch { id, .. } => {
                assert!(!self.lives, "{ONE}");
                assert!(id == self.id + 1, "{NEXT}: {id}");
                assert!(self.ended.1, "{RESTART}: it was not to be");
                assert!(!self.told_to_end, "{TOLD}");
                let is_made = std::mem::take(&mut self.has_spare) || self.forks;
                if is_made {
                    Event::Launched(PID)
                } else {
                    Event::LaunchFailed(libc::EAGAIN)
                }
            }
            Effect::MakeSpare => {
                assert!(self.lives && !self.has_spare, "{ONE}");
                self.has_spare = self.forks;
                if self.forks {
                    Event::SpareMade
                } else {
                    Event::SpareLost
                }
            }
            Effect::FindDaemonizedChild => Event::Searched(self.daemon),
            Effect::Inspect => Event::Inspected {
                traced: self.is_traced,
                dying: self.is_dying.then_some(ExitStatus::Unknown),
            },
            Effect::Publish(record) => {
                let failed = (self.page.phase == Phase::Started || self.ended_after_warning)
                    && !(self.told_to_end && self.stage == Stage::Well);
                assert!(
                    record.state != CmapState::Failed || failed || self.page.marked_failed,
                    "{CMAP}"
                );
                // A warning counts as a heartbeat.
                let is_silent = record.state == CmapState::Running && self.stage == Stage::Well;
                let latest = if is_silent {
                    self.last_activity
                } else {
                    self.now
                };
                assert!(record.last_updated <= Some(latest), "{CMAP}: {record:?}");
                self.cmap[0] = Some(record.state);
                return events.extend(self.report());
            }
            effect => return self.carry_out_silently(effect),
        };
        events.push_front(answer);
    }

    /// Carries out an effect that has no answer.
    fn carry_out_silently(&mut self, effect: Effect) {
        match effect {
            Effect::DropSpare => self.has_spare = false,
            Effect::Adopt(_) => {
                assert!(!self.lives, "{ONE}");
                self.lives = true;
                // The silence of the daemonized child begins now if the debugger held the instance.
                let was_held = std::mem::take(&mut self.is_held);
                self.look_for_activity(was_held);
            }
            Effect::Send(Signal::KILL) => {
                assert!(self.lives, "{DEAD}");
                // SIGKILL may be the warning signal.
                let is_warning =
                    self.since == self.now && self.machine.warn_signal == Some(Signal::KILL);
                let is_due = self.is_due() || is_warning;
                assert!(
                    self.stage != Stage::Well && is_due,
                    "{WARNING}: {:?}",
                    (self.stage, self.since)
                );
                if !is_warning {
                    self.enter(Stage::Killed, self.now);
                }
            }
            Effect::Send(_) | Effect::Forward(_) => assert!(self.lives, "{DEAD}"),
            Effect::GrantStart(since) => {
                let waits = self.page.phase == Phase::Waiting && self.page.since == since;
                assert!(
                    waits && self.quorum == QuorumState::Yes,
                    "{QUORUM}: it was started"
                );
                (self.page.phase, self.page.since) = (Phase::Started, self.now);
            }
            Effect::AckPublished(since) => {
                assert!(
                    self.page.since == since && self.cmap[0] == self.cmap[1],
                    "{CMAP}: not yet"
                );
            }
            Effect::Log(event) => self.judge(event),
            Effect::Finish(status) => {
                let (last, restarts) = self.ended;
                assert!(!self.lives && (!restarts || self.told_to_end), "{RESTART}");
                let reports_hang =
                    self.ended_after_warning && status == ExitStatus::Exited(EXIT_AFTER_HANG);
                assert!(
                    status == last || reports_hang || self.told_to_end,
                    "{END}: {status}"
                );
                self.is_over = true;
            }
            _ => {}
        }
    }

    /// Takes the steps of the recovery from the log.
    fn judge(&mut self, event: LogEvent) {
        match event.kind {
            LogKind::Dying { .. } => {
                assert!(self.is_dying, "{DYING}");
                self.enter(Stage::Dying, self.now);
            }
            LogKind::Warned { .. } => {
                // The look precedes the warning by a moment.
                let was_alive = self.now <= self.seen_alive + Duration::from_millis(2);
                assert!(was_alive || !self.is_dying, "{DYING}");
                assert!(
                    self.stage == Stage::Well && self.is_due(),
                    "{SILENCE}: warned early"
                );
                self.enter(Stage::Warned, self.now);
            }
            LogKind::Unhealthy { .. } => {
                let failed_at = self.page.unhealthy.filter(|&at| at <= self.now);
                self.enter(Stage::Warned, failed_at.expect("a failed health check"));
            }
            LogKind::QuorumWarning { .. } => {
                assert!(
                    self.lacks_quorum() && self.page.phase == Phase::Started,
                    "{QUORUM}: warned"
                );
                self.enter(Stage::LostQuorum, self.now);
            }
            LogKind::Aborted => self.enter(Stage::Aborted, self.now),
            LogKind::EndedAfterWarning { .. } => {
                assert!(self.has_ended_conditionally(), "{RESTART}: {event}");
                self.enter(Stage::ShuttingDown, self.now);
            }
            LogKind::Lost {
                restarts,
                reason,
                phase,
                ..
            } => {
                // `tests/warned_end.rs` checks which warnings count.
                self.ended_after_warning =
                    self.has_ended_conditionally() && reason.is_some() && phase == Phase::Started;
                let failed = (self.page.phase == Phase::Started || self.ended_after_warning)
                    && !self.told_to_end
                    && !self.page.marked_failed;
                let expected = failed && self.machine.rules.policy.recovery == Recovery::Restart;
                assert!(restarts == expected, "{RESTART}: {event}");
                self.ended.1 = restarts;
            }
            _ => {}
        }
    }
}
