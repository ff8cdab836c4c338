//! A small simulated world around the state machine: the kernel, a debugger, corosync, and an
//! instance that may store anything on its control page.
//!
//! The world answers effects as the event loop does. It keeps its own account of what the state
//! machine is allowed to do, and panics if one of the library's promises is broken.

mod shutdown;
mod workers;

use std::collections::VecDeque;
use std::time::Duration;

use self::shutdown::Shutdown;
use self::workers::Workers;
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::shared::control_page::{Phase, View};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::supervisor::machine::{
    DaemonizedChild, Effect, Event, EventContext, MAX_EFFECTS, Machine,
};
use crate::time::MonotonicTime;
use crate::wrapper::{EXIT_AFTER_HANG, USUAL_STOP_TIMEOUT};

// The promises of sam_overview(3) and docs/migrating.md. A panic message begins with the promise
// that was broken.
const SILENCE: &str = "a silent instance is warned after an interval, and killed after another one";
const LATE_START: &str = "an instance that has not started is warned after the start timeout";
const WARNING: &str = "no instance is killed without a warning that it had time to answer";
const DYING: &str = "a crashed instance is not mistaken for a hung one, and has time to dump core";
const QUORUM: &str =
    "an instance starts only with quorum, and is killed an interval after its loss";
const WAKE_UP: &str = "the supervisor wakes up in time, and does not spin";
const NO_STRAY_SIGNAL: &str = "no signal is sent after the instance has exited";
const ONE_INSTANCE: &str = "there is at most one instance and one spare";
const NEXT_ID: &str = "the next instance has the next id";
const RESTART: &str = "a started instance is restarted exactly if the policy calls for it";
const TERMINATION: &str = "no restart follows a termination signal";
const REQUEST: &str = "a requested restart follows at once, whatever the limit and the delay";
const EXIT_STATUS: &str = "the supervisor exits with the status of its last instance";
const CMAP: &str = "cmap shows only real heartbeats and real failures";
const MARK: &str = "sam_mark_failed kills the instance at once, unless that is already ending";

const PID: Pid = Pid::from_raw(4711);
const SECOND: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL when the service manager aborts the program.
const ABORT_GRACE: Duration = Duration::from_secs(5);
/// The time that the kernel has to write a core file.
const CORE_GRACE: Duration = Duration::from_secs(30);
/// The time at which the first instance is launched. It is greater than any number in a world that
/// is not a time.
pub const START: MonotonicTime = MonotonicTime::from_ns(1 << 50);

/// Something that happens around the supervisor.
///
/// The duration in `Enter`, `Heartbeat` and `Unhealthy` is added to the time that the instance
/// stores. Anything but zero forges a time in the future.
#[derive(Debug, Clone, Copy, PartialEq)]
#[cfg_attr(fuzzing, allow(dead_code, reason = "the fuzzer omits some acts"))]
pub enum Act {
    /// This much time passes, or less if the supervisor wakes up earlier.
    Pass(Duration),
    /// The supervisor sleeps until its next deadline, and wakes up this much too late.
    Sleep(Duration),
    /// This much time passes, in which the supervisor wakes up whenever it has planned to.
    Wait(Duration),
    Enter(Phase, Duration),
    Heartbeat(Duration),
    Unhealthy(Duration),
    /// A Python program withholds a heartbeat because of an overdue deadline.
    MissDeadline,
    /// The instance chooses this warning signal.
    WarnWith(Signal),
    /// The instance forks a worker.
    ForkWorker,
    /// All workers exit, which wakes the supervisor.
    ExitWorkers,
    MarkFailed,
    /// A forked process calls `sam_mark_failed`, which also wakes the supervisor.
    MarkFailedInFork,
    /// A wrapper reports that its program has exited before any request for a restart.
    ReportExit,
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

/// How far the recovery of a running instance has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Hash, Default)]
enum Stage {
    #[default]
    Healthy,
    Warned,
    HangSignalSent,
    LostQuorum,
    Dying,
    /// The instance has called `Instance::end` after a warning.
    ShuttingDown,
    Aborted,
    /// The log has announced the kill after `sam_mark_failed`.
    Marked,
    Killed,
}

#[derive(Debug, Clone, Hash, Default)]
pub struct World {
    pub now: MonotonicTime,
    pub machine: Machine,
    /// `true` once the supervisor has exited.
    pub is_over: bool,

