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
use nix::unistd::write;

use super::fork::fork_for_helper;
pub use super::fork::{HelperNeeds, fork, own_pid, parent};
use super::{clock, priority, proc, signals, wait};
use crate::signal::{ExitStatus, Pid, Signal};

/// Forks a helper process called `name`, which runs `body` and exits without running exit handlers.
/// Its exit code is 1 if `body` panics, and 0 otherwise. All descriptors except those in `kept` are
/// closed in the helper.
///
/// # Safety
/// `body` must use no descriptor of this process except those in `kept`, not even through a library
/// that the application has set up, and no more of the C library than `needs` declares. It must not
/// access data that another thread may have been changing at the fork, except through a lock, which
/// then stays locked for ever.
///
/// Nothing keeps a thread that one of the application's fork handlers starts in the helper from
/// using a closed descriptor, whose number may have been reused.
///
/// # Errors
/// The errors of fork(2).
pub unsafe fn fork_helper<const N: usize>(
    name: &CStr,
    needs: HelperNeeds,
    kept: [RawFd; N],
    body: impl FnOnce(),
) -> nix::Result<Pid> {
    // The helper never drops this guard, so the application's signal handlers cannot run in it.
    let _blocked = signals::Blocked::all();

    // SAFETY: all signals are blocked. The child makes only system calls until it runs `body`, for
    // which the caller vouches.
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

/// Returns `true` unless `process` has exited and was reaped.
pub fn exists(process: Pid) -> bool {
    nix::sys::signal::kill(process, None) != Err(Errno::ESRCH)
}

/// Returns a descriptor that is readable once `process` has exited, see pidfd_open(2).
pub fn pidfd(process: Pid) -> nix::Result<OwnedFd> {
    // SAFETY: the call takes no pointers.
    let fd = Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, process.as_raw(), 0) })?;
    // SAFETY: pidfd_open(2) returned a new descriptor, which nothing else owns.
    let fd = unsafe { OwnedFd::from_raw_fd(fd as RawFd) };
    super::above_standard(fd)
}

/// A handle for watching and signalling a process.
pub struct ProcessHandle {
    pub pid: Pid,
    /// `None` if pidfd_open(2) failed.
    pub pidfd: Option<OwnedFd>,
}

impl ProcessHandle {
    pub fn open(pid: Pid) -> ProcessHandle {
        ProcessHandle {
            pid,
            pidfd: pidfd(pid).ok(),
        }
    }

    /// Returns `true` if the process is known to have exited. It need not be a child.
    pub fn has_exited(&self) -> bool {
        let Some(pidfd) = &self.pidfd else {
            return !exists(self.pid) || proc::is_zombie(&proc::read(self.pid, "status"));
        };

        let mut fds = [PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)];
        ppoll(&mut fds, Some(clock::time_spec(Duration::ZERO)), None) == Ok(1)
    }

    /// Sends a signal, through the pidfd if possible, because the pid may have been reused.
    pub fn send(&self, signal: Signal) -> nix::Result<()> {
        let Some(fd) = self.pidfd.as_ref().map(OwnedFd::as_raw_fd) else {
            return signals::kill(self.pid, signal);
        };

        // SAFETY: the only pointer argument, `info`, is null, which is allowed.
        let result =
            unsafe { libc::syscall(libc::SYS_pidfd_send_signal, fd, signal.number(), 0_usize, 0) };
        match Errno::result(result) {
            Ok(_) => Ok(()),
            Err(Errno::ESRCH) => Err(Errno::ESRCH),
            // A seccomp filter may allow only kill(2).
            Err(_) => signals::kill(self.pid, signal),
        }
    }
}

/// A guard that keeps SIGCHLD at its default disposition. If the application ignored SIGCHLD, the
/// kernel would discard the exit status of every child. The caller must have the signal blocked.
#[derive(Debug)]
pub struct ChildSignal {
    before: SigAction,
    /// The generation of the process that created the guard.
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
        // A process that was forked in the meantime has no children and no pending signals.
        let is_original_process = self.generation == super::fork::generation();
        if is_original_process {
            // A pending SIGCHLD may come from one of the library's own children. Discard it before
            // the application's handler is restored and can run in another thread.
            signals::discard(&SIGCHLD.into());
        }

        // SAFETY: this action was installed before, in the same process image.
        let _ = unsafe { sigaction(SIGCHLD, &self.before) };

        // Raise the signal again if the application has a child of its own to reap.
        if is_original_process && wait::has_zombie() {
            signals::send_to_self(Signal::CHLD);
        }
    }
}

/// A guard that makes this process the parent of its orphaned descendants, see
/// `PR_SET_CHILD_SUBREAPER` in prctl(2). Forked processes do not inherit the attribute.
#[derive(Debug)]
pub struct Subreaper {
    before: bool,
}

