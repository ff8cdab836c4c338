//! Memory that outlives the process that wrote it: a file in memory (memfd_create(2)), which each instance maps.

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

/// A memory file that all instances share, or memory of this process alone. It holds the data of `sam_data_store`.
///
/// The descriptor is close-on-exec and kept open for the life of the process. The application may close it all the
/// same, so it is checked before each use. One thread at a time uses the memory, with all signals blocked. Another
/// thread may fork at any moment, so the fields always describe memory that exists.
#[derive(Debug, Default)]
pub struct MemoryFile {
    /// The descriptor, with the device and the inode number of its file. `None` for memory of this process alone.
    file: Option<(RawFd, [u64; 2])>,
    mapping: AtomicPtr<u8>,
    /// The number of bytes that this process has mapped.
    mapped: AtomicUsize,
    /// The number of bytes for which memory is reserved, as far as this process knows. Another instance may have
    /// changed it, see [`survey`](MemoryFile::survey).
    reserved: AtomicUsize,
}

/// The size, in bytes, up to which a memory file gives no unused memory back to the kernel. Most data is smaller.
const KEPT: usize = 256 * 1024;

/// The unit, in bytes, in which memory is given back to the kernel: a multiple of the usual page sizes.
const UNIT: usize = 65536;

impl MemoryFile {
    /// Creates an empty memory file, which /proc shows with `name`.
    ///
    /// # Errors
    /// The error of memfd_create(2), fcntl(2) or fstat(2).
    pub fn create(name: &CStr) -> nix::Result<MemoryFile> {
        let fd = large_file::in_memory(name, 0, SealFlag::empty())?;
        let stat = large_file::stat(&fd)?;
        let mut memory = MemoryFile::default();
        memory.file = Some((fd.into_raw_fd(), [stat.st_dev, stat.st_ino]));
        Ok(memory)
    }

    /// Returns the descriptor, if there is a file, and the number of bytes for which memory is reserved. A hostile instance
    /// may have made the file longer than that.
    ///
    /// # Errors
    /// `DescriptorLost` if the application has closed the descriptor, whose number may belong to another file by now.
    pub fn file(&self) -> Result<Option<(BorrowedFd<'_>, usize)>> {
        let Some((fd, identity)) = self.file else {
            return Ok(None);
        };
        // SAFETY: the number is not -1. If it has been closed, the next call fails with EBADF.
        let file = unsafe { BorrowedFd::borrow_raw(fd) };

        let stat = large_file::stat(&file).map_err(|_| Error::DescriptorLost)?;
        if [stat.st_dev, stat.st_ino] != identity {
            return Err(Error::DescriptorLost);
        }

        let reserved = stat.st_size.min(stat.st_blocks.saturating_mul(512));
        Ok(Some((file, reserved.try_into().unwrap_or(usize::MAX))))
    }

    /// Copies `data` to the memory, from the byte `start` on.
    ///
    /// # Errors
    /// `Internal` if that memory is not mapped: call [`reserve`](MemoryFile::reserve) first.
    pub fn write(&self, start: usize, data: InBuf<'_>) -> Result<()> {
        let place = self.place(start, data.len())?;
        // SAFETY: the mapping has room for the data at that place, and its pages are reserved. The data cannot lie in
        // the mapping: copy_to() alone hands it out, for another file.
        unsafe { data.copy_to(place) };
        Ok(())
    }

    /// Fills `buffer` with bytes of the memory, from the byte `start` on.
    ///
    /// # Errors
    /// `Internal` if that memory is not mapped: call [`reach`](MemoryFile::reach) first.
    pub fn read(&self, start: usize, mut buffer: OutBuf<'_>) -> Result<()> {
        let place = self.place(start, buffer.len())?;
        // SAFETY: the mapping has these bytes, of a file that cannot shrink, and does not overlap the buffer.
        unsafe { buffer.fill(place) };
        Ok(())
    }

    /// Copies the first `length` bytes to `target`.
    ///
    /// # Errors
    /// The errors of [`reach`](MemoryFile::reach), and for `target` those of [`reserve`](MemoryFile::reserve).
    pub fn copy_to(&self, target: &MemoryFile, length: usize) -> Result<()> {
        self.reach(length)?;
        target.reserve(length)?;
        // SAFETY: the mapping has that many bytes, and stays as it is until they are copied: `target` is another file.
        target.write(0, unsafe {
            InBuf::new(self.mapping.load(Ordering::Relaxed), length)
        })
    }

    fn place(&self, start: usize, length: usize) -> Result<*mut u8> {
        match start.checked_add(length) {
            Some(0) => Ok(std::ptr::dangling_mut()),
            Some(end) if self.reaches(end) => {
                Ok(self.mapping.load(Ordering::Relaxed).wrapping_add(start))
            }
            _ => Err(Error::Internal),
        }
    }

    pub fn reaches(&self, length: usize) -> bool {
        length <= self.mapped.load(Ordering::Relaxed)
    }

