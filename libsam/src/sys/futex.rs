//! Waiting for a word in memory to change, also by another process, see futex(2).

use std::ptr;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

/// The number of the futex(2) call with 64 bits for seconds. On 32-bit machines, Linux has it since 5.1.
#[cfg(target_pointer_width = "64")]
const FUTEX: libc::c_long = libc::SYS_futex;
#[cfg(target_pointer_width = "32")]
const FUTEX: libc::c_long = 422;

/// Sleeps until [`wake_all`] is called for `word`, a signal arrives, or `timeout` has passed. Returns at once if `word`
/// is not `expected`.
///
/// May also return without a reason (spurious wake-up), so the caller must check the word again.
pub fn wait(word: &AtomicU32, expected: u32, timeout: Option<Duration>) {
    let timeout = timeout.map(|timeout| [timeout.as_secs(), timeout.subsec_nanos().into()]);
    let timeout = timeout
        .as_ref()
        .map_or(ptr::null(), |timeout: &[u64; 2]| timeout.as_ptr());
    // SAFETY: the reference guarantees that `word` is a valid and aligned u32. The kernel reads it, and the timeout, which
    // has the layout of its structure __kernel_timespec.
    unsafe { libc::syscall(FUTEX, word.as_ptr(), libc::FUTEX_WAIT, expected, timeout) };
}

pub fn wake_all(word: &AtomicU32) {
    // SAFETY: the reference guarantees that `word` is a valid and aligned u32. The call does not change it.
    unsafe { libc::syscall(FUTEX, word.as_ptr(), libc::FUTEX_WAKE, i32::MAX) };
}
