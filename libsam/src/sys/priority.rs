//! Real-time priorities, see sched(7). A program that has one and never sleeps keeps all processes with a lower priority off
//! its processor. So the supervisor has a higher one than the program.

use std::sync::atomic::{AtomicI32, Ordering::Relaxed};

use nix::errno::Errno;

use super::{proc, thread};
use crate::signal::Pid;

/// The calling thread, for the functions that take a [`Pid`].
const THIS: Pid = Pid::from_raw(0);

/// The scheduling policy and the priority of the program at `sam_register`. The policy is -1 before that.
static POLICY: AtomicI32 = AtomicI32::new(-1);
static PRIORITY: AtomicI32 = AtomicI32::new(0);

/// The highest real-time priority that a thread of the program has had, as far as is known.
static HIGHEST: AtomicI32 = AtomicI32::new(0);

/// Returns the scheduling policy and the priority of a thread. The priority is 0 unless it is a real-time one.
fn of(thread: Pid) -> (i32, i32) {
    let mut parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: the kernel writes to the structure during the call.
    unsafe {
        libc::sched_getparam(thread.as_raw(), &mut parameters);
        (
            libc::sched_getscheduler(thread.as_raw()),
            parameters.sched_priority,
        )
    }
}

fn set(thread: Pid, (policy, priority): (i32, i32)) -> nix::Result<()> {
    let parameters = libc::sched_param {
        sched_priority: priority,
    };
    // SAFETY: the kernel reads the structure during the call.
    Errno::result(unsafe { libc::sched_setscheduler(thread.as_raw(), policy, &parameters) })
        .map(drop)
}

/// Notes the policy and the priority of the calling thread as those of the program. Returns the highest real-time priority of
/// its threads, or 0 if none has one.
pub fn remember() -> i32 {
    let (policy, priority) = of(THIS);
    POLICY.store(policy, Relaxed);
    PRIORITY.store(priority, Relaxed);
    HIGHEST.store(highest(), Relaxed);
    HIGHEST.load(Relaxed)
}

/// Returns the highest real-time priority of the threads of this process. `None` if it is not higher than before.
pub fn risen() -> Option<i32> {
    let highest = highest();
    (highest > 0 && highest > HIGHEST.fetch_max(highest, Relaxed)).then_some(highest)
}

fn highest() -> i32 {
    // The first look of a process at /proc would slow each restart down.
    let threads = if thread::has_always_been_alone() {
        Vec::new()
    } else {
        proc::threads()
    };
    threads
        .into_iter()
        .chain([THIS])
        .map(|thread| of(thread).1)
        .max()
        .unwrap_or(0)
}

/// Gives the calling thread the policy and the priority of the program back, after it has inherited those of the supervisor.
pub fn restore() {
    let program = (POLICY.load(Relaxed), PRIORITY.load(Relaxed));
    if program.0 >= 0 && of(THIS) != program {
        let _ = set(THIS, program);
    }
}

/// Gives a thread of the supervisor a higher priority than `program`, unless it has one.
///
/// # Errors
/// `EPERM` without the right to do so, `EINVAL` if no priority is higher.
pub fn raise_above(program: i32, supervisor: Pid) -> nix::Result<()> {
    if of(supervisor).1 > program {
        Ok(())
    } else {
        set(supervisor, (libc::SCHED_FIFO, program + 1))
    }
}
