//! Signals and exit statuses.

use std::fmt;

use nix::sys::signal;
pub use nix::unistd::Pid;

/// A signal, see signal(7). Real-time signals are included.
///
/// # Examples
/// ```
/// use libsam::Signal;
///
/// assert_eq!(Signal::from_name("term"), Some(Signal::TERM));
/// assert_eq!(Signal::from_number(Signal::KILL.number()), Some(Signal::KILL));
/// assert_eq!(Signal::USR1.to_string(), "SIGUSR1");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Signal(i32);

#[allow(missing_docs)] // see signal(7)
impl Signal {
    pub const HUP: Signal = Signal(libc::SIGHUP);
    pub const INT: Signal = Signal(libc::SIGINT);
    pub const QUIT: Signal = Signal(libc::SIGQUIT);
    pub const ABRT: Signal = Signal(libc::SIGABRT);
    pub const KILL: Signal = Signal(libc::SIGKILL);
    pub const USR1: Signal = Signal(libc::SIGUSR1);
    pub const SEGV: Signal = Signal(libc::SIGSEGV);
    pub const USR2: Signal = Signal(libc::SIGUSR2);
    pub const PIPE: Signal = Signal(libc::SIGPIPE);
    pub const ALRM: Signal = Signal(libc::SIGALRM);
    pub const TERM: Signal = Signal(libc::SIGTERM);
    pub const CHLD: Signal = Signal(libc::SIGCHLD);
    pub const CONT: Signal = Signal(libc::SIGCONT);
    pub const STOP: Signal = Signal(libc::SIGSTOP);
    pub const TSTP: Signal = Signal(libc::SIGTSTP);
    pub const TTIN: Signal = Signal(libc::SIGTTIN);
    pub const TTOU: Signal = Signal(libc::SIGTTOU);
    pub const XCPU: Signal = Signal(libc::SIGXCPU);
    pub const XFSZ: Signal = Signal(libc::SIGXFSZ);
    pub const VTALRM: Signal = Signal(libc::SIGVTALRM);
    pub const PROF: Signal = Signal(libc::SIGPROF);
    pub const WINCH: Signal = Signal(libc::SIGWINCH);

    /// The signals by which users and service managers stop a program. No restart follows them, see
    /// [`Received::ends_program`].
    #[doc(hidden)]
    pub const TERMINATION: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];
    /// The signals by which a terminal suspends a program, such as SIGTSTP after Ctrl-Z.
    #[doc(hidden)]
    pub const JOB_CONTROL: [Signal; 3] = [Signal::TSTP, Signal::TTIN, Signal::TTOU];

    /// Returns the signal with this number, or `None` if the system has no such signal.
    pub fn from_number(number: i32) -> Option<Signal> {
        (1..=libc::SIGRTMAX())
            .contains(&number)
            .then_some(Signal(number))
    }

    /// Returns the signal with a name such as `SIGTERM`, `term` or `RTMIN+3`.
    pub fn from_name(name: &str) -> Option<Signal> {
        let name = name.to_ascii_uppercase();
        let name = match name.strip_prefix("SIG").unwrap_or(&name) {
            // Synonyms that kill(1) accepts, see signal(7).
            "IOT" => "ABRT",
            "CLD" => "CHLD",
            "POLL" => "IO",
            name => name,
        };

        match format!("SIG{name}").parse::<signal::Signal>() {
            Ok(standard) => Some(Signal(standard as i32)),
            Err(_) => Signal::from_real_time_name(name),
        }
    }

    /// Parses an upper-case name such as `RTMIN`, `RTMIN+3` or `RTMAX-1`.
    fn from_real_time_name(name: &str) -> Option<Signal> {
        let range = libc::SIGRTMIN()..=libc::SIGRTMAX();
        let (base, offset) = match name.strip_prefix("RTMIN") {
            Some(offset) => (*range.start(), offset),
            None => (*range.end(), name.strip_prefix("RTMAX")?),
        };

        let offset: i8 = match offset.chars().next() {
            None => 0,
            Some('+' | '-') => offset.parse().ok()?,
            Some(_) => return None,
        };
        let number = base + i32::from(offset);
        range.contains(&number).then_some(Signal(number))
    }

    /// Returns `true` if the default action terminates the process, see signal(7).
    pub(crate) fn terminates_by_default(self) -> bool {
        let harmless = [libc::SIGCHLD, libc::SIGCONT, libc::SIGURG, libc::SIGWINCH];
        !harmless.contains(&self.0) && !self.stops_by_default()
    }

    /// Returns `true` if the default action stops the process until SIGCONT, see signal(7).
    pub(crate) fn stops_by_default(self) -> bool {
        self == Signal::STOP || Signal::JOB_CONTROL.contains(&self)
    }

    /// Returns the number of the signal, as kill(2) takes it.
    pub const fn number(self) -> i32 {
        self.0
    }
}