    // The instance.
    id: u32,
    page: View,
    has_instance: bool,
    is_traced: bool,
    is_dying: bool,
    /// `true` once the supervisor has acted on `sam_finalize`.
    has_finalized: bool,
    shutdown: Shutdown,
    workers: Workers,

    // The rest of the system.
    has_spare: bool,
    fork_succeeds: bool,
    daemonized_child: DaemonizedChild,
    quorum: QuorumState,
    cmap_requested: Option<CmapState>,
    cmap_shown: Option<CmapState>,

    // The world's own account of the recovery.
    stage: Stage,
    /// The time of the warning, or of the last sign of life if there has been no warning.
    stage_since: MonotonicTime,
    /// The latest time on the control page that is not forged, or else the launch of the instance.
    last_activity: MonotonicTime,
    /// The time of the last warning for silence, even if a heartbeat has cancelled it.
    warned_at: MonotonicTime,
    /// The supervisor may postpone the next step until this time.
    extended_until: MonotonicTime,
    /// A request for a restart rules out a warning for silence before this time.
    excused_until: MonotonicTime,
    /// `true` if the deadline has been extended after lateness or SIGCONT, which is allowed once
    /// per step.
    extension_used: bool,
    /// `true` if the instance was warned because it had not started, and has not recovered.
    is_late_to_start: bool,
    /// `true` if the last inspection found a debugger, so that silence does not count.
    is_held: bool,
    /// The time of the last inspection that found no crash.
    seen_alive_at: MonotonicTime,

    // The world's own account of the last exit.
    stop_requested: bool,
    /// `true` from a request for a restart until the next attempt to launch an instance.
    restart_requested: bool,
    /// The restarts that count towards the limit, whose window outlasts every sequence.
    counted_restarts: usize,
    /// `true` if the last SIGHUP for this instance came from a terminal that has hung up.
    has_lost_terminal: bool,
    last_status: ExitStatus,
    /// `true` if the log has announced a restart.
    restart_announced: bool,
    /// `true` if the exit followed an `Instance::end` that was only a response to a warning.
    ended_after_warning: bool,
}

impl World {
    /// Returns a world in which the first instance has just been launched.
    pub fn new(rules: Rules) -> World {
        let mut machine = Machine::new(rules, Some(Signal::TERM));
        // This is slow enough for a warned instance to get a spare.
        machine.note_fork(Duration::from_millis(5));

        let mut world = World {
            now: START,
            machine,
            fork_succeeds: true,
            ..World::default()
        };
        world.wake_up(Some(Event::Launched(PID)));
        world
    }

