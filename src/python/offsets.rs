//! The offsets of the files in which Python has read ahead, see `libsam_rs._read_ahead`.
//!
//! They are restored outside the interpreter, where that can precede every fork hook. A hook may
//! read or rewind such a file itself.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, RawFd};

/// The offset that a regular file had at `register`.
#[repr(C)]
pub struct Offset {
    descriptor: RawFd,
    bytes: u64,
}

impl Offset {
    /// Moves the file back to this offset.
    ///
    /// # Safety
    /// The descriptor is open.
    pub unsafe fn restore(&self) {
        // SAFETY: the caller promises that the descriptor is open, and this `File` never closes it.
        let mut file = ManuallyDrop::new(unsafe { File::from_raw_fd(self.descriptor) });
        // A regular file accepts an offset that it has had before.
        let _ = file.seek(SeekFrom::Start(self.bytes));
    }
}
