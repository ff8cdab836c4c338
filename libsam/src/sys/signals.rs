//! Signals: blocking them in the library, and receiving and sending them in the supervisor.

use std::marker::PhantomData;
use std::os::fd::{AsRawFd, OwnedFd};
use std::{iter, ptr};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, SigmaskHow, Signal::*};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::signal::{Pid, Received, Signal};

/// Sets the signals that the calling thread blocks, and returns the former ones.
pub fn set_mask(mask: &SigSet) -> SigSet {
    // Fails for a wrong first argument only.
    mask.thread_swap_mask(SigmaskHow::SIG_SETMASK)
        .unwrap_or(*mask)
}

/// Blocks all signals in the calling thread until it is dropped.
#[derive(Debug)]
pub struct Blocked {
    pub before: SigSet,
    /// The mask is that of one thread, so this type is neither `Send` nor `Sync`.
    _thread: PhantomData<*const ()>,
}

impl Blocked {
    pub fn all() -> Blocked {
        Blocked {
            before: set_mask(&SigSet::all()),
            _thread: PhantomData,
        }
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _ = self.before.thread_set_mask();
    }
}

/// Unblocks the signals of hardware faults, such as SIGSEGV, in the calling thread, so that their handlers run. A fault
/// whose signal is blocked kills the process.
pub fn unblock_faults() {
    let _ = (SIGBUS | SIGFPE | SIGILL | SIGSEGV | SIGSYS | SIGTRAP).thread_unblock();
}

pub fn discard_pending() {
    discard(&SigSet::all());
}

/// Discards the signal that the kernel has sent with this error of the library's own call (signal(7)). The caller blocks the
/// signal, so no handler of the application has seen it.
pub(super) fn forget_signal_of(errno: Errno) -> Errno {
    match errno {
        Errno::EPIPE => discard(&SIGPIPE.into()),
        Errno::EFBIG => discard(&SIGXFSZ.into()),
        _ => {}
    }
    errno
}

pub(super) fn discard(signals: &SigSet) {
    /// The most signals that one call discards. Other processes may send signals without end.
    const MOST: usize = 1 << 20;
    let at_once = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: both pointers are valid during the call, which does not wait.
    let take = || unsafe { libc::sigtimedwait(signals.as_ref(), ptr::null_mut(), &at_once) > 0 };
    let _ = (0..MOST).take_while(|_| take()).count();
}

pub fn disarm_timers() {
    for timer in [libc::ITIMER_REAL, libc::ITIMER_VIRTUAL, libc::ITIMER_PROF] {
        // SAFETY: all zeros is a timer that is not armed; the old value is not asked for.
        unsafe { libc::setitimer(timer, &std::mem::zeroed(), ptr::null_mut()) };
    }
}

/// The signals for the supervisor. The supervisor blocks all signals, and the kernel keeps them until they are read
/// here, see signalfd(2).
#[derive(Debug)]
pub struct SignalQueue {
    /// The signals that terminate, suspend or continue the program, those of children, and SIGABRT, which the watchdog of the
    /// service manager sends.
    pub urgent: OwnedFd,
    /// The kernel keeps these until an instance can take them.
    pub others: OwnedFd,
    /// The signals of [`Signal::TERMINATION`] that the program ignored when it called `sam_register`.
    ignored: [Option<Signal>; Signal::TERMINATION.len()],
    end_signals: &'static [Signal],
    /// One bit for each signal that has no default action whatever its disposition, see [`bit`].
    shielded: u128,
}

impl SignalQueue {
    /// Opens the queue. `end_signals` stop the program in addition to [`Signal::TERMINATION`].
    /// `program_mask` is the signal mask with which the program called `sam_register`.
    pub fn open(end_signals: &'static [Signal], program_mask: &SigSet) -> nix::Result<SignalQueue> {
        let always_urgent =
            SIGTERM | SIGINT | SIGQUIT | SIGABRT | SIGCHLD | SIGCONT | SIGTSTP | SIGTTIN | SIGTTOU;
        let numbers = always_urgent.iter().map(|signal| signal as i32);
        let numbers = numbers.chain(end_signals.iter().map(|signal| signal.number()));
        let (urgent, others) = partition(numbers);

        let ignored = Signal::TERMINATION.map(|signal| is_ignored(signal).then_some(signal));
        Ok(SignalQueue {
            urgent: open_signalfd(&urgent)?,
            others: open_signalfd(&others)?,
            ignored,
            end_signals,
            shielded: shielded_signals(program_mask),
        })
    }

    /// See [`Received::is_default`]. The supervisor leaves the program's dispositions in place.
    fn is_default(&self, signal: Signal) -> bool {
        self.shielded & bit(signal) == 0 && disposition(signal) == Some(libc::SIG_DFL)
    }

    fn ends_program(&self, signal: Signal) -> bool {
        self.end_signals.contains(&signal)
            || (Signal::TERMINATION.contains(&signal) && !self.ignored.contains(&Some(signal)))
    }

    /// Reads the signals for the program that have arrived at one of the two descriptors.
    pub fn read(&self, fd: &OwnedFd) -> impl Iterator<Item = Received> {
        iter::from_fn(|| next(fd)).filter_map(|info| {
            let signal = Signal::from_number(info.ssi_signo as i32)?;
            (!concerns_receiver_alone(signal, info.ssi_code)).then(|| Received {
                signal,
                value: (info.ssi_code == libc::SI_QUEUE).then_some(info.ssi_ptr),
                by_kernel: info.ssi_code == libc::SI_KERNEL,
                sender: sender(info.ssi_code, info.ssi_pid),
                ends_program: self.ends_program(signal),
                is_default: self.is_default(signal),
            })
        })
    }
}