impl Subreaper {
    pub fn enable() -> nix::Result<Subreaper> {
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

/// This process's `oom_score_adj`, which ranges from -1000 (never killed when memory runs out) to
/// 1000 (killed first). Forked processes inherit it. See proc_pid_oom_score_adj(5).
pub struct OomScore(Option<OwnedFd>);

impl OomScore {
    /// Opens the score of the calling process.
    ///
    /// The score is left alone if /proc is missing, or if it is not 0, which means that an
    /// administrator or a service manager has chosen it (`OOMScoreAdjust=` in systemd.exec(5)).
    pub fn current() -> OomScore {
        let path = "/proc/self/oom_score_adj";
        let is_default = fs::read(path).is_ok_and(|score| score == b"0\n");
        if !is_default {
            return OomScore(None);
        }

        let file = File::options().write(true).open(path).ok();
        OomScore(file.and_then(|file| super::above_standard(file.into()).ok()))
    }

    /// Makes the kernel prefer all other processes as victims. Without `CAP_SYS_RESOURCE` the score
    /// stays unchanged, and later calls do nothing.
    pub fn lower(&mut self) {
        let Some(file) = &self.0 else { return };
        let result = write(file, b"-999");
        if result.is_err() {
            self.0 = None;
        }
    }

    pub fn restore(&self) {
        if let Some(file) = &self.0 {
            let _ = write(file, b"0");
        }
    }
}

/// Sets the parent-death signal, which the kernel sends to this process when the thread that forked
/// it exits. `None` clears it.
///
/// The setting is per thread, and the kernel sends the signal of every thread that has one. It is
/// cleared when a thread's credentials change. See `PR_SET_PDEATHSIG` in prctl(2).
pub fn set_parent_death_signal(signal: Option<Signal>) {
    let signal = signal.and_then(|signal| signal.number().try_into().ok());
    let _ = prctl::set_pdeathsig(signal);
}

/// Returns the calling thread's parent-death signal, or `None` if it was never set or the kernel
/// has cleared it.
pub fn parent_death_signal() -> Option<Signal> {
    let signal = prctl::get_pdeathsig().ok().flatten()?;
    Signal::from_number(signal as i32)
}

/// Returns `true` if new children would be in a different PID namespace from this process, see
/// unshare(2) and setns(2).
pub fn children_have_another_pid_namespace() -> bool {
    namespaces_differ(
        Path::new("/proc/self/ns/pid"),
        Path::new("/proc/self/ns/pid_for_children"),
    )
}

/// Returns `true` if new children would be in a different time namespace, where `CLOCK_MONOTONIC`
/// can have an offset.
pub fn children_have_another_clock() -> bool {
    namespaces_differ(
        Path::new("/proc/self/ns/time"),
        Path::new("/proc/self/ns/time_for_children"),
    )
}

/// Returns `true` if two links in /proc/self/ns refer to different namespaces, see namespaces(7).
/// Returns `false` if a link does not exist, as on older kernels.
fn namespaces_differ(own: &Path, for_children: &Path) -> bool {
    let inode = |link: &Path| fs::metadata(link).map(|namespace| namespace.ino()).ok();

    if !for_children.is_symlink() {
        return false;
    }
    let Some(own_inode) = inode(own) else {
        return false;
    };

    // Before Linux 7.3, the link to a new PID namespace dangles until that namespace has its first
    // process, so a dangling link counts as different.
    inode(for_children) != Some(own_inode)
}

/// Exits at once, without running exit handlers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: _exit(2) has no preconditions, and runs none of the process's code.
    unsafe { libc::_exit(code) }
}

/// Returns `true` if `user` is both the real and the effective user id of this process.
pub fn runs_only_as(user: u32) -> bool {
    // SAFETY: the functions have no arguments and always succeed.
    unsafe { libc::getuid() == user && libc::geteuid() == user }
}

/// Returns `true` if other processes of the same user may inspect this one (PR_SET_DUMPABLE in
/// prctl(2)).
pub fn is_dumpable() -> bool {
    // SAFETY: the call takes no pointers. nix's wrapper is not used because it also returns `true`
    // for the value 2, which means "root only".
    unsafe { libc::prctl(libc::PR_GET_DUMPABLE, 0, 0, 0, 0) == 1 }
}

/// Returns the process that has created our session, or `None` if it is in another PID namespace.
pub fn session_leader() -> Option<Pid> {
    // getsid(2) returns 0 in that case.
    let leader = nix::unistd::getsid(None).ok()?;
    (leader.as_raw() != 0).then_some(leader)
}

pub fn leads_session() -> bool {
    session_leader() == Some(own_pid())
}

pub fn shares_session_with(process: Pid) -> bool {
    nix::unistd::getsid(Some(process)) == nix::unistd::getsid(None)
}

/// Returns `true` if `process` is a member of the session that `leader` has created.
pub fn is_in_session_of(process: Pid, leader: Pid) -> bool {
    nix::unistd::getsid(Some(process)) == Ok(leader)
}

/// Returns `true` if `process` is in our process group, so that a terminal signals both at once.
pub fn shares_group_with(process: Pid) -> bool {
    nix::unistd::getpgid(Some(process)) == Ok(nix::unistd::getpgrp())
}

/// Makes the calling process the leader of a new process group.
pub fn create_process_group() {
    // Unless a seccomp filter denies the call, it fails only in a session leader, which already
    // leads a group (setpgid(2)).
    let caller = Pid::from_raw(0);
    let _ = nix::unistd::setpgid(caller, caller);
}

/// Closes all descriptors but those in `kept`, and opens /dev/null in place of the standard ones.
fn close_all_except<const N: usize>(mut kept: [RawFd; N]) {
    kept.sort_unstable();
    // close_range(2) was added in Linux 5.9, and a seccomp filter may deny it.
    if close_ranges_around(&kept).is_err() {
        close_singly_except(&kept);
    }

    // open(2) returns the lowest free descriptor, so this fills the gaps up to standard error.
    loop {
        // SAFETY: the path is a C string.
        let fd = unsafe { libc::open(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC) };
        let may_have_more_gaps = (0..libc::STDERR_FILENO).contains(&fd);
        if !may_have_more_gaps {
            break;
        }
    }
}

/// Closes the descriptors before, between and after those in `kept`, which must be sorted.
fn close_ranges_around(kept: &[RawFd]) -> nix::Result<()> {
    let mut first = 0;
    for fd in kept {
        close_range(first, fd - 1)?;
        first = fd + 1;
    }
    close_range(first, RawFd::MAX)
}

/// Closes the descriptors from `first` to `last`, inclusive.
fn close_range(first: RawFd, last: RawFd) -> nix::Result<()> {
    if first > last {
        return Ok(());
    }

    // SAFETY: only a helper gets here, which never returns to the owners of these descriptors. See
    // `fork_helper` for what else could use them. The call takes no pointers.
    Errno::result(unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) }).map(drop)
}

