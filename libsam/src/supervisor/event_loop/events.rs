//! Sleeps until something happens, and turns what the kernel reports into events.

use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, ppoll};

use super::{BATCH, Supervisor};
use crate::shared::control_page::Phase;
use crate::signal::{ExitStatus, Pid, Received, Signal};
use crate::supervisor::children::Child;
use crate::supervisor::cluster_helper::ClusterHelper;
use crate::supervisor::log_event::LogEvent;
use crate::supervisor::machine::Event;
use crate::supervisor::{group_signals, upgrade};
use crate::sys::wait::{self, ChildChange};
use crate::sys::{clock, reap};
use crate::time::MonotonicTime;
use crate::wrapper::LeftoverPolicy;

/// The longest sleep if ppoll(2) fails, in which case nothing can wake the supervisor.
const NO_POLL_PAUSE: Duration = Duration::from_millis(10);

/// How often to check an instance whose pidfd cannot be polled. The kernel may have refused the
/// pidfd, another thread may have reaped the instance first (and consumed the SIGCHLD), or a
/// debugger may be holding the zombie. The same goes for a killed cluster helper, which has no pidfd.
const NO_PIDFD_PAUSE: Duration = Duration::from_millis(250);

/// How often to look at the control page while a signal is held back. `sam_start` does not wake the
/// supervisor, because that would slow down every restart.
const HELD_SIGNAL_PAUSE: Duration = Duration::from_millis(50);

impl Supervisor {
    /// Returns the time from which the signals that can wait are forwarded too.
    fn takes_signals_from(&self) -> Option<MonotonicTime> {
        let instance = self.children.living()?;
        self.machine
            .takes_signals_from(&instance.control_page.view())
    }

    /// Returns `true` if there is an instance or a killed cluster helper whose exit may not wake the
    /// supervisor.
    pub(super) fn polls_for_exit(&self) -> bool {
        let instance = self.children.living();
        let helper = self.helper.as_ref();
        instance.is_some_and(|instance| instance.exit_notifier().is_none())
            || helper.is_some_and(ClusterHelper::is_being_killed)
    }

    /// Returns the time until the next deadline, or `None` if there is none.
    fn timeout(
        &self,
        now: MonotonicTime,
        takes_signals_from: Option<MonotonicTime>,
    ) -> Option<Duration> {
        if self.has_more_to_reap {
            return Some(Duration::ZERO);
        }

        let deadlines = [
            self.machine.wake_at(),
            self.helper.as_ref().and_then(|helper| helper.wake_at),
            self.reporter.due(now),
            self.polls_for_exit().then_some(now + NO_PIDFD_PAUSE),
            takes_signals_from.filter(|&from| from > now),
            self.holds_signal.then_some(now + HELD_SIGNAL_PAUSE),
        ];
        let earliest = deadlines.into_iter().flatten().min()?;
        Some(earliest.saturating_since(now))
    }

    /// Sleeps until a signal arrives, a child exits, another process wakes the supervisor, or a
    /// deadline is reached. Returns `false` in the last case.
    pub(super) fn wait(&mut self) -> bool {
        let now = clock::now();
        let takes_signals_from = self.takes_signals_from();
        let takes_signals = takes_signals_from.is_some_and(|from| from <= now);
        let awaits_start = !takes_signals && self.machine.may_see_start();
        self.holds_signal &= awaits_start;
        let timeout = self.timeout(now, takes_signals_from);

        // A signal that is held back keeps its descriptor readable, so it may wake us only once.
        let polls_other_signals = takes_signals || (awaits_start && !self.holds_signal);
        let urgent_signals = self.signals.urgent.as_fd();
        let other_signals = polls_other_signals.then_some(self.signals.deferred.as_fd());
        let helper = self.helper.as_ref().map(ClusterHelper::notifier);
        let exit = self.children.living().and_then(Child::exit_notifier);
        let finalize = self.finalize_socket.notifier();

        // `urgent_signals` stands in for any absent descriptor, so that the array has a fixed size
        // and needs no allocation.
        let mut fds = [other_signals, helper, exit, finalize, Some(urgent_signals)]
            .map(|fd| PollFd::new(fd.unwrap_or(urgent_signals), PollFlags::POLLIN));
        let ready_count = ppoll(&mut fds, timeout.map(clock::time_spec), None);
        if ready_count.is_err() {
            // This happens if RLIMIT_NOFILE has been lowered below the number of descriptors.
            std::thread::sleep(timeout.unwrap_or(NO_POLL_PAUSE).min(NO_POLL_PAUSE));
        }

        let [signal_result, _, exit_result, finalize_result, _] = fds;
        let has_signal = other_signals.is_some() && signal_result.any() == Some(true);
        let has_exited = exit.is_some() && exit_result.any() == Some(true);
        let has_finalized = finalize.is_some() && finalize_result.any() == Some(true);
        self.holds_signal |= awaits_start && has_signal;
        if has_finalized {
            self.finalize_socket.note_wake_up();
        }
        if has_exited {
            self.children.note_zombie();
        }

        let has_timed_out = ready_count == Ok(0);
        !has_timed_out
    }

