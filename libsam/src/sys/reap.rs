//! Reaps children. Every reap goes through this module, which works around a livelock in Linux.
//!
//! A thread that exits removes its entries from /proc, and may give up the CPU while it does. By
//! then its process can be reaped, and the reaper busy-waits in the kernel for those entries to go.
//! If the reaper has a real-time priority and only that CPU, the thread never runs again. Linux has
//! fixed this with "get rid of busy-waiting in shrink_dcache_tree()".
//!
//! Such a reaper therefore pauses before it reaps a child that had threads. It cannot lower its
//! priority instead, because it might starve, or lack the privilege to raise it again.
//!
//! The program's seccomp filter may kill for a system call that the supervisor has never needed, so
//! under a filter this module uses no other system calls than the rest of the supervisor.

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use libc::{P_ALL, P_PID, WEXITED, WNOHANG, WNOWAIT, WSTOPPED};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};

use super::priority::{self, THIS_THREAD};
use super::wait::{self, ChildChange};
use super::{clock, proc, process};
use crate::signal::Pid;
use crate::time::{self, MonotonicTime};

/// A pause consists of this many sleeps. Each is another chance for the exiting threads, because
/// other real-time threads can occupy the CPU for all of one sleep.
const SLEEPS_PER_PAUSE: u32 = 20;
const SLEEP: Duration = Duration::from_millis(1);

/// Beside a busy thread of the reaper's priority, each sleep can last a whole time slice. This limit
/// keeps the pause well below `MAX_DAEMON_AGE`, and signals from being forwarded seconds late.
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// One pause serves a burst of exits, which lasts while there are zombies and the reaps are no
/// further apart than this.
const BURST_GAP: Duration = Duration::from_millis(1);

/// The time until which a reap belongs to the current burst, or 0 if there is none.
static BURST_END_NS: AtomicU64 = AtomicU64::new(0);

/// The arguments of [`limit_pause`] and [`set_deadline`]. Forked processes inherit them.
static LIMIT_NS: AtomicU64 = AtomicU64::new(u64::MAX);
static DEADLINE_NS: AtomicU64 = AtomicU64::new(u64::MAX);

/// Limits each pause to an eighth of `interval`, for a process that relays heartbeats.
pub fn limit_pause(interval: Duration) {
    LIMIT_NS.store(time::ns(interval / 8), Relaxed);
}

/// Limits each pause to a quarter of the time that is left until `deadline`, if there is one.
pub fn set_deadline(deadline: Option<MonotonicTime>) {
    DEADLINE_NS.store(deadline.map_or(u64::MAX, MonotonicTime::as_ns), Relaxed);
}

/// Returns the pid, the real user id and the change of each child that has exited or stopped. A
/// child that has exited is reaped when the iterator reaches it.
pub fn changes() -> Changes {
    Changes {
        is_real_time: is_real_time(),
        has_just_paused: false,
    }
}

/// The iterator that [`changes`] returns.
#[derive(Debug)]
pub struct Changes {
    is_real_time: bool,
    /// `true` if a pause has preceded the last change, so that other processes have run.
    pub has_just_paused: bool,
}

impl Changes {
    /// Returns `true` if a pause can precede a change.
    pub fn may_pause(&self) -> bool {
        self.is_real_time && has_one_cpu()
    }
}

impl Iterator for Changes {
    type Item = (Pid, u32, ChildChange);

    fn next(&mut self) -> Option<Self::Item> {
        let options = WEXITED | WSTOPPED | WNOHANG;
        if !self.is_real_time {
            return wait::decode(&wait::waitid(P_ALL, 0, options).ok()?);
        }

        // The result of this peek stands even if another thread reaps the child during the pause.
        self.has_just_paused = false;
        let (child, user, change) = wait::decode(&wait::waitid(P_ALL, 0, options | WNOWAIT).ok()?)?;
        match change {
            ChildChange::Exited(_) => self.has_just_paused = reap_with_pause(child),
            ChildChange::Stopped(_) => consume(child, WSTOPPED),
        }
        Some((child, user, change))
    }
}

/// Waits for `child` to exit, without a timeout, and reaps it.
pub fn wait_for(child: Pid) {
    let id = child.as_raw() as libc::id_t;
    while wait::waitid(P_PID, id, WEXITED | WNOWAIT).err() == Some(Errno::EINTR) {}
    try_reap(child);
}