/// Closes all descriptors but those in `kept`, with one call of close(2) for each.
fn close_singly_except(kept: &[RawFd]) {
    let close_unless_kept = |fd| {
        if !kept.contains(&fd) {
            // SAFETY: only a helper gets here, which never returns to the owner of this descriptor.
            // See `fork_helper` for what else could use it.
            unsafe { libc::close(fd) };
        }
    };

    // Trying every number is the last resort, because the limit is a billion in some containers.
    if proc::for_each_descriptor(close_unless_kept).is_err() {
        // SAFETY: the call takes no pointers.
        let limit = unsafe { libc::sysconf(libc::_SC_OPEN_MAX) } as RawFd;
        (0..=limit).for_each(close_unless_kept);
    }
}

/// The number of the signal with which the supervisor kills itself after the exit handlers, or 0
/// for none.
static FINAL_SIGNAL: AtomicI32 = AtomicI32::new(0);

/// The exit code to use if the status of the last instance is unknown.
const UNKNOWN_STATUS_CODE: i32 = 255;

/// Exits with the status of the last instance: with the same exit code, or by the same signal but
/// without a second core file. The exit handlers of the application run first.
pub fn exit_as(status: ExitStatus) -> ! {
    priority::restore();
    if let Some(signal) = status.signal() {
        FINAL_SIGNAL.store(signal.number(), Ordering::Relaxed);
    }

    // SAFETY: exit(3) must not be called by an exit handler (POSIX), and this function is not. The
    // application's handlers run in the same state as when the application itself calls exit(3).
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

/// Kills the supervisor with the signal that [`exit_as`] has chosen, if any. This is the library's
/// destructor, so it runs after the application's exit handlers.
extern "C" fn raise_final_signal() {
    let Some(signal) = Signal::from_number(FINAL_SIGNAL.load(Ordering::Relaxed)) else {
        return;
    };

    // SAFETY: fflush accepts NULL, which stands for all streams. exit(3) would flush them only
    // after the destructors, which the signal prevents.
    unsafe { libc::fflush(ptr::null_mut()) };
    die_of(signal);
}

/// Kills this process with `signal`, without writing a second core file.
///
/// Returns if the signal has no effect, as for PID 1 of a PID namespace, see pid_namespaces(7).
pub fn die_of(signal: Signal) {
    // RLIMIT_CORE alone is not enough: it is ignored if core_pattern is a pipe, see core(5).
    let _ = prctl::set_dumpable(false);
    let no_core = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `no_core` is valid for reads during the call.
    unsafe { libc::setrlimit(libc::RLIMIT_CORE, &no_core) };

    // SAFETY: the default disposition runs no handler. All zeros is a valid `sigset_t`, and the
    // pointers are valid during the calls.
    unsafe {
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
