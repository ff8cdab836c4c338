//! Memory that outlives the process that wrote it: a memfd that each instance maps, see
//! memfd_create(2).

use std::ffi::{CStr, c_void};
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, RawFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, OFlag, SealFlag, open};
use nix::sys::mman::{MapFlags, MmapAdvise, madvise};
use nix::sys::stat::Mode;
use nix::unistd::read;

use super::ffi_buf::{InBuf, OutBuf};
use super::large_file;
use crate::error::{Error, Result};

/// The memory behind `sam_data_store`: either a memfd that all instances share, or private memory.
///
/// The descriptor is close-on-exec and stays open for the life of the process. The application may
/// close it anyway, so it is verified before each use.
///
/// Only one thread at a time uses the memory, with all signals blocked. Another thread can fork at
/// any moment, however, so the fields must always describe memory that exists.
#[derive(Debug, Default)]
pub struct DataMemory {
    /// `None` for private memory.
    descriptor: Option<Descriptor>,
    mapping: AtomicPtr<u8>,
    /// The number of bytes that this process has mapped.
    mapped: AtomicUsize,
    /// The number of bytes that are allocated, as far as this process knows. Another instance may
    /// have changed that, see [`refresh_reserved`](DataMemory::refresh_reserved).
    reserved: AtomicUsize,
}

/// The descriptor of a memfd, with the means to detect that its number has been reused.
#[derive(Debug, Clone, Copy)]
struct Descriptor {
    fd: RawFd,
    device: u64,
    inode: u64,
}

/// A memfd whose descriptor has just been verified.
pub struct Memfd<'a> {
    pub fd: BorrowedFd<'a>,
    /// The number of bytes that are allocated. A hostile instance may have made the file longer.
    reserved: usize,
}

/// Memory of up to this many bytes is never considered oversized. Most data is smaller.
const SHRINK_THRESHOLD: usize = 256 * 1024;

/// Memory is freed in multiples of this many bytes, which is a multiple of the usual page sizes.
const SHRINK_STEP: usize = 64 * 1024;

/// The number of bytes of address space that [`DataMemory::map_sparse`] must leave free.
const ADDRESS_SPACE_HEADROOM: usize = 256 * 1024;

impl DataMemory {
    /// Creates an empty memfd that /proc shows as `name`.
    ///
    /// # Errors
    /// The error of memfd_create(2), fcntl(2) or fstat(2).
    pub fn create(name: &CStr) -> nix::Result<DataMemory> {
        let fd = large_file::create_memfd(name, 0, SealFlag::empty())?;
        let stat = large_file::stat(&fd)?;

        let mut memory = DataMemory::default();
        memory.descriptor = Some(Descriptor {
            fd: fd.into_raw_fd(),
            device: stat.st_dev,
            inode: stat.st_ino,
        });
        Ok(memory)
    }

    /// Verifies and returns the memfd. Returns `None` for private memory.
    ///
    /// # Errors
    /// `DescriptorLost` if the application has closed the descriptor, whose number may belong to
    /// another file by now.
    pub fn memfd(&self) -> Result<Option<Memfd<'_>>> {
        let Some(descriptor) = &self.descriptor else {
            return Ok(None);
        };
        // SAFETY: the number is not -1. If it has been closed, the next call fails with EBADF.
        let fd = unsafe { BorrowedFd::borrow_raw(descriptor.fd) };

        let stat = large_file::stat(&fd).map_err(|_| Error::DescriptorLost)?;
        if stat.st_dev != descriptor.device || stat.st_ino != descriptor.inode {
            return Err(Error::DescriptorLost);
        }

