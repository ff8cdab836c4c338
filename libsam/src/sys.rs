//! Wrappers around system calls and the C library.
//!
//! Other modules use `unsafe` only to call a function whose requirements they alone can meet, such
//! as [`fork::fork`], or to pass such requirements on to the C library and sam-run.

pub mod application;
pub mod atomic;
pub mod clock;
pub mod corosync;
#[cfg(not(loom))]
pub mod data_memory;
pub mod ffi_buf;
pub mod fork;
#[cfg(not(loom))]
pub mod futex;
pub mod heap;
pub mod large_file;
pub mod listeners;
pub mod lock;
#[cfg(feature = "python")]
pub mod other_threads;
pub mod priority;
pub mod proc;
pub mod process;
pub mod program;
pub mod reap;
pub mod robust_futex;
#[cfg(not(loom))]
pub mod shared_page;
pub mod signals;
pub mod snapshot;
pub mod stderr;
pub mod stream_socket;
pub mod terminal;
pub mod thread;
pub mod tie;
pub mod wait;
pub mod wake;

#[cfg(loom)]
mod tests;
#[cfg(loom)]
pub use tests::doubles::{data_memory, futex, shared_page};

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::fcntl::{FcntlArg, fcntl};

/// Initialises the library. Runs when the library is loaded, which is before `main` for a program
/// that links it.
extern "C" fn at_load() {
    stderr::remember();
    program::remember_name();
    let _ = fork::install_handler();
}

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = at_load;

/// Moves a descriptor to a number above 2, if necessary. A program that has closed standard input,
/// output or error may expect the next file that it opens to get that number.
fn above_standard(fd: OwnedFd) -> nix::Result<OwnedFd> {
    if fd.as_raw_fd() > libc::STDERR_FILENO {
        return Ok(fd);
    }

    let number = fcntl(&fd, FcntlArg::F_DUPFD_CLOEXEC(libc::STDERR_FILENO + 1))?;
    // SAFETY: F_DUPFD_CLOEXEC returned a new descriptor, which nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}
