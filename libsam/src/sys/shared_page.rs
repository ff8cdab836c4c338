//! One page of memory that this process shares with the processes it forks.
//!
//! A page that is a memory file is also shared with processes that may open this process's descriptors in /proc, such
//! as sam-status.
//!
//! Each page is a file of its own, because a process that has mapped a part of a memory file can reach the rest of it
//! with mremap(2) or remap_file_pages(2). So an instance cannot reach the page of another one.

use std::ffi::CStr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, AtomicU64};

use super::{fork, large_file};
use crate::signal::Pid;
use nix::fcntl::SealFlag;
use nix::sys::mman::{MapFlags, MmapAdvise, madvise, munmap};

/// The content of a page: only atomic words, because another process may write any value at any time.
#[repr(C)]
struct Layout {
    words: [AtomicU64; SharedPage::WORDS],
    futexes: [AtomicU32; SharedPage::FUTEXES],
    robust_futex: super::robust_futex::RobustFutex,
}

/// A page of memory that forked processes share, at the same address. It is full of zeros at first.
#[derive(Debug)]
pub struct SharedPage {
    layout: NonNull<Layout>,
    /// The descriptor of the memory file, if it is open, and its inode number.
    file: Option<(OwnedFd, u64)>,
    /// The only process that has the page, by its [`fork::generation`]. `None` if forked processes have it, too.
    sole_owner: Option<u32>,
}

// SAFETY: the mapping belongs to the process and not to a thread, so any thread may use it and unmap it.
unsafe impl Send for SharedPage {}
// SAFETY: a shared reference gives access to atomic words only.
unsafe impl Sync for SharedPage {}

impl SharedPage {
    pub const WORDS: usize = 256;
    pub const FUTEXES: usize = 64;

    /// The length of the memory file, also on machines whose memory pages are larger. No machine has smaller ones.
    const FILE_BYTES: u64 = 4096;

    /// Maps a page without a file, which only this process and those that it forks can reach.
    pub fn new() -> nix::Result<SharedPage> {
        SharedPage::map(None)
    }

    /// Maps a page that is a memory file, so that sam-status can open it in /proc, where it has this `name`. No process
    /// can change the length of the file: a page beyond its end would raise SIGBUS.
    pub fn in_file(name: &CStr) -> nix::Result<SharedPage> {
        let fd = large_file::in_memory(name, Self::FILE_BYTES, SealFlag::F_SEAL_GROW)?;
        let inode = large_file::stat(&fd)?.st_ino;
        SharedPage::map(Some((fd, inode)))
    }

    fn map(file: Option<(OwnedFd, u64)>) -> nix::Result<SharedPage> {
        // MAP_POPULATE avoids a page fault at the first write.
        let flags = MapFlags::MAP_SHARED | MapFlags::MAP_POPULATE;
        let address = large_file::map(
            file.as_ref().map(|(fd, _)| fd.as_fd()),
            size_of::<Layout>(),
            flags,
        )?;
        Ok(SharedPage {
            layout: address.cast(),
            file,
            sole_owner: None,
        })
    }

    /// Returns the descriptor and the inode number of the memory file, if it is open.
    pub fn file(&self) -> Option<(RawFd, u64)> {
        self.file
            .as_ref()
            .map(|(fd, inode)| (fd.as_raw_fd(), *inode))
    }

    /// Returns `true` if `process` has this page, at the same address as this process. `None` if /proc does not tell.
    pub fn is_shared_with(&self, process: Pid) -> Option<bool> {
        super::proc::shares_mapping(process, self.layout.addr().get())
    }

    pub fn close_file(&mut self) {
        self.file = None;
    }

    /// Keeps the page from processes that are forked later. These may only drop their copy of this value.
    pub fn keep_to_this_process(&mut self) -> nix::Result<()> {
        // SAFETY: MADV_DONTFORK changes nothing in this process. In a forked process the page is not mapped. The
        // callers never access it there, and `drop` returns early there.
        unsafe {
            madvise(
                self.layout.cast(),
                size_of::<Layout>(),
                MmapAdvise::MADV_DONTFORK,
            )?
        };
        self.sole_owner = Some(fork::generation());
        Ok(())
    }

    fn layout(&self) -> &Layout {
        // SAFETY: the mapping is at least as large as Layout, aligned to a page, and mapped until `drop`. Layout
        // consists of atomics, so all bytes are valid, and changes through other references or by other processes are
        // allowed.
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
    pub fn robust_futex(&self) -> &super::robust_futex::RobustFutex {
        &self.layout().robust_futex
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        if self
            .sole_owner
            .is_some_and(|sole_owner| sole_owner != fork::generation())
        {
            return;
        }
        // SAFETY: the constructors made the mapping with this address and length, and no reference into it outlives
        // `self`. If the call fails, the page only stays mapped.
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
        /// Maps one page twice, so that a test can act for two processes.
        pub fn mapped_twice() -> (SharedPage, SharedPage) {
            let page = SharedPage::in_file(c"sam-test").unwrap();
            let file = page
                .file
                .as_ref()
                .map(|(fd, inode)| (fd.try_clone().unwrap(), *inode));
            (page, SharedPage::map(file).unwrap())
        }
    }

    #[test]
    fn page_in_file_is_readable_through_its_descriptor() {
        let page = SharedPage::in_file(c"sam-test").unwrap();
        let (descriptor, inode) = page.file().unwrap();
        let file = std::fs::File::open(format!("/proc/self/fd/{descriptor}")).unwrap();
        assert_eq!(file.metadata().unwrap().ino(), inode);
        assert_eq!(page.words()[1].load(Ordering::Relaxed), 0);
        page.words()[1].store(7, Ordering::Relaxed);
        let mut word = [0; 8];
        file.read_exact_at(&mut word, 8).unwrap();
        assert_eq!(u64::from_ne_bytes(word), 7);
    }

    #[test]
    fn file_of_page_cannot_change_its_length() {
        let page = SharedPage::in_file(c"sam-test").unwrap();
        let (descriptor, _) = page.file().unwrap();
        let path = format!("/proc/self/fd/{descriptor}");
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(path)
            .unwrap();
        let length = SharedPage::FILE_BYTES;
        assert_eq!(file.metadata().unwrap().len(), length);
        for other in [0, length - 1, length + 1, 1 << 40] {
            assert!(file.set_len(other).is_err(), "{other} bytes");
        }
        assert!(fcntl(&file, FcntlArg::F_ADD_SEALS(SealFlag::F_SEAL_WRITE)).is_err());
    }

    #[test]
    fn page_stays_mapped_when_its_file_is_closed() {
        let mut page = SharedPage::in_file(c"sam-test").unwrap();
        page.words()[0].store(7, Ordering::Relaxed);
        page.close_file();
        assert_eq!(
            (page.file(), page.words()[0].load(Ordering::Relaxed)),
            (None, 7)
        );
        assert_eq!(SharedPage::new().unwrap().file(), None);
    }
}
