//! Processes: fork, exit, and the attributes of the calling process.

use std::ffi::CStr;
use std::fs::{self, File};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::ptr;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::prctl;
use nix::sys::signal::Signal::SIGCHLD;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, sigaction};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::write;

use super::fork::{HelperNeeds, fork_for_helper};
pub use super::fork::{fork, own_pid, parent};
use super::{clock, priority, signals, wait};
use crate::signal::{ExitStatus, Pid, Signal};
use crate::time::MonotonicTime;

/// Forks a process called `name` for the library's own work. The process runs `body` and exits, with 1 if `body`
/// panics. It has no descriptors of the application but those in `kept`, and runs no exit handlers. The caller has
/// blocked all signals, and `body` uses no more of the C library than it `needs`.
///
/// # Errors
/// The errors of fork(2).
pub(super) fn fork_helper<const N: usize>(
    name: &CStr,
    needs: HelperNeeds,
    kept: [RawFd; N],
    body: impl FnOnce(),
) -> nix::Result<Pid> {
    // SAFETY: the child takes no lock of the application: it uses what it `needs` of the C library, its own copy
    // of the library's memory, and the client libraries of corosync, which it opens itself.
    if let Some(child) = unsafe { fork_for_helper(needs) }? {
        return Ok(child);
    }
    let _ = prctl::set_name(name);
    close_all_except(kept);
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(()) => exit_now(0),
        Err(_) => exit_now(1),
    }
}

/// Forks the process that talks to corosync, see [`fork_helper`].
pub fn fork_cluster_helper(kept: [RawFd; 2], body: impl FnOnce()) -> nix::Result<Pid> {
    fork_helper(c"sam-corosync", HelperNeeds::Everything, kept, body)
}

/// Returns `true` unless `process` has exited and was reaped.
pub fn exists(process: Pid) -> bool {
    nix::sys::signal::kill(process, None) != Err(Errno::ESRCH)
}

/// Returns a descriptor that is readable once `process` has exited, see pidfd_open(2).
pub fn pidfd(process: Pid) -> nix::Result<OwnedFd> {
    // SAFETY: pidfd_open touches no memory.
    let fd = Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, process.as_raw(), 0) })?;
    // SAFETY: the kernel just made this descriptor for us.
    super::above_standard(unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

/// A process that is watched and gets signals.
pub struct ProcessHandle {
    pub pid: Pid,
    /// `None` if the kernel has refused the descriptor.
    pub pidfd: Option<OwnedFd>,
}

impl ProcessHandle {
    pub fn open(pid: Pid) -> ProcessHandle {
        ProcessHandle {
            pid,
            pidfd: pidfd(pid).ok(),
        }
    }

    /// Sends a signal, if possible through the pidfd: the pid may belong to another process by now.
    pub fn send(&self, signal: Signal) -> nix::Result<()> {
        let Some(fd) = self.pidfd.as_ref().map(OwnedFd::as_raw_fd) else {
            return signals::kill(self.pid, signal);
        };
        // SAFETY: pidfd_send_signal touches no memory of ours where it is given no info.
        let sent =
            unsafe { libc::syscall(libc::SYS_pidfd_send_signal, fd, signal.number(), 0_usize, 0) };
        match Errno::result(sent) {
            // A seccomp filter may allow only kill(2).
            Err(errno) if errno != Errno::ESRCH => signals::kill(self.pid, signal),
            sent => sent.map(drop),
        }
    }
}

/// Waits for `child` to exit, and reaps it. Returns `false` if it has not exited by `deadline`.
pub fn reap_until(child: Pid, deadline: MonotonicTime) -> bool {
    /// How often to check if there is no free descriptor for a pidfd.
    const POLL_PERIOD: Duration = Duration::from_millis(1);

    let pidfd = pidfd(child).ok();

    // An error means that another thread has reaped the child.
    while waitpid(child, Some(WaitPidFlag::WNOHANG)) == Ok(WaitStatus::StillAlive) {
        let remaining = deadline.saturating_since(clock::now());
        if remaining.is_zero() {
            return false;
        }

        let (mut fd, timeout) = match &pidfd {
            Some(pidfd) => (
                Some(PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)),
                remaining,
            ),
            None => (None, remaining.min(POLL_PERIOD)),
        };
        let _ = ppoll(fd.as_mut_slice(), Some(clock::time_spec(timeout)), None);
    }
    true
}

/// Keeps SIGCHLD at its default action until this value is dropped. If the application ignored SIGCHLD, the kernel
/// would discard the exit status of every child. The caller has the signal blocked.
#[derive(Debug)]
pub struct ChildSignal {
    before: SigAction,
    generation: u32,
}

impl ChildSignal {
    pub fn reset_to_default() -> nix::Result<ChildSignal> {
        let default = SigAction::new(SigHandler::SigDfl, SaFlags::empty(), SigSet::empty());
        // SAFETY: the default disposition runs no code.
        let before = unsafe { sigaction(SIGCHLD, &default) }?;
        Ok(ChildSignal {
            before,
            generation: super::fork::generation(),
        })
    }
}

