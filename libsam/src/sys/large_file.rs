//! System calls on files that take 64 bits for sizes and inode numbers on every architecture. On a 32-bit architecture
//! the types of nix have 32 bits, so its calls fail for larger numbers (`EOVERFLOW` in fstat(2)).

use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};

use nix::errno::Errno;
use nix::fcntl::FallocateFlags;

/// Some attributes of a file, see stat(3type).
#[derive(Debug, Clone, Copy)]
pub struct Attributes {
    pub device: u64,
    pub inode: u64,
    pub length: u64,
    /// The memory or disk space that the file takes, in bytes. Holes take none.
    pub allocated: u64,
}

impl Attributes {
    pub fn of(file: &impl AsFd) -> nix::Result<Attributes> {
        /// The unit of `st_blocks`.
        const BLOCK: u64 = 512;
        let number = |number: i64| u64::try_from(number).unwrap_or(0);
        // SAFETY: all zeros is a valid value of this plain structure, and the kernel writes to it during the call.
        let stat = unsafe {
            let mut stat = std::mem::zeroed::<libc::stat64>();
            Errno::result(libc::fstat64(file.as_fd().as_raw_fd(), &mut stat))?;
            stat
        };
        Ok(Attributes {
            device: stat.st_dev,
            inode: stat.st_ino,
            length: number(stat.st_size),
            allocated: number(stat.st_blocks).saturating_mul(BLOCK),
        })
    }
}

pub fn set_length(file: &impl AsFd, length: u64) -> nix::Result<()> {
    let length = offset(length)?;
    // SAFETY: the call takes numbers.
    resized(unsafe { libc::ftruncate64(file.as_fd().as_raw_fd(), length) })
}

/// Reserves the memory for a range of bytes of a file, or gives it back, as the flags `how` say (fallocate(2)).
pub fn allocate(file: &impl AsFd, how: FallocateFlags, range: Range<u64>) -> nix::Result<()> {
    let start = offset(range.start)?;
    let length = offset(range.end.saturating_sub(range.start))?;
    // SAFETY: the call takes numbers.
    resized(unsafe { libc::fallocate64(file.as_fd().as_raw_fd(), how.bits(), start, length) })
}

fn resized(result: libc::c_int) -> nix::Result<()> {
    let result = Errno::result(result).map(drop);
    if result == Err(Errno::EFBIG) {
        // The kernel has sent SIGXFSZ as well, which is not for the application.
        super::signals::forget_pending(crate::signal::Signal::XFSZ);
    }
    result
}

fn offset(bytes: u64) -> nix::Result<libc::off64_t> {
    bytes.try_into().map_err(|_| Errno::EFBIG)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn file_of_more_than_4_gib_has_its_length_and_memory() {
        const LENGTH: u64 = 5 << 30;
        let file =
            nix::sys::memfd::memfd_create(c"sam-test", nix::sys::memfd::MFdFlags::MFD_CLOEXEC).unwrap();
        set_length(&file, LENGTH).unwrap();
        allocate(&file, FallocateFlags::empty(), LENGTH - 1..LENGTH).unwrap();
        let found = Attributes::of(&file).unwrap();
        let expected = std::fs::File::from(file).metadata().unwrap();
        assert_eq!((found.device, found.inode), (expected.dev(), expected.ino()));
        assert_eq!((found.length, found.allocated), (LENGTH, expected.blocks() * 512));
        assert!((1..1 << 24).contains(&found.allocated), "{} bytes", found.allocated);
    }

    #[test]
    fn length_that_the_kernel_cannot_express_is_refused() {
        let file =
            nix::sys::memfd::memfd_create(c"sam-test", nix::sys::memfd::MFdFlags::MFD_CLOEXEC).unwrap();
        assert_eq!(set_length(&file, u64::MAX), Err(Errno::EFBIG));
        assert_eq!(allocate(&file, FallocateFlags::empty(), 0..1 << 63), Err(Errno::EFBIG));
        assert_eq!(Attributes::of(&file).unwrap().length, 0);
    }
}
