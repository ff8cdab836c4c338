//! Forking, and a fork handler that tracks this process's ancestry so that it can be queried
//! without a system call.

use std::ffi::c_void;
use std::ptr;
use std::sync::atomic::{
    AtomicBool, AtomicI32, AtomicPtr, AtomicU32, AtomicUsize, Ordering::Relaxed,
};

use nix::errno::Errno;
use once_cell::race::OnceRef;

use super::{priority, thread};
use crate::error::{Error, Result};
use crate::signal::Pid;

// Every fork writes to the next five variables. Their initial values are non-zero on purpose: that
// puts them in .data, on a page that is written after a fork anyway, so no extra page has to be
// copied.

/// `false` in a process that was forked from the instance and has not taken its place.
static IS_INSTANCE: AtomicBool = AtomicBool::new(true);
/// The pid of this process, as recorded by the fork handler or [`become_instance`].
static OWN_PID: AtomicI32 = AtomicI32::new(-1);
/// The pid of the process that forked this one.
static PARENT_PID: AtomicI32 = AtomicI32::new(-1);
/// 1 in the process that loaded the library, and incremented in the child by every fork.
static GENERATION: AtomicU32 = AtomicU32::new(1);
/// The pthread_self(3) of the thread that is inside [`fork`], or [`NO_THREAD`].
static FORKING_THREAD: AtomicUsize = AtomicUsize::new(NO_THREAD);

const NO_THREAD: usize = usize::MAX;

static IS_HANDLER_INSTALLED: AtomicBool = AtomicBool::new(false);

static BEFORE_FORK: OnceRef<'static, fn()> = OnceRef::new();

/// The address of _Fork(3). Null in static programs and before glibc 2.34.
static FORK_WITHOUT_HANDLERS: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());

/// What a helper process needs from the C library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HelperNeeds {
    /// Only async-signal-safe functions.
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

/// Installs the fork handler, unless it is already installed. This is called when the library is
/// loaded, so that our handler runs before the application's, which may call the library.
///
/// # Errors
/// `NoMemory` if the C library cannot allocate an entry for the handler.
pub fn install_handler() -> Result<()> {
    let was_installed = IS_HANDLER_INSTALLED.swap(true, Relaxed);
    if was_installed {
        return Ok(());
    }

    // SAFETY: the handlers are async-signal-safe, and stay mapped for as long as they are registered.
    // libsam.so is never unloaded (-z nodelete). A plugin that contains this code can be, but glibc
    // removes an object's fork handlers when it unloads the object, and musl unloads nothing.
    let code = unsafe { libc::pthread_atfork(Some(before_fork), None, Some(after_fork_in_child)) };
    let failed = code != 0;
    IS_HANDLER_INSTALLED.store(!failed, Relaxed);
    if failed { Err(Error::NoMemory) } else { Ok(()) }
}

/// Has `function` called in the parent at each fork(3). It must be async-signal-safe, and must not
/// panic. Only the first call has an effect.
pub fn call_before_each_fork(function: &'static fn()) {
    let _ = BEFORE_FORK.set(function);
}

extern "C" fn before_fork() {
    if let Some(function) = BEFORE_FORK.get() {
        function();
    }
}

/// The fork handler. Records in the child who its parent is, and that it is not the instance.
extern "C" fn after_fork_in_child() {
    PARENT_PID.store(OWN_PID.load(Relaxed), Relaxed);
    OWN_PID.store(own_pid().as_raw(), Relaxed);
    IS_INSTANCE.store(false, Relaxed);

    if FORKING_THREAD.load(Relaxed) == this_thread() {
        // This is the library's own fork. Restore the priority before the application's handlers
        // run, or threads that they start would inherit the supervisor's. `fork` increments the
        // generation once all handlers have run.
        priority::restore_in_instance();
    } else {
        GENERATION.fetch_add(1, Relaxed);
    }
}

fn this_thread() -> usize {
    // SAFETY: the function has no arguments and no effect.
    unsafe { libc::pthread_self() as usize }
}

