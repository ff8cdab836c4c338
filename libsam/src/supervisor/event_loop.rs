//! The supervisor's event loop. It turns what the kernel reports, such as signals and child exits,
//! into events for the state machine, and carries out the resulting effects, such as forking an
//! instance.

mod diagnose;
mod effects;
mod events;
mod workers;

use std::collections::VecDeque;

use nix::errno::Errno;
use nix::sys::signal::SigSet;

use super::children::Children;
use super::cluster_helper::ClusterHelper;
use super::diagnosis::observer::HangObserver;
use super::finalize_socket::FinalizeSocket;
use super::log_event::{LogEvent, LogKind};
use super::machine::{self, Effect, Event, EventContext, Machine};
use super::outcome::{InstanceStartupData, RegisterOutcome};
use super::reporting::Reporter;
use super::terminal::ControllingTerminal;
use super::witness::Witness;
use crate::error::{Error, Result};
use crate::settings::Rules;
use crate::shared::control_page::InstanceSide;
use crate::signal::{ExitStatus, Pid, Signal};
use crate::sys::signals::{self, SignalQueue};
use crate::sys::tie::Tie;
use crate::sys::{clock, heap, proc, process};

/// The maximum number of signals or child exits that the supervisor reads from one kernel queue
/// before it checks its deadlines again. An instance may produce them faster than the supervisor
/// can handle them.
const BATCH: usize = 8;

/// The capacity of the event queue: a batch of each kind of signal, a batch of exits, and the
/// results of effects.
const MAX_EVENTS: usize = 3 * BATCH + machine::MAX_EFFECTS;

pub(super) struct Supervisor {
    pub(super) pid: Pid,
    pub(super) machine: Machine,
    signals: SignalQueue,
    terminal: ControllingTerminal,
    pub(super) children: Children,
    pub(super) reporter: Reporter,
    pub(super) helper: Option<ClusterHelper>,
    witness: Witness,
    /// Makes the kernel kill a silent instance if the supervisor dies during a shutdown.
    tie: Option<Tie>,
    observer: HangObserver,
    pub(super) finalize_socket: FinalizeSocket,
    /// `true` if there may be more children to reap. The supervisor does not sleep then.
    has_more_to_reap: bool,
    /// `true` while a pending signal is known to wait for a call of `sam_start`.
    holds_signal: bool,
}

impl Supervisor {
    // If inlined, this large frame would stay on the stack, whose pages each fork copies.
    #[inline(never)]
    pub(super) fn new(
        mut rules: Rules,
        warn_signal: Option<Signal>,
        program_mask: &SigSet,
    ) -> Result<Supervisor> {
        if rules.settings.standby.is_none() && proc::memory_is_accounted_strictly() {
            // A spare would be charged for all of its private memory.
            rules.settings.standby = Some(false);
        }

        let system_error = |errno: Errno| Error::System(errno as i32);
        let settings = &rules.settings;
        let signals = SignalQueue::open(
            settings.end_signals(),
            settings.restart_signal(),
            program_mask,
        )
        .map_err(system_error)?;
        let children = Children::new().map_err(system_error)?;

        let mut machine = Machine::new(rules, warn_signal);
        machine
            .restart_limiter
            .reserve()
            .map_err(|_| system_error(Errno::ENOMEM))?;
        let reporter = Reporter::open(&rules)?;
        let helper = if rules.policy.quorum || rules.policy.cmap {
            Some(ClusterHelper::new(rules)?)
        } else {
            None
        };

        Ok(Supervisor {
            pid: process::own_pid(),
            machine,
            signals,
            terminal: ControllingTerminal::current(),
            children,
            reporter,
            helper,
            witness: Witness::new(&rules.settings),
            tie: None,
            observer: HangObserver::default(),
            finalize_socket: FinalizeSocket::new(),
            has_more_to_reap: false,
            holds_signal: false,
        })
    }

