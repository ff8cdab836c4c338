//! The offsets of the files in which Python has read ahead, see `libsam_rs._read_ahead`.
//!
//! A fork hook may read, rewind or close such a file. So the offsets are recorded after the last
//! hook before the fork, and restored before the first hook after it, when Python cannot run.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, RawFd};
use std::os::unix::fs::MetadataExt;

/// A descriptor of the program, and the file that it referred to before the fork hooks ran.
pub struct Reader {
    file: ManuallyDrop<File>,
    identity: Option<Identity>,
}

#[derive(PartialEq)]
struct Identity {
    device: u64,
    inode: u64,
}

impl Identity {
    fn of(file: &File) -> Option<Identity> {
        let metadata = file.metadata().ok()?;
        Some(Identity {
            device: metadata.dev(),
            inode: metadata.ino(),
        })
    }
}

impl Reader {
    /// Borrows `descriptor` from the program.
    ///
    /// # Safety
    /// The descriptor is that of a file object of the program, whose offset the caller may set.
    pub unsafe fn new(descriptor: RawFd) -> Reader {
        // SAFETY: this `File` never closes the descriptor. If a fork hook does, `into_offset`
        // drops it, unless the hook has reused it for a file with the same inode number.
        let file = ManuallyDrop::new(unsafe { File::from_raw_fd(descriptor) });
        let identity = Identity::of(&file);
        Reader { file, identity }
    }

    /// Returns the current offset, or `None` if the descriptor no longer refers to the same file.
    pub fn into_offset(mut self) -> Option<Offset> {
        if Identity::of(&self.file)? != self.identity? {
            return None;
        }

        let bytes = self.file.stream_position().ok()?;
        Some(Offset {
            file: self.file,
            bytes,
        })
    }
}

/// The offset that a file had when the supervisor was started.
pub struct Offset {
    file: ManuallyDrop<File>,
    bytes: u64,
}

impl Offset {
    pub fn restore(mut self) {
        // A regular file accepts an offset that it has had before.
        let _ = self.file.seek(SeekFrom::Start(self.bytes));
    }
}