/// Forks the calling process. Returns the child's pid in the parent, and `None` in the child, which
/// has only the calling thread.
///
/// A lock that the calling thread has closed stays closed while the fork handlers run in the child.
///
/// # Safety
/// The child inherits every lock that another thread holds at this moment, but not the thread that
/// would release it. Until it calls execve(2) or exits, the child must therefore not take any lock
/// that another thread may have held. The library's own locks must be either free or held by the
/// calling thread. The C library unlocks its allocator and its streams in the child (glibc 2.36,
/// fork(3)).
///
/// The calling thread must have all signals blocked, so that no signal handler runs in the child
/// before it is ready.
///
/// # Errors
/// The errors of fork(2).
pub unsafe fn fork() -> nix::Result<Option<Pid>> {
    FORKING_THREAD.store(this_thread(), Relaxed);
    // SAFETY: the caller upholds the requirements above.
    let child = Errno::result(unsafe { libc::fork() });
    FORKING_THREAD.store(NO_THREAD, Relaxed);

    let is_child = child == Ok(0);
    if is_child {
        GENERATION.fetch_add(1, Relaxed);
        return Ok(None);
    }

    // Block all signals again, in case one of the application's fork handlers has changed the mask.
    let _ = nix::sys::signal::SigSet::all().thread_set_mask();
    child.map(|child| Some(Pid::from_raw(child)))
}

/// Like [`fork`], but skips the application's fork handlers when it is safe to do so. They might
/// start a thread in the helper, or write the helper's pid to a file.
///
/// # Safety
/// As for [`fork`]. In addition, the child must use no more of the C library than `needs` declares.
pub unsafe fn fork_for_helper(needs: HelperNeeds) -> nix::Result<Option<Pid>> {
    let address = FORK_WITHOUT_HANDLERS.load(Relaxed);

    // A helper that uses the whole C library needs fork(3) unless _Fork(3) exists and there are no
    // other threads. Only fork(3) releases the locks that such threads hold in the C library.
    let needs_handlers =
        needs == HelperNeeds::Everything && (address.is_null() || !thread::is_single_threaded());
    if needs_handlers {
        // SAFETY: the caller upholds the requirements of `fork`.
        return unsafe { fork() };
    }

    let child = if address.is_null() {
        // SAFETY: `needs` is `SystemCalls` here, so the child only makes system calls.
        unsafe { clone_process() }
    } else {
        // SAFETY: `address` points to _Fork, which has this signature. Either the child takes no
        // lock, or there is no other thread that could hold one.
        unsafe { std::mem::transmute::<*mut c_void, extern "C" fn() -> libc::pid_t>(address)() }
    };

    if Errno::result(child)? == 0 {
        // This is the child. No fork handler has run, so call ours directly.
        after_fork_in_child();
        return Ok(None);
    }
    Ok(Some(Pid::from_raw(child)))
}

/// Forks with a raw clone(2), bypassing the C library.
///
/// # Safety
/// The C library's cached thread id is wrong in the child, so the child must only make system
/// calls.
unsafe fn clone_process() -> libc::pid_t {
    let flags = libc::SIGCHLD as usize;
    let none = 0_usize;

    // On s390, the stack comes before the flags (clone(2)).
    let [first, second] = if cfg!(target_arch = "s390x") {
        [none, flags]
    } else {
        [flags, none]
    };

    // SAFETY: without further flags, the child gets a copy of all memory, as with fork(2).
    unsafe { libc::syscall(libc::SYS_clone, first, second, none, none, none) as libc::pid_t }
}

/// Returns the generation of this process, which is one higher than its parent's. A lock uses it to
/// detect that it was taken in an ancestor process.
pub fn generation() -> u32 {
    GENERATION.load(Relaxed)
}

/// Marks this process as the instance: from now on, [`is_forked`] returns `false`.
pub fn become_instance() {
    OWN_PID.store(own_pid().as_raw(), Relaxed);
    IS_INSTANCE.store(true, Relaxed);
}

/// Returns `true` in a process that was forked from the instance and has not taken its place.
#[inline]
pub fn is_forked() -> bool {
    !IS_INSTANCE.load(Relaxed)
}

pub fn own_pid() -> Pid {
    Pid::this()
}

/// Returns the pid of the parent process, or `None` if the parent is in another PID namespace.
pub fn parent() -> Option<Pid> {
    // getppid(2) returns 0 in that case.
    let parent = nix::unistd::getppid();
    (parent.as_raw() != 0).then_some(parent)
}

/// Returns `true` if the process that forked this one has exited. Returns `false` if that is
/// unknown, because the parent is in another PID namespace.
pub fn is_orphan() -> bool {
    parent().is_some_and(|parent| parent.as_raw() != PARENT_PID.load(Relaxed))
}