    /// Maps the first `length` bytes, so that this process can read what another instance has stored.
    ///
    /// # Errors
    /// `Internal` if the file has less memory. `DescriptorLost` if the application has closed the descriptor. The error
    /// of mmap(2).
    pub fn reach(&self, length: usize) -> Result<()> {
        if self.reaches(length) {
            return Ok(());
        }
        let (file, reserved) = self.file()?.ok_or(Error::Internal)?;
        if reserved < length {
            return Err(Error::Internal);
        }

        self.replace_mapping(map(Some(file), length)?, length);
        Ok(())
    }

    /// Reserves memory for `length` bytes, and maps it for writing. Private memory that has to grow loses its content.
    ///
    /// # Errors
    /// `NoMemory` if the machine or a limit of the process has no room for that. `DescriptorLost` if the application
    /// has closed the descriptor. The error of fallocate(2) or mmap(2).
    pub fn reserve(&self, length: usize) -> Result<()> {
        if self.reaches(length) {
            return Ok(());
        }
        let file = self.file()?.map(|(file, _)| file);
        let memory = available_memory();
        if length > memory {
            return Err(Error::NoMemory);
        }

        // Reserve an eighth more, so that slowly growing data is not mapped again at each store.
        const PAGE: usize = 4096;
        let capacity = length
            .saturating_add(length / 8)
            .min(memory)
            .checked_next_multiple_of(PAGE)
            .ok_or(Error::NoMemory)?;

        // Map first, so that no memory is taken if the address space is full.
        let mapping = map(file, capacity)?;
        if let Some(file) = &file {
            if let Err(errno) =
                large_file::allocate(file, FallocateFlags::empty(), 0..capacity as u64)
            {
                unmap(mapping.as_ptr(), capacity);
                return Err(match errno {
                    Errno::ENOSPC | Errno::EFBIG => Error::NoMemory,
                    errno => errno.into(),
                });
            }

            // SAFETY: the mapping is new and as long as that. The kernel makes its pages accessible, and changes
            // nothing in them. Before Linux 5.14 this fails, and each page becomes accessible when it is used.
            let _ = unsafe { madvise(mapping, capacity, MmapAdvise::MADV_POPULATE_WRITE) };
        }

        self.reserved.fetch_max(capacity, Ordering::Relaxed);
        self.replace_mapping(mapping, capacity);
        Ok(())
    }

    /// Maps `length` bytes of a new file, which take memory only when they are written. Where memory is accounted strictly,
    /// such a write could raise SIGBUS, so they are reserved there.
    pub fn map_sparse(&self, length: usize) -> Result<()> {
        if super::proc::memory_is_accounted_strictly() {
            return self.reserve(length);
        }
        let (file, _) = self.file()?.ok_or(Error::Internal)?;
        large_file::set_length(&file, length as u64)?;
        // Only if some address space remains (RLIMIT_AS): supervision needs it more.
        self.replace_mapping(map(Some(file), length + KEPT)?, length + KEPT);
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

    /// Asks the kernel how much memory the file has, because another instance may have stored data.
    pub fn survey(&self) {
        if let Ok(Some((_, size))) = self.file() {
            self.reserved.store(size, Ordering::Relaxed);
        }
    }

    /// Returns `true` if the memory is larger than 256 KiB and more than twice as large as `length` bytes of data.
    pub fn is_wasteful(&self, length: usize) -> bool {
        self.reserved.load(Ordering::Relaxed) > length.saturating_mul(2).max(KEPT)
    }

    /// Gives the memory back to the kernel, except for the first `length` bytes.
    pub fn give_back(&self, length: usize) {
        let room = length.div_ceil(UNIT).saturating_mul(UNIT);
        self.unmap_from(room);
        if let Ok(Some((file, _))) = self.file() {
            let end = large_file::stat(&file).map_or(0, |stat| stat.st_size as u64);
            let how = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            // Where that is refused the memory stays.
            let _ = large_file::allocate(&file, how, room as u64..end);
        }
        // Not tried again where it failed.
        self.reserved.fetch_min(room, Ordering::Relaxed);
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        self.unmap_from(0);
        // If the application has closed the descriptor, its number is no longer ours.
        if let Ok(Some((file, _))) = self.file() {
            let _ = nix::unistd::close(file.as_raw_fd());
        }
    }
}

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
    // SAFETY: mapped by map(), and no reference into it is ever kept.
    unsafe { libc::munmap(mapping, length) };
}

