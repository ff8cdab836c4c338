//! Real-time priorities, see sched(7). `supervisor/priority.rs` decides when to change them.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize, Ordering::Relaxed};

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

/// The program's nice value at that time if a fork may reset it, and 0 otherwise.
static SAVED_NICE: AtomicI32 = AtomicI32::new(0);
/// The program's timer slack at that time.
static SAVED_TIMER_SLACK_NS: AtomicUsize = AtomicUsize::new(0);

/// `true` if new instances keep the supervisor's priority.
static IS_INHERITED: AtomicBool = AtomicBool::new(false);
/// The priority that the supervisor has given itself, or 0 for none.
static OWN_CHOICE: AtomicI32 = AtomicI32::new(0);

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

/// Returns `true` if `policy` has the flag `SCHED_RESET_ON_FORK`. -1 stands for an unknown policy.
fn resets_on_fork(policy: i32) -> bool {
    policy >= 0 && policy & libc::SCHED_RESET_ON_FORK != 0
}

/// Returns the policy to which a thread with the policy `current` is raised. It keeps
/// `SCHED_RESET_ON_FORK`, which only a privileged process may clear (sched(7)).
fn real_time_policy(current: i32) -> i32 {
    if resets_on_fork(current) {
        libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK
    } else {
        libc::SCHED_FIFO
    }
}

/// Switches a thread to `SCHED_FIFO` with the given priority.
///
/// # Errors
/// `EPERM` if the caller lacks the privilege, and `EINVAL` if the priority is out of range.
pub fn set_real_time(thread: Pid, priority: i32) -> nix::Result<()> {
    set(thread, real_time_policy(policy_of(thread)), priority)?;
    if thread == THIS_THREAD {
        OWN_CHOICE.store(priority, Relaxed);
    }
    Ok(())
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

    // In the /proc of an outer PID namespace, the ids name unrelated threads. That check is slow,
    // so make it only if it matters.
    let highest = proc::threads().into_iter().map(of).fold(own, i32::max);
    if highest > own && proc::shows_our_pids() {
        highest
    } else {
        own
    }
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

/// Saves the calling thread's scheduling attributes for [`restore`]. If `is_inherited` is set, a
/// new instance does not restore them automatically.
pub fn remember(is_inherited: bool) {
    SAVED_POLICY.store(policy_of(THIS_THREAD), Relaxed);
    SAVED_PRIORITY.store(of(THIS_THREAD), Relaxed);
    IS_INHERITED.store(is_inherited, Relaxed);
    OWN_CHOICE.store(0, Relaxed);

    // SCHED_RESET_ON_FORK clears a positive nice value only in the child of a real-time thread.
    let nice = if resets_on_fork(SAVED_POLICY.load(Relaxed)) {
        // SAFETY: the call takes no pointers.
        unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) }
    } else {
        0
    };
    SAVED_NICE.store(nice, Relaxed);

    // SAFETY: the call takes no pointers. The C library's wrapper would truncate the result.
    let timer_slack_ns =
        unsafe { libc::syscall(libc::SYS_prctl, libc::PR_GET_TIMERSLACK, 0, 0, 0, 0) };
    SAVED_TIMER_SLACK_NS.store(timer_slack_ns.try_into().unwrap_or(0), Relaxed);
}

/// Returns the calling thread's priority if it is higher than the one that [`remember`] saved.
pub fn raised() -> Option<i32> {
    let priority = of(THIS_THREAD);
    let is_saved = SAVED_POLICY.load(Relaxed) >= 0;
    let is_raised = is_saved && priority > SAVED_PRIORITY.load(Relaxed);
    is_raised.then_some(priority)
}

/// Gives the calling thread the scheduling attributes that the program had at `sam_register`.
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
        undo_side_effects();
    }
}

/// Restores what the return to the saved policy does not. The kernel itself restores or keeps the
/// I/O priority, the utilisation clamps and the time slice.
fn undo_side_effects() {
    // Since Linux 6.11, a real-time thread has no timer slack, and its children inherit that for
    // good.
    let timer_slack_ns = SAVED_TIMER_SLACK_NS.load(Relaxed);
    if timer_slack_ns > 0 {
        // SAFETY: the call takes no pointers.
        unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, timer_slack_ns, 0, 0, 0) };
    }

    let nice = SAVED_NICE.load(Relaxed);
    if nice > 0 {
        // SAFETY: the call takes no pointers.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, nice) };
    }
}

/// Calls [`restore`] in a newly forked instance, unless instances keep the supervisor's priority.
pub(super) fn restore_in_instance() {
    if !IS_INHERITED.load(Relaxed) {
        return restore();
    }

    // With SCHED_RESET_ON_FORK, the fork has not passed the priority on.
    let priority = OWN_CHOICE.load(Relaxed);
    if priority > 0 && resets_on_fork(SAVED_POLICY.load(Relaxed)) {
        let _ = set(THIS_THREAD, libc::SCHED_FIFO, priority);
    }
}

#[cfg(test)]
mod tests {
    use libc::{SCHED_FIFO, SCHED_OTHER, SCHED_RESET_ON_FORK, SCHED_RR};

    use super::*;

    #[test]
    fn raising_neither_clears_nor_sets_reset_on_fork() {
        for policy in [SCHED_OTHER, SCHED_FIFO, SCHED_RR] {
            assert_eq!(real_time_policy(policy), SCHED_FIFO);
            assert_eq!(
                real_time_policy(policy | SCHED_RESET_ON_FORK),
                SCHED_FIFO | SCHED_RESET_ON_FORK
            );
        }

        let unknown_policy = -1;
        assert_eq!(real_time_policy(unknown_policy), SCHED_FIFO);
    }
}
