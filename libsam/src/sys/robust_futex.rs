//! A robust futex by which an instance notices the end of its supervisor without a system call.
//!
//! The supervisor's thread holds the futex from before the fork. When that thread ends for any reason, also by SIGKILL,
//! the kernel marks the futex word with `FUTEX_OWNER_DIED`, see set_robust_list(2). The instance reads the word.

use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use crate::signal::Pid;

/// A futex that the kernel marks when the supervisor ends. The layout is that of the kernel's `struct robust_list`,
/// with the futex word behind it. The word contains the id of the supervisor's thread, its holder. In a marked word the
/// id is 0.
#[derive(Debug, Default)]
#[repr(C)]
pub struct RobustFutex {
    next: AtomicPtr<RobustFutex>,
    holder: AtomicU32,
}

/// The head of a thread's list of robust futexes, the kernel's `struct robust_list_head` (set_robust_list(2)).
#[repr(C)]
struct Head {
    next: AtomicPtr<RobustFutex>,
    futex_offset: libc::c_long,
    pending: AtomicPtr<RobustFutex>,
}

/// The list of robust futexes that the kernel marks at the end of the supervisor. It contains the [`RobustFutex`] of the
/// present instance, or nothing.
static HELD: Head = Head {
    next: AtomicPtr::new(ptr::null_mut()),
    futex_offset: std::mem::offset_of!(RobustFutex, holder) as libc::c_long,
    pending: AtomicPtr::new(ptr::null_mut()),
};

impl RobustFutex {
    /// Stores the calling thread as the holder of the futex. Called before the fork, because a futex without a holder
    /// tells the instance that its supervisor has ended.
    pub fn take(&self) {
        // SAFETY: gettid(2) has no arguments and always succeeds.
        let thread = unsafe { libc::syscall(libc::SYS_gettid) } as u32;
        self.holder.store(thread, Ordering::Release);
    }

    /// Returns the thread that holds the futex. `None` once the futex is marked.
    pub fn holder(&self) -> Option<Pid> {
        let thread = self.holder.load(Ordering::Relaxed) & libc::FUTEX_TID_MASK;
        i32::try_from(thread)
            .ok()
            .filter(|&thread| thread != 0)
            .map(Pid::from_raw)
    }

    /// Makes the kernel mark this futex, and no other one, when the calling thread ends.
    ///
    /// This replaces the thread's list of robust mutexes, which the supervisor does not use. [`RobustList`] can restore
    /// the list.
    pub fn hold(&self) {
        let end = end_of_list();
        self.next.store(end, Ordering::Relaxed);
        HELD.next
            .store(ptr::from_ref(self).cast_mut(), Ordering::Release);
        // SAFETY: the head is static and has the layout of the kernel's structure. The list goes through memory that is
        // shared with an untrusted instance, which may write anything there. That is safe: at the end of this thread
        // the kernel copies each link with checks, follows at most 2048 links (ROBUST_LIST_LIMIT), and marks only words
        // that hold the id of this thread. If the call fails, the instance still gets the parent-death signal.
        unsafe {
            libc::syscall(
                libc::SYS_set_robust_list,
                &raw const HELD,
                size_of::<Head>(),
            )
        };
    }

    /// Removes the futex from the list, so that the kernel does not mark it. Called before its memory is unmapped.
    pub(super) fn release(&self) {
        let this = ptr::from_ref(self).cast_mut();
        let _ =
            HELD.next
                .compare_exchange(this, end_of_list(), Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Marks the futex as the kernel does. Called when an instance has ended, so that the processes which it left
    /// behind notice that nobody supervises them.
    pub fn mark(&self) {
        self.holder.store(libc::FUTEX_OWNER_DIED, Ordering::Release);
    }

    #[inline]
    pub fn is_marked(&self) -> bool {
        self.holder.load(Ordering::Relaxed) & libc::FUTEX_TID_MASK == 0
    }
}

/// The list of robust mutexes that the C library has registered for a thread. [`RobustFutex::hold`] replaces it, and a
/// `sam_register` that fails restores it.
#[derive(Debug)]
pub struct RobustList {
    head: *mut libc::c_void,
    size: usize,
}

impl RobustList {
    pub fn current() -> RobustList {
        let mut list = RobustList {
            head: ptr::null_mut(),
            size: 0,
        };
        // SAFETY: both pointers are valid during the call, and the kernel writes one word to each (get_robust_list(2)).
        unsafe {
            libc::syscall(
                libc::SYS_get_robust_list,
                0,
                &raw mut list.head,
                &raw mut list.size,
            )
        };
        list
    }

    /// Registers the list with the kernel again. Called by the thread that called [`current`](RobustList::current).
    pub fn restore(&self) {
        // SAFETY: the C library registered this list for the same thread, so it stays valid while the thread lives.
        unsafe { libc::syscall(libc::SYS_set_robust_list, self.head, self.size) };
    }
}

/// Returns the last link of the list, which points to the head because the list is circular.
fn end_of_list() -> *mut RobustFutex {
    (&raw const HELD).cast_mut().cast()
}
