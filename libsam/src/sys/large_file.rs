//! System calls that create, map and resize memory files. They take 64 bits for sizes and inode numbers on every architecture.
//! On a 32-bit one the types of nix have 32 bits, so its calls fail for larger numbers (`EOVERFLOW` in fstat(2)).

use std::ffi::{CStr, c_void};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::ptr::NonNull;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, mmap_anonymous};

pub fn stat(file: &impl AsFd) -> nix::Result<libc::stat64> {
    // SAFETY: all zeros is a valid value of this plain structure, and the kernel writes to it during the call.
    unsafe {
        let mut stat = std::mem::zeroed();
        Errno::result(libc::fstat64(file.as_fd().as_raw_fd(), &mut stat)).map(|_| stat)
    }
}

/// Creates a memory file with these `seals`, which /proc shows with `name`. No process can shorten it under the mapping of
/// a reader, or add a seal.
pub fn in_memory(name: &CStr, length: u64, seals: SealFlag) -> nix::Result<OwnedFd> {
    let fd = super::above_standard(memfd_create(
        name,
        MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING,
    )?)?;
    set_length(&fd, length)?;
    fcntl(
        &fd,
        FcntlArg::F_ADD_SEALS(seals | SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_SEAL),
    )?;
    Ok(fd)
}

/// Maps the beginning of a file, or anonymous memory, for reading and writing.
pub fn map(
    file: Option<BorrowedFd<'_>>,
    length: usize,
    flags: MapFlags,
) -> nix::Result<NonNull<c_void>> {
    let length = length.try_into().map_err(|_| Errno::EINVAL)?;
    let (access, flags) = (
        ProtFlags::PROT_READ | ProtFlags::PROT_WRITE,
        flags - MapFlags::MAP_FIXED,
    );
    match file {
        // SAFETY: without MAP_FIXED the kernel chooses an unused address, so no existing memory changes.
        Some(file) => unsafe { mmap(None, length, access, flags, file, 0) },
        // SAFETY: as above.
        None => unsafe { mmap_anonymous(None, length, access, flags) },
    }
}

pub fn set_length(file: &impl AsFd, length: u64) -> nix::Result<()> {
    // SAFETY: the call takes numbers.
    resized(unsafe { libc::ftruncate64(file.as_fd().as_raw_fd(), offset(length)?) })
}

/// Reserves the memory for a range of bytes of a file, or gives it back, as the flags `how` say (fallocate(2)).
pub fn allocate(file: &impl AsFd, how: FallocateFlags, range: Range<u64>) -> nix::Result<()> {
    let start = offset(range.start)?;
    let length = offset(range.end.saturating_sub(range.start))?;
    // SAFETY: the call takes numbers.
    resized(unsafe { libc::fallocate64(file.as_fd().as_raw_fd(), how.bits(), start, length) })
}

fn resized(result: libc::c_int) -> nix::Result<()> {
    Errno::result(result)
        .map(drop)
        .map_err(super::signals::forget_signal_of)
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
        let file = in_memory(c"sam-test", 0, SealFlag::empty()).unwrap();
        set_length(&file, LENGTH).unwrap();
        allocate(&file, FallocateFlags::empty(), LENGTH - 1..LENGTH).unwrap();
        let found = stat(&file).unwrap();
        let expected = std::fs::File::from(file).metadata().unwrap();
        assert_eq!(
            (found.st_dev, found.st_ino),
            (expected.dev(), expected.ino())
        );
        assert_eq!(
            (found.st_size as u64, found.st_blocks as u64),
            (LENGTH, expected.blocks())
        );
        assert!(
            (1..1 << 15).contains(&found.st_blocks),
            "{} blocks",
            found.st_blocks
        );
    }

    #[test]
    fn length_that_the_kernel_cannot_express_is_refused() {
        let file = in_memory(c"sam-test", 0, SealFlag::empty()).unwrap();
        assert_eq!(set_length(&file, u64::MAX), Err(Errno::EFBIG));
        assert_eq!(
            allocate(&file, FallocateFlags::empty(), 0..1 << 63),
            Err(Errno::EFBIG)
        );
        assert_eq!(stat(&file).unwrap().st_size, 0);
    }
}
