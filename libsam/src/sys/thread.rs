//! The thread that the library starts in the application, and the cancellation of threads.

use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr;

unsafe extern "C-unwind" {
    // A thread with a pending cancellation request may end in these functions, so the C library may unwind from them.
    fn pthread_setcancelstate(state: c_int, before: *mut c_int) -> c_int;
    fn pthread_setcanceltype(kind: c_int, before: *mut c_int) -> c_int;
    fn pthread_testcancel();
}

const CANCEL_ENABLE: c_int = 0;
const CANCEL_DISABLE: c_int = 1;
const CANCEL_DEFERRED: c_int = 0;

fn set_cancel_state(state: c_int) -> c_int {
    let mut before = CANCEL_ENABLE;
    // SAFETY: the callers pass a valid state, and the C library writes the previous one to a local variable.
    unsafe { pthread_setcancelstate(state, &mut before) };
    before
}

fn set_cancel_type(kind: c_int) -> c_int {
    let mut before = CANCEL_DEFERRED;
    // SAFETY: the callers pass a valid type, and the C library writes the previous one to a local variable.
    unsafe { pthread_setcanceltype(kind, &mut before) };
    before
}

/// Keeps the calling thread from being cancelled (pthread_cancel(3)) until [`end`](Uncancelled::end) is called.
#[derive(Debug)]
#[must_use = "the thread cannot be cancelled until end() is called"]
pub struct Uncancelled {
    state: c_int,
    kind: c_int,
    /// The state is that of one thread, so this type is neither `Send` nor `Sync`.
    _thread: PhantomData<*const ()>,
}

impl Uncancelled {
    pub fn begin() -> Uncancelled {
        // The C library cancels an asynchronously cancellable thread with a signal, which may arrive just after this
        // call. Its handler checks only the type and not the state (glibc 2.36), so the type changes first.
        let kind = set_cancel_type(CANCEL_DEFERRED);
        Uncancelled { state: set_cancel_state(CANCEL_DISABLE), kind, _thread: PhantomData }
    }

    /// Allows the cancellation of the thread again. If a cancellation is pending, the thread may end in this call: the
    /// C library unwinds it, and the caller must have nothing left to drop. So this is no destructor.
    pub fn end(self) {
        set_cancel_state(self.state);
        if self.kind != CANCEL_DEFERRED {
            // SAFETY: the function has no arguments. It may unwind, and its ABI is C-unwind.
            unsafe { pthread_testcancel() };
            set_cancel_type(self.kind);
        }
    }
}

/// Runs `body`, which is code of the application, in a thread of the library. The thread can be cancelled meanwhile.
pub fn cancellable<T>(body: impl FnOnce() -> T) -> T {
    set_cancel_state(CANCEL_ENABLE);
    let result = body();
    set_cancel_state(CANCEL_DISABLE);
    result
}

/// Starts a thread that runs `body`. The thread can be cancelled only in [`cancellable`]. Returns an `errno` if it
/// fails.
pub fn spawn_detached(body: fn()) -> Result<(), i32> {
    extern "C-unwind" fn run(body: *mut c_void) -> *mut c_void {
        set_cancel_state(CANCEL_DISABLE);
        // SAFETY: spawn_detached converted a fn() to this pointer. Both have the same size on Linux.
        let body = unsafe { std::mem::transmute::<*mut c_void, fn()>(body) };
        body();
        ptr::null_mut()
    }
    // SAFETY: the thread is detached once, and gets its only argument by value. The transmute changes the ABI from
    // C-unwind to C, as the type in the libc crate demands. Both call in the same way, and the C library, which may
    // unwind the function when the thread ends, calls it as C code.
    unsafe {
        let run = std::mem::transmute::<
            extern "C-unwind" fn(*mut c_void) -> *mut c_void,
            extern "C" fn(*mut c_void) -> *mut c_void,
        >(run);
        let mut thread = 0;
        let failed = libc::pthread_create(&mut thread, ptr::null(), run, body as *mut c_void);
        (failed == 0).then(|| _ = libc::pthread_detach(thread)).ok_or(failed)
    }
}