/// Writes the name of the signal, such as SIGTERM or SIGRTMIN+2.
impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Ok(standard) = signal::Signal::try_from(self.0) {
            return f.write_str(standard.as_str());
        }

        match self.0 - libc::SIGRTMIN() {
            0 => f.write_str("SIGRTMIN"),
            offset @ 1.. => write!(f, "SIGRTMIN+{offset}"),
            // The C library reserves the first real-time signals, which have no names.
            _ => write!(f, "signal {}", self.0),
        }
    }
}

/// A set of signals. Unlike nix's `SigSet`, it can hold real-time signals, whose numbers go up to
/// 127 on MIPS.
#[derive(Debug, Clone, Copy, Hash, Default)]
pub struct SignalSet(u128);

impl SignalSet {
    pub fn contains(self, signal: Signal) -> bool {
        self.0 & (1 << signal.0) != 0
    }

    pub fn insert(&mut self, signal: Signal) {
        self.0 |= 1 << signal.0;
    }

    pub fn remove(&mut self, signal: Signal) {
        self.0 &= !(1 << signal.0);
    }
}

/// A signal that the supervisor has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Received {
    pub signal: Signal,
    /// The value that came with the signal, if it was sent by sigqueue(3).
    pub value: Option<u64>,
    /// `true` if the kernel sent the signal, such as SIGINT after Ctrl-C in a terminal.
    pub by_kernel: bool,
    /// The process that sent the signal. `None` if the sender is the kernel, or is in another PID
    /// namespace.
    pub sender: Option<Pid>,
    /// `true` if no restart follows the signal. That applies to [`Signal::TERMINATION`], unless the
    /// program was ignoring the signal when it called `sam_register`, as a script's background job
    /// ignores SIGINT.
    pub ends_program: bool,
    /// `true` if the signal would have had its default action in the process that called
    /// `sam_register`: it has no handler, was not ignored or blocked, and the process is not PID 1.
    /// That tells what the parent process of corosync's libsam would have done.
    pub is_default: bool,
}

impl Received {
    /// Returns `true` if `process` has sent the signal. `None` stands for any process in another
    /// PID namespace.
    pub fn is_from(self, process: Option<Pid>) -> bool {
        !self.by_kernel && self.sender == process
    }

    /// Returns `true` if the signal would have killed the parent process of corosync's libsam.
    pub fn is_fatal_by_default(self) -> bool {
        self.is_default && self.signal.terminates_by_default()
    }

    /// Returns a signal that the supervisor sends on its own initiative, such as the warning.
    pub fn by_supervisor(signal: Signal) -> Received {
        let ends_program = Signal::TERMINATION.contains(&signal);
        Received {
            signal,
            value: None,
            by_kernel: false,
            sender: None,
            ends_program,
            is_default: false,
        }
    }
}