    /// Lets `act` happen, unless it is impossible in the current state.
    pub fn apply(&mut self, act: Act) {
        if !self.is_possible(act) {
            return;
        }

        match act {
            Act::Pass(duration) => self.pass(duration),
            Act::Sleep(lateness) => self.sleep(lateness),
            Act::Wait(duration) => self.wait(duration),
            Act::Event(event) => self.wake_up(Some(event)),
            Act::Leave(child) => self.daemonized_child = child,
            Act::Fork(succeeds) => self.fork_succeeds = succeeds,
            Act::Trace(is_traced) => self.is_traced = is_traced,
            Act::Quorum(quorum) => {
                self.quorum = quorum;
                self.wake_up(None);
            }
            Act::CmapShows => {
                self.cmap_shown = self.cmap_requested;
                self.wake_up(None);
            }
            Act::Crash => self.is_dying = self.has_instance,
            Act::Enter(phase, offset) => {
                self.page.phase = phase;
                self.page.since = self.now + offset;
            }
            Act::Heartbeat(offset) => self.page.heartbeat = Some(self.now + offset),
            Act::Unhealthy(offset) => self.page.unhealthy = Some(self.now + offset),
            Act::MissDeadline => self.page.missed_deadline = Some(self.now),
            Act::WarnWith(signal) => self.page.warn_signal = signal.number(),
            Act::ForkWorker => self.fork_worker(),
            Act::ExitWorkers => self.exit_workers(),
            Act::MarkFailed => self.page.marked_failed = true,
            Act::MarkFailedInFork => {
                self.page.marked_failed = true;
                self.wake_up(None);
            }
            Act::ReportExit => self.page.exit_report.precedes_restart_request = true,
            Act::Store(view) => self.page = view,
        }
    }

    fn is_possible(&self, act: Act) -> bool {
        if self.is_over {
            return false;
        }

        match act {
            Act::Event(Event::Died(_) | Event::Stopped(_)) => self.has_instance,
            Act::Event(Event::SpareLost) => self.has_spare,
            Act::ExitWorkers => self.workers.exist,
            Act::Crash
            | Act::Enter(..)
            | Act::Heartbeat(_)
            | Act::Unhealthy(_)
            | Act::MissDeadline
            | Act::WarnWith(_)
            | Act::ForkWorker
            | Act::MarkFailed
            | Act::MarkFailedInFork
            | Act::ReportExit
            | Act::Store(_) => self.program_can_act(),
            _ => true,
        }
    }

    /// Returns `true` if the instance, or a process that may be its daemonized child, is running.
    fn program_can_act(&self) -> bool {
        let exists = self.has_instance || self.daemonized_child != DaemonizedChild::None;
        let is_exiting = self.is_dying
            || matches!(
                self.stage,
                Stage::HangSignalSent | Stage::Killed | Stage::ShuttingDown
            );
        exists && !is_exiting
    }

    /// Lets `duration` pass, but only up to the supervisor's next wake-up.
    fn pass(&mut self, duration: Duration) {
        let until = self.now + duration;
        match self.machine.wake_at() {
            Some(wake) if wake <= until => {
                self.now = wake;
                self.wake_up(None);
            }
            _ => self.now = until,
        }
    }

    fn wait(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.now < until && !self.is_over {
            self.pass(until.saturating_since(self.now));
        }
    }

    /// Advances the time to the supervisor's next deadline, and wakes it up `lateness` after that.
    fn sleep(&mut self, lateness: Duration) {
        let Some(wake) = self.machine.wake_at() else {
            return;
        };
        self.now = wake + lateness;
        let found_debugger = false;
        self.note_activity(found_debugger);

        // A supervisor that wakes up late may postpone the next step of the recovery. If that step
        // is not due yet, it may also save the extension for later.
        let extension_was_available = !self.extension_used;
        if !lateness.is_zero() && self.is_due() {
            self.allow_extension();
        } else if !lateness.is_zero() && extension_was_available {
            self.extended_until = self.in_an_interval();
        }
        self.wake_up(None);

        // A supervisor that is still searching for a daemonized child has not extended a deadline.
        // Take back the extension that was allowed above, so that it remains available.
        if extension_was_available && !self.has_instance {
            self.extension_used = false;
        }
    }

    /// Runs one iteration of the event loop: `event`, whatever follows from it, and a tick.
    fn wake_up(&mut self, event: Option<Event>) {
        let mut events = VecDeque::from_iter(event);
        events.extend(self.cluster_report());
        events.push_back(Event::Tick);

        while let Some(event) = events.pop_front() {
            self.note_event(event);
            for effect in self.decide(event) {
                self.carry_out(effect, &mut events);
                if self.is_over {
                    return;
                }
            }
        }
        self.check_next_wake_up();
    }