        // `st_blocks` counts units of 512 bytes, see stat(2).
        let reserved = stat.st_size.min(stat.st_blocks.saturating_mul(512));
        Ok(Some(Memfd {
            fd,
            reserved: reserved.try_into().unwrap_or(usize::MAX),
        }))
    }

    /// Writes `data` at the offset `start`.
    ///
    /// # Errors
    /// `Internal` if that range is not mapped. Call [`reserve`](DataMemory::reserve) first.
    pub fn write(&self, start: usize, data: InBuf<'_>) -> Result<()> {
        let target = self.pointer_to(start, data.len())?;
        // SAFETY: the range is mapped, and its pages are reserved. `data` cannot overlap it,
        // because only `copy_to` exposes a mapping, and only to a different file.
        unsafe { data.copy_to(target) };
        Ok(())
    }

    /// Fills `buffer` with the bytes at the offset `start`.
    ///
    /// # Errors
    /// `Internal` if that range is not mapped. Call [`ensure_mapped`](DataMemory::ensure_mapped)
    /// first.
    pub fn read(&self, start: usize, mut buffer: OutBuf<'_>) -> Result<()> {
        let source = self.pointer_to(start, buffer.len())?;
        // SAFETY: the range is mapped, the file cannot shrink, and `buffer` does not overlap it.
        // Another process may be writing there, so the caller must verify the bytes afterwards.
        unsafe { buffer.fill(source) };
        Ok(())
    }

    /// Copies the first `length` bytes to `target`.
    ///
    /// # Errors
    /// The errors of [`ensure_mapped`](DataMemory::ensure_mapped), and for `target` those of
    /// [`reserve`](DataMemory::reserve).
    pub fn copy_to(&self, target: &DataMemory, length: usize) -> Result<()> {
        self.ensure_mapped(length)?;
        target.reserve(length)?;

        // SAFETY: `length` bytes are mapped, and writing to `target`, which is a different file,
        // does not change this mapping.
        let data = unsafe { InBuf::new(self.mapping.load(Ordering::Relaxed), length) };
        target.write(0, data)
    }

    /// Returns a pointer to the offset `start`, provided that `length` bytes are mapped there.
    fn pointer_to(&self, start: usize, length: usize) -> Result<*mut u8> {
        match start.checked_add(length) {
            // An empty copy needs a non-null pointer, but there may be no mapping yet.
            Some(0) => Ok(std::ptr::dangling_mut()),
            Some(end) if self.is_mapped(end) => {
                Ok(self.mapping.load(Ordering::Relaxed).wrapping_add(start))
            }
            _ => Err(Error::Internal),
        }
    }

    /// Returns `true` if the first `length` bytes are mapped.
    pub fn is_mapped(&self, length: usize) -> bool {
        length <= self.mapped.load(Ordering::Relaxed)
    }

    /// Maps the first `length` bytes, so that this process can read what another instance has
    /// stored.
    ///
    /// # Errors
    /// `Internal` if fewer bytes are allocated, `DescriptorLost` if the application has closed the
    /// descriptor, or the error of mmap(2).
    pub fn ensure_mapped(&self, length: usize) -> Result<()> {
        if self.is_mapped(length) {
            return Ok(());
        }

        let memfd = self.memfd()?.ok_or(Error::Internal)?;
        if memfd.reserved < length {
            return Err(Error::Internal);
        }

        self.replace_mapping(map(Some(memfd.fd), length)?, length);
        Ok(())
    }

    /// Allocates and maps at least `length` bytes for writing. Private memory loses its contents if
    /// it has to grow.
    ///
    /// # Errors
    /// `NoMemory` if that would exceed the machine's memory or a resource limit, `DescriptorLost`
    /// if the application has closed the descriptor, or the error of fallocate(2) or mmap(2).
    pub fn reserve(&self, length: usize) -> Result<()> {
        if self.is_mapped(length) {
            return Ok(());
        }

        let file = self.memfd()?.map(|memfd| memfd.fd);
        let capacity = capacity_for(length)?;

        // Map first, so that no memory is allocated if the address space is full.
        let mapping = map(file, capacity)?;
        if let Some(file) = file {
            if let Err(error) = allocate(file, capacity) {
                unmap(mapping.as_ptr(), capacity);
                return Err(error);
            }

            // SAFETY: the new mapping has `capacity` bytes, and this only faults in its pages
            // without changing them. Before Linux 5.14 it fails, and they are faulted in on use.
            let _ = unsafe { madvise(mapping, capacity, MmapAdvise::MADV_POPULATE_WRITE) };
        }

        self.reserved.fetch_max(capacity, Ordering::Relaxed);
        self.replace_mapping(mapping, capacity);
        Ok(())
    }

    /// Maps `length` bytes of a new memfd, which use no memory until they are written. Under strict
    /// overcommit accounting such a write could raise SIGBUS, so there the memory is reserved up
    /// front.
    pub fn map_sparse(&self, length: usize) -> Result<()> {
        if super::proc::memory_is_accounted_strictly() {
            return self.reserve(length);
        }

        let file = self.memfd()?.ok_or(Error::Internal)?.fd;
        large_file::set_length(&file, length as u64)?;

        // Map more than necessary and unmap the excess. This fails unless some address space is
        // left over under RLIMIT_AS, which supervision needs more than the data does.
        let with_headroom = length + ADDRESS_SPACE_HEADROOM;
        self.replace_mapping(map(Some(file), with_headroom)?, with_headroom);
        self.unmap_from(length);
        Ok(())
    }

    fn replace_mapping(&self, mapping: NonNull<c_void>, length: usize) {
        self.unmap_from(0);
        self.mapping
            .store(mapping.as_ptr().cast(), Ordering::Relaxed);
        // Set the length last, because another thread may fork between the two steps.
        self.mapped.store(length, Ordering::Release);
    }

    /// Unmaps everything from the offset `start` onwards.
    fn unmap_from(&self, start: usize) {
        let mapped = self.mapped.load(Ordering::Relaxed);
        if mapped <= start {
            return;
        }

        // Shrink the length first, because another thread may fork between the two steps.
        self.mapped.store(start, Ordering::SeqCst);
        let address = self.mapping.load(Ordering::Relaxed).wrapping_add(start);
        unmap(address.cast(), mapped - start);
    }

    /// Asks the kernel how much memory is allocated to the file, which another instance may have
    /// changed.
    pub fn refresh_reserved(&self) {
        if let Ok(Some(memfd)) = self.memfd() {
            self.reserved.store(memfd.reserved, Ordering::Relaxed);
        }
    }

    /// Returns `true` if the reserved memory exceeds both [`SHRINK_THRESHOLD`] and twice `length`.
    pub fn is_oversized_for(&self, length: usize) -> bool {
        self.reserved.load(Ordering::Relaxed) > length.saturating_mul(2).max(SHRINK_THRESHOLD)
    }

    /// Returns all memory beyond the first `length` bytes to the kernel.
    pub fn shrink_to(&self, length: usize) {
        let kept = length.div_ceil(SHRINK_STEP).saturating_mul(SHRINK_STEP);
        self.unmap_from(kept);

        // The file is sealed against shrinking, so punch a hole instead.
        if let Ok(Some(memfd)) = self.memfd() {
            let end = large_file::stat(&memfd.fd).map_or(0, |stat| stat.st_size as u64);
            let mode = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            let _ = large_file::allocate(&memfd.fd, mode, kept as u64..end);
        }

        // Count the memory as freed even after a failure, so that later stores do not retry.
        self.reserved.fetch_min(kept, Ordering::Relaxed);
    }
}

