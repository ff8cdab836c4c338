//! Forks, and facts about the descent of this process that need no system call: a handler that fork(3) runs in each new
//! process stores them.

use std::ffi::c_void;
use std::ptr;
use std::sync::atomic::{
    AtomicBool, AtomicI32, AtomicPtr, AtomicU32, AtomicUsize, Ordering::Relaxed,
};

use nix::errno::Errno;

use super::{priority, thread};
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

/// The address of _Fork(3). Null in static programs and before glibc 2.34.
static FORK_WITHOUT_HANDLERS: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());

/// What a helper process needs from the C library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HelperNeeds {
    /// Only functions that are safe in a signal handler.
    SystemCalls,
    /// Also the allocator, the dynamic loader and threads.
    Everything,
}

/// Looks up the function that [`fork_for_helper`] prefers. Must not be called in a signal handler.
pub fn look_up_symbols() {
    // SAFETY: the name is a C string.
    let function = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"_Fork".as_ptr()) };
    FORK_WITHOUT_HANDLERS.store(function, Relaxed);
}

/// Installs the fork handler, unless it is installed already. Runs when the library is loaded, so that this handler
/// comes before those of the application, which may call the library.
///
/// # Errors
/// `NoMemory` if there is no memory for the handler.
pub fn install_handler() -> Result<()> {
    if IS_INSTALLED.swap(true, Relaxed) {
        return Ok(());
    }
    // SAFETY: the handler stays valid, for the library is never unloaded (-z nodelete); it makes only
    // system calls.
    let failed = unsafe { libc::pthread_atfork(None, None, Some(in_child)) } != 0;
    IS_INSTALLED.store(!failed, Relaxed);
    if failed { Err(Error::NoMemory) } else { Ok(()) }
}

extern "C" fn in_child() {
    PARENT.store(OWN.load(Relaxed), Relaxed);
    OWN.store(own_pid().as_raw(), Relaxed);
    IS_INSTANCE.store(false, Relaxed);
    if FORKING.load(Relaxed) == this_thread() {
        // Before the handlers of the application, whose threads would inherit the supervisor's priority. The new
        // generation begins when all handlers have run.
        priority::restore_in_instance();
    } else {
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
/// it executes a program or exits, the child must take no lock that another thread of the caller may hold: the library's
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
        return Ok(None);
    }
    // A handler of the application may have changed the signal mask.
    let _ = nix::sys::signal::SigSet::all().thread_set_mask();
    child.map(|child| Some(Pid::from_raw(child)))
}

/// Like [`fork`], but runs no fork handlers of the application where that is safe. They might start a
/// thread in the helper, or write its pid to a file.
///
/// # Safety
/// As for [`fork`]. In addition, the child uses no more than it `needs`.
pub unsafe fn fork_for_helper(needs: HelperNeeds) -> nix::Result<Option<Pid>> {
    let address = FORK_WITHOUT_HANDLERS.load(Relaxed);
    // Only fork(3) releases the locks that other threads hold in the C library.
    let needs_handlers =
        needs == HelperNeeds::Everything && (address.is_null() || !thread::is_alone());

    // SAFETY: the caller keeps to the conditions of `fork`. Without the handlers, the child takes no lock, or there
    // is no other thread that could hold one. `address` is that of _Fork, which has this signature.
    let child = unsafe {
        if needs_handlers {
            return fork();
        } else if address.is_null() {
            clone_process()
        } else {
            std::mem::transmute::<*mut c_void, extern "C" fn() -> libc::pid_t>(address)()
        }
    };

    if Errno::result(child)? == 0 {
        in_child();
        return Ok(None);
    }
    Ok(Some(Pid::from_raw(child)))
}

/// Forks behind the back of the C library.
///
/// # Safety
/// The C library has a wrong thread id in the child, so the child may only make system calls.
unsafe fn clone_process() -> libc::pid_t {
    let (flags, none) = (libc::SIGCHLD as usize, 0_usize);
    // On s390, the stack comes before the flags (clone(2)).
    let [first, second] = if cfg!(target_arch = "s390x") {
        [none, flags]
    } else {
        [flags, none]
    };
    // SAFETY: without further flags, the child gets a copy of all memory, as with fork(2).
    unsafe { libc::syscall(libc::SYS_clone, first, second, none, none, none) as libc::pid_t }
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

/// Returns `true` if the process that forked this one has exited. Returns `false` if that is unknown, because the parent
/// is in another PID namespace.
pub fn is_orphan() -> bool {
    parent().is_some_and(|parent| parent.as_raw() != PARENT.load(Relaxed))
}
