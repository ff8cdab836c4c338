//! Forks, and facts about the descent of this process that need no system call: a handler that fork(3) runs in each new
//! process stores them.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, AtomicUsize, Ordering::Relaxed};

use nix::errno::Errno;

use super::priority;
use crate::error::{Error, Result};
use crate::signal::Pid;

// Each fork writes these. None begins at 0, so they share a page with other data that it writes, and no further one is copied.

/// `false` in a process that was forked from the instance, and has not taken its place.
static IS_INSTANCE: AtomicBool = AtomicBool::new(true);
/// The pid of this process, as the fork handler or [`become_instance`] has stored it.
static OWN: AtomicI32 = AtomicI32::new(-1);
static PARENT: AtomicI32 = AtomicI32::new(-1);
/// The generation of this process: 1 where the library was loaded, and one more after each fork.
static GENERATION: AtomicU32 = AtomicU32::new(1);
/// The thread that is calling [`fork`], as pthread_self(3) identifies it. `usize::MAX` if there is none.
static FORKING: AtomicUsize = AtomicUsize::new(usize::MAX);

static IS_INSTALLED: AtomicBool = AtomicBool::new(false);

/// Installs the fork handler, unless it is installed already. Runs when the library is loaded, so that this handler
/// comes before those of the application, which may call the library.
///
/// # Errors
/// `NoMemory` if there is no memory for the handler.
pub fn install_handler() -> Result<()> {
    if IS_INSTALLED.swap(true, Relaxed) {
        return Ok(());
    }
    // SAFETY: the handler stays valid, for the library is never unloaded (-z nodelete); it makes no call but
    // getpid(2).
    let failed = unsafe { libc::pthread_atfork(None, None, Some(in_child)) } != 0;
    IS_INSTALLED.store(!failed, Relaxed);
    if failed { Err(Error::NoMemory) } else { Ok(()) }
}

unsafe extern "C" fn in_child() {
    PARENT.store(OWN.load(Relaxed), Relaxed);
    OWN.store(own_pid().as_raw(), Relaxed);
    IS_INSTANCE.store(false, Relaxed);
    // After fork() the generation begins when all handlers have run.
    if FORKING.load(Relaxed) != this_thread() {
        GENERATION.fetch_add(1, Relaxed);
    }
}

fn this_thread() -> usize {
    // SAFETY: the function has no arguments and no effect.
    unsafe { libc::pthread_self() as usize }
}

/// Forks the calling process. Returns the pid of the child, or `None` in the child, which has only the calling thread.
/// A lock that the calling thread has closed is closed for the fork handlers in the child, too.
///
/// # Safety
/// The child has a copy of every lock that another thread holds at this moment, and no thread that unlocks it. So until
/// it executes a program or ends, the child must take no lock that another thread of the caller may hold: the library's
/// own are held by the calling thread or by none, and the C library (glibc 2.36, `fork(3)`) hands over its allocator
/// and its streams unlocked. The calling thread has all signals blocked, so that no handler runs in the child before it
/// is ready.
///
/// # Errors
/// The errors of fork(2).
pub unsafe fn fork() -> nix::Result<Option<Pid>> {
    FORKING.store(this_thread(), Relaxed);
    // SAFETY: the caller keeps to the conditions above.
    let child = Errno::result(unsafe { libc::fork() });
    FORKING.store(usize::MAX, Relaxed);
    if child == Ok(0) {
        GENERATION.fetch_add(1, Relaxed);
        priority::restore();
        return Ok(None);
    }
    // A handler of the application may have changed the signal mask.
    let _ = nix::sys::signal::SigSet::all().thread_set_mask();
    child.map(|child| Some(Pid::from_raw(child)))
}

/// Returns the generation of this process, which is one more than that of its parent. A lock uses it to see that
/// another process has taken the lock.
pub fn generation() -> u32 {
    GENERATION.load(Relaxed)
}

/// Marks this process as the instance: from now on, [`is_forked`] returns `false`.
pub fn become_instance() {
    OWN.store(own_pid().as_raw(), Relaxed);
    IS_INSTANCE.store(true, Relaxed);
}

/// Returns `true` in a process that was forked from the instance, and has not taken its place.
#[inline]
pub fn is_forked() -> bool {
    !IS_INSTANCE.load(Relaxed)
}

pub fn own_pid() -> Pid {
    Pid::this()
}

/// Returns the pid of the parent process, or `None` if the parent is in another PID namespace.
pub fn parent() -> Option<Pid> {
    // getppid(2) returns 0 then.
    let parent = nix::unistd::getppid();
    (parent.as_raw() != 0).then_some(parent)
}

/// Returns `true` if the process that forked this one has ended. Returns `false` if that is unknown, because the parent
/// is in another PID namespace.
pub fn is_orphan() -> bool {
    parent().is_some_and(|parent| parent.as_raw() != PARENT.load(Relaxed))
}
