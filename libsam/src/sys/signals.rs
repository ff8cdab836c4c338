//! Signals: blocking them in the library, and receiving and sending them in the supervisor.

use std::marker::PhantomData;
use std::os::fd::{AsRawFd, OwnedFd};
use std::{io, iter, ptr};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, SigmaskHow, Signal::*};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::signal::{Pid, Received, Signal, SignalSet};

/// Replaces the calling thread's signal mask, and returns the previous one.
pub fn set_mask(mask: &SigSet) -> SigSet {
    // pthread_sigmask(3) fails only if its first argument is invalid.
    mask.thread_swap_mask(SigmaskHow::SIG_SETMASK)
        .unwrap_or(*mask)
}

/// A guard that keeps signals blocked in the calling thread until it is dropped.
#[derive(Debug)]
pub struct Blocked {
    /// The signal mask to restore.
    pub before: SigSet,
    /// Signal masks are per thread, so this type is neither `Send` nor `Sync`.
    _thread: PhantomData<*const ()>,
}

impl Blocked {
    pub fn all() -> Blocked {
        Blocked {
            before: set_mask(&SigSet::all()),
            _thread: PhantomData,
        }
    }

    /// Blocks `signals` in addition to those that are blocked already.
    pub(super) fn also(signals: SigSet) -> nix::Result<Blocked> {
        Ok(Blocked {
            before: signals.thread_swap_mask(SigmaskHow::SIG_BLOCK)?,
            _thread: PhantomData,
        })
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _ = self.before.thread_set_mask();
    }
}

/// Unblocks the fault signals, such as SIGSEGV, in the calling thread so that their handlers can
/// run. A fault kills the process if its signal is blocked.
pub fn unblock_faults() {
    let _ = (SIGBUS | SIGFPE | SIGILL | SIGSEGV | SIGSYS | SIGTRAP).thread_unblock();
}

pub fn discard_pending() {
    discard(&SigSet::all());
}

/// Waits for a signal that is not in `excluded`, and returns it with its sender, if a process has
/// sent it. The caller must have all signals blocked. This is async-signal-safe.
///
/// # Errors
/// The errors of sigwaitinfo(2).
pub fn wait_for_any_except(excluded: SignalSet) -> nix::Result<(Signal, Option<Pid>)> {
    let all = (1..).map_while(Signal::from_number);
    let numbers = all.filter(|&signal| excluded.contains(signal));
    let (_, awaited) = partition(numbers.map(Signal::number));

    // SAFETY: the set is initialised, and all zeros is a valid `siginfo_t` for the kernel to fill
    // in. The bytes of `si_pid` are an integer whatever the code, which `sender` checks.
    let (number, code, pid) = unsafe {
        let mut info = std::mem::zeroed::<libc::siginfo_t>();
        let number = Errno::result(libc::sigwaitinfo(awaited.as_ref(), &mut info))?;
        (number, info.si_code, info.si_pid())
    };

    let signal = Signal::from_number(number).ok_or(Errno::EINVAL)?;
    Ok((signal, sender(code, pid as u32)))
}

/// Calls `write`, which writes to a file, and discards the SIGPIPE or SIGXFSZ that a failure raises.
/// All other signals are delivered as usual.
///
/// # Errors
/// The error of `write`.
pub fn without_write_signals(write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // Only a seccomp filter can make this fail, which is no reason to lose the text.
    let _blocked = Blocked::also(SIGPIPE | SIGXFSZ).ok();

    let result = write();
    if let Some(errno) = result.as_ref().err().and_then(io::Error::raw_os_error) {
        discard_signal_raised_with(Errno::from_raw(errno));
    }
    result
}

/// Discards the signal that the kernel raises along with `errno` when one of the library's own
/// calls fails, see signal(7). The caller must have the signal blocked, so that the application's
/// handler has not seen it.
pub(super) fn discard_signal_raised_with(errno: Errno) {
    match errno {
        Errno::EPIPE => discard(&SIGPIPE.into()),
        Errno::EFBIG => discard(&SIGXFSZ.into()),
        _ => {}
    }
}

/// Discards all pending occurrences of `signals`.
pub(super) fn discard(signals: &SigSet) {
    /// Bounds the loop, because other processes could keep sending signals forever.
    const MAX_DISCARDED: usize = 1 << 20;

    let zero_timeout = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    for _ in 0..MAX_DISCARDED {
        // SAFETY: the set and the timeout are valid during the call, and the info may be null.
        let signal =
            unsafe { libc::sigtimedwait(signals.as_ref(), ptr::null_mut(), &zero_timeout) };
        let was_pending = signal > 0;
        if !was_pending {
            break;
        }
    }
}

