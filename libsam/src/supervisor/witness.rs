//! The *witness*: a sleeping process that shows whether systemd has sent its stop signal to the
//! whole unit.
//!
//! By default, systemd signals every process of a unit. A forwarded signal would then be the
//! program's second, at which many abandon their shutdown. With `KillMode=mixed`, systemd signals
//! only the supervisor, and nothing in the signal tells the two modes apart (systemd.kill(5)). So
//! the witness keeps the signals from systemd pending, where /proc shows them to the supervisor.
//!
//! A lost signal is worse than a second one, so every doubt is resolved in favour of forwarding.

mod observation;
mod stop_command;

use std::time::Duration;

use nix::errno::Errno;

use self::observation::Observation;
use super::priority;
use crate::settings::Settings;
use crate::signal::{Pid, Received, Signal, SignalSet};
use crate::sys::process::{self, HelperNeeds};
use crate::sys::{clock, proc, program, reap, signals, wait};
use crate::time::MonotonicTime;
use crate::wrapper::NEW_INSTANCE_AGE;

/// The longest time that systemd may take to get from the main process of a unit to the others.
const SIGNAL_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for a witness that has a signal, but needs a CPU to check who has sent it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_PERIOD: Duration = Duration::from_millis(1);

/// The longest wait for a new witness to close its descriptors, or for a killed one to exit.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

/// Returns the pid of the systemd that has started this process or one of its ancestors, if any.
/// See `INVOCATION_ID` and `MANAGERPID` in systemd.exec(5).
pub fn systemd_pid() -> Option<Pid> {
    program::variable("INVOCATION_ID")?;

    let Some(user_manager) = program::variable("MANAGERPID") else {
        return Some(Pid::from_raw(1));
    };
    let pid = std::str::from_utf8(&user_manager).ok()?.parse().ok()?;
    Some(Pid::from_raw(pid))
}

/// The process for which a forwarded signal is meant: the instance or, under a wrapper, the main
/// process of its program.
#[derive(Clone, Copy)]
struct Recipient {
    pid: Pid,
    known_since: MonotonicTime,
}

#[derive(Clone, Copy)]
enum State {
    /// The witness is forked once there is a recipient, so that the program comes first under a
    /// limit on tasks.
    Planned,
    Running(Pid),
    /// There is no witness, and there will be none.
    Absent,
}

/// The supervisor's side of the witness.
pub struct Witness {
    state: State,
    systemd: Option<Pid>,
    recipient: Option<Recipient>,
    /// The stop signals that the supervisor has received so far. The witness says nothing about a
    /// repetition, because the first one may still be pending there.
    spent: SignalSet,
}

impl Witness {
    /// Plans a witness if the program runs under systemd, and one can be of use.
    pub fn new(settings: &Settings) -> Witness {
        let systemd = systemd_pid();
        let state = if systemd.is_some() && is_useful(settings) {
            State::Planned
        } else {
            State::Absent
        };

        Witness {
            state,
            systemd,
            recipient: None,
            spent: SignalSet::default(),
        }
    }

    pub fn pid(&self) -> Option<Pid> {
        match self.state {
            State::Running(pid) => Some(pid),
            State::Planned | State::Absent => None,
        }
    }

    /// Notes the current recipient of forwarded signals, and forks the witness for the first one.
    pub fn follow(&mut self, recipient: Option<Pid>) {
        if self.recipient.map(|known| known.pid) == recipient {
            return;
        }

        match (self.state, self.systemd) {
            (State::Running(_), _) => {}
            (State::Planned, Some(systemd)) => {
                self.state = fork(systemd).map_or(State::Absent, State::Running);
            }
            _ => return,
        }
        let known_since = clock::now();
        self.recipient = recipient.map(|pid| Recipient { pid, known_since });
    }

    /// Returns `true` if `received` is a stop signal that systemd has sent to `recipient` too. Call
    /// this for every signal. It waits for [`SIGNAL_TIMEOUT`] if systemd signals only the supervisor.
    pub fn confirms(&mut self, received: Received, recipient: Option<Pid>) -> bool {
        let (Some(witness), Some(systemd)) = (self.pid(), self.systemd) else {
            return false;
        };
        if !received.ends_program {
            return false;
        }

        let is_first = !self.spent.contains(received.signal);
        self.spent.insert(received.signal);

        is_first
            && received.sender == Some(systemd)
            && recipient.is_some_and(|pid| self.is_established(pid) && share_cgroup(witness, pid))
            && receives(witness, received.signal)
    }

