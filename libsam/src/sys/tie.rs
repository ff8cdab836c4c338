//! Has the kernel signal another process when this one exits, even if that is by SIGKILL.
//!
//! A parent-death signal cannot do this, because only the child can set it, and the child may hang.

use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};

use crate::signal::{Pid, Signal};

/// The libc crate lacks this command of fcntl(2) for glibc. All architectures of Rust share its value.
const F_SETSIG: libc::c_int = 10;

/// A socket pair with signal-driven I/O, see `F_SETSIG` in fcntl(2).
///
/// The exit of this process closes both ends, and the first to go raises the signal of the other.
/// Dropping the tie sends no signal. In a forked process, it leaves the parent's tie in force.
pub struct Tie {
    ends: [OwnedFd; 2],
    /// The generation of the process that created the tie.
    generation: u32,
}

impl Tie {
    /// Arranges `signal` for `process`. The kernel remembers the process, so its pid may be reused.
    ///
    /// # Errors
    /// The errors of socketpair(2) and fcntl(2).
    pub fn new(process: Pid, signal: Signal) -> nix::Result<Tie> {
        let flags = SockFlag::SOCK_CLOEXEC;
        let (first, second) = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags)?;
        let tie = Tie {
            ends: [
                super::above_standard(first)?,
                super::above_standard(second)?,
            ],
            generation: super::fork::generation(),
        };

        for end in &tie.ends {
            set(end, libc::F_SETOWN, process.as_raw())?;
            set(end, F_SETSIG, signal.number())?;
            set(end, libc::F_SETFL, libc::O_ASYNC)?;
        }
        Ok(tie)
    }
}

impl Drop for Tie {
    fn drop(&mut self) {
        // A fork shares the flag with its parent, see open(2).
        if self.generation != super::fork::generation() {
            return;
        }

        for end in &self.ends {
            // Clearing the flag cannot fail if setting it has worked.
            let _ = set(end, libc::F_SETFL, 0);
        }
    }
}

/// Calls fcntl(2) with a command that takes an integer. nix lacks two of those that are needed here.
fn set(fd: &OwnedFd, command: libc::c_int, value: libc::c_int) -> nix::Result<()> {
    // SAFETY: the descriptor is open, and no command of this module takes a pointer.
    Errno::result(unsafe { libc::fcntl(fd.as_raw_fd(), command, value) }).map(drop)
}