/// Disarms the three interval timers of this process, see setitimer(2).
pub fn disarm_timers() {
    for timer in [libc::ITIMER_REAL, libc::ITIMER_VIRTUAL, libc::ITIMER_PROF] {
        // SAFETY: all zeros is a valid `itimerval`, and the pointer for the old value may be null.
        unsafe { libc::setitimer(timer, &std::mem::zeroed(), ptr::null_mut()) };
    }
}

/// The supervisor's pending signals. It blocks all signals, so the kernel keeps them until they are
/// read from one of these two descriptors, see signalfd(2).
#[derive(Debug)]
pub struct SignalQueue {
    /// Signals that are read immediately: those that terminate, restart, suspend or continue the
    /// program, SIGCHLD, and SIGABRT, which the service manager's watchdog sends.
    pub urgent: OwnedFd,
    /// All other signals, which stay pending until an instance is ready for them.
    pub deferred: OwnedFd,
    /// The signals of [`Signal::TERMINATION`] that the program ignored when it called
    /// `sam_register`.
    ignored: [Option<Signal>; Signal::TERMINATION.len()],
    end_signals: &'static [Signal],
    /// The signals whose default action would not have affected the program, as a set of [`bit`]s.
    /// See [`shielded_signals`].
    shielded: u128,
}

impl SignalQueue {
    /// Opens the queue. `end_signals` stop the program in addition to [`Signal::TERMINATION`].
    /// `program_mask` is the signal mask with which the program called `sam_register`.
    pub fn open(
        end_signals: &'static [Signal],
        restart_signal: Option<Signal>,
        program_mask: &SigSet,
    ) -> nix::Result<SignalQueue> {
        let always_urgent =
            SIGTERM | SIGINT | SIGQUIT | SIGABRT | SIGCHLD | SIGCONT | SIGTSTP | SIGTTIN | SIGTTOU;
        let numbers = always_urgent.iter().map(|signal| signal as i32);
        let numbers = numbers.chain(end_signals.iter().map(|signal| signal.number()));
        let numbers = numbers.chain(restart_signal.map(Signal::number));
        let (urgent, deferred) = partition(numbers);

        let ignored = Signal::TERMINATION.map(|signal| is_ignored(signal).then_some(signal));
        Ok(SignalQueue {
            urgent: open_signalfd(&urgent)?,
            deferred: open_signalfd(&deferred)?,
            ignored,
            end_signals,
            shielded: shielded_signals(program_mask),
        })
    }

    /// Returns `true` if `signal` would have had its default action in the process that called
    /// `sam_register`. The supervisor still has that process's dispositions, so it checks its own.
    fn is_default(&self, signal: Signal) -> bool {
        self.shielded & bit(signal) == 0 && disposition(signal) == Some(libc::SIG_DFL)
    }

    /// Returns `true` if `signal` asks the program to shut down for good.
    fn ends_program(&self, signal: Signal) -> bool {
        // A termination signal does not count if the program ignored it at `sam_register`.
        self.end_signals.contains(&signal)
            || (Signal::TERMINATION.contains(&signal) && !self.ignored.contains(&Some(signal)))
    }

    /// Takes `signal` if it is pending, and leaves the other signals pending.
    pub fn take(&self, signal: Signal) -> Option<Received> {
        let (chosen, _) = partition(iter::once(signal.number()));
        let fd = open_signalfd(&chosen).ok()?;
        self.read(&fd).next()
    }

