//! The guard, which is the instance as far as libsam is concerned.
//!
//! It starts the agent, and exits with the agent's status. In between, it passes the supervisor's
//! signals on to the agent, and the agent's requests on to libsam.
//!
//! The guard kills the program if the supervisor is killed, and the agent does if the guard is. The
//! parent-death signal could not do that, because the kernel clears it when the program changes its
//! user.

use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use libsam::engine::control_page::InstanceSide;
use libsam::engine::error::Error;
use libsam::engine::process::{ExitStatus, ProcessHandle, exit_now, is_alive};
use libsam::engine::session::Session;
use libsam::engine::signal::{Signal, SignalSet, kill};
use libsam::engine::wrapper::{self, ExitReport, KILL_TIMEOUT, LeftoverPolicy, StopSignal};
use libsam::engine::{reap, time};
use nix::sys::prctl;
use nix::sys::signal::{SIGCHLD, SIGINT, SIGQUIT, SIGTERM, SigSet};
use nix::sys::signalfd::{SignalFd, siginfo};
use nix::unistd::{ForkResult, Pid, getpid, getppid};

use crate::agent;
use crate::agent::start::StartError;
use crate::channel::protocol::{Notice, Request};
use crate::channel::{self, Closed, GuardEnd};
use crate::cli::options::Restart;
use crate::setup::Setup;
use crate::state::{Rules, State};
use crate::sys::{self, process, procfs};
use crate::teardown;

/// The time that the program has to exit after the supervisor was killed. The next supervisor may
/// be started at once, and needs the program's ports.
const ORPHAN_GRACE: Duration = Duration::from_millis(500);

/// The time after a request to stop or restart in which the agent has to finish starting the
/// program. It may be waiting for a hung mount that holds the program's file or working directory.
const START_GRACE: Duration = Duration::from_secs(5);

/// How often the guard checks for the agent's exit once the channel is closed. SIGCHLD is not
/// enough, because a thread of a preloaded library can take that signal.
const EXIT_POLL: Duration = Duration::from_millis(250);

/// The agent's progress in starting the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Pending,
    /// A shutdown was requested, but the agent cannot act on it until the start is complete.
    Unwanted {
        deadline: Instant,
        for_restart: bool,
    },
    Complete,
}

struct Guard {
    setup: &'static Setup,
    session: &'static Session,
    page: &'static InstanceSide,
    signals: SignalFd,
    channel: GuardEnd,
    /// `true` once the exiting agent has closed its end, which makes the channel always readable.
    is_channel_closed: bool,
    agent: Pid,
    /// The policy that the agent has put in force.
    leftovers: LeftoverPolicy,
    /// The main process, which the guard tracks only with `--keep-leftovers`.
    main: Option<ProcessHandle>,
    /// The process group in which the program was started.
    program_group: Option<Pid>,
    /// The signals that stop the program for good.
    end_signals: Vec<Signal>,
    /// The signals that the guard has passed on since the control page last named them.
    passed_on: SignalSet,
    start: Start,
    /// The time at which the program is killed, once the supervisor is gone.
    kill_deadline: Option<Instant>,
    report: ExitReport,
}

/// Runs the instance with this id.
pub fn run(setup: &'static Setup, session: &'static Session, instance: u32) -> ! {
    // So that `killall sam-run` reaches only the supervisor.
    let _ = prctl::set_name(wrapper::GUARD_NAME);

    if let Some(interval) = setup.options.interval() {
        reap::limit_pause(interval);
    }

    let rules = Rules::new(
        &setup.options,
        &setup.settings,
        &setup.wrapper,
        instance,
        &setup.signals.ignored,
    );
    match Guard::start(setup, session, &rules) {
        Ok(mut guard) => guard.watch(),
        Err(error) => {
            error.report(&rules, &mut setup.log());
            if error.is_final(&rules) {
                let _ = session.stop();
            }
            if let Some(page) = session.page() {
                page.report_exit(ExitReport::NOT_STARTED);
            }
            exit_now(error.code)
        }
    }
}

