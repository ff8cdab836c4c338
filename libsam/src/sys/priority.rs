//! Real-time priorities, see sched(7). `supervisor/priority.rs` decides when to change them.

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};

use nix::errno::Errno;

use super::{proc, thread};
use crate::signal::Pid;

/// The calling thread, for the functions that take a [`Pid`].
pub const THIS_THREAD: Pid = Pid::from_raw(0);

/// SCHED_DEADLINE, which older C libraries do not define.
const DEADLINE_POLICY: i32 = 6;

/// The scheduling policy and the priority of the program at `sam_register`. The policy is -1 while
/// there is nothing to restore.
static POLICY: AtomicI32 = AtomicI32::new(-1);
static PRIORITY: AtomicI32 = AtomicI32::new(0);

/// `true` if new instances keep the priority of the supervisor.
static IS_INHERITED: AtomicBool = AtomicBool::new(false);

/// Returns the real-time priority of a thread, or 0 if it has none.
pub fn of(thread: Pid) -> i32 {
    let mut priority = 0;
    // SAFETY: the kernel's struct sched_param is one int, which it writes during the call. musl's wrappers of these
    // system calls always fail, so they are not used.
    unsafe { libc::syscall(libc::SYS_sched_getparam, thread.as_raw(), &raw mut priority) };
    priority
}

fn policy_of(thread: Pid) -> i32 {
    // SAFETY: the call takes a number.
    unsafe { libc::syscall(libc::SYS_sched_getscheduler, thread.as_raw()) as i32 }
}

fn set(thread: Pid, policy: i32, priority: i32) -> nix::Result<()> {
    // SAFETY: the kernel's struct sched_param is one int, which it reads during the call.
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

/// Gives a thread the policy SCHED_FIFO with this priority.
///
/// # Errors
/// `EPERM` without the privilege, `EINVAL` if there is no such priority.
pub fn set_real_time(thread: Pid, priority: i32) -> nix::Result<()> {
    set(thread, libc::SCHED_FIFO, priority)
}

/// Calls [`set_real_time`] for each thread of `process`, beginning with the first one.
pub fn set_all_threads(process: Pid, priority: i32) {
    let _ = set_real_time(process, priority);
    for thread in proc::threads_of(process) {
        let _ = set_real_time(thread, priority);
    }
}

/// Returns the highest real-time priority among the threads of this process.
pub fn highest() -> i32 {
    let own = of(THIS_THREAD);
    // The first access of a process to /proc would slow each restart down.
    if thread::has_always_been_alone() {
        return own;
    }
    proc::threads().into_iter().map(of).fold(own, i32::max)
}

pub fn has_deadline_policy() -> bool {
    policy_of(THIS_THREAD) & !libc::SCHED_RESET_ON_FORK == DEADLINE_POLICY
}

/// Returns `true` if the calling thread has a seccomp filter.
pub fn is_filtered() -> bool {
    // SAFETY: the call takes numbers.
    unsafe { libc::prctl(libc::PR_GET_SECCOMP, 0, 0, 0, 0) > 0 }
}

/// Returns `true` if the kernel kills this process when a real-time thread computes for too long.
pub fn has_time_budget() -> bool {
    let mut limit = libc::rlimit {
        rlim_cur: libc::RLIM_INFINITY,
        rlim_max: libc::RLIM_INFINITY,
    };
    // SAFETY: the kernel writes to the structure during the call.
    unsafe { libc::getrlimit(libc::RLIMIT_RTTIME, &mut limit) };
    limit.rlim_cur != libc::RLIM_INFINITY
}

/// Notes the policy and the priority of the calling thread for [`restore`]. With `is_inherited`, a
/// new instance does not restore them by itself.
pub fn remember(is_inherited: bool) {
    POLICY.store(policy_of(THIS_THREAD), Relaxed);
    PRIORITY.store(of(THIS_THREAD), Relaxed);
    IS_INHERITED.store(is_inherited, Relaxed);
}

/// Returns the priority of the calling thread if it is higher than the remembered one.
pub fn raised() -> Option<i32> {
    let priority = of(THIS_THREAD);
    (POLICY.load(Relaxed) >= 0 && priority > PRIORITY.load(Relaxed)).then_some(priority)
}

/// Gives the calling thread the policy and the priority that the program had at `sam_register`.
///
/// Makes only system calls, so it may be called between fork(2) and execve(2).
pub fn restore() {
    let (policy, priority) = (POLICY.load(Relaxed), PRIORITY.load(Relaxed));
    if policy >= 0 && (of(THIS_THREAD), policy_of(THIS_THREAD)) != (priority, policy) {
        let _ = set(THIS_THREAD, policy, priority);
    }
}

/// Calls [`restore`] in a process that the supervisor has just forked, unless it keeps the priority.
pub(super) fn restore_in_instance() {
    if !IS_INHERITED.load(Relaxed) {
        restore();
    }
}