    /// Queues events for the signals that have arrived, and for the children that have exited.
    ///
    /// Termination signals come first, because the state machine has to know about them before it
    /// handles the exit that they have caused.
    pub(super) fn collect(&mut self, events: &mut VecDeque<Event>) {
        for received in self.signals.read(&self.signals.urgent).take(BATCH) {
            if self.reporter.is_abort(received) {
                events.push_back(Event::Aborted);
            } else if Some(received.signal) == self.machine.rules.settings.restart_signal() {
                let sender = received.sender;
                events.push_back(Event::RestartRequested { sender });
            } else {
                let received = self.witness.merge_with_systemd(received, &self.signals);
                let shared = self.witness.confirms(received, self.program_pid());
                events.push_back(if shared {
                    Event::Signal { received, shared }
                } else {
                    self.signal_event(received)
                });
            }
        }

        if self.machine.rules.settings.leftover_policy() == Some(LeftoverPolicy::Keep) {
            self.children.track_main_process();
        }
        self.collect_children(events);

        // The other signals stay pending in the kernel until an instance is ready for them.
        let ready_at = self.takes_signals_from();
        if ready_at.is_some_and(|at| at <= clock::now()) {
            for received in self.signals.read(&self.signals.deferred).take(BATCH) {
                events.push_back(self.signal_event(received));
            }
        }
    }

    /// Queues the cluster helper's report, and replaces the helper if it has exited or is blocked.
    pub(super) fn check_helper(&mut self, events: &mut VecDeque<Event>) {
        let Some(helper) = &mut self.helper else {
            return;
        };

        if let Some(pid) = helper.pid {
            if wait::is_reaped_by_another(pid) {
                helper.note_exit(pid, ExitStatus::Unknown);
            }
        }
        events.push_back(Event::Corosync(helper.report()));

        let connection_change = helper.check();
        let grace_period = helper.new_grace_period();
        helper.share_priority();
        for kind in [grace_period, connection_change].into_iter().flatten() {
            self.log(LogEvent::of_no_instance(kind));
        }
    }

    /// Reaps the children that have exited, and queues events for the instance and the spare. Also
    /// notices if another thread of the application has reaped one of those two.
    fn collect_children(&mut self, events: &mut VecDeque<Event>) {
        let mut count = 0;
        for (pid, user, change) in reap::changes().take(BATCH) {
            count += 1;
            let event = self.handle_child_change(pid, user, change);
            if matches!(event, Some(Event::Died(status)) if status.signal() == Some(Signal::HUP)) {
                events.extend(self.take_hang_up());
            }
            events.extend(event);
        }
        self.has_more_to_reap = count == BATCH;

        events.extend(self.children.reaped_by_others());
    }

    /// Returns an event for the supervisor's copy of the SIGHUP that has killed the instance, if the
    /// terminal is gone. The signal would otherwise stay pending for the next instance.
    fn take_hang_up(&self) -> Option<Event> {
        if !self.terminal.is_gone() {
            return None;
        }
        let received = self.signals.take(Signal::HUP)?;
        Some(self.signal_event(received))
    }

    /// Handles one result of waitid(2). Returns an event if it concerns the instance.
    fn handle_child_change(&mut self, pid: Pid, user: u32, change: ChildChange) -> Option<Event> {
        if let Some(successor) = self.successor(pid, change) {
            self.children.adopt(successor);
            return Some(Event::Replaced(successor));
        }
        if let Some(event) = self.children.note_change(pid, user, change) {
            return Some(event);
        }

        if let (Some(helper), ChildChange::Exited(status)) = (&mut self.helper, change) {
            helper.note_exit(pid, status);
        }
        if matches!(change, ChildChange::Exited(_)) {
            self.witness.note_exit(pid);
        }
        None
    }

    /// Returns the process that takes the place of the instance `pid`, if that has died of SIGKILL:
    /// a wrapper's program that has survived, or the supervisor that has sent the signal (see
    /// [`upgrade`]).
    fn successor(&mut self, pid: Pid, change: ChildChange) -> Option<Pid> {
        let ChildChange::Exited(status) = change else {
            return None;
        };
        let instance = self.children.living()?;
        let instance_was_killed =
            instance.process.pid == pid && status.signal() == Some(Signal::KILL);
        if !instance_was_killed {
            return None;
        }
        if self.machine.rules.settings.wrapper.is_some() {
            return self.kill_wrapped_program(pid);
        }
        if instance.control_page.view().phase != Phase::Finalized {
            return None;
        }
        upgrade::find_successor(&self.known_children())
    }

    fn signal_event(&self, received: Received) -> Event {
        let instance = self.children.living();
        let shared =
            instance.is_some_and(|instance| group_signals::is_duplicate(received, instance));

        let latest = self.children.instance.as_ref();
        if self.terminal.is_hang_up(received) && latest.is_none_or(Child::is_in_session) {
            Event::HangUp { received, shared }
        } else {
            Event::Signal { received, shared }
        }
    }
}
