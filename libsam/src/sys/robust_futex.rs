//! A robust futex that lets an instance detect the death of its supervisor without a system call.
//!
//! The supervisor's thread takes the futex before it forks. When that thread exits for any reason,
//! even SIGKILL, the kernel marks the futex word with `FUTEX_OWNER_DIED`, see set_robust_list(2).
//! The instance only has to read that word.

use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use crate::signal::Pid;

/// A futex that the kernel marks when the supervisor exits. The word holds the id of the
/// supervisor's thread, and marking it clears that id.
#[derive(Debug, Default)]
pub struct RobustFutex {
    holder: AtomicU32,
}

/// The head of a thread's list of robust futexes, the kernel's `struct robust_list_head`
/// (set_robust_list(2)).
#[repr(C)]
struct Head {
    next: AtomicPtr<Head>,
    futex_offset: libc::c_long,
    /// An extra entry that the kernel treats like those in the list. The C library only uses it
    /// while the thread is locking or unlocking a robust mutex.
    pending: AtomicPtr<u8>,
}

/// An empty list, for a thread whose C library has not registered one.
static OWN_HEAD: Head = Head {
    next: AtomicPtr::new((&raw const OWN_HEAD).cast_mut()),
    futex_offset: 0,
    pending: AtomicPtr::new(ptr::null_mut()),
};

impl RobustFutex {
    /// Makes the calling thread the holder. Call this before the fork, because the instance takes a
    /// futex without a holder to mean that its supervisor has exited.
    pub fn take(&self) {
        // SAFETY: gettid(2) has no arguments and always succeeds.
        let thread = unsafe { libc::syscall(libc::SYS_gettid) } as u32;
        self.holder.store(thread, Ordering::Release);
    }

    /// Returns the thread that holds the futex, or `None` once the futex is marked.
    pub fn holder(&self) -> Option<Pid> {
        let thread = self.holder.load(Ordering::Relaxed) & libc::FUTEX_TID_MASK;
        i32::try_from(thread)
            .ok()
            .filter(|&thread| thread != 0)
            .map(Pid::from_raw)
    }

    /// Marks the futex as the kernel would. Called when an instance has exited, so that any
    /// processes it left behind can detect that they are no longer supervised.
    pub fn mark(&self) {
        self.holder.store(libc::FUTEX_OWNER_DIED, Ordering::Release);
    }

    #[inline]
    pub fn is_marked(&self) -> bool {
        self.holder.load(Ordering::Relaxed) & libc::FUTEX_TID_MASK == 0
    }
}

/// The list of robust futexes of the supervisor's thread.
///
/// A thread has only one such list, and the application may hold a robust mutex in it from before
/// `sam_register`. So the supervisor leaves the list as it is, and borrows the slot for a pending
/// entry. That also keeps the links out of the memory that an instance can write.
#[derive(Debug)]
pub struct RobustList(NonNull<Head>);

impl RobustList {
    /// Returns the list of the calling thread. The type is not `Send`, so it cannot outlive the
    /// thread.
    pub fn current() -> RobustList {
        let mut head = ptr::null_mut::<Head>();
        let mut size = 0_usize;
        // SAFETY: both pointers are valid during the call, and the kernel writes one word to each
        // (get_robust_list(2)).
        unsafe { libc::syscall(libc::SYS_get_robust_list, 0, &raw mut head, &raw mut size) };
        if let Some(head) = NonNull::new(head) {
            return RobustList(head);
        }

        // SAFETY: the head is static and has the layout of the kernel's structure. If the call
        // fails, the instance still gets the parent-death signal.
        unsafe {
            libc::syscall(
                libc::SYS_set_robust_list,
                &raw const OWN_HEAD,
                size_of::<Head>(),
            )
        };
        RobustList(NonNull::from(&OWN_HEAD))
    }

    /// Makes the kernel mark `futex`, instead of the previous one, when this thread exits. If the
    /// futex is unmapped by then, the kernel ignores it.
    pub fn hold(&self, futex: &RobustFutex) {
        let head = self.head();
        let word = futex.holder.as_ptr().cast::<u8>();

        // The kernel finds the futex word by adding `futex_offset` to the address of an entry.
        let entry = word.wrapping_offset((head.futex_offset as isize).wrapping_neg());
        head.pending.store(entry, Ordering::Release);
    }

    fn head(&self) -> &Head {
        // SAFETY: a registered head stays valid while its thread lives, and a forked process has a
        // copy of it. Only that thread accesses it.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for RobustList {
    /// Hands the pending slot back to the C library. This happens in a new instance, after a failed
    /// `sam_register`, and before exit handlers run.
    fn drop(&mut self) {
        self.head()
            .pending
            .store(ptr::null_mut(), Ordering::Release);
    }
}