/// How a process has terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum ExitStatus {
    Exited(i32),
    /// This signal killed the process. `core` is `true` if the kernel says that it has written a
    /// core file.
    Killed {
        signal: Signal,
        core: bool,
    },
    /// The exit status is lost, because another thread of the program has reaped the process.
    #[default]
    Unknown,
}

impl ExitStatus {
    /// The status of a process that SIGKILL has killed.
    pub const SIGKILL: ExitStatus = ExitStatus::Killed {
        signal: Signal::KILL,
        core: false,
    };

    /// Returns the signal that killed the process, if any.
    pub fn signal(self) -> Option<Signal> {
        if let ExitStatus::Killed { signal, .. } = self {
            Some(signal)
        } else {
            None
        }
    }

    /// Returns `true` if the process died of a signal other than a termination signal.
    pub(crate) fn is_crash(self) -> bool {
        self.signal()
            .is_some_and(|signal| !Signal::TERMINATION.contains(&signal))
    }
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ExitStatus::Exited(code) => write!(f, "exited {code}"),
            ExitStatus::Killed { signal, core } => {
                let suffix = if core { " (core requested)" } else { "" };
                write!(f, "died of {signal}{suffix}")
            }
            ExitStatus::Unknown => f.write_str("ended with an unknown exit status"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // The range of real-time signals. glibc keeps 32 and 33 for itself.
    const SIGRTMIN: i32 = 34;
    const SIGRTMAX: i32 = 64;

    #[test]
    fn number_from_1_to_the_last_real_time_signal_is_a_signal() {
        for number in 1..=SIGRTMAX {
            assert_eq!(Signal::from_number(number), Some(Signal(number)));
        }
        for number in [i32::MIN, -1, 0, SIGRTMAX + 1, i32::MAX] {
            assert_eq!(Signal::from_number(number), None);
        }
    }

    #[test]
    fn signal_is_shown_by_its_name() {
        for (number, name) in [
            (libc::SIGTERM, "SIGTERM"),
            (libc::SIGKILL, "SIGKILL"),
            (SIGRTMIN, "SIGRTMIN"),
            (SIGRTMIN + 2, "SIGRTMIN+2"),
            (SIGRTMIN + 30, "SIGRTMIN+30"),
            (32, "signal 32"), // reserved by the C library
        ] {
            assert_eq!(Signal(number).to_string(), name);
        }
    }

    #[test]
    fn name_may_be_a_synonym_lack_the_prefix_or_be_in_lower_case() {
        for name in ["TERM", "SIGTERM", "term"] {
            assert_eq!(Signal::from_name(name), Some(Signal::TERM), "{name}");
        }
        assert_eq!(Signal::from_name("SigIot"), Some(Signal::ABRT));
    }

    #[test]
    fn real_time_signal_is_named_by_its_distance_from_the_first_or_the_last() {
        let number = |name| Signal::from_name(name).map(Signal::number);
        for (name, expected) in [
            ("RTMIN", SIGRTMIN),
            ("SIGRTMIN+3", SIGRTMIN + 3),
            ("rtmin+30", SIGRTMIN + 30),
            ("SIGRTMAX", SIGRTMAX),
            ("RTMAX-14", SIGRTMAX - 14),
        ] {
            assert_eq!(number(name), Some(expected), "{name}");
        }

        // These names are malformed, or lie outside the range of real-time signals.
        for name in [
            "RTMIN3",
            "RTMIN-1",
            "RTMIN+31",
            "RTMIN+",
            "RTMIN+127",
            "RTMIN+1000",
            "RTMAX+1",
            "RT",
            "",
        ] {
            assert_eq!(number(name), None, "{name}");
        }
    }

    #[test]
    fn every_name_parses_back_to_its_signal() {
        let standard = 1..=31;
        let real_time = SIGRTMIN..=SIGRTMAX;

        for signal in standard.chain(real_time).map(Signal) {
            assert_eq!(Signal::from_name(&signal.to_string()), Some(signal));
        }
    }
}