/// Begins supervision unless it has to wait for READY=1.
///
/// This precedes every other step that can fail, because the supervisor does not restart an
/// instance that exits before supervision has begun.
fn begin_supervision(session: &Session, rules: &Rules) -> Result<(), StartError> {
    // While the guard waits for quorum, a termination signal has to terminate it.
    let mut blocked = SigSet::all();
    for signal in [SIGTERM, SIGINT, SIGQUIT] {
        blocked.remove(signal);
    }
    blocked
        .thread_set_mask()
        .map_err(|error| StartError::cannot("block signals", error))?;

    if !rules.is_supervised_from_start {
        return Ok(());
    }
    match session.start() {
        // The signal was one of `--end-signal`, and there is no program to stop yet.
        Err(Error::StopRequested) => exit_now(0),
        result => result.map_err(|error| StartError::cannot("begin supervision", error)),
    }
}

/// Prepares the calling process for having children. Blocks all signals, and returns a signalfd
/// for them.
fn prepare_for_children() -> nix::Result<SignalFd> {
    SigSet::all().thread_set_mask()?;
    // A signal to the supervisor's group must reach the program only once, through the supervisor.
    process::create_group()?;
    prctl::set_child_subreaper(true)?;
    // While SIGCHLD is ignored, the kernel discards the exit status of children.
    sys::set_ignored(SIGCHLD, false)?;
    process::open_signalfd(&SigSet::all())
}

impl Guard {
    fn start(
        setup: &'static Setup,
        session: &'static Session,
        rules: &Rules,
    ) -> Result<Guard, StartError> {
        let page = session.page().expect("an instance has a control page");
        page.set_condition(State::initial_condition(rules));
        begin_supervision(session, rules)?;

        let signals = prepare_for_children()
            .map_err(|error| StartError::cannot("prepare the start", error))?;
        let (channel, agent_end) =
            channel::pair().map_err(|error| StartError::cannot("open a socket pair", error))?;

        let notify = match setup.notify.prepare_for_start(setup.wrapper.leftovers) {
            Ok(None) => &setup.notify,
            Ok(Some(replacement)) => Box::leak(Box::new(replacement)),
            Err(error) => return Err(StartError::cannot("open a socket for notifications", error)),
        };
        for problem in setup.sockets.prepare_for_start() {
            setup.log().warn(problem);
        }

        let supervisor = (getppid() == setup.supervisor).then_some(setup.supervisor);
        let guard = getpid();
        let agent = match sys::fork().map_err(|error| StartError::cannot("fork", error))? {
            ForkResult::Parent { child } => child,
            ForkResult::Child => {
                drop(channel);
                // The agent can use the same signalfd, which yields the signals of its reader.
                let link = agent::Link {
                    supervisor,
                    guard,
                    channel: agent_end,
                    signals,
                    page,
                };
                agent::run(setup, rules.clone(), link, notify)
            }
        };

        if setup.options.restart == Restart::Never {
            setup.sockets.release();
        }
        Ok(Guard {
            setup,
            session,
            page,
            signals,
            channel,
            is_channel_closed: false,
            agent,
            leftovers: LeftoverPolicy::Terminate,
            main: None,
            program_group: None,
            end_signals: rules.end_signals.clone(),
            passed_on: SignalSet::default(),
            start: Start::Pending,
            kill_deadline: None,
            report: ExitReport::NONE,
        })
    }

    fn watch(&mut self) -> ! {
        // The SIGCHLD that announces a request is lost if it arrives before it is blocked.
        self.forward_restart_request();

        loop {
            self.wait();
            self.serve_requests();
            self.forward_signals();
            self.forward_restart_request();
            if self.kill_deadline.is_none() && self.is_supervisor_gone() {
                self.supervisor_died();
            }

            if let Some(status) = process::reap(self.agent) {
                self.finish(status);
            }
            if self.deadline().is_some_and(|at| Instant::now() >= at) {
                self.give_up();
            }
        }
    }

    /// Returns the time at which the guard stops waiting for the agent.
    fn deadline(&self) -> Option<Instant> {
        match self.start {
            Start::Unwanted { deadline, .. } => self.kill_deadline.or(Some(deadline)),
            Start::Pending | Start::Complete => self.kill_deadline,
        }
    }