impl Drop for ChildSignal {
    fn drop(&mut self) {
        // A process that was forked meanwhile has no children and no pending signals.
        let has_had_children = self.generation == super::fork::generation();
        if has_had_children {
            // One of the library's own children may have caused it, which is not the application's business. Another thread
            // could handle it once the disposition is back.
            signals::discard(&SIGCHLD.into());
        }
        // SAFETY: it was in force before, for the same process image.
        let _ = unsafe { sigaction(SIGCHLD, &self.before) };
        if has_had_children && wait::has_zombie() {
            signals::send_to_self(Signal::CHLD);
        }
    }
}

/// Makes this process the parent of orphans among its descendants until this value is dropped (PR_SET_CHILD_SUBREAPER
/// in prctl(2)). A forked process does not inherit that.
#[derive(Debug)]
pub struct Subreaper {
    before: bool,
}

impl Subreaper {
    pub fn become_one() -> nix::Result<Subreaper> {
        let before = prctl::get_child_subreaper()?;
        prctl::set_child_subreaper(true)?;
        Ok(Subreaper { before })
    }
}

impl Drop for Subreaper {
    fn drop(&mut self) {
        let _ = prctl::set_child_subreaper(self.before);
    }
}

/// The preference of the kernel for this process when memory runs out: from -1000, never killed, to 1000, killed first
/// (proc_pid_oom_score_adj(5)). Forked processes inherit it.
pub struct OomScore(Option<OwnedFd>);

impl OomScore {
    /// Returns the score of the calling process. It stays as it is without /proc, or if it is not 0: then an administrator or a
    /// service manager has chosen it (OOMScoreAdjust= in systemd.exec(5)).
    pub fn current() -> OomScore {
        let path = "/proc/self/oom_score_adj";
        if !fs::read(path).is_ok_and(|score| score == b"0\n") {
            return OomScore(None);
        }

        let file = File::options().write(true).open(path).ok();
        OomScore(file.and_then(|file| super::above_standard(file.into()).ok()))
    }

    /// Lets the kernel kill all other processes first. Without the right to do so (CAP_SYS_RESOURCE), the score stays as it
    /// is, and later calls do nothing.
    pub fn lower(&mut self) {
        let Some(file) = &self.0 else { return };
        if write(file, b"-999").is_err() {
            self.0 = None;
        }
    }

    pub fn restore(&self) {
        if let OomScore(Some(file)) = self {
            let _ = write(file, b"0");
        }
    }
}

/// Makes the kernel send `signal` to this process when the thread that forked it exits. `None` cancels that.
///
/// Each thread of this process has such a signal of its own, and the kernel sends all of them. The kernel clears the
/// signal of a thread whose credentials change (PR_SET_PDEATHSIG in prctl(2)).
pub fn signal_on_death_of_parent(signal: Option<Signal>) {
    let _ = prctl::set_pdeathsig(signal.and_then(|signal| signal.number().try_into().ok()));
}

/// Returns the signal that [`signal_on_death_of_parent`] has set for the calling thread. `None` if there is none, or if
/// the kernel has cleared it.
pub fn signal_on_death_of_parent_now() -> Option<Signal> {
    let signal = prctl::get_pdeathsig().ok().flatten()?;
    Signal::from_number(signal as i32)
}

/// Returns `true` if new children are in another PID namespace than this process, see unshare(2) and setns(2).
pub fn children_are_apart() -> bool {
    children_are_in_another(
        Path::new("/proc/self/ns/pid"),
        Path::new("/proc/self/ns/pid_for_children"),
    )
}

/// Returns `true` if new children are in another time namespace, where CLOCK_MONOTONIC may show another time.
pub fn children_have_another_clock() -> bool {
    children_are_in_another(
        Path::new("/proc/self/ns/time"),
        Path::new("/proc/self/ns/time_for_children"),
    )
}

/// Compares two links to namespaces (namespaces(7)). Without both links, which older kernels do not have, children are
/// where this process is.
fn children_are_in_another(own: &Path, of_children: &Path) -> bool {
    let identity = |link: &Path| fs::metadata(link).map(|namespace| namespace.ino()).ok();
    // Until a new PID namespace has its first process, its link leads nowhere. Since Linux 7.3 it leads to the namespace.
    of_children.is_symlink() && identity(own).is_some_and(|own| identity(of_children) != Some(own))
}

/// Exits at once, without running exit handlers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: _exit runs no code of the process.
    unsafe { libc::_exit(code) }
}

/// Returns `true` if `user` is both the real and the effective user id of this process.
pub fn runs_only_as(user: u32) -> bool {
    // SAFETY: the functions have no arguments and always succeed.
    unsafe { libc::getuid() == user && libc::geteuid() == user }
}