    /// Runs the event loop until the program has exited for good.
    ///
    /// Like fork(2), this returns both in the supervisor and in each process that it forks.
    pub(super) fn run(&mut self, first: Pid, is_only_thread: bool) -> RegisterOutcome {
        // The instance did not inherit the application's timers (see fork(2)), and the supervisor
        // has no use for them.
        signals::disarm_timers();

        let Ok(mut events) = heap::reserve(MAX_EVENTS).map(VecDeque::from) else {
            return self.exit_outcome(ExitStatus::Unknown);
        };
        let Ok(mut effects) = heap::reserve(machine::MAX_EFFECTS) else {
            return self.exit_outcome(ExitStatus::Unknown);
        };

        events.push_back(Event::Launched(first));
        loop {
            while let Some(event) = events.pop_front() {
                self.decide(event, &mut effects);
                for effect in effects.drain(..) {
                    if let Some(outcome) = self.apply(effect, &mut events) {
                        return outcome;
                    }
                }
            }
            self.report_diagnosis();
            self.reporter.report(&self.machine, &self.children);
            self.children.prepare_control_page();
            self.witness.follow(self.program_pid());
            self.schedule_observation();

            // Another thread of the application may consume a SIGCHLD, and a fork handler may lose
            // one by unblocking it. Where that matters, the supervisor also collects after a
            // timeout.
            let was_woken = self.wait();
            let may_miss_exit = !is_only_thread || self.polls_for_exit();
            if was_woken || self.has_more_to_reap || may_miss_exit {
                self.collect(&mut events);
            }
            self.check_helper(&mut events);
            self.observe_silence();
            events.push_back(Event::Tick);
        }
    }

    /// Hands an event to the state machine, which adds its decisions to `effects`.
    fn decide(&mut self, event: Event, effects: &mut Vec<Effect>) {
        if let Some(took) = self.children.fork_time.take() {
            self.machine.note_fork(took);
        }

        // Read the page before the clock, or a genuine heartbeat could appear to come from the
        // future.
        let view = &self.children.view();
        let now = clock::now();
        self.machine
            .handle(event, EventContext { now, view, effects });
    }

    /// Returns the outcome for a newly forked process. `id` is `None` for a spare.
    pub(super) fn child_outcome(
        &mut self,
        id: Option<u32>,
        control_page: InstanceSide,
    ) -> RegisterOutcome {
        let doorbell = self.helper.take().map(|helper| helper.mailbox.doorbell);
        RegisterOutcome::Child(InstanceStartupData {
            supervisor: self.pid,
            id,
            control_page,
            doorbell,
            waker: self.finalize_socket.waker_for_fork(),
        })
    }

    pub(super) fn exit_outcome(&self, status: ExitStatus) -> RegisterOutcome {
        RegisterOutcome::Supervisor {
            status,
            runs_exit_handlers: self.machine.runs_exit_handlers(clock::now()),
        }
    }

    /// Adds to an event what only the control page knows, and hands it to the reporter.
    fn log(&mut self, mut event: LogEvent) {
        if matches!(
            event.kind,
            LogKind::Warned { .. } | LogKind::StartTimedOut { .. }
        ) {
            self.observer.note_warning();
        }
        event.worker = self
            .children
            .living()
            .and_then(|instance| instance.control_page.silent_worker());

        if event.exit_status() == Some(ExitStatus::SIGKILL) && self.is_wrapped_program_alive() {
            event.note_survival();
        }

        let event = match self.machine.rules.settings.wrapper {
            Some(wrapper) => event.for_wrapped_program(wrapper, &self.children.view()),
            None => Some(event),
        };
        if let Some(event) = event {
            self.reporter.note(event);
        }
    }

    /// Returns the process that runs the program: the instance or, under a wrapper, the main
    /// process. Returns `None` if there is none at the moment.
    fn program_pid(&self) -> Option<Pid> {
        let instance = self.children.living()?;
        match self.machine.rules.settings.wrapper {
            Some(_) => instance.control_page.view().program.map(Pid::from_raw),
            None => Some(instance.process.pid),
        }
    }

    /// Returns the children that are not orphans of an instance, such as the spare and the cluster
    /// helper.
    fn known_children(&self) -> Vec<Pid> {
        let helper = self.helper.as_ref().and_then(|helper| helper.pid);
        let log_writer = self.reporter.log.writer.pid;
        let children = self.children.spares_and_left_alone();
        let witness = self.witness.pid();
        heap::gather(children.chain(helper).chain(log_writer).chain(witness))
    }
}
