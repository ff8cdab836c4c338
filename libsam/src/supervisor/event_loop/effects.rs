//! Carries out the effects that the state machine requests.

use std::collections::VecDeque;

use nix::errno::Errno;

use super::{BATCH, Supervisor};
use crate::shared::control_page::Phase;
use crate::signal::{Received, Signal};
use crate::supervisor::children::ForkResult;
use crate::supervisor::log_event::{LogEvent, LogKind};
use crate::supervisor::machine::{DaemonizedChild, Effect, Event};
use crate::supervisor::orphans;
use crate::supervisor::outcome::RegisterOutcome;
use crate::sys::{clock, listeners, proc, signals, thread, wait};

impl Supervisor {
    /// Carries out an effect of the state machine. A result, such as the pid of a new instance, becomes the next event.
    /// Returns an outcome in a new process, and when the supervisor exits.
    pub(super) fn apply(
        &mut self,
        effect: Effect,
        events: &mut VecDeque<Event>,
    ) -> Option<RegisterOutcome> {
        match (effect, &self.children.instance) {
            (Effect::Launch { id, warn_signal }, _) => match self.launch(id, warn_signal) {
                Ok(ForkResult::Child(page)) => return Some(self.child_outcome(Some(id), page)),
                Ok(ForkResult::Parent(pid)) => events.push_front(Event::Launched(pid)),
                Err(Errno::ENOMEM) if self.children.namespace_has_ended => {
                    events.push_front(Event::LaunchImpossible)
                }
                Err(errno) => events.push_front(Event::LaunchFailed(errno as i32)),
            },
            (Effect::MakeSpare, _) => match self.children.fork_spare() {
                Ok(ForkResult::Child(page)) => return Some(self.child_outcome(None, page)),
                Ok(ForkResult::Parent(_)) => events.push_front(Event::SpareMade),
                Err(_) => events.push_front(Event::SpareLost),
            },
            (Effect::DropSpare, _) => self.children.kill_spare(),
            (Effect::ReleaseListeners, _) => self.release_listeners(),
            (Effect::ReleaseAll, _) => self.release_all(),
            (Effect::FindDaemonizedChild, _) => {
                events.push_front(Event::Searched(self.find_daemonized_child()));
            }
            (Effect::Adopt(pid), _) => self.children.adopt(pid),
            (Effect::Send(signal), _) => {
                if signal == Signal::KILL && self.machine.rules.settings.wrapper.is_some() {
                    self.leave_strangers_alone();
                }
                if let Err(errno) = self.children.forward(Received::by_supervisor(signal)) {
                    events.push_front(Event::Refused(signal, errno as i32));
                }
            }
            (Effect::Forward(received), _) => match self.children.forward(received) {
                Ok(()) => self.reporter.note_signal(received),
                Err(errno) => events.push_front(Event::Refused(received.signal, errno as i32)),
            },
            (Effect::Inspect, Some(instance)) => {
                let found = proc::inspect(instance.process.pid);
                events.push_front(Event::Inspected {
                    traced: found.traced,
                    dying: found.dying,
                });
            }
            (Effect::CleanUp(id), Some(instance)) => {
                instance.control_page.close();
                let settings = &self.machine.rules.settings;
                let is_clean = settings.wrapper.is_some()
                    && instance.control_page.view().exit_report.has_cleaned_up;
                if settings.kill_group && !is_clean {
                    self.kill_orphans(id);
                }
            }
            (Effect::GrantStart(since), Some(instance)) => instance.control_page.grant_start(since),
            (Effect::AckPublished(since), Some(instance)) => {
                instance.control_page.ack_published(since)
            }
            (Effect::NoteDelivered(signal), Some(instance)) => {
                instance.control_page.note_delivered(signal);
                let _ = self.children.forward(Received::by_supervisor(Signal::CHLD));
            }
            (Effect::Suspend(signal), _) => signals::stop_self(signal),
            (Effect::Publish(record), _) => {
                if let Some(helper) = &self.helper {
                    helper.mailbox.request(record);
                    // If cmap shows the record already, the helper does not wake the supervisor.
                    events.push_back(Event::Corosync(helper.report()));
                }
            }
            (Effect::Log(event), _) => self.log(event),
            (Effect::Finish(status), _) => {
                self.finish();
                return Some(self.exit_outcome(status));
            }
            // The loop begins after the fork of the first instance.
            (_, None) => {}
        }
        None
    }

