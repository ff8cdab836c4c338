//! A page of memory that this process shares with the processes it forks.
//!
//! A page that is backed by a memfd can also be read by anyone who may open this process's
//! descriptors in /proc, such as sam-status.
//!
//! Each page gets its own memfd, because a process that has mapped part of a file can reach the
//! rest with mremap(2) or remap_file_pages(2). An instance must not be able to reach another
//! instance's page.

use std::ffi::CStr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, AtomicU64};

use nix::fcntl::SealFlag;
use nix::sys::mman::{MapFlags, MmapAdvise, madvise, munmap};

use super::robust_futex::RobustFutex;
use super::{fork, large_file, proc};
use crate::signal::Pid;

/// The contents of a page. Every field is atomic, because another process can write to it at any
/// time.
#[repr(C)]
struct Layout {
    words: [AtomicU64; SharedPage::WORDS],
    futexes: [AtomicU32; SharedPage::FUTEXES],
    robust_futex: RobustFutex,
}

/// A zero-initialised page of memory that forked processes share at the same address.
#[derive(Debug)]
pub struct SharedPage {
    layout: NonNull<Layout>,
    /// The descriptor and inode number of the memfd, while it is open.
    file: Option<(OwnedFd, u64)>,
    /// The [`fork::generation`] of the only process that has the page mapped, or `None` if forked
    /// processes inherit the mapping.
    sole_owner: Option<u32>,
}

// SAFETY: the mapping belongs to the process and not to a thread, so any thread may use it and
// unmap it.
unsafe impl Send for SharedPage {}
// SAFETY: a shared reference gives access to atomic words only.
unsafe impl Sync for SharedPage {}

impl SharedPage {
    pub const WORDS: usize = 256;
    pub const FUTEXES: usize = 64;

    /// The length of the memfd. It is the smallest page size of any machine, and is also used where
    /// pages are larger.
    const FILE_BYTES: u64 = 4096;

    /// Maps an anonymous page, which only this process and its descendants can access.
    pub fn new() -> nix::Result<SharedPage> {
        SharedPage::map(None)
    }

    /// Maps a page that is backed by a memfd, which sam-status can find in /proc under `name`. The
    /// file's length is sealed, because an access beyond its end would raise SIGBUS.
    pub fn in_memfd(name: &CStr) -> nix::Result<SharedPage> {
        let fd = large_file::create_memfd(name, Self::FILE_BYTES, SealFlag::F_SEAL_GROW)?;
        let inode = large_file::stat(&fd)?.st_ino;
        SharedPage::map(Some((fd, inode)))
    }

    fn map(file: Option<(OwnedFd, u64)>) -> nix::Result<SharedPage> {
        // MAP_POPULATE avoids a page fault at the first write.
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_POPULATE;
        let fd = file.as_ref().map(|(fd, _)| fd.as_fd());
        let address = large_file::map(fd, size_of::<Layout>(), flags)?;

        Ok(SharedPage {
            layout: address.cast(),
            file,
            sole_owner: None,
        })
    }

    /// Returns the descriptor and inode number of the memfd, if it is open.
    pub fn file(&self) -> Option<(RawFd, u64)> {
        self.file
            .as_ref()
            .map(|(fd, inode)| (fd.as_raw_fd(), *inode))
    }

    /// Returns whether `process` has this page mapped at the same address, or `None` if that cannot
    /// be determined from /proc.
    pub fn is_shared_with(&self, process: Pid) -> Option<bool> {
        proc::shares_mapping(process, self.layout.addr().get())
    }

    /// Closes the memfd. The page stays mapped.
    pub fn close_file(&mut self) {
        self.file = None;
    }

    /// Prevents processes that are forked later from inheriting the page.
    ///
    /// # Safety
    /// Those processes must not access the page through their copy of this value. They may drop it.
    pub unsafe fn exclude_from_forks(&mut self) -> nix::Result<()> {
        let address = self.layout.cast();
        // SAFETY: MADV_DONTFORK changes nothing in this process. A forked child lacks the mapping,
        // but the caller never accesses the page there, and `drop` does not unmap it there.
        unsafe { madvise(address, size_of::<Layout>(), MmapAdvise::MADV_DONTFORK)? };

        self.sole_owner = Some(fork::generation());
        Ok(())
    }