impl Drop for DataMemory {
    fn drop(&mut self) {
        self.unmap_from(0);
        // If the application has closed the descriptor, its number is no longer ours.
        if let Ok(Some(memfd)) = self.memfd() {
            let _ = nix::unistd::close(memfd.fd.as_raw_fd());
        }
    }
}

/// Returns how many bytes to reserve for data of `length` bytes. That includes an extra eighth if
/// possible, so that slowly growing data is not remapped on every store.
fn capacity_for(length: usize) -> Result<usize> {
    const PAGE_SIZE: usize = 4096;

    let available = available_memory();
    if length > available {
        return Err(Error::NoMemory);
    }

    length
        .saturating_add(length / 8)
        .min(available)
        .checked_next_multiple_of(PAGE_SIZE)
        .ok_or(Error::NoMemory)
}

fn allocate(file: BorrowedFd<'_>, length: usize) -> Result<()> {
    match large_file::allocate(&file, FallocateFlags::empty(), 0..length as u64) {
        Ok(()) => Ok(()),
        Err(Errno::ENOSPC | Errno::EFBIG) => Err(Error::NoMemory),
        Err(errno) => Err(errno.into()),
    }
}

/// Maps `length` bytes of `file`, or of private memory if there is no file.
fn map(file: Option<BorrowedFd<'_>>, length: usize) -> Result<NonNull<c_void>> {
    let flags = match file {
        Some(_) => MapFlags::MAP_SHARED,
        None => MapFlags::MAP_PRIVATE | MapFlags::MAP_POPULATE,
    };
    large_file::map(file, length, flags).map_err(|errno| match errno {
        // After mlockall(2) with MCL_FUTURE, the mapping would exceed RLIMIT_MEMLOCK.
        Errno::EAGAIN => Error::NoMemory,
        errno => errno.into(),
    })
}

