//! Real-time priorities, see sched(7). A program that has one and never sleeps keeps all processes with a lower priority off
//! its processor. So the supervisor has a higher one than the program.

use std::sync::atomic::{AtomicI32, AtomicPtr, AtomicU8, Ordering::Relaxed};

use nix::errno::Errno;

use super::proc;
use crate::signal::Pid;

/// The calling thread, for the functions that take a [`Pid`].
const THIS: Pid = Pid::from_raw(0);

/// The scheduling policy and the priority of the program at `sam_register`. The policy is -1 before that.
static POLICY: AtomicI32 = AtomicI32::new(-1);
static PRIORITY: AtomicI32 = AtomicI32::new(0);

/// The highest real-time priority that a thread of the program has had, as far as is known.
static HIGHEST: AtomicI32 = AtomicI32::new(0);

/// The flag by which the C library says that the process has never had a second thread (<sys/single_threaded.h>). Null in
/// static programs and before glibc 2.32.
static SINGLE_THREADED: AtomicPtr<AtomicU8> = AtomicPtr::new(std::ptr::null_mut());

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
    // SAFETY: the name is a string.
    let flag = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"__libc_single_threaded".as_ptr()) };
    SINGLE_THREADED.store(flag.cast(), Relaxed);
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
    // SAFETY: the flag is a byte of the C library, which is never unloaded, and changes only while there is one thread.
    let flag = unsafe { SINGLE_THREADED.load(Relaxed).as_ref() };
    let is_alone = flag.is_some_and(|flag| flag.load(Relaxed) != 0);
    // The first look of a process at /proc would slow each restart down.
    let threads = if is_alone {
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