/// Waits for `child` to exit, and reaps it. Returns `false` if it has not exited by `deadline`.
pub fn wait_until(child: Pid, deadline: MonotonicTime) -> bool {
    /// How often to check if there is no pidfd to wait for.
    const POLL_PERIOD: Duration = Duration::from_millis(1);

    let mut pidfd = process::pidfd(child).ok();

    while !try_reap(child) {
        let remaining = deadline.saturating_since(clock::now());
        if remaining.is_zero() {
            return false;
        }

        // Sleep until the pidfd reports the exit. Without one, ppoll(2) is a short sleep.
        let timeout = match pidfd {
            Some(_) => remaining,
            None => remaining.min(POLL_PERIOD),
        };
        let mut fd = pidfd
            .as_ref()
            .map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLIN));
        let ready = ppoll(fd.as_mut_slice(), Some(clock::time_spec(timeout)), None);

        // The pidfd stays readable, but a traced child cannot be reaped until its tracer has
        // collected the status, see ptrace(2).
        if ready == Ok(1) {
            pidfd = None;
        }
    }
    true
}

/// Reaps `child` if it has exited. Returns `true` if it is gone, also if another thread has reaped
/// it.
fn try_reap(child: Pid) -> bool {
    if !is_real_time() {
        return waitpid(child, Some(WaitPidFlag::WNOHANG)) != Ok(WaitStatus::StillAlive);
    }

    if wait::is_alive(child) {
        return false;
    }
    if !wait::is_reaped_by_another(child) {
        reap_with_pause(child);
    }
    true
}

/// Reaps `zombie` in a real-time thread, after a pause if it needs one. Returns `true` if it did.
fn reap_with_pause(zombie: Pid) -> bool {
    let is_in_burst = clock::now().as_ns() < BURST_END_NS.load(Relaxed);
    let needs_pause = !is_in_burst && has_one_cpu() && may_have_had_threads(zombie);
    if needs_pause {
        pause();
    }
    consume(zombie, WEXITED);

    // The burst ends with the last zombie, because the next instance may crash within the gap.
    let burst_goes_on = (needs_pause || is_in_burst) && wait::has_zombie();
    let burst_end = burst_goes_on.then(|| clock::now() + BURST_GAP);
    BURST_END_NS.store(burst_end.map_or(0, MonotonicTime::as_ns), Relaxed);

    needs_pause
}

/// Collects the exit or the stop of `child` that a peek has reported, and no other change.
fn consume(child: Pid, kind: i32) {
    // This fails only if another thread has reaped the child.
    let _ = wait::waitid(P_PID, child.as_raw() as libc::id_t, kind | WNOHANG);
}

/// Leaves the CPU to the threads that are still exiting.
fn pause() {
    let start = clock::now();
    let until_deadline = MonotonicTime::from_ns(DEADLINE_NS.load(Relaxed)).saturating_since(start);
    let limit = Duration::from_nanos(LIMIT_NS.load(Relaxed));
    let end = start + MAX_PAUSE.min(limit).min(until_deadline / 4);

    for _ in 0..SLEEPS_PER_PAUSE {
        let remaining = end.saturating_since(clock::now());
        if remaining.is_zero() {
            return;
        }
        // A seccomp filter may not allow nanosleep(2).
        let _ = ppoll(&mut [], Some(clock::time_spec(remaining.min(SLEEP))), None);
    }
}

fn is_real_time() -> bool {
    priority::of(THIS_THREAD) > 0
}

/// Returns `true` unless the calling thread is known to have several CPUs.
fn has_one_cpu() -> bool {
    if !priority::has_seccomp_filter() {
        if let Ok(cpus) = sched_getaffinity(THIS_THREAD) {
            let allowed = (0..CpuSet::count()).filter(|&cpu| cpus.is_set(cpu) == Ok(true));
            return allowed.count() == 1;
        }
    }

    // Unlike the system call, /proc also lists the CPUs that could be added to a virtual machine.
    let status = proc::read_text("/proc/thread-self/status");
    let online = proc::read_text("/sys/devices/system/cpu/online");
    let allowed = proc::values_of(&status, "Cpus_allowed_list").next();
    allowed.is_none_or(is_one_cpu) || is_one_cpu(&online)
}

/// Returns `true` if `list`, in the "List format" of cpuset(7), names a single CPU.
fn is_one_cpu(list: &str) -> bool {
    list.trim_end().parse::<u32>().is_ok()
}

/// Returns `true` unless `zombie` is known never to have had a second thread.
///
/// The first field of /proc/PID/schedstat is the CPU time of the main thread, whereas the clock of
/// the process also counts the threads that have exited.
fn may_have_had_threads(zombie: Pid) -> bool {
    // This is read first, because the main thread may still be running on another CPU.
    let total_ns = clock::process_cpu_time(zombie).map(time::ns);

    let schedstat = proc::read(zombie, "schedstat");
    let main_ns = schedstat.split(' ').next().and_then(|ns| ns.parse().ok());
    total_ns
        .zip(main_ns)
        .is_none_or(|(total, main)| total > main)
}