fn unmap(mapping: *mut c_void, length: usize) {
    // SAFETY: the range was mapped by `map`, and no reference into it is ever kept.
    unsafe { libc::munmap(mapping, length) };
}

/// Returns how many more bytes can be allocated before the machine runs out of memory.
///
/// This must not allocate or use much stack, because it can run in a signal handler that has
/// interrupted malloc(3).
fn available_memory() -> usize {
    // A seccomp filter may forbid sysinfo(2). In that case, assume no swap and no upper limit.
    let (free_swap, total) = nix::sys::sysinfo::sysinfo()
        .map(|info| (info.swap_free(), info.ram_total() + info.swap_total()))
        .unwrap_or((0, u64::MAX));

    // MemAvailable, on the third line, includes what the kernel can reclaim from its caches.
    let flags = OFlag::O_RDONLY | OFlag::O_CLOEXEC;
    let file = open(c"/proc/meminfo", flags, Mode::empty());
    let mut meminfo = [0; 256];
    let length = file.and_then(|file| read(&file, &mut meminfo)).unwrap_or(0);

    let available = match parse_mem_available(&meminfo[..length]) {
        Some(ram) => ram.saturating_add(free_swap),
        // Without /proc, the size of all RAM and swap is the only known limit.
        None => total,
    };
    available.try_into().unwrap_or(usize::MAX)
}