/// Returns the number of bytes that a process can still take before the machine runs out of memory.
///
/// May be called in a signal handler that has interrupted malloc(3), and with little stack.
fn available_memory() -> usize {
    // A seccomp filter may refuse sysinfo(2).
    let info =
        nix::sys::sysinfo::sysinfo().map(|it| (it.swap_free(), it.ram_total() + it.swap_total()));
    let (free_swap, total) = info.unwrap_or((0, u64::MAX));

    // MemAvailable, the third line, includes what the kernel can reclaim from its caches.
    let file = open(
        c"/proc/meminfo",
        OFlag::O_RDONLY | OFlag::O_CLOEXEC,
        Mode::empty(),
    );
    let mut text = [0; 256];
    let length = file.and_then(|file| read(&file, &mut text)).unwrap_or(0);
    let memory = available_in(&text[..length]).map(|available| available.saturating_add(free_swap));
    memory.unwrap_or(total).try_into().unwrap_or(usize::MAX)
}

fn available_in(text: &[u8]) -> Option<u64> {
    let mut lines = std::str::from_utf8(text).ok()?.lines();
    let number = lines.find_map(|line| line.strip_prefix("MemAvailable:")?.strip_suffix("kB"))?;
    number.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn available_memory_is_what_proc_says() {
        let text =
            b"MemTotal:  100 kB\nMemFree:  7 kB\nMemAvailable:   2048 kB\nBuffers: 1 kB\nCach";
        assert_eq!(available_in(text), Some(2 << 20));
        assert_eq!(
            [&b""[..], b"nonsense", b"MemAvailable: x kB\n"].map(available_in),
            [None; 3]
        );
    }

    fn read(file: &MemoryFile, start: usize, length: usize) -> Result<Vec<u8>> {
        let mut back = vec![0; length];
        file.read(start, back[..].as_mut().into()).map(|()| back)
    }

    fn write(file: &MemoryFile, data: &[u8]) -> Result<()> {
        file.reserve(data.len())?;
        file.write(0, data.into())
    }

    #[test]
    fn what_is_written_is_read_after_growing() {
        for file in [
            MemoryFile::create(c"sam-test").unwrap(),
            MemoryFile::default(),
        ] {
            for data in [&b"small"[..], &[7; 300_000], b"", b"again small"] {
                write(&file, data).unwrap();
                assert_eq!(read(&file, 0, data.len()).unwrap(), data);
            }
        }
    }

    #[test]
    fn a_number_that_means_another_file_by_now_is_left_alone() {
        let mut file = MemoryFile::create(c"sam-test").unwrap();
        let (fd, [device, inode]) = file.file.unwrap();
        file.file = Some((fd, [device, inode + 1]));
        assert_eq!(write(&file, &[1; 10_000]), Err(Error::DescriptorLost));
        file.file = Some((fd, [device, inode]));
        assert_eq!(file.file().unwrap().unwrap().1, 0);
    }

    #[test]
    fn memory_given_back_is_gone_and_the_rest_stays() {
        const LARGE: usize = 10 * KEPT;
        for file in [
            MemoryFile::create(c"sam-test").unwrap(),
            MemoryFile::default(),
        ] {
            for kept in [0, 5, UNIT, 3 * KEPT] {
                write(&file, &vec![7; LARGE]).unwrap();
                assert!(
                    file.is_wasteful(0) && file.is_wasteful(LARGE / 4) && !file.is_wasteful(LARGE)
                );
                file.give_back(kept);
                assert!(!file.is_wasteful(kept), "{kept} bytes");
                file.survey();
                assert!(
                    !file.is_wasteful(kept) && !file.reaches(kept + UNIT),
                    "{kept} bytes"
                );
                file.reach(kept).unwrap();
                assert_eq!(read(&file, 0, kept).unwrap(), vec![7; kept]);
            }
        }
    }

    #[test]
    fn memory_that_another_process_reserved_is_found() {
        let file = MemoryFile::create(c"sam-test").unwrap();
        large_file::allocate(
            &file.file().unwrap().unwrap().0,
            FallocateFlags::empty(),
            0..10 * KEPT as u64,
        )
        .unwrap();
        assert!(!file.is_wasteful(0));
        file.survey();
        assert!(file.is_wasteful(0));
        file.give_back(0);
        assert_eq!(file.file().unwrap().unwrap().1, 0);
    }

    #[test]
    fn parts_are_written_and_read_at_their_place() {
        let file = MemoryFile::create(c"sam-test").unwrap();
        assert_eq!(
            file.write(0, b"x"[..].into()),
            Err(Error::Internal),
            "nothing is reserved"
        );
        write(&file, b"one, two").unwrap();
        file.write(5, b"TWO"[..].into()).unwrap();
        assert_eq!(read(&file, 2, 6).unwrap(), b"e, TWO");
        for start in [UNIT, usize::MAX] {
            assert_eq!(read(&file, start, 6), Err(Error::Internal));
        }
    }

    #[test]
    fn private_memory_reaches_what_was_written() {
        let memory = MemoryFile::default();
        assert_eq!(memory.reach(1), Err(Error::Internal));
        write(&memory, b"data").unwrap();
        let copy = MemoryFile::create(c"sam-test").unwrap();
        memory.copy_to(&copy, 4).unwrap();
        assert_eq!(read(&copy, 0, 4).unwrap(), b"data");
    }
}