    /// Returns `true` if `recipient` is too old to have appeared after systemd had listed the
    /// processes of the unit. Its age counts from the end of its fork, which can take seconds.
    fn is_established(&self, recipient: Pid) -> bool {
        self.recipient.is_some_and(|known| {
            known.pid == recipient && clock::now() >= known.known_since + NEW_INSTANCE_AGE
        })
    }

    /// Waits until a new witness has closed the program's sockets, and kills it if it is too slow.
    pub fn release_sockets(&mut self) {
        let Some(pid) = self.pid() else {
            return;
        };

        let is_ready = || Observation::of(pid).is_ready;
        clock::poll_until(RELEASE_TIMEOUT, is_ready);
        if !is_ready() {
            self.kill();
        }
    }

    /// Forgets the witness if it is the child `pid`, which has exited.
    pub fn note_exit(&mut self, pid: Pid) {
        if self.pid() == Some(pid) {
            self.state = State::Absent;
        }
    }

    /// Kills the witness, if there is one, and plans another for the next recipient.
    pub fn give_way(&mut self) {
        if self.pid().is_some() {
            self.kill();
            self.state = State::Planned;
            self.recipient = None;
        }
    }

    /// Kills the witness, if there is one. Every signal is forwarded from then on.
    pub fn kill(&mut self) {
        // If another thread of the application has reaped the witness, its pid may have been reused.
        if let Some(pid) = self.pid().filter(|&pid| wait::is_alive(pid)) {
            // If the signal is refused, the witness still exits with the supervisor.
            let _ = signals::kill(pid, Signal::KILL);
            reap::wait_until(pid, clock::now() + RELEASE_TIMEOUT);
        }
        self.state = State::Absent;
    }
}

/// Returns `false` if the witness could never keep a signal from being forwarded, or would be
/// expensive.
fn is_useful(settings: &Settings) -> bool {
    // The program needs its own stop signal, whatever systemd has sent to it.
    let replaces_signal = settings
        .wrapper
        .is_some_and(|wrapper| wrapper.stop_signal != Signal::TERM);
    // The sender of a signal is unknown across PID namespaces.
    let shares_namespace_with_systemd =
        process::own_pid().as_raw() != 1 && !process::children_have_another_pid_namespace();

    !replaces_signal
        && !settings.withhold_signals
        && shares_namespace_with_systemd
        && proc::shows_our_pids()
        && !proc::memory_is_accounted_strictly()
}

/// Returns `true` if both processes are known to be in the same cgroup.
fn share_cgroup(witness: Pid, recipient: Pid) -> bool {
    let cgroup = proc::read(witness, "cgroup");
    !cgroup.is_empty() && cgroup == proc::read(recipient, "cgroup")
}

/// Returns `true` if the witness has `signal` from systemd, or gets it within [`SIGNAL_TIMEOUT`].
fn receives(witness: Pid, signal: Signal) -> bool {
    if !wait::is_alive(witness) {
        return false;
    }
    // A real-time program could otherwise keep the witness off the CPU.
    priority::share_with(witness);

    let began = clock::now();
    loop {
        let waited = clock::now().saturating_since(began);
        let observation = Observation::of(witness);
        if observation.has_kept(signal) {
            return true;
        }

        let timeout = if observation.is_busy() {
            CHECK_TIMEOUT
        } else {
            SIGNAL_TIMEOUT
        };
        if waited >= timeout {
            return false;
        }
        std::thread::sleep(POLL_PERIOD);
    }
}

fn fork(systemd: Pid) -> nix::Result<Pid> {
    let supervisor = process::own_pid();
    let body = || keep_signals(systemd, supervisor);

    // SAFETY: `body` makes only system calls, and uses no descriptor.
    #[allow(unsafe_code)]
    unsafe {
        process::fork_helper(c"sam-witness", HelperNeeds::SystemCalls, [], body)
    }
}

/// Runs in the witness, which has all signals blocked. Keeps those from `systemd` pending and
/// discards all others, until the supervisor has exited.
fn keep_signals(systemd: Pid, supervisor: Pid) {
    // Unlike SIGKILL, this signal also arrives if the supervisor has changed its user (kill(2)).
    process::set_parent_death_signal(Some(Signal::CONT));
    // A signal to the supervisor's process group need not reach the program.
    process::create_process_group();

    let mut kept = SignalSet::default();
    while process::parent() == Some(supervisor) {
        match signals::wait_for_any_except(kept) {
            Ok((signal, sender)) if sender == Some(systemd) && signal != Signal::CONT => {
                kept.insert(signal);
                signals::send_to_self(signal);
            }
            Ok(_) | Err(Errno::EINTR) => {}
            // A seccomp filter refuses the wait, and another attempt would spin.
            Err(_) => return,
        }
    }
}
