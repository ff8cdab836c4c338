//! Real-time priorities, see sched(7). `supervisor/priority.rs` decides when to change them.

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};

use nix::errno::Errno;

use super::{proc, thread};
use crate::signal::Pid;

/// Stands for the calling thread in the functions that take a [`Pid`].
pub const THIS_THREAD: Pid = Pid::from_raw(0);

/// SCHED_DEADLINE, which older C libraries do not define.
const DEADLINE_POLICY: i32 = 6;

/// The program's scheduling policy and priority at the time of `sam_register`. The policy is -1
/// while there is nothing to restore.
static SAVED_POLICY: AtomicI32 = AtomicI32::new(-1);
static SAVED_PRIORITY: AtomicI32 = AtomicI32::new(0);

/// `true` if new instances keep the supervisor's priority.
static IS_INHERITED: AtomicBool = AtomicBool::new(false);

/// Returns the real-time priority of a thread, or 0 if it has none.
pub fn of(thread: Pid) -> i32 {
    let mut priority = 0;
    // SAFETY: `struct sched_param` is a single int, and `priority` is valid for writes. This module
    // makes raw system calls because musl's wrappers always fail.
    unsafe { libc::syscall(libc::SYS_sched_getparam, thread.as_raw(), &raw mut priority) };
    priority
}

fn policy_of(thread: Pid) -> i32 {
    // SAFETY: the call takes no pointers.
    unsafe { libc::syscall(libc::SYS_sched_getscheduler, thread.as_raw()) as i32 }
}

fn set(thread: Pid, policy: i32, priority: i32) -> nix::Result<()> {
    // SAFETY: `struct sched_param` is a single int, and `priority` is valid for reads.
    let result = unsafe {
        libc::syscall(
            libc::SYS_sched_setscheduler,
            thread.as_raw(),
            policy,
            &raw const priority,
        )
    };
    Errno::result(result).map(drop)
}

/// Switches a thread to `SCHED_FIFO` with the given priority.
///
/// # Errors
/// `EPERM` if the caller lacks the privilege, and `EINVAL` if the priority is out of range.
pub fn set_real_time(thread: Pid, priority: i32) -> nix::Result<()> {
    set(thread, libc::SCHED_FIFO, priority)
}

/// Calls [`set_real_time`] for every thread of `process`, starting with the main thread.
pub fn set_all_threads(process: Pid, priority: i32) {
    // This reaches the main thread even if /proc cannot list the threads.
    let _ = set_real_time(process, priority);
    for thread in proc::threads_of(process) {
        let _ = set_real_time(thread, priority);
    }
}

/// Returns the highest real-time priority among the threads of this process.
pub fn highest() -> i32 {
    let own = of(THIS_THREAD);
    // Avoid /proc if possible, because a process's first access to it would slow down every
    // restart.
    if thread::was_always_single_threaded() {
        return own;
    }

    let threads = proc::threads_of(Pid::this());
    threads.into_iter().map(of).fold(own, i32::max)
}

/// Returns `true` if the calling thread runs under `SCHED_DEADLINE`.
pub fn has_deadline_policy() -> bool {
    let policy = policy_of(THIS_THREAD) & !libc::SCHED_RESET_ON_FORK;
    policy == DEADLINE_POLICY
}

/// Returns `true` if the calling thread has a seccomp filter.
pub fn has_seccomp_filter() -> bool {
    // SAFETY: the call takes no pointers.
    unsafe { libc::prctl(libc::PR_GET_SECCOMP, 0, 0, 0, 0) > 0 }
}

/// Returns `true` if `RLIMIT_RTTIME` is set, so that the kernel kills this process when a real-time
/// thread runs for too long without blocking.
pub fn has_rttime_limit() -> bool {
    let mut limit = libc::rlimit {
        rlim_cur: libc::RLIM_INFINITY,
        rlim_max: libc::RLIM_INFINITY,
    };
    // SAFETY: `limit` is valid for writes during the call.
    unsafe { libc::getrlimit(libc::RLIMIT_RTTIME, &mut limit) };
    limit.rlim_cur != libc::RLIM_INFINITY
}

/// Saves the calling thread's policy and priority for [`restore`]. If `is_inherited` is set, a new
/// instance does not restore them automatically.
pub fn remember(is_inherited: bool) {
    SAVED_POLICY.store(policy_of(THIS_THREAD), Relaxed);
    SAVED_PRIORITY.store(of(THIS_THREAD), Relaxed);
    IS_INHERITED.store(is_inherited, Relaxed);
}

/// Returns the calling thread's priority if it is higher than the one that [`remember`] saved.
pub fn raised() -> Option<i32> {
    let priority = of(THIS_THREAD);
    let is_saved = SAVED_POLICY.load(Relaxed) >= 0;
    let is_raised = is_saved && priority > SAVED_PRIORITY.load(Relaxed);
    is_raised.then_some(priority)
}

/// Switches the calling thread back to the policy and priority that the program had at
/// `sam_register`.
///
/// This only makes system calls, so it may be called between fork(2) and execve(2).
pub fn restore() {
    let policy = SAVED_POLICY.load(Relaxed);
    let priority = SAVED_PRIORITY.load(Relaxed);
    let is_saved = policy >= 0;
    if !is_saved {
        return;
    }

    let current_priority = of(THIS_THREAD);
    let current_policy = policy_of(THIS_THREAD);
    if current_priority != priority || current_policy != policy {
        let _ = set(THIS_THREAD, policy, priority);
    }
}

/// Calls [`restore`] in a newly forked instance, unless instances keep the supervisor's priority.
pub(super) fn restore_in_instance() {
    if !IS_INHERITED.load(Relaxed) {
        restore();
    }
}