    fn decide(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = vec![];
        let cx = EventContext {
            now: self.now,
            view: &self.page,
            effects: &mut effects,
        };
        self.machine.handle(event, cx);

        assert!(effects.len() <= MAX_EFFECTS);
        effects
    }

    /// Returns the report of the cluster helper, if the policy calls for one.
    fn cluster_report(&self) -> Option<Event> {
        let policy = self.machine.rules.policy;
        let report = ClusterReport {
            quorum: self.quorum,
            published: self.cmap_shown,
        };
        (policy.quorum || policy.cmap).then_some(Event::Corosync(report))
    }

    /// Updates the world for an event that the state machine is about to receive.
    fn note_event(&mut self, event: Event) {
        match event {
            Event::Launched(_) => self.note_launch(),
            Event::Died(status) => {
                self.has_instance = false;
                self.last_status = status;
                self.restart_announced = false;
            }
            Event::Searched(DaemonizedChild::Failed(status)) => self.last_status = status,
            Event::Signal { received, .. } => {
                self.note_stop_request(received);
                self.has_lost_terminal &= received.signal != Signal::HUP;
            }
            Event::HangUp { .. } => self.has_lost_terminal = true,
            Event::Aborted => self.stop_requested = true,
            Event::RestartRequested { .. } => self.restart_requested |= self.can_be_restarted(),
            Event::SpareLost => self.has_spare = false,
            Event::Inspected { traced, .. } => {
                if !self.is_dying {
                    self.seen_alive_at = self.now;
                }
                self.is_held = traced && self.machine.rules.settings.debug_hold;
            }
            _ => {}
        }

        let found_debugger = self.is_held && matches!(event, Event::Inspected { .. });
        self.note_activity(found_debugger);

        // This must follow `note_activity`, which would reset the extension.
        if matches!(event, Event::Signal { received, .. } if received.signal == Signal::CONT) {
            self.allow_extension();
        }
    }

    /// Returns `true` if a request for a restart finds a program to shut down, or a delay to end.
    fn can_be_restarted(&self) -> bool {
        let has_program = matches!(self.page.phase, Phase::Registered | Phase::Started);
        let may_restart =
            self.machine.rules.policy.recovery == Recovery::Restart && !self.stop_requested;
        may_restart
            && if self.has_instance {
                has_program
            } else {
                self.restart_announced
            }
    }

    fn note_launch(&mut self) {
        self.id += 1;
        self.page = View::NO_INSTANCE;
        self.has_instance = true;
        self.is_dying = false;
        self.is_held = false;
        self.has_lost_terminal = false;
        self.forget_shutdown();
        self.last_activity = self.now;
        self.enter(Stage::Healthy, self.now);
    }

    fn enter(&mut self, stage: Stage, since: MonotonicTime) {
        self.stage = stage;
        self.stage_since = since;
        self.extension_used = false;
        if stage == Stage::Healthy {
            self.is_late_to_start = false;
        }
    }

    /// Looks for new signs of life, of which a debugger is one.
    ///
    /// A sign of life cancels a warning, and so does stopping health checking. Only the latter
    /// helps after a loss of quorum.
    fn note_activity(&mut self, found_debugger: bool) {
        let previous = self.last_activity;
        let debugger = found_debugger.then_some(self.now);
        let signs = [Some(self.page.since), self.page.heartbeat, debugger];
        for sign in signs.into_iter().flatten() {
            if sign <= self.now {
                self.last_activity = self.last_activity.max(sign);
            }
        }
        let has_new_sign = self.last_activity > previous;

        let is_started = self.page.phase == Phase::Started;
        let silence_counts = is_started || self.start_timeout().is_some();
        if !silence_counts {
            // The supervisor reads the control page again an interval later.
            self.extended_until = self.in_an_interval();
        }

        let since = if silence_counts {
            self.last_activity
        } else {
            self.now
        };
        let resets_deadline = match self.stage {
            Stage::Healthy => has_new_sign || since != self.stage_since,
            Stage::Warned => has_new_sign || found_debugger || !silence_counts,
            Stage::LostQuorum => !is_started,
            Stage::HangSignalSent
            | Stage::Dying
            | Stage::ShuttingDown
            | Stage::Aborted
            | Stage::Marked
            | Stage::Killed => false,
        };
        if resets_deadline {
            self.enter(Stage::Healthy, since);
        }
    }