/// Returns the value of `MemAvailable`, in bytes, from the text of /proc/meminfo.
fn parse_mem_available(text: &[u8]) -> Option<u64> {
    let mut lines = std::str::from_utf8(text).ok()?.lines();
    let number = lines.find_map(|line| line.strip_prefix("MemAvailable:")?.strip_suffix("kB"))?;
    number.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_available_is_parsed_from_truncated_meminfo() {
        let text =
            b"MemTotal:  100 kB\nMemFree:  7 kB\nMemAvailable:   2048 kB\nBuffers: 1 kB\nCach";

        assert_eq!(parse_mem_available(text), Some(2048 * 1024));
    }

    #[test]
    fn malformed_meminfo_yields_nothing() {
        for text in ["", "nonsense", "MemAvailable: x kB\n"] {
            assert_eq!(parse_mem_available(text.as_bytes()), None, "{text:?}");
        }
    }

    fn new_memfd() -> DataMemory {
        DataMemory::create(c"sam-test").unwrap()
    }

    fn allocated_bytes(file: &DataMemory) -> usize {
        file.memfd().unwrap().unwrap().reserved
    }

    fn read(file: &DataMemory, start: usize, length: usize) -> Result<Vec<u8>> {
        let mut buffer = vec![0; length];
        file.read(start, buffer.as_mut_slice().into())?;
        Ok(buffer)
    }

    fn write(file: &DataMemory, data: &[u8]) -> Result<()> {
        file.reserve(data.len())?;
        file.write(0, data.into())
    }

    #[test]
    fn written_data_is_read_back_at_any_size() {
        for file in [new_memfd(), DataMemory::default()] {
            for data in [&b"small"[..], &[7; 300_000], b"", b"again small"] {
                write(&file, data).unwrap();
                assert_eq!(read(&file, 0, data.len()).unwrap(), data);
            }
        }
    }

    #[test]
    fn descriptor_that_refers_to_another_file_is_left_alone() {
        let mut file = new_memfd();
        let original = file.descriptor.unwrap();

        // Make it look as if the application had reused the number.
        file.descriptor = Some(Descriptor {
            inode: original.inode + 1,
            ..original
        });
        assert_eq!(write(&file, &[1; 10_000]), Err(Error::DescriptorLost));

        // The failed write has not touched the file.
        file.descriptor = Some(original);
        assert_eq!(allocated_bytes(&file), 0);
    }

    #[test]
    fn shrinking_frees_the_tail_and_keeps_the_start() {
        const LARGE: usize = 10 * SHRINK_THRESHOLD;

        for file in [new_memfd(), DataMemory::default()] {
            for kept in [0, 5, SHRINK_STEP, 3 * SHRINK_THRESHOLD] {
                // Memory is oversized for data that would fill less than half of it.
                write(&file, &vec![7; LARGE]).unwrap();
                assert!(file.is_oversized_for(0));
                assert!(file.is_oversized_for(LARGE / 4));
                assert!(!file.is_oversized_for(LARGE));

                file.shrink_to(kept);
                assert!(!file.is_oversized_for(kept), "{kept} bytes");

                // The kernel agrees that the memory is gone.
                file.refresh_reserved();
                assert!(!file.is_oversized_for(kept), "{kept} bytes");
                assert!(!file.is_mapped(kept + SHRINK_STEP), "{kept} bytes");

                // The start is intact.
                file.ensure_mapped(kept).unwrap();
                assert_eq!(read(&file, 0, kept).unwrap(), vec![7; kept]);
            }
        }
    }

    #[test]
    fn memory_allocated_by_another_process_is_found_and_freed() {
        let file = new_memfd();

        // Allocate behind the back of `file`, as another instance would. It does not notice yet.
        let fd = file.memfd().unwrap().unwrap().fd;
        large_file::allocate(
            &fd,
            FallocateFlags::empty(),
            0..10 * SHRINK_THRESHOLD as u64,
        )
        .unwrap();
        assert!(!file.is_oversized_for(0));

        file.refresh_reserved();
        assert!(file.is_oversized_for(0));

        file.shrink_to(0);
        assert_eq!(allocated_bytes(&file), 0);
    }

    #[test]
    fn offsets_are_honoured_and_checked_against_the_mapping() {
        let file = new_memfd();
        assert_eq!(
            file.write(0, b"x"[..].into()),
            Err(Error::Internal),
            "nothing is reserved"
        );

        write(&file, b"one, two").unwrap();
        file.write(5, b"TWO"[..].into()).unwrap();

        assert_eq!(read(&file, 2, 6).unwrap(), b"e, TWO");

        // The first offset is beyond the mapping, and the second overflows.
        for start in [SHRINK_STEP, usize::MAX] {
            assert_eq!(read(&file, start, 6), Err(Error::Internal));
        }
    }

    #[test]
    fn private_memory_can_be_copied_to_a_memfd() {
        let private = DataMemory::default();
        assert_eq!(
            private.ensure_mapped(1),
            Err(Error::Internal),
            "nothing is allocated yet"
        );
        write(&private, b"data").unwrap();
        let copy = new_memfd();

        private.copy_to(&copy, 4).unwrap();

        assert_eq!(read(&copy, 0, 4).unwrap(), b"data");
    }
}