    /// Starts the next instance. If the limit of processes prevents the fork, stops the process that writes log lines to
    /// standard error, and tries again.
    fn launch(&mut self, id: u32, warn_signal: Option<Signal>) -> nix::Result<ForkResult> {
        match self.children.launch(id, warn_signal) {
            Err(Errno::EAGAIN) if self.reporter.log.writer.pid.is_some() => {
                self.reporter.log.writer.make_room();
                self.children.launch(id, warn_signal)
            }
            launched => launched,
        }
    }

    fn find_daemonized_child(&mut self) -> DaemonizedChild {
        let has_own_children =
            self.reporter.log.writer.pid.is_some() || self.children.spare.is_some();
        // Killing the log writer may cost a line, which is too much for every clean exit.
        let is_stopped = self.children.view().phase == Phase::Stopped;
        if has_own_children && !is_stopped && proc::children().is_empty() {
            // Without /proc the supervisor sees only that it has some child, which must not be one of its own.
            self.reporter.log.writer.make_room();
            self.children.kill_spare();
            self.children.reap_killed_spare();
        }
        self.children.find_daemonized_child(&self.other_children())
    }

    fn release_listeners(&mut self) {
        self.children.kill_spare();

        // A thread of the application may still be accepting clients. sam-run has no threads.
        if self.machine.rules.settings.wrapper.is_some() || thread::is_alone() {
            listeners::release();
        }
    }

    /// Prepares for the return of `sam_finalize`, after which the program may bind its addresses
    /// again and execute its next version.
    fn release_all(&mut self) {
        listeners::release();
        listeners::release_udp_ports();

        // The next version reads the status page. The spare and a new log writer have the sockets, too.
        self.reporter.report(&self.machine, &self.children);
        self.children.reap_killed_spare();
        self.reporter.log.finish();
    }

    /// Remembers the supervisor's orphans while the wrapper is still alive.
    ///
    /// The wrapper is the subreaper of its program, so these are somebody else's, such as the
    /// background jobs of `docker exec` when sam-run is process 1.
    fn leave_strangers_alone(&mut self) {
        let mut strangers = proc::children();
        let Some(wrapper) = self.children.living().map(|instance| instance.process.pid) else {
            return;
        };

        if wait::is_alive(wrapper) {
            let known = self.other_children();
            strangers.retain(|pid| *pid != wrapper && !known.contains(pid));
            self.children.leave_alone(&strangers);
        }
    }

    fn kill_orphans(&mut self, id: u32) {
        let mut others = self.other_children();
        let (ended, left) = orphans::kill_all_children(&mut others);
        self.children
            .leave_alone(&others[others.len().saturating_sub(left)..]);
        if (ended, left) != (0, 0) {
            self.log(LogEvent::of(id, None, LogKind::GroupEnded { ended, left }));
        }
    }

    fn finish(&mut self) {
        // The instance may have exited before the supervisor read its own copy of the same signal.
        for queue in [&self.signals.urgent, &self.signals.others] {
            for received in self.signals.read(queue).take(BATCH) {
                self.machine.note_fatal_signal(received, clock::now());
            }
        }
        // So that the exit handlers of the application do not receive them.
        signals::discard_pending();

        self.children.kill_spare();
        // In another PID namespace, PID 1 cannot exit before the spare is reaped (pid_namespaces(7)).
        self.children.reap_killed_spare();

        self.reporter.report(&self.machine, &self.children);
        self.reporter.log.finish();
        if let Some(helper) = self.helper.take() {
            helper.close();
        }
    }
}