    /// Returns the start timeout, as long as it applies to the instance.
    fn start_timeout(&self) -> Option<Duration> {
        match self.page.phase {
            Phase::Registered => self.machine.rules.settings.start_timeout,
            _ => None,
        }
    }

    fn in_an_interval(&self) -> MonotonicTime {
        self.now + self.machine.rules.interval.unwrap_or_default()
    }

    fn allow_extension(&mut self) {
        if !self.extension_used {
            self.extension_used = true;
            self.extended_until = self.in_an_interval();
        }
    }

    fn is_due(&self) -> bool {
        self.due().is_some_and(|due| due <= self.now)
    }

    /// Returns the time of the next step of the recovery, if nothing happens before.
    fn due(&self) -> Option<MonotonicTime> {
        let interval = self.machine.rules.interval;
        let wait = match self.stage {
            Stage::Healthy => {
                let limit = self.start_timeout().or(interval)?;
                let excused_until = self.excused_until.max(self.shutdown_end());
                limit.max(excused_until.saturating_since(self.stage_since))
            }
            Stage::Warned if self.is_late_to_start => interval.unwrap_or(SECOND),
            Stage::Warned => interval?,
            Stage::HangSignalSent => self.machine.rules.settings.hang_signal?.timeout,
            Stage::LostQuorum => interval.unwrap_or(SECOND),
            Stage::Dying => CORE_GRACE,
            Stage::ShuttingDown => USUAL_STOP_TIMEOUT,
            Stage::Aborted => ABORT_GRACE,
            Stage::Marked => Duration::ZERO,
            Stage::Killed => return None,
        };
        Some(self.stage_since + wait)
    }

    fn has_ended_conditionally(&self) -> bool {
        self.page.phase == Phase::Finalized && self.page.end_is_conditional
    }

    /// Returns `true` if health checking is started, or counts as started despite `Instance::end`.
    fn counts_as_started(&self) -> bool {
        self.page.phase == Phase::Started || self.ended_after_warning
    }

    fn lacks_quorum(&self) -> bool {
        self.machine.rules.policy.quorum
            && matches!(self.quorum, QuorumState::No | QuorumState::Gone)
    }

    /// Returns `true` if `sam_mark_failed` calls for the kill of the running instance.
    fn is_doomed_by_mark(&self) -> bool {
        let may_keep_running = matches!(
            self.stage,
            Stage::Healthy | Stage::Warned | Stage::LostQuorum
        );
        let is_exempt = self.has_finalized
            || self.page.phase == Phase::Finalized
            || self.stop_requested
            || self.is_dying;
        self.machine.rules.policy.cmap && self.page.marked_failed && may_keep_running && !is_exempt
    }