    /// Reads the pending signals from one of the two descriptors, and skips those that concern only
    /// the supervisor.
    pub fn read(&self, fd: &OwnedFd) -> impl Iterator<Item = Received> {
        iter::from_fn(|| read_siginfo(fd)).filter_map(|info| {
            let signal = Signal::from_number(info.ssi_signo as i32)?;
            if concerns_only_supervisor(signal, info.ssi_code) {
                return None;
            }

            Some(Received {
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

/// Returns a set of the given signals and a set of all others. This uses libc because nix cannot
/// add a real-time signal to a set.
fn partition(numbers: impl Iterator<Item = i32>) -> (SigSet, SigSet) {
    let mut chosen = *SigSet::empty().as_ref();
    let mut deferred = *SigSet::all().as_ref();

    // SAFETY: both sets are initialised, and the functions refuse an invalid number.
    unsafe {
        for number in numbers {
            libc::sigaddset(&mut chosen, number);
            libc::sigdelset(&mut deferred, number);
        }
        (
            SigSet::from_sigset_t_unchecked(chosen),
            SigSet::from_sigset_t_unchecked(deferred),
        )
    }
}

fn open_signalfd(signals: &SigSet) -> nix::Result<OwnedFd> {
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    super::above_standard(SignalFd::with_flags(signals, flags)?.into())
}

/// Returns the bit that represents `signal` in a `u128` set.
fn bit(signal: Signal) -> u128 {
    1 << (signal.number() - 1)
}

/// Returns the signals that are blocked in `mask`. For PID 1 it returns all signals, because the
/// kernel protects that process from default actions, see pid_namespaces(7).
fn shielded_signals(mask: &SigSet) -> u128 {
    if nix::unistd::getpid().as_raw() == 1 {
        return u128::MAX;
    }

    let mut shielded = 0;
    for signal in (1..).map_while(Signal::from_number) {
        // SAFETY: the set is initialised, and the function rejects an invalid number.
        let is_blocked = unsafe { libc::sigismember(mask.as_ref(), signal.number()) == 1 };
        if is_blocked {
            shielded |= bit(signal);
        }
    }
    shielded
}

fn disposition(signal: Signal) -> Option<libc::sighandler_t> {
    // SAFETY: all zeros is a valid `sigaction` for the kernel to fill in. The new action is null,
    // so the disposition does not change.
    unsafe {
        let mut action = std::mem::zeroed::<libc::sigaction>();
        let result = libc::sigaction(signal.number(), ptr::null(), &mut action);
        (result == 0).then_some(action.sa_sigaction)
    }
}

pub fn ignore(signal: Signal) {
    // SAFETY: an ignored signal runs no code.
    unsafe { libc::signal(signal.number(), libc::SIG_IGN) };
}

pub fn is_ignored(signal: Signal) -> bool {
    disposition(signal) == Some(libc::SIG_IGN)
}

/// Stops this process with `signal`, which the caller must have blocked, and returns when the
/// process is continued. The kernel discards a job-control signal if no shell could continue the
/// process.
pub fn stop_self(signal: Signal) {
    let Ok(signal) = nix::sys::signal::Signal::try_from(signal.number()) else {
        return;
    };

    // The signal stays pending until it is unblocked, so the process stops in `thread_unblock`.
    let set = SigSet::from(signal);
    let _ = nix::sys::signal::raise(signal);
    let _ = set.thread_unblock();
    let _ = set.thread_block();
}

/// Reads one signal from a signalfd. nix's wrapper would panic if one of the application's threads
/// had replaced the descriptor.
fn read_siginfo(fd: &OwnedFd) -> Option<libc::signalfd_siginfo> {
    // SAFETY: the structure contains only integers, and the kernel writes no more than its size.
    unsafe {
        let mut info = std::mem::zeroed::<libc::signalfd_siginfo>();
        let length = libc::read(fd.as_raw_fd(), (&raw mut info).cast(), size_of_val(&info));
        (length == size_of_val(&info) as isize).then_some(info)
    }
}

/// Returns the pid of the process that sent a signal, if its `si_code` says that a process did
/// (sigaction(2)).
fn sender(code: i32, pid: u32) -> Option<Pid> {
    if ![libc::SI_USER, libc::SI_QUEUE, libc::SI_TKILL].contains(&code) {
        return None;
    }

    // The pid is 0 if the sender is outside our PID namespace.
    let pid = i32::try_from(pid).ok()?;
    (pid > 0).then_some(Pid::from_raw(pid))
}

/// Returns `true` if the signal was caused by one of the supervisor's own children, timers or
/// resource limits.
fn concerns_only_supervisor(signal: Signal, code: i32) -> bool {
    let timers_and_limits = [
        Signal::ALRM,
        Signal::VTALRM,
        Signal::PROF,
        Signal::XCPU,
        Signal::XFSZ,
    ];
    let is_timer_or_limit = code == libc::SI_KERNEL && timers_and_limits.contains(&signal);

    signal == Signal::CHLD || code == libc::SI_TIMER || is_timer_or_limit
}

/// Sends a signal to a pid. Prefer a `ProcessHandle`, because the pid may have been reused.
///
/// # Errors
/// The errors of kill(2), and `ESRCH` for a pid of 0 or less.
pub fn kill(process: Pid, signal: Signal) -> nix::Result<()> {
    // To kill(2), these mean a process group or every process. getpid(2) and getppid(2) return such
    // a number if a seccomp filter makes them fail.
    if process.as_raw() <= 0 {
        return Err(Errno::ESRCH);
    }

    // SAFETY: the call takes no pointers.
    Errno::result(unsafe { libc::kill(process.as_raw(), signal.number()) }).map(drop)
}

pub fn send_to_self(signal: Signal) {
    let _ = kill(nix::unistd::getpid(), signal);
}

/// Sends a signal with an accompanying value.
///
/// # Errors
/// The errors of sigqueue(3).
pub fn queue(process: Pid, signal: Signal, value: u64) -> nix::Result<()> {
    let value = libc::sigval {
        sival_ptr: ptr::without_provenance_mut(value as usize),
    };
    // SAFETY: the pointer in `value` is passed on as an integer and never dereferenced.
    Errno::result(unsafe { libc::sigqueue(process.as_raw(), signal.number(), value) }).map(drop)
}
