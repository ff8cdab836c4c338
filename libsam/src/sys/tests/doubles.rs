//! Replacements for three modules of `sys` in the tests of `make models`. Loom's threads stand for processes, and
//! loom's memory for the memory that they share.
//!
//! Each byte of data is an atomic word without any order of its own, so the models check the order that the control
//! page and the data store make.

pub mod futex {
    use std::time::Duration;

    use loom::sync::atomic::AtomicU32;

    /// Switches to another thread, and returns without a wait. The caller checks its condition again.
    pub fn wait(_word: &AtomicU32, _expected: u32, _timeout: Option<Duration>) {
        loom::thread::yield_now();
    }

    pub fn wake_all(_word: &AtomicU32) {}
}

pub mod shared_page {
    use std::sync::Arc;

    use loom::sync::atomic::{AtomicU32, AtomicU64};

    use crate::sys::robust_futex::RobustFutex;

    /// A page of memory, with the words that the control page uses. A clone shares it, as a forked process does.
    #[derive(Debug, Clone)]
    pub struct SharedPage(Arc<([AtomicU64; 32], [AtomicU32; 3], RobustFutex)>);

    impl SharedPage {
        pub fn new() -> nix::Result<SharedPage> {
            Ok(SharedPage(Arc::default()))
        }

        pub fn close_file(&mut self) {}

        pub fn words(&self) -> &[AtomicU64] {
            &self.0.0
        }

        pub fn futexes(&self) -> &[AtomicU32] {
            &self.0.1
        }

        pub fn robust_futex(&self) -> &RobustFutex {
            &self.0.2
        }
    }
}

pub mod memory_file {
    use std::ffi::CStr;
    use std::sync::Arc;

    use loom::sync::atomic::{AtomicU8, Ordering::Relaxed};

    use crate::error::{Error, Result};
    use crate::sys::ffi_buf::{InBuf, OutBuf};

    const LENGTH: usize = 2;

    /// A memory file of [`LENGTH`] bytes. A clone shares them, as a forked process does.
    #[derive(Debug, Clone, Default)]
    pub struct MemoryFile(Arc<[AtomicU8; LENGTH]>);

    impl MemoryFile {
        pub fn create(_name: &CStr) -> nix::Result<MemoryFile> {
            Ok(MemoryFile::default())
        }

        pub fn write(&self, start: usize, data: InBuf<'_>) -> Result<()> {
            self.reach(start + data.len())?;
            let mut bytes = [0; LENGTH];
            // SAFETY: `bytes` has room for LENGTH bytes, which `reach` has checked.
            unsafe { data.copy_to(bytes.as_mut_ptr()) };
            (0..data.len()).for_each(|place| self.0[start + place].store(bytes[place], Relaxed));
            Ok(())
        }

        pub fn read(&self, start: usize, mut room: OutBuf<'_>) -> Result<()> {
            self.reach(start + room.len())?;
            let bytes: Vec<u8> = self.0[start..]
                .iter()
                .take(room.len())
                .map(|byte| byte.load(Relaxed))
                .collect();
            // SAFETY: `bytes` holds as many bytes as `room` takes.
            unsafe { room.fill(bytes.as_ptr()) };
            Ok(())
        }

        pub fn reach(&self, length: usize) -> Result<()> {
            if length <= LENGTH {
                Ok(())
            } else {
                Err(Error::Internal)
            }
        }

        pub fn map_sparse(&self, length: usize) -> Result<()> {
            self.reserve(length)
        }

        pub fn reserve(&self, length: usize) -> Result<()> {
            self.reach(length)
        }

        pub fn copy_to(&self, target: &MemoryFile, length: usize) -> Result<()> {
            let mut bytes = [0; LENGTH];
            self.read(0, bytes[..length].as_mut().into())?;
            target.write(0, bytes[..length].into())
        }

        pub fn is_wasteful(&self, _length: usize) -> bool {
            false
        }

        pub fn give_back(&self, _length: usize) {}

        pub fn survey(&self) {}
    }
}
