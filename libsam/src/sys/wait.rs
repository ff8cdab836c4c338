//! The state of this process's children, see wait(2).

use nix::errno::Errno;
use nix::sys::wait::waitpid;

use crate::signal::{ExitStatus, Pid, Signal};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildChange {
    /// The child has exited, and was reaped.
    Ended(ExitStatus),
    Stopped(Signal),
}

/// Returns the next child that has exited or stopped: its pid, its real user id and the change. Reaps the child if it
/// has exited. Returns `None` if no child has changed.
pub fn next_change() -> Option<(Pid, u32, ChildChange)> {
    let info = wait(libc::P_ALL, 0, libc::WSTOPPED).ok()?;
    // SAFETY: waitid(2) has filled in these fields, or has left them 0.
    let (pid, user, status, code) =
        unsafe { (info.si_pid(), info.si_uid(), info.si_status(), info.si_code) };
    if pid == 0 {
        return None;
    }

    let change = match (code, Signal::from_number(status)) {
        (libc::CLD_EXITED, _) => ChildChange::Ended(ExitStatus::Exited(status)),
        (libc::CLD_KILLED | libc::CLD_DUMPED, Some(signal)) => {
            ChildChange::Ended(ExitStatus::Killed {
                signal,
                core: code == libc::CLD_DUMPED,
            })
        }
        (libc::CLD_KILLED | libc::CLD_DUMPED, None) => ChildChange::Ended(ExitStatus::Unknown),
        (_, signal) => ChildChange::Stopped(signal.unwrap_or(Signal::STOP)),
    };
    Some((Pid::from_raw(pid), user, change))
}

/// Returns `true` if `child` has exited, or any child with the kind `P_ALL`. Does not reap the child.
///
/// # Errors
/// `ECHILD` if the calling process has no such child.
fn look_at_children(kind: libc::idtype_t, child: libc::id_t) -> nix::Result<bool> {
    wait(kind, child, libc::WNOWAIT).map(|info| info.si_signo != 0)
}

/// Calls waitid(2) without waiting. The result is all zeros if there is no news. nix's function fails for real-time signals.
fn wait(kind: libc::idtype_t, child: libc::id_t, options: i32) -> nix::Result<libc::siginfo_t> {
    // SAFETY: info is plain data that the kernel fills in.
    unsafe {
        let mut info = std::mem::zeroed();
        Errno::result(libc::waitid(
            kind,
            child,
            &mut info,
            options | libc::WEXITED | libc::WNOHANG,
        ))?;
        Ok(info)
    }
}

/// Returns `true` if this process has a child, which may have exited and not be reaped yet.
pub fn has_children() -> bool {
    look_at_children(libc::P_ALL, 0).is_ok()
}

/// Returns `true` if a child has exited and is not reaped yet.
pub fn has_zombie() -> bool {
    look_at_children(libc::P_ALL, 0) == Ok(true)
}

/// Returns `true` if `child` is a child of this process and has not exited.
pub fn is_alive(child: Pid) -> bool {
    look_at_children(libc::P_PID, child.as_raw() as libc::id_t) == Ok(false)
}

/// Returns `true` if `child` is no longer a child of this process, because another thread has reaped it.
pub fn is_reaped_by_another(child: Pid) -> bool {
    look_at_children(libc::P_PID, child.as_raw() as libc::id_t) == Err(Errno::ECHILD)
}

/// Waits for `child` to exit, without a timeout, and reaps it.
pub fn reap(child: Pid) {
    while waitpid(child, None) == Err(Errno::EINTR) {}
}
