//! Sleeps until something happens, and turns what the kernel reports into events.

use std::collections::VecDeque;
use std::iter;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, ppoll};

use super::{BATCH, Supervisor};
use crate::shared::control_page::Phase;
use crate::signal::{Pid, Received, Signal};
use crate::supervisor::children::Child;
use crate::supervisor::log_event::LogEvent;
use crate::supervisor::machine::Event;
use crate::supervisor::{forwarding, upgrade};
use crate::sys::clock;
use crate::sys::wait::{self, ChildChange};
use crate::time::MonotonicTime;

/// The longest sleep after the kernel has refused ppoll(2). Nothing else wakes the supervisor then.
const NO_POLL_PAUSE: Duration = Duration::from_millis(10);

/// The pause between two looks at an instance that has no pidfd, because the kernel refused one or another thread had already
/// reaped the instance. Such a thread can also take the SIGCHLD. Also used while a debugger holds the dead instance.
const NO_PIDFD_PAUSE: Duration = Duration::from_millis(250);

impl Supervisor {
    fn takes_signals_from(&self) -> Option<MonotonicTime> {
        self.machine
            .takes_signals_from(&self.children.living()?.control_page.view())
    }

    /// Returns the time until the next deadline, or `None` if there is none.
    fn timeout(
        &self,
        now: MonotonicTime,
        takes_signals_from: Option<MonotonicTime>,
    ) -> Option<Duration> {
        if self.is_behind {
            return Some(Duration::ZERO);
        }

        let lacks_pidfd = self
            .children
            .living()
            .is_some_and(|instance| instance.exit_notifier().is_none());
        let deadlines = [
            self.machine.wake_at(),
            self.helper.as_ref().and_then(|helper| helper.wake_at),
            self.reporter.due(now),
            self.baseline_due(now),
            lacks_pidfd.then_some(now + NO_PIDFD_PAUSE),
            takes_signals_from.filter(|&from| from > now),
        ];
        let earliest = deadlines.into_iter().flatten().min()?;
        Some(earliest.saturating_since(now))
    }

    fn finalize_notifier(&self) -> Option<BorrowedFd<'_>> {
        if self.was_woken_by_socket {
            return None;
        }
        self.finalize_socket.as_ref().map(AsFd::as_fd)
    }

    /// Sleeps until a signal arrives, a child exits, another process has news, or a deadline is reached. Returns
    /// `false` in the last case.
    pub(super) fn wait(&mut self) -> bool {
        let now = clock::now();
        let takes_signals_from = self.takes_signals_from();
        let timeout = self.timeout(now, takes_signals_from);

        let takes_signals = takes_signals_from.is_some_and(|from| from <= now);
        let sources = [
            takes_signals.then_some(self.signals.others.as_fd()),
            self.helper
                .as_ref()
                .map(|helper| helper.mailbox.supervisor_waker.0.as_fd()),
            self.children.living().and_then(Child::exit_notifier),
            self.finalize_notifier(),
        ];

        // An absent descriptor is replaced by `urgent`, so that the array has a fixed size and needs no allocation.
        let urgent = self.signals.urgent.as_fd();
        let mut fds = [urgent; 5].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        for (slot, source) in fds.iter_mut().zip(sources) {
            *slot = PollFd::new(source.unwrap_or(urgent), PollFlags::POLLIN);
        }

        let ready = ppoll(&mut fds, timeout.map(clock::time_spec), None);
        if ready.is_err() {
            // The limit of descriptors (RLIMIT_NOFILE) was lowered below the number that poll(2) is given.
            std::thread::sleep(timeout.unwrap_or(NO_POLL_PAUSE).min(NO_POLL_PAUSE));
        }

        let [_, _, has_exited, was_woken] =
            std::array::from_fn(|index| sources[index].is_some() && fds[index].any() == Some(true));
        self.was_woken_by_socket |= was_woken;
        if has_exited {
            self.children.note_zombie();
        }
        ready != Ok(0)
    }

    /// Adds events for the signals that have arrived, and for the exit of the instance.
    /// Termination signals come first: the state machine has to know of them before it learns of the exit.
    pub(super) fn collect(&mut self, events: &mut VecDeque<Event>) {
        for received in self.signals.read(&self.signals.urgent).take(BATCH) {
            if self.reporter.is_abort(received) {
                events.push_back(Event::Aborted);
            } else {
                events.push_back(self.signal(received));
            }
        }

        self.collect_children(events);

        // The kernel keeps the other signals until an instance takes them.
        if self
            .takes_signals_from()
            .is_some_and(|from| from <= clock::now())
        {
            for received in self.signals.read(&self.signals.others).take(BATCH) {
                events.push_back(self.signal(received));
            }
        }
    }

    pub(super) fn check_helper(&mut self, events: &mut VecDeque<Event>) {
        let Some(helper) = &mut self.helper else {
            return;
        };
        if let Some(pid) = helper.pid.filter(|&pid| wait::is_reaped_by_another(pid)) {
            helper.ended(pid);
        }
        events.push_back(Event::Corosync(helper.report()));

        let news = helper.check();
        helper.share_priority();
        if let Some(kind) = news {
            self.log(LogEvent::of_no_instance(kind));
        }
    }

    /// Reaps the children that have exited, and adds events for the instance and the spare. Also notices if another
    /// thread of the application has reaped one of these two.
    fn collect_children(&mut self, events: &mut VecDeque<Event>) {
        let mut count = 0;
        for (pid, user, change) in iter::from_fn(wait::next_change).take(BATCH) {
            count += 1;
            if let Some(successor) = self.successor(pid, change) {
                self.children.adopt(successor);
                events.push_back(Event::Replaced(successor));
            } else if let Some(event) = self.children.changed(pid, user, change) {
                events.push_back(event);
            } else if let (Some(helper), ChildChange::Ended(_)) = (&mut self.helper, change) {
                helper.ended(pid);
            }
        }
        self.is_behind = count == BATCH;
        events.extend(self.children.vanished());
    }

    /// Returns the supervisor that has killed the instance `pid` to take its place, see [`upgrade`].
    fn successor(&self, pid: Pid, change: ChildChange) -> Option<Pid> {
        let ChildChange::Ended(status) = change else {
            return None;
        };
        let instance = self.children.living()?;
        if instance.process.pid != pid || status.signal() != Some(Signal::KILL) {
            return None;
        }
        if instance.control_page.view().phase != Phase::Finalized {
            return None;
        }
        upgrade::find_successor(&self.other_children())
    }

    fn signal(&self, received: Received) -> Event {
        let shared = self
            .children
            .living()
            .is_some_and(|instance| forwarding::is_duplicate(received, instance));
        Event::Signal { received, shared }
    }
}