/// Returns `true` if other processes of the same user may inspect this one (PR_SET_DUMPABLE in prctl(2)).
pub fn is_dumpable() -> bool {
    // SAFETY: the call takes numbers. nix's function would also accept the value 2, which means "only root".
    unsafe { libc::prctl(libc::PR_GET_DUMPABLE, 0, 0, 0, 0) == 1 }
}

pub fn leads_session() -> bool {
    nix::unistd::getsid(None) == Ok(own_pid())
}

pub fn shares_session_with(process: Pid) -> bool {
    nix::unistd::getsid(Some(process)) == nix::unistd::getsid(None)
}

/// Returns `true` if `process` is in the process group of this process. Then a terminal signals both at once.
pub fn shares_group_with(process: Pid) -> bool {
    nix::unistd::getpgid(Some(process)) == Ok(nix::unistd::getpgrp())
}

/// Closes all descriptors but those in `kept`, and opens /dev/null in place of the standard ones.
fn close_all_except<const N: usize>(mut kept: [RawFd; N]) {
    kept.sort_unstable();
    let mut first = 0;
    for fd in kept {
        close_range(first, fd - 1);
        first = fd + 1;
    }
    close_range(first, RawFd::MAX);

    // open(2) returns the lowest free descriptor, so this fills the gaps up to standard error.
    loop {
        // SAFETY: the path is a C string.
        let fd = unsafe { libc::open(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC) };
        if !(0..libc::STDERR_FILENO).contains(&fd) {
            break;
        }
    }
}

fn close_range(first: RawFd, last: RawFd) {
    // SAFETY: the caller of `close_all_except` no longer uses these descriptors, and the calls take no pointers.
    unsafe {
        if first <= last && libc::syscall(libc::SYS_close_range, first, last, 0) != 0 {
            // Before Linux 5.9.
            for fd in first..=last.min(libc::sysconf(libc::_SC_OPEN_MAX) as RawFd) {
                libc::close(fd);
            }
        }
    }
}

/// The number of the signal with which the supervisor kills itself after the exit handlers, or 0 for none.
static FINAL_SIGNAL: AtomicI32 = AtomicI32::new(0);

const UNKNOWN_STATUS_CODE: i32 = 255;

/// Exits with the status of the last instance: with the same exit code, or by the same signal but
/// without a second core file. The exit handlers of the application run first.
pub fn exit_as(status: ExitStatus) -> ! {
    priority::restore();
    if let Some(signal) = status.signal() {
        FINAL_SIGNAL.store(signal.number(), Ordering::Relaxed);
    }
    // SAFETY: exit(3) must not be called by an exit handler (POSIX), and this function is not. The application's
    // handlers run in the same state as when the application itself calls exit(3).
    unsafe { libc::exit(exit_code(status)) }
}

/// Like [`exit_as`], but runs no exit handlers and flushes no streams.
pub fn exit_now_as(status: ExitStatus) -> ! {
    if let Some(signal) = status.signal() {
        die_of(signal);
    }
    exit_now(exit_code(status))
}

fn exit_code(status: ExitStatus) -> i32 {
    match status {
        ExitStatus::Exited(code) => code,
        ExitStatus::Unknown => UNKNOWN_STATUS_CODE,
        // What a shell reports for such a process. PID 1 needs it, because it cannot kill itself.
        ExitStatus::Killed { signal, .. } => 128 + signal.number(),
    }
}

/// Kills the supervisor with the signal that [`exit_as`] has chosen, if any. This is the destructor of the library, which
/// runs after the exit handlers of the application.
extern "C" fn raise_final_signal() {
    let Some(signal) = Signal::from_number(FINAL_SIGNAL.load(Ordering::Relaxed)) else {
        return;
    };
    // SAFETY: fflush accepts NULL and flushes all streams. exit(3) does it after the destructors, which the signal prevents.
    unsafe { libc::fflush(ptr::null_mut()) };
    die_of(signal);
}

/// Kills this process with a signal, without a second core file. Returns where the signal does not kill: the first process of a
/// PID namespace survives it (pid_namespaces(7)).
pub fn die_of(signal: Signal) {
    // The limit of core files does not apply to those that core_pattern pipes to a program (core(5)).
    let _ = prctl::set_dumpable(false);
    // SAFETY: setrlimit reads a structure. All zeros is a valid sigset_t, and the pointers are
    // valid during the calls. The default disposition runs no handler.
    unsafe {
        libc::setrlimit(
            libc::RLIMIT_CORE,
            &libc::rlimit {
                rlim_cur: 0,
                rlim_max: 0,
            },
        );
        libc::signal(signal.number(), libc::SIG_DFL);
        let mut set = std::mem::zeroed::<libc::sigset_t>();
        libc::sigemptyset(&mut set);
        libc::sigaddset(&mut set, signal.number());
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &set, ptr::null_mut());
    }
    signals::send_to_self(signal);
}

#[used]
#[unsafe(link_section = ".fini_array")]
static DESTRUCTOR: extern "C" fn() = raise_final_signal;