/// Returns the set of the signals with these numbers, and the set of all others. nix cannot add a
/// real-time signal to a set.
fn partition(numbers: impl Iterator<Item = i32>) -> (SigSet, SigSet) {
    let mut chosen = *SigSet::empty().as_ref();
    let mut others = *SigSet::all().as_ref();
    // SAFETY: both sets are initialised, and the functions refuse an invalid number.
    unsafe {
        for number in numbers {
            libc::sigaddset(&mut chosen, number);
            libc::sigdelset(&mut others, number);
        }
        (
            SigSet::from_sigset_t_unchecked(chosen),
            SigSet::from_sigset_t_unchecked(others),
        )
    }
}

fn open_signalfd(signals: &SigSet) -> nix::Result<OwnedFd> {
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    super::above_standard(SignalFd::with_flags(signals, flags)?.into())
}

fn bit(signal: Signal) -> u128 {
    1 << (signal.number() - 1)
}

/// Returns the signals in `mask`, or all signals for PID 1, which the kernel protects from default
/// actions (pid_namespaces(7)).
fn shielded_signals(mask: &SigSet) -> u128 {
    if nix::unistd::getpid().as_raw() == 1 {
        return u128::MAX;
    }

    let is_blocked = |signal: &Signal| {
        // SAFETY: the set is initialised, and the function refuses an invalid number.
        unsafe { libc::sigismember(mask.as_ref(), signal.number()) == 1 }
    };
    (1..)
        .map_while(Signal::from_number)
        .filter(is_blocked)
        .map(bit)
        .sum()
}

fn disposition(signal: Signal) -> Option<libc::sighandler_t> {
    // SAFETY: all zeros is a valid value of this plain structure, which the kernel fills in. No action is set.
    unsafe {
        let mut action = std::mem::zeroed::<libc::sigaction>();
        let result = libc::sigaction(signal.number(), ptr::null(), &mut action);
        (result == 0).then_some(action.sa_sigaction)
    }
}

pub fn is_ignored(signal: Signal) -> bool {
    disposition(signal) == Some(libc::SIG_IGN)
}

/// Stops this process with `signal`, which the caller blocks, and returns when it is continued. The
/// kernel discards a job-control signal if no shell could continue the process.
pub fn stop_self(signal: Signal) {
    let Ok(signal) = nix::sys::signal::Signal::try_from(signal.number()) else {
        return;
    };

    let set = SigSet::from(signal);
    let _ = nix::sys::signal::raise(signal);
    let _ = set.thread_unblock();
    let _ = set.thread_block();
}

/// Reads a signal. nix's function would panic if a thread of the application has replaced the descriptor.
fn next(fd: &OwnedFd) -> Option<libc::signalfd_siginfo> {
    // SAFETY: the structure consists of numbers, and the kernel writes no more than its size.
    unsafe {
        let mut info = std::mem::zeroed::<libc::signalfd_siginfo>();
        let read = libc::read(fd.as_raw_fd(), (&raw mut info).cast(), size_of_val(&info));
        (read == size_of_val(&info) as isize).then_some(info)
    }
}

/// Returns the pid of the process that sent a signal, if its `si_code` says that a process did (sigaction(2)).
fn sender(code: i32, pid: u32) -> Option<Pid> {
    let names_sender = [libc::SI_USER, libc::SI_QUEUE, libc::SI_TKILL].contains(&code);
    i32::try_from(pid)
        .ok()
        .filter(|&pid| names_sender && pid > 0)
        .map(Pid::from_raw)
}

/// Returns `true` if the signal comes from a child, a timer or a resource limit of the supervisor itself.
fn concerns_receiver_alone(signal: Signal, code: i32) -> bool {
    let own = [
        Signal::ALRM,
        Signal::VTALRM,
        Signal::PROF,
        Signal::XCPU,
        Signal::XFSZ,
    ];
    signal == Signal::CHLD
        || code == libc::SI_TIMER
        || own.contains(&signal) && code == libc::SI_KERNEL
}

/// Sends a signal to the process with this pid. A `ProcessHandle` is safer: another process may
/// have got the pid by now.
///
/// # Errors
/// The errors of kill(2): the signal did not arrive.
pub fn kill(process: Pid, signal: Signal) -> nix::Result<()> {
    // SAFETY: kill touches no memory of ours.
    Errno::result(unsafe { libc::kill(process.as_raw(), signal.number()) }).map(drop)
}

pub fn send_to_self(signal: Signal) {
    let _ = kill(nix::unistd::getpid(), signal);
}

/// Sends a signal with a value, see sigqueue(3).
///
/// # Errors
/// The errors of sigqueue(3): the signal did not arrive.
pub fn queue(process: Pid, signal: Signal, value: u64) -> nix::Result<()> {
    let value = libc::sigval {
        sival_ptr: ptr::without_provenance_mut(value as usize),
    };
    // SAFETY: sigqueue touches no memory of ours; the value is passed as the number that it came as.
    Errno::result(unsafe { libc::sigqueue(process.as_raw(), signal.number(), value) }).map(drop)
}
