//! The state machine of the supervisor, which makes all decisions. It takes events, such as the end of an instance, and
//! returns effects, such as the launch of the next one. It makes no system call, and gets the time with each event.
//!
//! [`Machine::supervise`] is a table of the states of the supervisor and the events. `health.rs` decides about a living
//! instance, and `daemonized.rs` about a process that continues in its place.

mod cluster;
mod cmap;
mod daemonized;
mod health;
mod signals;
mod spare;

use std::collections::TryReserveError;
use std::time::Duration;

use self::cmap::CmapRequests;
pub use self::daemonized::{DaemonizedChild, ExitedInstance, Orphan};
use self::health::WatchedInstance;
use self::spare::SpareState;
use super::backoff::Backoff;
use super::log_event::{LogEvent, LogKind, WarnReason};
use super::restarts::RestartLimiter;
use crate::cluster::mailbox::{ClusterReport, QuorumState};
use crate::cluster::record::{ACK_TIMEOUT, CmapRecord, CmapState};
use crate::policy::Recovery;
use crate::settings::Rules;
use crate::shared::control_page::{Phase, View};
use crate::shared::status_page::Activity;
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::time::MonotonicTime;

/// The largest number of effects that one event can have. The event loop reserves memory for so many.
pub const MAX_EFFECTS: usize = 16;

/// The pauses before the supervisor tries again to fork an instance or a spare, after a fork has failed.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// The end of a supervisor that the service manager has aborted.
const ABORTED: ExitStatus = ExitStatus::Killed { signal: Signal::ABRT, core: false };

/// Something that has happened, such as the end of the instance. The event loop reports it to the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Launched(Pid),
    /// The launch of the next instance failed with this errno.
    LaunchFailed(i32),
    /// No instance can be launched any more, because process 1 of its PID namespace has ended.
    LaunchImpossible,
    /// Time has passed. The event loop sends this after each wake-up, and wakes up at [`Machine::wake_at`].
    Tick,
    Died(ExitStatus),
    /// The result of [`Effect::FindDaemonizedChild`]: the process that continues in the place of the instance, if any.
    Searched(DaemonizedChild),
    /// The process that the supervisor watches was replaced by this one, after `sam_finalize`.
    Replaced(Pid),
    SpareMade,
    /// The spare, a process forked in advance, has ended or could not be forked.
    SpareLost,
    /// The instance was stopped by this signal, for example by SIGTSTP after Ctrl-Z.
    Stopped(Signal),
    /// The kernel refused to send this signal to the instance, with this errno.
    Refused(Signal, i32),
    /// The cluster helper reports the state of quorum and of cmap, which may be unchanged.
    Corosync(ClusterReport),
    /// The result of [`Effect::Inspect`]: `traced` if a debugger traces the instance, and how it ends if it is dying, so
    /// that the kernel is writing its core file or freeing its memory.
    Inspected {
        traced: bool,
        dying: Option<ExitStatus>,
    },
    /// The watchdog of the service manager has sent SIGABRT to the supervisor, because the supervisor was late.
    Aborted,
    /// A signal for the program has arrived. `shared` is `true` if a terminal has sent it to the instance, too.
    Signal {
        received: Received,
        shared: bool,
    },
}

/// An action that the state machine requests, and that the event loop carries out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Start the next instance. It is the spare if there is one, and a newly forked process otherwise.
    Launch {
        id: u32,
        warn_signal: Option<Signal>,
    },
    /// Fork a spare: a process that waits until it becomes the next instance.
    MakeSpare,
    DropSpare,
    /// Hold no listening socket and no spare from now on, because no restart can follow.
    ReleaseListeners,
    /// Look for the process that continues in the place of the instance. The answer is [`Event::Searched`].
    FindDaemonizedChild,
    /// Supervise this process as the instance, in the place of one that exited with 0.
    Adopt(Pid),
    Send(Signal),
    /// Pass a signal that the supervisor has received on to the instance.
    Forward(Received),
    /// Find out from /proc whether a debugger traces the instance, and whether it is dying.
    Inspect,
    /// Tell the processes left behind by this instance that supervision is over. With SAM_KILL_GROUP=1, kill them.
    CleanUp(u32),
    /// Stop the supervisor, because a terminal has stopped the program. The shell can then continue both.
    Suspend,
    /// Let `sam_start` return, because there is quorum. The time is that at which the call began to wait.
    GrantStart(MonotonicTime),
    /// Tell the instance that cmap shows its phase, such as started. The time is that at which the phase began.
    AckPublished(MonotonicTime),
    /// Have the cluster helper write this state of the program to cmap.
    Publish(CmapRecord),
    Log(LogEvent),
    /// End the supervisor in the same way as the program has ended.
    Finish(ExitStatus),
}

