//! System calls that create, map and resize memfds, with 64-bit sizes and inode numbers on every
//! architecture.
//!
//! On 32-bit architectures, nix uses 32-bit types, so its wrappers fail for larger values.
//! fstat(2), for example, returns `EOVERFLOW`.

use std::ffi::{CStr, c_void};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::ptr::NonNull;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, FcntlArg, SealFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, mmap_anonymous};

pub fn stat(file: &impl AsFd) -> nix::Result<libc::stat64> {
    // SAFETY: all zeros is a valid `stat64`, and it is valid for writes during the call.
    unsafe {
        let mut stat = std::mem::zeroed();
        Errno::result(libc::fstat64(file.as_fd().as_raw_fd(), &mut stat))?;
        Ok(stat)
    }
}

/// Creates a memfd that /proc shows as `name`. In addition to `seals`, it is sealed so that no
/// process can shrink it under another's mapping or add further seals.
pub fn create_memfd(name: &CStr, length: u64, seals: SealFlag) -> nix::Result<OwnedFd> {
    let flags = MFdFlags::MFD_CLOEXEC | MFdFlags::MFD_ALLOW_SEALING;
    let fd = super::above_standard(memfd_create(name, flags)?)?;
    set_length(&fd, length)?;

    let seals = seals | SealFlag::F_SEAL_SHRINK | SealFlag::F_SEAL_SEAL;
    fcntl(&fd, FcntlArg::F_ADD_SEALS(seals))?;
    Ok(fd)
}

/// Maps the first `length` bytes of `file` for reading and writing, or anonymous memory if `file`
/// is `None`.
pub fn map(
    file: Option<BorrowedFd<'_>>,
    length: usize,
    flags: MapFlags,
) -> nix::Result<NonNull<c_void>> {
    let length = length.try_into().map_err(|_| Errno::EINVAL)?;
    let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
    let flags = flags - MapFlags::MAP_FIXED;

    match file {
        // SAFETY: without MAP_FIXED the kernel chooses an unused address, so no existing memory
        // changes.
        Some(file) => unsafe { mmap(None, length, access, flags, file, 0) },
        // SAFETY: as above.
        None => unsafe { mmap_anonymous(None, length, access, flags) },
    }
}

pub fn set_length(file: &impl AsFd, length: u64) -> nix::Result<()> {
    let length = to_offset(length)?;

    // SAFETY: the call takes no pointers.
    let result = unsafe { libc::ftruncate64(file.as_fd().as_raw_fd(), length) };
    check_resize(result)
}

/// Allocates or frees the memory for a range of a file, depending on `mode`. See fallocate(2).
pub fn allocate(file: &impl AsFd, mode: FallocateFlags, range: Range<u64>) -> nix::Result<()> {
    let start = to_offset(range.start)?;
    let length = to_offset(range.end.saturating_sub(range.start))?;

    // SAFETY: the call takes no pointers.
    let result = unsafe { libc::fallocate64(file.as_fd().as_raw_fd(), mode.bits(), start, length) };
    check_resize(result)
}

/// Converts the result of a call that resizes a file, and discards any SIGXFSZ that it has raised.
fn check_resize(result: libc::c_int) -> nix::Result<()> {
    if let Err(errno) = Errno::result(result) {
        super::signals::discard_signal_raised_with(errno);
        return Err(errno);
    }
    Ok(())
}

fn to_offset(bytes: u64) -> nix::Result<libc::off64_t> {
    bytes.try_into().map_err(|_| Errno::EFBIG)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn file_larger_than_4_gib_can_be_resized_and_inspected() {
        const LENGTH: u64 = 5 << 30;
        let file = create_memfd(c"sam-test", 0, SealFlag::empty()).unwrap();

        set_length(&file, LENGTH).unwrap();
        allocate(&file, FallocateFlags::empty(), LENGTH - 1..LENGTH).unwrap();

        let actual = stat(&file).unwrap();
        let expected = std::fs::File::from(file).metadata().unwrap();
        assert_eq!(actual.st_dev, expected.dev());
        assert_eq!(actual.st_ino, expected.ino());
        assert_eq!(actual.st_size as u64, LENGTH);
        assert_eq!(actual.st_blocks as u64, expected.blocks());

        // Only the last page is allocated, but it may be a huge page.
        let blocks = actual.st_blocks;
        let blocks_in_16_mib = (16 << 20) / 512;
        assert!((1..blocks_in_16_mib).contains(&blocks), "{blocks} blocks");
    }

    #[test]
    fn length_that_overflows_off64_t_is_rejected() {
        let file = create_memfd(c"sam-test", 0, SealFlag::empty()).unwrap();

        assert_eq!(set_length(&file, u64::MAX), Err(Errno::EFBIG));
        assert_eq!(
            allocate(&file, FallocateFlags::empty(), 0..1 << 63),
            Err(Errno::EFBIG)
        );
        assert_eq!(stat(&file).unwrap().st_size, 0);
    }
}