    /// Checks that the supervisor may go to sleep now, and that it will wake up in time.
    fn check_next_wake_up(&self) {
        let wake = self.machine.wake_at();
        let wakes_by = |latest| wake.is_some_and(|wake| wake <= latest);
        assert!(
            !wakes_by(self.now),
            "{WAKE_UP}: {wake:?} is not in the future"
        );

        // Without an instance, no pause in this world but the wait for workers exceeds a second.
        if !self.has_instance {
            let is_delayed = self.restart_announced && !self.stop_requested;
            assert!(!(is_delayed && self.restart_requested), "{REQUEST}");
            assert!(
                wakes_by(self.latest_launch().unwrap_or(self.now + SECOND)),
                "{WAKE_UP}: {wake:?}, no instance"
            );
            return;
        }

        assert!(!self.is_doomed_by_mark(), "{MARK}: it was not killed");

        self.check_tie();

        // A running instance must have been warned by now if there is no quorum.
        let watches_silence = matches!(self.stage, Stage::Healthy | Stage::Warned);
        if watches_silence && self.page.phase == Phase::Started {
            assert!(!self.lacks_quorum(), "{QUORUM}: it was not warned");
        }

        // The supervisor must be awake for the next step of the recovery.
        let Some(mut due) = self.due() else { return };
        if watches_silence {
            due = due.max(self.extended_until);
        }
        let promise = match self.stage {
            Stage::LostQuorum => QUORUM,
            Stage::Healthy if self.start_timeout().is_some() => LATE_START,
            _ => SILENCE,
        };
        assert!(
            wakes_by(due),
            "{promise}: wakes up at {wake:?}, due at {due:?}"
        );
    }

    /// Checks that `effect` is allowed, carries it out, and queues the event that answers it.
    fn carry_out(&mut self, effect: Effect, events: &mut VecDeque<Event>) {
        match effect {
            Effect::Launch { id, .. } => events.push_front(self.launch(id)),
            Effect::MakeSpare => events.push_front(self.make_spare()),
            Effect::ReleaseAll => self.has_finalized = true,
            Effect::DropSpare => self.has_spare = false,
            Effect::FindDaemonizedChild(_) => {
                events.push_front(Event::Searched(self.daemonized_child));
            }
            Effect::FindWorkers => events.push_front(self.find_workers()),
            Effect::Adopt(_) => self.adopt(),
            Effect::Tie(_, signal) => self.tie(signal),
            Effect::Untie => self.shutdown.tie = None,
            Effect::Inspect => events.push_front(Event::Inspected {
                traced: self.is_traced,
                dying: self.is_dying.then_some(ExitStatus::Unknown),
            }),
            Effect::Send(Signal::KILL) => self.kill(),
            Effect::RequestRestart(_) => self.request_restart(),
            Effect::Send(_) | Effect::Forward(_) => assert!(self.has_instance, "{NO_STRAY_SIGNAL}"),
            Effect::Publish(record) => {
                self.publish(record);
                events.extend(self.cluster_report());
            }
            Effect::Acknowledge(since) => {
                assert_eq!(self.page.since, since, "{CMAP}: wrong phase");
                assert_eq!(
                    self.cmap_requested, self.cmap_shown,
                    "{CMAP}: not shown yet"
                );
            }
            Effect::GrantStart(since) => self.grant_start(since),
            Effect::RefuseStart(_) => {
                assert!(
                    self.stop_requested,
                    "{QUORUM}: refused without a stop request"
                );
            }
            Effect::Log(event) => self.follow_log(event),
            Effect::Finish(status) => self.finish(status),
            _ => {}
        }
    }

    /// Checks that instance `id` may be launched, and returns the result of the launch.
    fn launch(&mut self, id: u32) -> Event {
        assert!(!self.has_instance, "{ONE_INSTANCE}");
        assert_eq!(id, self.id + 1, "{NEXT_ID}");
        assert!(self.restart_announced, "{RESTART}: none was announced");
        assert!(!self.stop_requested, "{TERMINATION}");
        self.restart_requested = false;
        self.end_wait_for_workers();

        let can_launch = self.has_spare || self.fork_succeeds;
        if !can_launch {
            return Event::LaunchFailed(libc::EAGAIN);
        }
        self.has_spare = false;
        Event::Launched(PID)
    }

    fn request_restart(&mut self) {
        assert!(self.has_instance, "{NO_STRAY_SIGNAL}");
        assert!(!self.stop_requested, "{TERMINATION}");
        assert!(self.restart_requested, "{REQUEST}: there was no request");

        if self.stage == Stage::Healthy {
            self.excused_until = self.in_an_interval();
        }
    }

