//! The state of this process's children, see wait(2). Only [`reap`](super::reap) may reap them.

use nix::errno::Errno;

use crate::signal::{ExitStatus, Pid, Signal};

/// The options with which waitid(2) reports an exit without blocking or reaping.
const PEEK_AT_EXIT: i32 = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildChange {
    /// The child has exited, and was reaped.
    Exited(ExitStatus),
    Stopped(Signal),
}

/// Returns the exit status of `child` if it has exited, without reaping it.
pub fn exit_status(child: Pid) -> Option<ExitStatus> {
    let info = waitid(libc::P_PID, child.as_raw() as libc::id_t, PEEK_AT_EXIT).ok()?;
    match decode(&info)? {
        (_, _, ChildChange::Exited(status)) => Some(status),
        (_, _, ChildChange::Stopped(_)) => None,
    }
}

/// Interprets a result of [`waitid`].
pub(super) fn decode(info: &libc::siginfo_t) -> Option<(Pid, u32, ChildChange)> {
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
    let info = waitid(id_type, id, PEEK_AT_EXIT)?;

    // `si_signo` is SIGCHLD if a child has exited, and stays 0 otherwise.
    Ok(info.si_signo != 0)
}

/// Calls waitid(2). The result is all zeros if no child has changed state.
///
/// nix's wrapper is not used because it fails for a child that was killed by a real-time signal.
pub(super) fn waitid(
    id_type: libc::idtype_t,
    id: libc::id_t,
    options: i32,
) -> nix::Result<libc::siginfo_t> {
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
