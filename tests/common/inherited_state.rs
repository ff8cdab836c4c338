//! Shields the tests from process state that is inherited from the user's shell.

use std::ffi::c_int;
use std::{env, mem, ptr};

use nix::sys::prctl;
use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::sys::stat::{Mode, umask};

/// Resets the signal mask, the umask and SIGCHLD, and makes this process a child subreaper.
///
/// If SIGCHLD stayed ignored, the tests could not wait for their children. As a subreaper, this
/// process adopts the orphans of the test programs, and can find and reap them.
pub(super) fn reset_process_state() {
    // SAFETY: the default disposition runs no code.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.expect("reset SIGCHLD");
    SigSet::empty().thread_set_mask().expect("unblock signals");
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    prctl::set_child_subreaper(true).expect("become the subreaper of test programs");
}

/// Adds the directories that the PATH of an ordinary user lacks, for programs such as chroot(8).
///
/// # Safety
///
/// The process must have only one thread.
pub(super) unsafe fn complete_path() {
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin:/sbin");
    // SAFETY: no other thread can read the environment.
    unsafe { env::set_var("PATH", path) };
}

/// Hides that the tests run in a unit of systemd, as CI runners and desktop terminals often do.
/// Each supervisor would otherwise have a witness as a further child.
///
/// # Safety
///
/// The process must have only one thread.
pub(super) unsafe fn hide_systemd() {
    for name in ["INVOCATION_ID", "MANAGERPID"] {
        // SAFETY: no other thread can read the environment.
        unsafe { env::remove_var(name) };
    }
}

/// Keeps child processes from inheriting ignored signals, such as SIGHUP under nohup(1).
///
/// execve(2) resets a signal that is handled but not one that is ignored, so each ignored signal
/// gets a handler that does nothing. This avoids a `pre_exec` hook, and std can therefore use
/// posix_spawn(3), which does not copy the memory of this process.
pub(super) fn handle_ignored_signals() {
    for number in 1..=libc::SIGRTMAX() {
        // std ignores SIGPIPE on purpose, and resets it in the child.
        if number != libc::SIGPIPE && is_ignored(number) {
            install_empty_handler(number);
        }
    }
}

/// Returns `true` if the signal is ignored. sigaction(2) fails for the signals that the C library
/// reserves, which are never ignored.
fn is_ignored(number: c_int) -> bool {
    // SAFETY: all zeroes is a valid sigaction. The new action is null, so nothing is changed, and
    // the old action is written to a local variable.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        let result = libc::sigaction(number, ptr::null(), &mut action);
        result == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

fn install_empty_handler(number: c_int) {
    extern "C" fn do_nothing(_: c_int) {}

    // SAFETY: all zeroes is a valid sigaction, the old action may be null, and an empty handler is
    // async-signal-safe.
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        action.sa_sigaction = do_nothing as extern "C" fn(c_int) as usize;
        action.sa_flags = libc::SA_RESTART;
        libc::sigaction(number, &action, ptr::null_mut());
    }
}
