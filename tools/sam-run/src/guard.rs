//! The guard: the instance that the supervisor knows. It starts the agent, which runs the program, and ends as the agent
//! ends. It passes the supervisor's signals on to the agent, and the agent's calls on to libsam.
//!
//! The guard ends the program if the supervisor is killed, and the agent does if the guard is. Both keep their user, so the
//! kernel does not forget whose end they are to notice, as it does for a program that changes its own.

use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use libsam::engine;
use libsam::engine::process::ExitStatus;
use libsam::engine::wrapper::Condition;
use nix::poll::PollTimeout;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};
use nix::unistd::{ForkResult, Pid, fork, getpid, setpgid};
use sam_run::options::Restart;
use sam_run::state::Rules;

use crate::agent::{self, Call};
use crate::process;
use crate::program::{self, Setup};

/// The time that the program has to end after the end of the supervisor. The next supervisor may be started at once, and
/// needs the ports of the program.
const LOST_GRACE: Duration = Duration::from_millis(500);

/// Runs the program by an agent, and ends as it ends.
pub fn run(setup: &'static Setup, instance: u32) -> ! {
    let rules = Rules::new(
        &setup.options,
        &setup.settings,
        instance,
        &setup.inherited.ignored,
    );
    let is_first = rules.is_first;
    let started = begin(setup, &rules).and_then(|signals| {
        let (channel, agent_side) = UnixStream::pair().map_err(|error| error.to_string())?;
        let is_nonblocking = channel
            .set_nonblocking(true)
            .and(agent_side.set_nonblocking(true));
        is_nonblocking.map_err(|error| error.to_string())?;
        let notify = match setup.notify.prepare_for_start() {
            Ok(None) => setup.notify,
            Ok(Some(replacement)) => Box::leak(Box::new(replacement)),
            Err(error) => return Err(format!("cannot open a socket for notifications: {error}")),
        };
        let guard = getpid();
        // SAFETY: this process has one thread, so the new process may call any function.
        match unsafe { fork() }.map_err(|error| format!("cannot fork: {error}"))? {
            ForkResult::Child => {
                drop(channel);
                agent::run(setup, guard, rules, agent_side, signals, notify)
            }
            ForkResult::Parent { child } => {
                if setup.options.restart == Restart::Never {
                    setup.sockets.release();
                }
                Ok(Guard {
                    setup,
                    signals,
                    channel,
                    agent: child,
                    deadline: None,
                })
            }
        }
    });
    match started {
        Ok(mut guard) => guard.watch(),
        Err(error) => {
            if is_first {
                let _ = setup.session.stop();
            }
            program::give_up(setup.log(), is_first, program::FAILED, &error)
        }
    }
}

/// Begins supervision, and makes the calling process fit for its children.
fn begin(setup: &Setup, rules: &Rules) -> Result<SignalFd, String> {
    // So `killall sam-run` reaches the supervisor alone, and sam-status knows sam-run under any file name.
    let _ = prctl::set_name(engine::wrapper::GUARD_NAME);
    // Supervision begins first of all, because the end of an instance that is not supervised yet ends the supervisor.
    // While the guard waits for quorum, a signal that ends the program ends the guard.
    let mut at_start = SigSet::all();
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT] {
        at_start.remove(signal);
    }
    at_start
        .thread_set_mask()
        .map_err(|error| format!("cannot block signals: {error}"))?;
    setup.session.page().inspect(|page| {
        page.set_condition(if rules.begins_unproven() {
            Condition::Starting
        } else {
            Condition::Running
        })
    });
    if rules.begin_with_supervision() {
        setup.session.start().map_err(|error| error.to_string())?;
    }
    let prepare = || {
        SigSet::all().thread_set_mask()?;
        // Signals to the group of the supervisor reach the program once, by way of the supervisor.
        setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
        prctl::set_child_subreaper(true)?;
        // While SIGCHLD is ignored, the kernel discards the exit status of children.
        program::set_ignored(Signal::SIGCHLD, false)?;
        // It reads the signals of whichever process reads it, so the agent uses it as well.
        SignalFd::with_flags(
            &SigSet::all(),
            SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK,
        )
    };
    prepare().map_err(|error| format!("cannot prepare the start: {error}"))
}