    /// Kills the agent and the program, and exits.
    fn give_up(&mut self) -> ! {
        if self.start != Start::Complete {
            self.setup.log().warn(
                "giving up on the start of the program: its file or its working directory may be \
                 on a file system that does not answer",
            );
        }
        if matches!(
            self.start,
            Start::Unwanted {
                for_restart: true,
                ..
            }
        ) {
            // Only a supervised instance is restarted. The call fails if it already is one.
            let _ = self.session.start();
        }
        self.finish(ExitStatus::SIGKILL)
    }

    /// Waits for a signal, a request, the death of the supervisor, or the deadline. Once the channel
    /// is closed, waits for at most [`EXIT_POLL`].
    fn wait(&mut self) {
        let mut fds = vec![self.signals.as_fd()];
        if !self.is_channel_closed {
            fds.push(self.channel.as_fd());
        }

        let deadline = self.deadline();
        let time_left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let next_poll = self.is_channel_closed.then_some(EXIT_POLL);
        let timeout = time_left.into_iter().chain(next_poll).min();

        // Without a pidfd, it is the parent-death signal that wakes the guard.
        if self.kill_deadline.is_none() {
            fds.extend(self.setup.supervisor_pidfd.as_ref().map(AsFd::as_fd));
        }
        process::wait_for_input(fds, timeout);
    }

    fn is_supervisor_gone(&self) -> bool {
        let pidfd = self.setup.supervisor_pidfd.as_ref();
        self.page.supervisor_is_gone() || pidfd.is_some_and(process::has_exited)
    }

    /// Has the agent stop the program, and sets the deadline for killing it.
    fn supervisor_died(&mut self) {
        // The supervisor's last stop request must reach the agent first, or it would be a second one.
        self.forward_signals();

        self.kill_deadline = Some(Instant::now() + ORPHAN_GRACE);
        self.setup
            .log()
            .warn("supervisor was killed, stopping the program");
        self.channel.try_send(Notice::SupervisorLost);
    }

    /// Passes the supervisor's signals on to the agent. They are dropped if the channel is full,
    /// because the agent has hung in that case, and the supervisor will kill it for its silence.
    fn forward_signals(&mut self) {
        self.read_signals();

        // The page is read last, because `read_signals` takes the SIGCHLD that announces a note.
        while let Some(note) = self.page.take_stop_signal() {
            // The supervisor has sent the signal before it wrote the note, but perhaps only just.
            self.read_signals();
            self.forward_stop_signal(note);
        }
    }

    fn read_signals(&mut self) {
        while let Ok(Some(info)) = self.signals.read_signal() {
            let Some(signal) = Signal::from_number(info.ssi_signo as i32) else {
                continue;
            };
            if signal == Signal::CHLD || !self.is_from_supervisor(&info) {
                continue;
            }
            // The parent-death signal looks like a forwarded SIGTERM, but the kernel marks the robust
            // futex before it sends it. A real request that is dropped here has a note on the page.
            if signal == Signal::TERM && self.is_supervisor_gone() {
                continue;
            }

            if signal.number() == wrapper::warning_signal() {
                self.channel.try_send(Notice::Warning);
            } else {
                self.channel.try_send(Notice::Signal(signal));
                self.passed_on.insert(signal);
                self.limit_start(signal);
            }
        }
    }

    /// Tells the agent of a termination signal, unless the signal itself has done that.
    fn forward_stop_signal(&mut self, note: StopSignal) {
        let signal = note.signal;
        if !note.was_forwarded {
            self.channel.try_send(Notice::Delivered(signal));
        } else if !self.passed_on.contains(signal) {
            // The kernel has merged the supervisor's copy into a pending one from another sender.
            self.channel.try_send(Notice::Signal(signal));
        }

        self.passed_on.remove(signal);
        self.limit_start(signal);
    }

    fn forward_restart_request(&mut self) {
        if let Some(request) = self.page.take_restart_request() {
            // A warning that has preceded the request must reach the agent first.
            self.forward_signals();
            self.channel.try_send(Notice::Restart(request));
            let for_restart = true;
            self.set_start_deadline(for_restart);
        }
    }

    /// Sets a deadline for a start that is still under way, if `signal` is a stop request.
    fn limit_start(&mut self, signal: Signal) {
        if self.end_signals.contains(&signal) {
            let for_restart = false;
            self.set_start_deadline(for_restart);
        }
    }

