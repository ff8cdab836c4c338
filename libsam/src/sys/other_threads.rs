//! Blocks signals in the threads that will remain in the supervisor.
//!
//! The supervisor blocks all signals and reads them from a signalfd, so the kernel would deliver
//! them to any other thread that does not. SIGTERM would then kill the supervisor, and a signal with
//! a Python handler, such as SIGINT, would be lost. Python programs cannot avoid such threads,
//! because libraries start them unasked.

use core::ffi::{c_int, c_void};
use std::time::Duration;
use std::{fs, mem, ptr, thread};

use super::clock;

/// A thread can change only its own mask, so each is sent this signal. Its default action is to be
/// ignored, so it does no harm if it arrives after the handler has been removed.
const REQUEST: c_int = libc::SIGURG;
const TIMEOUT: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(1);

/// A fault kills the process if its signal is blocked, even if the program has a handler for it.
const FAULTS: [c_int; 6] = [
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGSEGV,
    libc::SIGSYS,
    libc::SIGTRAP,
];

/// Blocks all signals but faults in the other threads of this process. Does nothing without /proc.
pub fn block_signals_in_other_threads() {
    // SAFETY: all zeros is a valid `sigaction`.
    let (mut action, mut previous): (libc::sigaction, libc::sigaction) = unsafe { mem::zeroed() };
    action.sa_sigaction = block_signals as *const () as libc::sighandler_t;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART | libc::SA_ONSTACK;
    // SAFETY: both pointers are valid, and the handler is async-signal-safe.
    unsafe { libc::sigaction(REQUEST, &action, &mut previous) };

    // Look again after each round, because a thread may have started another in the meantime.
    let give_up_at = clock::now() + TIMEOUT;
    while clock::now() < give_up_at {
        let threads = other_threads_that_take_signals();
        if threads.is_empty() {
            break;
        }
        for thread in threads {
            // SAFETY: the calls take no pointers. They fail harmlessly if the thread has exited.
            unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), thread, REQUEST) };
        }
        thread::sleep(POLL);
    }

    // SAFETY: `previous` is what the kernel has reported, and the last pointer may be null.
    unsafe { libc::sigaction(REQUEST, &previous, ptr::null_mut()) };
}

/// Changes the mask that the kernel restores when this handler returns, see sigreturn(2).
extern "C" fn block_signals(_: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: with SA_SIGINFO, the kernel passes a valid `siginfo_t`.
    let is_request = unsafe { (*info).si_code } == libc::SI_TKILL;
    if !is_request {
        return;
    }

    // The C library reserves the numbers between the two ranges.
    let signals = (1..32).chain(libc::SIGRTMIN()..=libc::SIGRTMAX());
    for signal in signals.filter(|signal| !FAULTS.contains(signal)) {
        let context = context.cast::<libc::ucontext_t>();
        // SAFETY: the kernel passes a valid context. Its mask is shorter than the C library's
        // `sigset_t`, but sigaddset(3) writes only the word of a signal that exists.
        unsafe { libc::sigaddset(&raw mut (*context).uc_sigmask, signal) };
    }
}

fn other_threads_that_take_signals() -> Vec<libc::pid_t> {
    let (Ok(own), Ok(entries)) = (
        fs::read_link("/proc/thread-self"),
        fs::read_dir("/proc/self/task"),
    ) else {
        return Vec::new();
    };

    entries
        .flatten()
        .filter(|entry| !own.ends_with(entry.file_name()))
        .filter_map(|entry| fs::read(entry.path().join("status")).ok())
        .filter_map(|status| id_unless_blocked(&String::from_utf8_lossy(&status)))
        .collect()
}

/// Returns the id of a thread unless it blocks [`REQUEST`]. For `status`, see proc_pid_status(5).
fn id_unless_blocked(status: &str) -> Option<libc::pid_t> {
    let last_value = |key| {
        let values = status.lines().find_map(|line| line.strip_prefix(key))?;
        values.split_whitespace().last()
    };

    let blocked = u128::from_str_radix(last_value("SigBlk:")?, 16).ok()?;
    if blocked & (1 << (REQUEST - 1)) != 0 {
        return None;
    }
    // The last id is the one in our PID namespace, even if /proc belongs to another.
    last_value("NSpid:").or(last_value("Pid:"))?.parse().ok()
}