/// The context of one event: the time, the state of the instance, and the list to which the effects are added.
pub struct Context<'a> {
    pub now: MonotonicTime,
    /// The values on the control page of the instance, read before `now`. A later time among them is forged.
    pub view: &'a View,
    pub effects: &'a mut Vec<Effect>,
}

impl Context<'_> {
    fn ask_for(&mut self, effect: Effect) {
        self.effects.push(effect);
    }
}

#[derive(Debug, Clone, Copy, Hash)]
enum State {
    /// The state machine has requested an instance, which the event loop has not launched yet.
    Launching,
    /// There is no instance. The next one is launched at the time in `Machine::wake`.
    Pausing,
    Watching(WatchedInstance),
    /// The instance exited with 0 at `since`. The supervisor looks for a process that continues in its place.
    Searching {
        watch: WatchedInstance,
        since: MonotonicTime,
        backoff: Backoff,
    },
    /// The program has ended for good. The supervisor waits until cmap shows that, and not longer than `until`.
    Closing {
        status: ExitStatus,
        until: MonotonicTime,
    },
    Finished,
}

#[derive(Debug, Clone, Hash)]
pub struct Machine {
    pub rules: Rules,
    state: State,
    /// The time at which the present state needs an [`Event::Tick`]. `None` if it waits only for other events.
    wake: Option<MonotonicTime>,
    spare: SpareState,
    has_released: bool,
    spare_retry: Backoff,
    /// The durations of the last fork and of the one before it.
    fork_times: [Duration; 2],
    /// The id of the latest instance, or of the next one once a restart is decided.
    pub id: u32,
    pub restarted: u64,
    warn_signal: Option<Signal>,
    /// The last termination signal for the program, such as SIGTERM, see [`Machine::has_obeyed`].
    termination: Option<Received>,
    /// The time of the last stop signal of a terminal, such as SIGTSTP after Ctrl-Z. SIGCONT and a restart clear it.
    stop_received: Option<MonotonicTime>,
    lost_at: Option<MonotonicTime>,
    restarts: RestartLimiter,
    launch_retry: Backoff,
    last_status: ExitStatus,
    quorum: QuorumState,
    /// The last call of `sam_start` that was allowed to return, identified by the time at which it began to wait.
    granted: MonotonicTime,
    /// The last phase of which the instance knows that cmap shows it, identified by the time at which it began.
    acknowledged: MonotonicTime,
    cmap: CmapRequests,
}

impl Machine {
    /// Makes the state machine of a supervisor that launches its first instance, which has the id 1.
    pub fn new(rules: Rules, warn_signal: Option<Signal>) -> Machine {
        Machine {
            rules,
            state: State::Launching,
            wake: None,
            spare: SpareState::Due(None),
            has_released: false,
            spare_retry: RETRY_BACKOFF,
            fork_times: [Duration::ZERO; 2],
            id: 1,
            restarted: 0,
            warn_signal,
            termination: None,
            stop_received: None,
            lost_at: None,
            restarts: RestartLimiter::new(rules.settings.restart_limit, rules.settings.restart_delay),
            launch_retry: RETRY_BACKOFF,
            last_status: ExitStatus::Exited(0),
            quorum: QuorumState::Unknown,
            granted: MonotonicTime::from_ns(0),
            acknowledged: MonotonicTime::from_ns(0),
            cmap: CmapRequests::new(rules.interval),
        }
    }

