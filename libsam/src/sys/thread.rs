//! Threads: detecting them, starting the library's own, and controlling cancellation.

use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU8, Ordering::Relaxed};

use super::proc;

// SAFETY: the functions reject invalid arguments, and write only to `before`.
unsafe extern "C-unwind" {
    // These functions can act on a pending cancellation request, in which case the C library
    // unwinds out of them.
    safe fn pthread_setcancelstate(state: c_int, before: &mut c_int) -> c_int;
    safe fn pthread_setcanceltype(kind: c_int, before: &mut c_int) -> c_int;
    safe fn pthread_testcancel();
}

const CANCEL_ENABLE: c_int = 0;
const CANCEL_DISABLE: c_int = 1;
const CANCEL_DEFERRED: c_int = 0;

/// The stack size to try first, or `None` for the C library's default. glibc follows
/// `RLIMIT_STACK`, which is usually 8 MiB. musl's default of 128 KiB is too small for many
/// callbacks.
const PREFERRED_STACK: Option<usize> = if cfg!(target_env = "musl") {
    Some(8 * 1024 * 1024)
} else {
    None
};

/// The stack sizes to try if the preferred one, usually 8 MiB, is refused. After mlockall(2) with
/// `MCL_FUTURE`, a whole stack counts against `RLIMIT_MEMLOCK`, which is usually 8 MiB, too.
const SMALLER_STACKS: [usize; 2] = [256 * 1024, 32 * 1024];

/// glibc's flag that the process has never had a second thread, see <sys/single_threaded.h>. Null
/// in static programs, before glibc 2.32, and with musl.
static SINGLE_THREADED: AtomicPtr<AtomicU8> = AtomicPtr::new(ptr::null_mut());

/// Looks up the flag for [`was_always_single_threaded`]. Must not be called in a signal handler.
pub fn look_up_symbols() {
    // SAFETY: the name is a C string.
    let flag = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"__libc_single_threaded".as_ptr()) };
    SINGLE_THREADED.store(flag.cast(), Relaxed);
}

/// Returns `true` if the process is known never to have had a second thread. Makes no system call.
pub fn was_always_single_threaded() -> bool {
    // SAFETY: the pointer is null or points to a byte in the C library, which is never unloaded.
    // That byte only changes while there is a single thread.
    let flag = unsafe { SINGLE_THREADED.load(Relaxed).as_ref() };
    flag.is_some_and(|flag| flag.load(Relaxed) != 0)
}

/// Returns `true` if the calling thread is known to be the only one of its process.
pub fn is_single_threaded() -> bool {
    was_always_single_threaded() || proc::threads().len() == 1
}

/// Disables cancellation of the calling thread (pthread_cancel(3)) until
/// [`end`](CancellationDisabled::end) is called.
#[derive(Debug)]
#[must_use = "the thread cannot be cancelled until end() is called"]
pub struct CancellationDisabled {
    state: c_int,
    kind: c_int,
    /// The cancellation state is per thread, so this type is neither `Send` nor `Sync`.
    _thread: PhantomData<*const ()>,
}

impl CancellationDisabled {
    #[inline(never)] // `sam_hc_send` would save registers for it on its fast path
    pub fn begin() -> CancellationDisabled {
        // Change the type before the state. Asynchronous cancellation is delivered by a signal that
        // may arrive just after this call, and its handler checks only the type (glibc 2.36).
        let mut kind = CANCEL_DEFERRED;
        let mut state = CANCEL_ENABLE;
        pthread_setcanceltype(CANCEL_DEFERRED, &mut kind);
        pthread_setcancelstate(CANCEL_DISABLE, &mut state);

        CancellationDisabled {
            state,
            kind,
            _thread: PhantomData,
        }
    }

    /// Restores the previous cancellation state and type.
    ///
    /// If a cancellation is pending, the C library may unwind the thread from within this call, so
    /// the caller must have nothing left to drop. That is why this is not a destructor.
    #[inline(never)]
    pub fn end(self) {
        pthread_setcancelstate(self.state, &mut 0);

        // The thread was asynchronously cancellable. Act on a request that arrived meanwhile, and
        // then restore that type.
        if self.kind != CANCEL_DEFERRED {
            pthread_testcancel();
            pthread_setcanceltype(self.kind, &mut 0);
        }
    }
}

/// Runs application code on one of the library's threads, with cancellation enabled.
///
/// The C library cancels a thread by unwinding it, which aborts the process if a frame has anything
/// to drop. The `Copy` bounds guarantee that this frame does not, regardless of optimisation.
pub fn cancellable<T: Copy>(body: impl FnOnce() -> T + Copy) -> T {
    pthread_setcancelstate(CANCEL_ENABLE, &mut 0);
    let result = body();
    pthread_setcancelstate(CANCEL_DISABLE, &mut 0);
    result
}

/// Starts a detached thread that runs `body`. The thread can only be cancelled inside
/// [`cancellable`].
///
/// # Errors
/// The error number from pthread_create(3).
pub fn spawn_detached(body: fn()) -> Result<(), i32> {
    let mut result = spawn_with_stack(body, PREFERRED_STACK);

    // EAGAIN may mean that the stack is too large, so retry with smaller ones.
    for size in SMALLER_STACKS {
        if result == Err(libc::EAGAIN) {
            result = spawn_with_stack(body, Some(size));
        }
    }
    result
}

fn spawn_with_stack(body: fn(), stack_size: Option<usize>) -> Result<(), i32> {
    extern "C-unwind" fn run(body: *mut c_void) -> *mut c_void {
        pthread_setcancelstate(CANCEL_DISABLE, &mut 0);
        // SAFETY: spawn_with_stack converted a fn() to this pointer. Both have the same size on
        // Linux.
        let body = unsafe { std::mem::transmute::<*mut c_void, fn()>(body) };
        body();
        ptr::null_mut()
    }

    // SAFETY: the libc crate requires the "C" ABI, which has the same calling convention as
    // "C-unwind". Only the C library calls the function, and it may unwind it when the thread
    // exits.
    let run = unsafe {
        std::mem::transmute::<
            extern "C-unwind" fn(*mut c_void) -> *mut c_void,
            extern "C" fn(*mut c_void) -> *mut c_void,
        >(run)
    };

    let mut attributes = MaybeUninit::uninit();
    let mut thread = MaybeUninit::uninit();
    // SAFETY: the attributes are initialised before their use, and destroyed after it. The thread
    // gets its only argument by value, and is detached once, after pthread_create has stored its
    // id.
    unsafe {
        let mut attributes_ptr = ptr::null();
        if let Some(size) = stack_size {
            libc::pthread_attr_init(attributes.as_mut_ptr());
            libc::pthread_attr_setstacksize(attributes.as_mut_ptr(), size);
            attributes_ptr = attributes.as_ptr();
        }

        let errno = libc::pthread_create(
            thread.as_mut_ptr(),
            attributes_ptr,
            run,
            body as *mut c_void,
        );
        if stack_size.is_some() {
            libc::pthread_attr_destroy(attributes.as_mut_ptr());
        }

        if errno != 0 {
            return Err(errno);
        }
        libc::pthread_detach(thread.assume_init());
    }
    Ok(())
}
