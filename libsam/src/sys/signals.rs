//! Signals: blocking them in the library, and receiving and sending them in the supervisor.

use std::marker::PhantomData;
use std::os::fd::{AsRawFd, OwnedFd};
use std::{iter, ptr};

use nix::errno::Errno;
use nix::sys::signal::{self, SigSet, SigmaskHow, pthread_sigmask};
use nix::sys::signalfd::{self, SfdFlags};

use crate::signal::{Pid, Received, Signal};

/// A signal mask: the signals that a thread blocks.
#[derive(Debug, Clone, Copy)]
pub struct Mask(SigSet);

impl Mask {
    /// Makes this the signal mask of the calling thread. Returns the former mask.
    pub fn set(self) -> Mask {
        let mut before = SigSet::empty();
        // Fails for a wrong first argument only.
        let _ = pthread_sigmask(SigmaskHow::SIG_SETMASK, Some(&self.0), Some(&mut before));
        Mask(before)
    }
}

/// Blocks all signals in the calling thread until it is dropped.
#[derive(Debug)]
pub struct Blocked {
    before: Mask,
    /// The mask is that of one thread, so this type is neither `Send` nor `Sync`.
    _thread: PhantomData<*const ()>,
}

impl Blocked {
    pub fn all() -> Blocked {
        Blocked { before: Mask(SigSet::all()).set(), _thread: PhantomData }
    }

    pub fn mask_before(&self) -> Mask {
        self.before
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        self.before.set();
    }
}

pub(super) fn block_all() {
    Mask(SigSet::all()).set();
}

/// Unblocks the signals of hardware faults, such as SIGSEGV, in the calling thread, so that their handlers run. A fault
/// whose signal is blocked kills the process.
pub fn unblock_faults() {
    use signal::Signal::{SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};
    let faults: SigSet = [SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP].into_iter().collect();
    let _ = pthread_sigmask(SigmaskHow::SIG_UNBLOCK, Some(&faults), None);
}

pub fn discard_pending() {
    discard(&SigSet::all());
}

/// Discards a signal that this library has caused itself, such as SIGPIPE by a write. The caller blocks the signal, so
/// no handler of the application has seen it.
pub(super) fn forget_pending(signal: Signal) {
    if let Ok(signal) = signal::Signal::try_from(signal.number()) {
        discard(&iter::once(signal).collect());
    }
}

fn discard(signals: &SigSet) {
    /// The most signals that one call discards. Other processes may send signals without end.
    const MOST: usize = 1 << 20;
    let at_once = libc::timespec { tv_sec: 0, tv_nsec: 0 };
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

/// The signals that the supervisor reads at once: those that end, stop or continue the program, those of children, and
/// SIGABRT, which the watchdog of the service manager sends.
const URGENT: [signal::Signal; 9] = {
    use signal::Signal::*;
    [SIGTERM, SIGINT, SIGQUIT, SIGABRT, SIGCHLD, SIGCONT, SIGTSTP, SIGTTIN, SIGTTOU]
};

/// The signals for the supervisor. The supervisor blocks all signals, and the kernel keeps them until they are read
/// here, see signalfd(2).
#[derive(Debug)]
pub struct SignalQueue {
    pub urgent: OwnedFd,
    pub others: OwnedFd,
    /// The signals of [`Signal::TERMINATION`] that the program ignored when it called `sam_register`.
    ignored: [Option<Signal>; Signal::TERMINATION.len()],
}

impl SignalQueue {
    pub fn open() -> nix::Result<SignalQueue> {
        let open = |signals: &SigSet| {
            let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
            super::above_standard(signalfd::SignalFd::with_flags(signals, flags)?.into())
        };
        let mut others = SigSet::all();
        URGENT.iter().for_each(|signal| others.remove(*signal));
        Ok(SignalQueue {
            urgent: open(&URGENT.into_iter().collect())?,
            others: open(&others)?,
            ignored: Signal::TERMINATION.map(|signal| is_ignored(signal).then_some(signal)),
        })
    }

    /// Reads the urgent signals that have arrived, but leaves out SIGCHLD, which only wakes the supervisor.
    pub fn urgent(&self) -> impl Iterator<Item = Received> {
        self.read(&self.urgent).filter(|received| received.signal != Signal::CHLD)
    }

    /// Reads the other signals that have arrived. The kernel keeps them until an instance can take them.
    pub fn others(&self) -> impl Iterator<Item = Received> {
        self.read(&self.others)
    }

    fn read(&self, fd: &OwnedFd) -> impl Iterator<Item = Received> {
        iter::from_fn(|| next(fd)).filter_map(|info| {
            let signal = Signal::from_number(info.ssi_signo as i32)?;
            (!concerns_receiver_alone(signal, info.ssi_code)).then(|| Received {
                signal,
                value: (info.ssi_code == libc::SI_QUEUE).then_some(info.ssi_ptr),
                by_kernel: info.ssi_code == libc::SI_KERNEL,
                sender: sender(info.ssi_code, info.ssi_pid),
                ends_program: Signal::TERMINATION.contains(&signal) && !self.ignored.contains(&Some(signal)),
            })
        })
    }
}

pub fn is_ignored(signal: Signal) -> bool {
    // SAFETY: all zeros is a valid value of this plain structure, which the kernel fills in. No action is set.
    unsafe {
        let mut action = std::mem::zeroed::<libc::sigaction>();
        libc::sigaction(signal.number(), ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

fn next(fd: &OwnedFd) -> Option<signalfd::siginfo> {
    // SAFETY: the structure consists of numbers, and the kernel fills in a whole one.
    unsafe {
        let mut info = std::mem::zeroed::<signalfd::siginfo>();
        let read = libc::read(fd.as_raw_fd(), (&raw mut info).cast(), size_of_val(&info));
        (read == size_of_val(&info) as isize).then_some(info)
    }
}

/// Returns the pid of the process that sent a signal, if its `si_code` says that a process did (sigaction(2)).
fn sender(code: i32, pid: u32) -> Option<Pid> {
    let names_sender = [libc::SI_USER, libc::SI_QUEUE, libc::SI_TKILL].contains(&code);
    i32::try_from(pid).ok().filter(|&pid| names_sender && pid > 0).map(Pid::from_raw)
}

/// Returns `true` if the signal comes from a timer or a resource limit of the supervisor itself.
fn concerns_receiver_alone(signal: Signal, code: i32) -> bool {
    let own = [Signal::ALRM, Signal::VTALRM, Signal::PROF, Signal::XCPU, Signal::XFSZ];
    code == libc::SI_TIMER || own.contains(&signal) && code == libc::SI_KERNEL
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
    let value = libc::sigval { sival_ptr: ptr::without_provenance_mut(value as usize) };
    // SAFETY: sigqueue touches no memory of ours; the value is passed as the number that it came as.
    Errno::result(unsafe { libc::sigqueue(process.as_raw(), signal.number(), value) }).map(drop)
}
