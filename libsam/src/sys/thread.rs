//! The thread that the library starts in the application, and the cancellation of threads.

use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::ptr;

// SAFETY: the functions refuse an invalid number, and write only to `before`.
unsafe extern "C-unwind" {
    // A thread with a pending cancellation request may end in these functions, so the C library may unwind from them.
    safe fn pthread_setcancelstate(state: c_int, before: &mut c_int) -> c_int;
    safe fn pthread_setcanceltype(kind: c_int, before: &mut c_int) -> c_int;
    safe fn pthread_testcancel();
}

const CANCEL_ENABLE: c_int = 0;
const CANCEL_DISABLE: c_int = 1;
const CANCEL_DEFERRED: c_int = 0;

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
    #[inline(never)] // `sam_hc_send` would save registers for it on its fast path
    pub fn begin() -> Uncancelled {
        // The C library cancels an asynchronously cancellable thread with a signal, which may arrive just after this
        // call. Its handler checks only the type and not the state (glibc 2.36), so the type changes first.
        let (mut kind, mut state) = (CANCEL_DEFERRED, CANCEL_ENABLE);
        pthread_setcanceltype(CANCEL_DEFERRED, &mut kind);
        pthread_setcancelstate(CANCEL_DISABLE, &mut state);
        Uncancelled {
            state,
            kind,
            _thread: PhantomData,
        }
    }

    /// Allows the cancellation of the thread again. If a cancellation is pending, the thread may end in this call: the
    /// C library unwinds it, and the caller must have nothing left to drop. So this is no destructor.
    #[inline(never)]
    pub fn end(self) {
        pthread_setcancelstate(self.state, &mut 0);
        if self.kind != CANCEL_DEFERRED {
            pthread_testcancel();
            pthread_setcanceltype(self.kind, &mut 0);
        }
    }
}

/// Runs `body`, which is code of the application, in a thread of the library. The thread can be cancelled meanwhile.
pub fn cancellable<T>(body: impl FnOnce() -> T) -> T {
    pthread_setcancelstate(CANCEL_ENABLE, &mut 0);
    let result = body();
    pthread_setcancelstate(CANCEL_DISABLE, &mut 0);
    result
}

/// Starts a thread that runs `body`. The thread can be cancelled only in [`cancellable`]. Returns an `errno` if it
/// fails.
pub fn spawn_detached(body: fn()) -> Result<(), i32> {
    extern "C-unwind" fn run(body: *mut c_void) -> *mut c_void {
        pthread_setcancelstate(CANCEL_DISABLE, &mut 0);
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
        (failed == 0)
            .then(|| _ = libc::pthread_detach(thread))
            .ok_or(failed)
    }
}
