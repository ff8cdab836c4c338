//! The descriptors that the program inherits by number: the standard ones, and its sockets.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};

/// A descriptor that stays open for the life of the process, and that no Rust object owns.
#[derive(Debug, Clone, Copy)]
pub struct Slot(RawFd);

impl Slot {
    /// Adopts a descriptor that sam-run has inherited. Returns `None` if it is closed.
    ///
    /// Must be called before sam-run opens a descriptor of its own that could have this number.
    pub fn inherited(number: RawFd) -> Option<Slot> {
        // SAFETY: F_GETFD accepts any number.
        let is_open = unsafe { libc::fcntl(number, libc::F_GETFD) } >= 0;
        is_open.then_some(Slot(number))
    }

    /// Makes `number` a copy of `file`, and closes whatever sam-run has inherited under it.
    ///
    /// Must be called before sam-run opens a descriptor other than `file` that could have this
    /// number.
    pub fn reserve(number: RawFd, file: OwnedFd) -> nix::Result<Slot> {
        // `file` may itself have this number, so move it to a higher one first.
        let copy = fcntl(&file, FcntlArg::F_DUPFD_CLOEXEC(number + 1))?;
        // SAFETY: fcntl has just made this descriptor.
        let copy = unsafe { OwnedFd::from_raw_fd(copy) };
        drop(file);

        let slot = Slot(number);
        slot.replace(&copy)?;
        Ok(slot)
    }

    /// Makes this descriptor a close-on-exec copy of `file`.
    pub fn replace(self, file: impl AsFd) -> nix::Result<()> {
        // SAFETY: no Rust object owns the slot, and dup3 replaces it atomically, so it stays open.
        Errno::result(unsafe { libc::dup3(file.as_fd().as_raw_fd(), self.0, libc::O_CLOEXEC) })?;
        Ok(())
    }

    pub fn set_close_on_exec(self, is_set: bool) -> nix::Result<()> {
        let flags = if is_set {
            FdFlag::FD_CLOEXEC
        } else {
            FdFlag::empty()
        };
        fcntl(self, FcntlArg::F_SETFD(flags))?;
        Ok(())
    }
}

impl AsFd for Slot {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the descriptor is open, and nothing ever closes it.
        unsafe { BorrowedFd::borrow_raw(self.0) }
    }
}
