//! The removal of the files that sam-run has created.
//!
//! sam-run removes only the exact paths that it has created, and never a directory that still has
//! entries. A matching name proves nothing, so it does not look for the leftovers of other runs.

use std::sync::OnceLock;

use nix::unistd::{Pid, getpid};

use crate::notify::NotifySocket;
use crate::sockets::Sockets;

/// The sockets whose files the supervisor removes when it exits.
static FILES: OnceLock<(Pid, &Sockets, &NotifySocket)> = OnceLock::new();

/// Has the calling process, which becomes the supervisor, remove the files when it exits.
pub fn remove_at_exit(sockets: &'static Sockets, notify: &'static NotifySocket) {
    if FILES.set((getpid(), sockets, notify)).is_ok() {
        // SAFETY: the handler is a function of this program, and it does not unwind.
        unsafe { libc::atexit(at_exit) };
    }
}

extern "C" fn at_exit() {
    if FILES
        .get()
        .is_some_and(|(supervisor, ..)| *supervisor == getpid())
    {
        remove();
    }
}

/// Removes the files, unless others have taken their place.
pub fn remove() {
    if let Some((_, sockets, notify)) = FILES.get() {
        sockets.remove_files();
        notify.remove_files();
    }
}