    fn set_start_deadline(&mut self, for_restart: bool) {
        if self.start == Start::Pending {
            let deadline = Instant::now() + START_GRACE;
            self.start = Start::Unwanted {
                deadline,
                for_restart,
            };
        }
    }

    /// Returns `true` if the supervisor has sent this signal, or the kernel on its death.
    ///
    /// The sender is 0 if the supervisor is in another PID namespace, or if the kernel had no
    /// memory to record the sender of a real-time signal. Anyone else who signals the guard is
    /// signalling every process, as a service manager does.
    fn is_from_supervisor(&self, info: &siginfo) -> bool {
        info.ssi_pid == 0 || info.ssi_pid == self.setup.supervisor.as_raw() as u32
    }

    /// Carries out the queued requests. Reads even a closed channel, because Linux can report the
    /// end of a SOCK_SEQPACKET socket before its last messages.
    fn serve_requests(&mut self) {
        loop {
            match self.channel.receive() {
                Ok(Some(request)) => self.serve(request),
                Ok(None) => return,
                Err(Closed) => {
                    self.is_channel_closed = true;
                    return;
                }
            }
        }
    }

    /// Carries out a request of the agent.
    ///
    /// A failed call is harmless: either supervision has not begun, or the supervisor is gone,
    /// which the guard notices anyway.
    fn serve(&mut self, request: Request) {
        match request {
            Request::Start => {
                if let Err(error) = self.session.start() {
                    self.setup.log().warn(error);
                }
            }
            Request::Stop => {
                let _ = self.session.stop();
                self.setup.sockets.release();
                self.setup.sockets.release_replacements();
            }
            Request::Heartbeat => {
                let _ = self.session.heartbeat();
            }
            Request::Postpone => self.page.postpone_kill(time::now()),
            Request::SetProgram(pid) => {
                self.start = Start::Complete;
                self.program_group.get_or_insert(Pid::from_raw(pid));
                if self.setup.wrapper.leftovers == LeftoverPolicy::Keep {
                    self.main = Some(ProcessHandle::open(Pid::from_raw(pid)));
                }
                self.page.set_program(pid);
                self.wake_supervisor();
            }
            Request::SetLeftovers(policy) => self.leftovers = policy,
            Request::Show(condition) => self.page.set_condition(condition),
            Request::Report(report) => {
                self.report = report;
                self.page.report_exit(report);
            }
        }
    }

    /// Interrupts the supervisor's poll with a harmless SIGCHLD.
    fn wake_supervisor(&self) {
        // If the supervisor is dead or in another PID namespace, its pid may name another process.
        if getppid() == self.setup.supervisor {
            let _ = kill(self.setup.supervisor, Signal::CHLD);
        }
    }

    /// Kills only the agent and the main process.
    fn keep_leftovers(&mut self) {
        if is_alive(self.agent) {
            // A living child of the same user accepts the signal.
            let _ = kill(self.agent, Signal::KILL);
            time::poll_until(KILL_TIMEOUT, || !is_alive(self.agent));
            // Its last request may name another main process.
            self.serve_requests();
        }

        if let Some(group) = self.program_group {
            self.setup.terminal.return_foreground_from(group);
        }

        // The pid may have been reused before the handle was opened, or there may be no pidfd.
        let main = self
            .main
            .as_ref()
            .filter(|main| procfs::is_descendant(main.pid));
        teardown::keep_leftovers(&mut self.setup.log(), main, teardown::orphaned_helpers());
    }

    /// Kills whatever must not outlive the instance, and exits with `status`.
    fn finish(&mut self, status: ExitStatus) -> ! {
        self.serve_requests();

        match self.leftovers {
            LeftoverPolicy::Terminate => teardown::kill_all(self.setup),
            LeftoverPolicy::Keep => self.keep_leftovers(),
        }

        self.report.has_cleaned_up = true;
        self.page.report_exit(self.report);

        self.setup.terminal.return_foreground();
        if self.page.supervisor_is_gone() {
            self.setup.remove_files();
        }
        process::exit_as(status)
    }
}