    fn make_spare(&mut self) -> Event {
        assert!(
            self.has_instance,
            "{ONE_INSTANCE}: a spare without an instance"
        );
        assert!(!self.has_spare, "{ONE_INSTANCE}: a second spare");

        if !self.fork_succeeds {
            return Event::SpareLost;
        }
        self.has_spare = true;
        Event::SpareMade
    }

    fn adopt(&mut self) {
        assert!(!self.has_instance, "{ONE_INSTANCE}");
        self.has_instance = true;

        // If a debugger held the instance, the silence of the daemonized child begins now.
        let was_held = std::mem::take(&mut self.is_held);
        self.note_activity(was_held);
    }

    /// Checks that the supervisor may send SIGKILL now, and records the kill.
    fn kill(&mut self) {
        assert!(self.has_instance, "{NO_STRAY_SIGNAL}");
        assert_ne!(self.stage, Stage::Healthy, "{WARNING}: it was not warned");

        // If the program has chosen SIGKILL as its warning signal, this is the warning itself, and
        // no time has to pass.
        let was_just_warned = self.stage_since == self.now;
        let warns_with_sigkill = self.machine.warn_signal == Some(Signal::KILL);
        if was_just_warned && warns_with_sigkill {
            return;
        }

        assert!(
            self.is_due(),
            "{WARNING}: killed early, {:?} since {:?}",
            self.stage,
            self.stage_since
        );
        self.enter(Stage::Killed, self.now);
    }

    /// Checks that `record` shows no false failure and no invented heartbeat, and requests it.
    fn publish(&mut self, record: CmapRecord) {
        let is_healthy = self.stage == Stage::Healthy;
        if record.state.is_failure() {
            let has_obeyed = self.stop_requested && is_healthy;
            let has_crashed_waiting =
                self.page.phase == Phase::Waiting && self.last_status.signal().is_some();
            let is_lost = self.counts_as_started() || has_crashed_waiting || self.is_late_to_start;
            let has_failed = is_lost && !has_obeyed;
            assert!(has_failed || self.page.marked_failed, "{CMAP}: no failure");

            let is_exempt_from_grace = record.state == CmapState::MarkedFailed;
            assert_eq!(is_exempt_from_grace, self.page.marked_failed, "{CMAP}");
        }

        // The published time of a healthy, running instance must not be after its last sign of
        // life or its last warning, which counts as a heartbeat, as does all of its time to shut
        // down. Otherwise it may be as late as now.
        let latest = if record.state == CmapState::Running && is_healthy {
            self.check_cmap_during_shutdown(record);
            let shutdown = self.shutdown.until.unwrap_or_default().min(self.now);
            self.last_activity.max(self.warned_at).max(shutdown)
        } else {
            self.now
        };
        assert!(record.last_updated <= Some(latest), "{CMAP}: {record:?}");

        self.cmap_requested = Some(record.state);
    }

    /// Checks that the `sam_start` call that began to wait at `since` may return, and lets it.
    fn grant_start(&mut self, since: MonotonicTime) {
        assert_eq!(
            self.page.phase,
            Phase::Waiting,
            "{QUORUM}: no call is waiting"
        );
        assert_eq!(self.page.since, since, "{QUORUM}: wrong call");
        assert_eq!(
            self.quorum,
            QuorumState::Yes,
            "{QUORUM}: started without it"
        );

        self.page.phase = Phase::Started;
        self.page.since = self.now;
    }

    /// Checks that the supervisor may exit with `status`, and ends the simulation.
    fn finish(&mut self, status: ExitStatus) {
        assert!(
            !self.has_instance,
            "{RESTART}: the instance is still running"
        );

        // A request to stop may cancel an announced restart, and may change the exit status.
        if !self.stop_requested {
            assert!(!self.restart_announced, "{RESTART}: one was announced");

            let reports_hang =
                self.ended_after_warning && status == ExitStatus::Exited(EXIT_AFTER_HANG);
            assert!(
                status == self.last_status || reports_hang,
                "{EXIT_STATUS}: {status}"
            );
        }

        self.is_over = true;
    }