    fn layout(&self) -> &Layout {
        // SAFETY: the mapping is at least as large as Layout, aligned to a page, and mapped until
        // `drop`. Layout consists of atomics, so all bytes are valid, and changes through other
        // references or by other processes are allowed.
        unsafe { self.layout.as_ref() }
    }

    #[inline]
    pub fn words(&self) -> &[AtomicU64; SharedPage::WORDS] {
        &self.layout().words
    }

    #[inline]
    pub fn futexes(&self) -> &[AtomicU32; SharedPage::FUTEXES] {
        &self.layout().futexes
    }

    #[inline]
    pub fn robust_futex(&self) -> &RobustFutex {
        &self.layout().robust_futex
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        // After `exclude_from_forks`, a forked child may have something else at this address.
        let is_mapped = self
            .sole_owner
            .is_none_or(|owner| owner == fork::generation());
        if !is_mapped {
            return;
        }

        // SAFETY: the constructors made the mapping with this address and length, and no reference
        // into it outlives `self`. If the call fails, the page merely stays mapped.
        let _ = unsafe { munmap(self.layout.cast(), size_of::<Layout>()) };
    }
}

const _: () = assert!(size_of::<Layout>() as u64 <= SharedPage::FILE_BYTES);

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt, MetadataExt};
    use std::sync::atomic::Ordering;

    use nix::fcntl::{FcntlArg, fcntl};

    use super::*;

    impl SharedPage {
        /// Maps one page twice, so that a test can play the part of two processes.
        pub fn mapped_twice() -> (SharedPage, SharedPage) {
            let page = SharedPage::in_memfd(c"sam-test").unwrap();
            let file = page
                .file
                .as_ref()
                .map(|(fd, inode)| (fd.try_clone().unwrap(), *inode));
            (page, SharedPage::map(file).unwrap())
        }
    }

    #[test]
    fn page_in_file_is_readable_through_its_descriptor() {
        let page = SharedPage::in_memfd(c"sam-test").unwrap();
        let (descriptor, inode) = page.file().unwrap();
        let file = std::fs::File::open(format!("/proc/self/fd/{descriptor}")).unwrap();
        assert_eq!(file.metadata().unwrap().ino(), inode);
        assert_eq!(page.words()[1].load(Ordering::Relaxed), 0);

        page.words()[1].store(7, Ordering::Relaxed);

        let mut word = [0; 8];
        let offset_of_word_1 = size_of::<u64>() as u64;
        file.read_exact_at(&mut word, offset_of_word_1).unwrap();
        assert_eq!(u64::from_ne_bytes(word), 7);
    }

    #[test]
    fn memfd_of_a_page_cannot_be_resized_or_sealed_further() {
        let page = SharedPage::in_memfd(c"sam-test").unwrap();
        let (descriptor, _) = page.file().unwrap();
        let path = format!("/proc/self/fd/{descriptor}");
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(path)
            .unwrap();
        let length = SharedPage::FILE_BYTES;
        assert_eq!(file.metadata().unwrap().len(), length);

        for new_length in [0, length - 1, length + 1, 1 << 40] {
            assert!(file.set_len(new_length).is_err(), "{new_length} bytes");
        }
        assert!(fcntl(&file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_WRITE)).is_err());
    }

    #[test]
    fn page_stays_mapped_when_its_file_is_closed() {
        let mut page = SharedPage::in_memfd(c"sam-test").unwrap();
        page.words()[0].store(7, Ordering::Relaxed);

        page.close_file();

        assert_eq!(page.file(), None);
        assert_eq!(page.words()[0].load(Ordering::Relaxed), 7);
    }

    #[test]
    fn anonymous_page_has_no_file() {
        assert_eq!(SharedPage::new().unwrap().file(), None);
    }
}
