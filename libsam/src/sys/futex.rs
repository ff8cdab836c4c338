//! Waiting for a word of memory to change, within one process or across processes. See futex(2).

use std::ptr;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

/// The number of the futex(2) variant that takes 64-bit seconds. On 32-bit machines that is
/// `futex_time64`, which was added in Linux 5.1.
#[cfg(target_pointer_width = "64")]
const FUTEX: libc::c_long = libc::SYS_futex;
#[cfg(target_pointer_width = "32")]
const FUTEX: libc::c_long = 422;

/// Sleeps until [`wake_all`] is called on `word`, a signal arrives, or `timeout` expires. Returns
/// immediately if `word` does not hold `expected`.
///
/// Spurious wake-ups are possible, so the caller must check the word again.
pub fn wait(word: &AtomicU32, expected: u32, timeout: Option<Duration>) {
    let timespec: Option<[u64; 2]> =
        timeout.map(|timeout| [timeout.as_secs(), timeout.subsec_nanos().into()]);
    let timeout = match &timespec {
        Some(timespec) => timespec.as_ptr(),
        None => ptr::null(),
    };

    // SAFETY: `word` is a valid, aligned u32. `timeout` is null or points to `timespec`, which has
    // the layout of the kernel's `struct __kernel_timespec`. The kernel only reads them.
    unsafe { libc::syscall(FUTEX, word.as_ptr(), libc::FUTEX_WAIT, expected, timeout) };
}

/// Wakes every thread that is waiting on `word`, in any process.
pub fn wake_all(word: &AtomicU32) {
    // SAFETY: `word` is a valid, aligned u32, and the call does not modify it.
    unsafe { libc::syscall(FUTEX, word.as_ptr(), libc::FUTEX_WAKE, i32::MAX) };
}