    /// Checks the step of the recovery that `event` announces, and advances the stage accordingly.
    fn follow_log(&mut self, event: LogEvent) {
        match event.kind {
            LogKind::Dying { .. } => {
                assert!(self.is_dying, "{DYING}: it has not crashed");
                self.enter(Stage::Dying, self.now);
            }
            LogKind::Warned { .. } => self.warn(SILENCE),
            LogKind::StartTimedOut { .. } => {
                assert!(self.start_timeout().is_some(), "{LATE_START}: none applies");
                self.warn(LATE_START);
                self.is_late_to_start = true;
            }
            LogKind::Unhealthy { .. } => {
                let failed_at = self.page.unhealthy.filter(|&at| at <= self.now);
                self.enter(Stage::Warned, failed_at.expect("a failed health check"));
                self.shutdown.quit_at = None;
            }
            LogKind::Killed { grace: Some(_), .. } => {
                assert_eq!(self.stage, Stage::Warned, "{WARNING}: it was not warned");
                assert!(self.is_due(), "{WARNING}: the hang signal is early");
                self.enter(Stage::HangSignalSent, self.now);
            }
            LogKind::QuorumWarning { .. } => {
                assert!(self.lacks_quorum(), "{QUORUM}: warned despite quorum");
                assert_eq!(
                    self.page.phase,
                    Phase::Started,
                    "{QUORUM}: warned while not started"
                );
                self.enter(Stage::LostQuorum, self.now);
            }
            LogKind::KilledForMark => {
                assert!(self.is_doomed_by_mark(), "{MARK}: it was killed");
                self.enter(Stage::Marked, self.now);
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
                self.stop_requested |= reason.is_none() && self.has_obeyed_sigquit(restarts);
                assert_eq!(restarts, self.expects_restart(), "{RESTART}: {event}");
                self.restart_announced = restarts;
                let has_failed = self.last_status != ExitStatus::Exited(0) || reason.is_some();
                self.begin_wait_for_workers(restarts && has_failed);
                if restarts && self.limit_for_exit().is_some() {
                    self.counted_restarts += 1;
                }
            }
            _ => {}
        }
    }

    /// Checks that `promise` calls for a warning now, and records the warning.
    fn warn(&mut self, promise: &str) {
        // The instance may crash in the moment between the inspection and the warning.
        let was_just_alive = self.now <= self.seen_alive_at + Duration::from_millis(2);
        assert!(was_just_alive || !self.is_dying, "{DYING}: warned");
        assert_eq!(self.stage, Stage::Healthy, "{promise}: warned again");
        assert!(self.is_due(), "{promise}: warned early");

        self.warned_at = self.now;
        self.shutdown.quit_at = None;
        self.enter(Stage::Warned, self.now);
    }

    /// Returns the restart limit, unless there is none or the instance has exited on request.
    fn limit_for_exit(&self) -> Option<usize> {
        let limit = self.machine.rules.settings.restart_limit?;
        let is_exempt = self.restart_requested && !self.page.exit_report.precedes_restart_request;
        (!is_exempt).then_some(limit.restarts)
    }

    fn expects_restart(&self) -> bool {
        let needs_recovery =
            self.counts_as_started() || self.page.phase == Phase::Waiting || self.is_late_to_start;
        let ends_with_terminal =
            self.has_lost_terminal && self.last_status.signal() == Some(Signal::HUP);
        self.machine.rules.policy.recovery == Recovery::Restart
            && needs_recovery
            && !ends_with_terminal
            && self
                .limit_for_exit()
                .is_none_or(|limit| self.counted_restarts < limit)
            && !self.stop_requested
            && !self.page.marked_failed
    }
}
