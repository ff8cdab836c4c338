//! The state of this process's children, see wait(2).

use nix::errno::Errno;
use nix::sys::wait::waitpid;

use crate::signal::{ExitStatus, Pid, Signal};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildChange {
    /// The child has exited, and was reaped.
    Exited(ExitStatus),
    Stopped(Signal),
}

/// Returns the pid, the real user id and the change of the next child that has exited or stopped,
/// or `None` if there is no such child. A child that has exited is reaped.
pub fn next_change() -> Option<(Pid, u32, ChildChange)> {
    decode(&try_wait(libc::P_ALL, 0, libc::WSTOPPED).ok()?)
}

/// Returns the exit status of `child` if it has exited, without reaping it.
pub fn exit_status(child: Pid) -> Option<ExitStatus> {
    let info = try_wait(libc::P_PID, child.as_raw() as libc::id_t, libc::WNOWAIT).ok()?;
    match decode(&info)? {
        (_, _, ChildChange::Exited(status)) => Some(status),
        (_, _, ChildChange::Stopped(_)) => None,
    }
}

/// Interprets a result of [`try_wait`].
fn decode(info: &libc::siginfo_t) -> Option<(Pid, u32, ChildChange)> {
    // SAFETY: waitid(2) has filled in these fields, or has left them 0.
    let (pid, user, status, code) =
        unsafe { (info.si_pid(), info.si_uid(), info.si_status(), info.si_code) };
    if pid == 0 {
        return None; // no child has changed state
    }

    let change = match (code, Signal::from_number(status)) {
        (libc::CLD_EXITED, _) => ChildChange::Exited(ExitStatus::Exited(status)),
        (libc::CLD_KILLED | libc::CLD_DUMPED, Some(signal)) => {
            ChildChange::Exited(ExitStatus::Killed {
                signal,
                core: code == libc::CLD_DUMPED,
            })
        }
        (libc::CLD_KILLED | libc::CLD_DUMPED, None) => ChildChange::Exited(ExitStatus::Unknown),
        (_, signal) => ChildChange::Stopped(signal.unwrap_or(Signal::STOP)),
    };
    Some((Pid::from_raw(pid), user, change))
}

/// Returns `true` if a child that matches `id_type` and `id` has exited, without reaping it.
///
/// # Errors
/// `ECHILD` if no child matches.
fn has_exited(id_type: libc::idtype_t, id: libc::id_t) -> nix::Result<bool> {
    let info = try_wait(id_type, id, libc::WNOWAIT)?;

    // `si_signo` is SIGCHLD if a child has exited, and stays 0 otherwise.
    Ok(info.si_signo != 0)
}

/// Calls waitid(2) without blocking. The result is all zeros if no child has changed state.
///
/// nix's wrapper is not used because it fails for a child that was killed by a real-time signal.
fn try_wait(id_type: libc::idtype_t, id: libc::id_t, options: i32) -> nix::Result<libc::siginfo_t> {
    let options = options | libc::WEXITED | libc::WNOHANG;

    // SAFETY: all zeros is a valid `siginfo_t`, and `info` is valid for writes during the call.
    unsafe {
        let mut info = std::mem::zeroed();
        Errno::result(libc::waitid(id_type, id, &mut info, options))?;
        Ok(info)
    }
}

/// Returns `true` if this process has any children, including zombies.
pub fn has_children() -> bool {
    has_exited(libc::P_ALL, 0).is_ok()
}

/// Returns `true` if a child of this process is a member of the process group `group`.
pub fn has_child_in_group(group: Pid) -> bool {
    // To waitid(2), group 0 is that of the caller.
    group.as_raw() > 0 && has_exited(libc::P_PGID, group.as_raw() as libc::id_t).is_ok()
}

/// Returns `true` if a child has exited but has not been reaped yet.
pub fn has_zombie() -> bool {
    has_exited(libc::P_ALL, 0) == Ok(true)
}

/// Returns `true` if `child` is a child of this process and has not exited.
pub fn is_alive(child: Pid) -> bool {
    has_exited(libc::P_PID, child.as_raw() as libc::id_t) == Ok(false)
}

/// Returns `true` if `child` is no longer a child of this process, because another thread has
/// reaped it.
pub fn is_reaped_by_another(child: Pid) -> bool {
    has_exited(libc::P_PID, child.as_raw() as libc::id_t) == Err(Errno::ECHILD)
}

/// Waits for `child` to exit, without a timeout, and reaps it.
pub fn reap(child: Pid) {
    while waitpid(child, None) == Err(Errno::EINTR) {}
}