struct Guard {
    setup: &'static Setup,
    signals: SignalFd,
    channel: UnixStream,
    agent: Pid,
    /// The end of the time that the program has after the end of the supervisor.
    deadline: Option<Instant>,
}

impl Guard {
    fn watch(&mut self) -> ! {
        loop {
            self.wait();
            self.call();
            while let Ok(Some(info)) = self.signals.read_signal() {
                if self.is_from_supervisor(&info) {
                    self.pass_on(info.ssi_signo as i32);
                }
            }
            if let Some(status) = process::reap(self.agent) {
                self.finish(status);
            }
            if self
                .deadline
                .is_some_and(|deadline| Instant::now() >= deadline)
            {
                self.finish(ExitStatus::Killed {
                    signal: engine::signal::Signal::KILL,
                    core: false,
                });
            }
        }
    }

    fn wait(&mut self) {
        let supervisor_pidfd = self
            .setup
            .supervisor_pidfd
            .as_ref()
            .filter(|_| self.deadline.is_none());
        let fds = [self.signals.as_fd(), self.channel.as_fd()]
            .into_iter()
            .chain(supervisor_pidfd.map(AsFd::as_fd));
        let timeout = if self.deadline.is_some() {
            PollTimeout::from(10_u8)
        } else {
            PollTimeout::NONE
        };
        process::wait_for_input(fds, timeout);
        if supervisor_pidfd.is_some_and(process::has_ended) {
            self.deadline = Some(Instant::now() + LOST_GRACE);
            self.setup
                .log()
                .warn("supervisor was killed, so the program is told to end");
            self.pass_on(libc::SIGTERM);
        }
    }

    /// Returns `true` if the supervisor has sent this signal, or the kernel at its end. The sender is 0 if the supervisor is in
    /// another PID namespace, and if the kernel had no memory for the sender of a real-time signal. Other processes that
    /// signal the guard signal everything, such as a service manager at the end of a service.
    fn is_from_supervisor(&self, info: &siginfo) -> bool {
        let is_child = info.ssi_signo as i32 == libc::SIGCHLD;
        !is_child && [0, self.setup.supervisor.as_raw() as u32].contains(&info.ssi_pid)
    }

    /// Tells the agent of a signal. If the agent reads no more, it hangs, and the supervisor kills it for its silence.
    fn pass_on(&mut self, signal: i32) {
        let _ = self.channel.write(&[signal as u8]);
    }

    /// Makes the calls that the agent has asked for.
    fn call(&mut self) {
        let mut calls = [0; 64];
        while let Ok(length @ 1..) = self.channel.read(&mut calls) {
            for &call in &calls[..length] {
                // Once the supervisor has ended, SIGTERM says so. Supervision that has not begun cannot be stopped.
                let session = self.setup.session;
                if call == Call::Beat as u8 {
                    let _ = session.heartbeat();
                } else if call == Call::Stop as u8 {
                    let _ = session.stop();
                    self.setup.sockets.release();
                } else if call == Call::Works as u8 {
                    session
                        .page()
                        .inspect(|page| page.set_condition(Condition::Running));
                } else if let Err(error) = session.start() {
                    self.setup.log().warn(error);
                }
            }
        }
    }

    /// Ends what the agent and the program have left behind, and then the guard as the agent has ended.
    fn finish(&mut self, status: ExitStatus) -> ! {
        self.call();
        let left = process::end_children();
        if !left.is_empty() {
            let pids: Vec<String> = left.iter().map(Pid::to_string).collect();
            self.setup.log().warn(format_args!(
                "could not end pid {}: another user's, or held by the kernel",
                pids.join(", ")
            ));
        }
        self.setup.terminal.give_back();
        self.setup.remove_files_if_orphaned();
        process::exit_as(status)
    }
}