    /// Reserves all memory that the state machine will ever need, because an allocation may fail later.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn reserve(&mut self) -> Result<(), TryReserveError> {
        self.restarts.reserve()
    }

    /// Returns the time at which the state machine needs the next [`Event::Tick`]. `None` if it needs none.
    pub fn wake_at(&self) -> Option<MonotonicTime> {
        if !matches!(self.state, State::Watching(_)) {
            // While no instance lives, no spare is made and no heartbeat is published.
            return self.wake;
        }
        self.wake.into_iter().chain(self.spare_due()).chain(self.cmap.due()).min()
    }

    pub fn note_fork(&mut self, took: Duration) {
        self.fork_times = [took, self.fork_times[0]];
    }

    /// Returns `true` if the program has received SIGTERM or SIGINT. No restart follows, however the instance ends.
    pub fn end_is_final(&self) -> bool {
        self.termination.is_some_and(|told| told.signal != Signal::QUIT)
    }

    /// Returns `true` if an instance that ends with `status` ends because the program was told to. `reason` is that for
    /// which the supervisor has warned it.
    ///
    /// Some programs answer SIGQUIT with a list of their threads and run on, as those in Java do. So that signal ends only
    /// a program that then exits, or dies of it. A hung one is restarted, unless it makes a clean end when it is warned.
    fn has_obeyed(&self, status: ExitStatus, reason: Option<WarnReason>) -> bool {
        let answers = match status {
            ExitStatus::Exited(0) => true,
            ExitStatus::Killed { signal, .. } if signal != Signal::QUIT => false,
            _ => reason.is_none(),
        };
        self.end_is_final() || self.termination.is_some() && answers
    }

    /// Returns the activity of the supervisor for sam-status, and the time of its next step if that is known.
    pub fn activity(&self) -> (Activity, Option<MonotonicTime>) {
        match self.state {
            State::Launching | State::Searching { .. } => (Activity::Launching, None),
            State::Pausing => (Activity::Pausing, self.wake),
            State::Watching(watch) => self.activity_of(&watch),
            State::Closing { .. } | State::Finished => (Activity::Over, None),
        }
    }

    /// Handles an event: changes the state, and adds the effects to `cx`.
    pub fn handle(&mut self, event: Event, mut cx: Context<'_>) {
        self.supervise(event, &mut cx);
        if let State::Watching(watch) = self.state {
            self.answer_instance(watch, &mut cx);
        }
        self.maintain_spare(event, &mut cx);
    }

    fn supervise(&mut self, event: Event, cx: &mut Context<'_>) {
        match (self.state, event) {
            (State::Finished, _) => {}
            (State::Closing { status, until }, Event::Tick) if cx.now >= until => self.finish(status, cx),
            (_, Event::Corosync(report)) => self.take_report(report, cx),

            (State::Launching, Event::Launched(pid)) => self.launched(pid, cx),
            (State::Launching, Event::LaunchFailed(errno)) => self.retry_launch(errno, cx),
            (State::Launching, Event::LaunchImpossible) => self.give_up_launching(cx),
            (State::Pausing, Event::Tick) if self.is_due(cx.now) => self.launch(cx),

            (State::Watching(watch), Event::Tick) if self.must_inspect(&watch, cx) => {
                cx.ask_for(Effect::Inspect);
            }
            (State::Watching(watch), Event::Tick) => self.evaluate(watch, cx),
            (State::Watching(watch), Event::Inspected { traced, dying }) => {
                self.inspected(watch, traced, dying, cx);
            }
            (State::Watching(watch), Event::Refused(signal, errno)) => self.refused(watch, signal, errno, cx),
            (State::Watching(_), Event::Stopped(signal)) if self.follows_stop(cx.now, signal) => {
                cx.ask_for(Effect::Suspend);
            }
            (State::Watching(watch), Event::Died(ExitStatus::Exited(0))) => self.begin_search(watch, cx),
            (State::Watching(watch), Event::Died(status)) => self.died(watch, status, cx),

            (State::Watching(watch), Event::Replaced(pid)) => {
                self.state = State::Watching(WatchedInstance { pid, ..watch })
            }

            (State::Searching { .. }, Event::Tick) => cx.ask_for(Effect::FindDaemonizedChild),
            (State::Searching { watch, since, backoff }, Event::Searched(daemon)) => {
                self.searched(watch, since, backoff, daemon, cx);
            }

            (State::Watching(watch), Event::Aborted) => self.aborted(watch, cx),
            // Nothing lives that could end in its own way, as after SIGTERM.
            (State::Pausing, Event::Aborted) => {
                let abort = Received { ends_program: true, ..Received::by_supervisor(Signal::ABRT) };
                self.signal(abort, false, cx);
            }
            (_, Event::Aborted) => self.signal(Received::by_supervisor(Signal::TERM), false, cx),
            (_, Event::Signal { received, shared }) => self.signal(received, shared, cx),
            // The event is about an instance that has ended, or comes early.
            _ => {}
        }
    }

    fn is_due(&self, now: MonotonicTime) -> bool {
        self.wake.is_some_and(|at| now >= at)
    }

    /// Lets go of the listening sockets and of the spare. Called as soon as no restart can follow: a program that closes its
    /// listening socket and finishes its work wants new clients to be refused.
    fn release_listeners(&mut self, cx: &mut Context<'_>) {
        if !std::mem::replace(&mut self.has_released, true) {
            self.spare = SpareState::Ready;
            cx.ask_for(Effect::ReleaseListeners);
        }
    }

    /// Requests a log line about the instance. `pid` is `None` if there is no instance.
    fn log(&self, pid: Option<Pid>, kind: LogKind, cx: &mut Context<'_>) {
        cx.ask_for(Effect::Log(LogEvent::of(self.id, pid, kind)));
    }

    fn launch(&mut self, cx: &mut Context<'_>) {
        self.state = State::Launching;
        self.wake = None;
        cx.ask_for(Effect::Launch { id: self.id, warn_signal: self.warn_signal });
    }

    fn launched(&mut self, pid: Pid, cx: &mut Context<'_>) {
        let now = cx.now;
        if let Some(lost_at) = self.lost_at {
            self.restarted += 1;
            self.log(Some(pid), LogKind::Restarted { took: now.saturating_since(lost_at) }, cx);
        }
        self.launch_retry.reset();
        self.stop_received = None;
        if self.rules.policy.recovery == Recovery::Quit {
            self.release_listeners(cx);
        }
        self.state = State::Watching(WatchedInstance::new(pid, now, self.lost_at.is_some()));
        self.wake = self.inspection_after(now);
    }

    fn retry_launch(&mut self, errno: i32, cx: &mut Context<'_>) {
        let pause = self.launch_retry.advance();
        self.pause(pause, LogKind::LaunchFailed { errno, pause }, cx);
    }

    fn pause(&mut self, pause: Duration, kind: LogKind, cx: &mut Context<'_>) {
        self.state = State::Pausing;
        self.wake = Some(cx.now + pause);
        self.log(None, kind, cx);
    }

    fn give_up_launching(&mut self, cx: &mut Context<'_>) {
        self.log(None, LogKind::NoMoreProcesses, cx);
        let state = if self.end_is_final() { CmapState::Gone } else { CmapState::Failed };
        self.close(self.last_status, state, cx);
    }

    /// Decides what follows after the end of the instance: a restart, a pause before it, or the end of the supervisor.
    fn died(&mut self, mut watch: WatchedInstance, status: ExitStatus, cx: &mut Context<'_>) {
        let (now, view) = (cx.now, cx.view);
        self.update_warn_signal(view);
        let status = match (status, watch.dying) {
            // SIGKILL after a crash hides its signal.
            (ExitStatus::Killed { signal: Signal::KILL, .. }, Some(end)) if end != ExitStatus::Unknown => end,
            _ => status,
        };
        self.last_status = status;
        self.catch_up_quietly(&mut watch, cx);

        let phase = watch.phase(view);
        // A restart would not help a program whose first instance ends early, for example because of its configuration.
        let is_early = matches!(phase, Phase::Registered | Phase::Waiting) && self.lost_at.is_some();
        let has_obeyed = self.has_obeyed(status, watch.reason);
        let is_final = has_obeyed
            || self.rules.policy.recovery == Recovery::Quit
            || phase != Phase::Started && !(is_early && self.rules.settings.restart_early)
            // sam_mark_failed calls no recovery off, so it counts also after the decision to end the instance.
            || view.marked_failed;
        let planned = is_final && is_planned(has_obeyed, phase, &watch, status, view);
        // Neither a hang nor a core dump is time in which the instance was well.
        let well_until = match watch.reason {
            None if watch.dying.is_none() => now,
            Some(WarnReason::NoQuorum) => now,
            _ => watch.last_activity,
        };
        let ran = well_until.saturating_since(watch.born);
        let has_failed = status != ExitStatus::Exited(0) || watch.reason.is_some();
        let restart = (!is_final).then(|| self.restarts.next(now, ran, has_failed));
        let (reason, restarts) = (watch.reason, matches!(restart, Some(Ok(_))));
        self.log(Some(watch.pid), LogKind::Lost { status, phase, reason, planned, restarts }, cx);
        cx.ask_for(Effect::CleanUp(self.id));
        match restart {
            Some(Ok(delay)) => {
                self.publish(CmapState::Stopped, None, cx);
                self.lost_at = Some(now);
                self.termination = None;
                // An id is an int in C.
                self.id = if self.id >= i32::MAX as u32 { 0 } else { self.id + 1 };
                if delay.is_zero() {
                    self.launch(cx)
                } else {
                    self.pause(delay, LogKind::Delayed { pause: delay }, cx)
                }
            }
            Some(Err(limit)) => {
                self.log(None, LogKind::LimitReached { limit }, cx);
                self.close(status, CmapState::Failed, cx);
            }
            None => {
                // An instance that ends after a termination signal has not failed.
                let obeyed = has_obeyed && matches!(watch.reason, None | Some(WarnReason::Aborted));
                let failed =
                    self.rules.policy.recovery == Recovery::Quit && phase == Phase::Started && !obeyed;
                let state = if failed || view.marked_failed { CmapState::Failed } else { CmapState::Gone };
                // A clean end of the instance must not look like a success of the program.
                let is_aborted = watch.reason == Some(WarnReason::Aborted);
                self.close(if is_aborted { ABORTED } else { status }, state, cx);
            }
        }
    }

    /// Catches up with an instance that has ended. The log tells of the end alone, not of what it did since the last look.
    fn catch_up_quietly(&self, watch: &mut WatchedInstance, cx: &mut Context<'_>) {
        let logged = cx.effects.len();
        self.catch_up(watch, cx);
        cx.effects.truncate(logged);
    }

    /// Ends the supervisor with `status`. With CMAP, first waits until cmap shows `state`, for a second at most.
    fn close(&mut self, status: ExitStatus, state: CmapState, cx: &mut Context<'_>) {
        if self.publish(state, Some(cx.now), cx) {
            let until = cx.now + ACK_TIMEOUT;
            self.state = State::Closing { status, until };
            self.wake = Some(until);
        } else {
            self.finish(status, cx);
        }
    }

    fn finish(&mut self, status: ExitStatus, cx: &mut Context<'_>) {
        self.state = State::Finished;
        self.wake = None;
        self.spare = SpareState::Ready;
        cx.ask_for(Effect::Finish(status));
    }

    /// Takes over the warning signal that the instance has chosen. Later instances begin with the same one.
    fn update_warn_signal(&mut self, view: &View) {
        let signal = Signal::from_number(view.warn_signal);
        if signal.is_some() || view.warn_signal == 0 {
            self.warn_signal = signal;
        }
    }
}

/// Returns `true` if the program ended as intended: after a termination signal, or with exit status 0 while health
/// checking was off.
fn is_planned(
    has_obeyed: bool,
    phase: Phase,
    watch: &WatchedInstance,
    status: ExitStatus,
    view: &View,
) -> bool {
    let obeyed = match status {
        ExitStatus::Exited(_) | ExitStatus::Unknown => true,
        ExitStatus::Killed { signal, .. } => Signal::TERMINATION.contains(&signal),
    };
    let said = phase != Phase::Started && status == ExitStatus::Exited(0);
    watch.reason.is_none() && !view.marked_failed && (has_obeyed && obeyed || said)
}

#[cfg(any(test, fuzzing))]
pub mod tests;
