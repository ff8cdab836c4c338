//! Test doubles for three modules of `sys`, used by `make models`. Loom's threads stand in for
//! processes, and its atomics for their shared memory.
//!
//! Every byte of data is a relaxed atomic, so any ordering that the models observe must come from
//! the control page or the data store.

pub mod futex {
    use std::time::Duration;

    use loom::sync::atomic::AtomicU32;

    /// Yields instead of sleeping, which looks like a spurious wake-up to the caller.
    pub fn wait(_word: &AtomicU32, _expected: u32, _timeout: Option<Duration>) {
        loom::thread::yield_now();
    }

    pub fn wake_all(_word: &AtomicU32) {}
}

pub mod shared_page {
    use std::sync::Arc;

    use loom::sync::atomic::{AtomicU32, AtomicU64};

    use crate::sys::robust_futex::RobustFutex;

    /// Just enough words for the models.
    #[derive(Debug, Default)]
    struct Layout {
        words: [AtomicU64; 32],
        futexes: [AtomicU32; 3],
        robust_futex: RobustFutex,
    }

    /// A page of memory. A clone shares it, like a forked process.
    #[derive(Debug, Clone)]
    pub struct SharedPage(Arc<Layout>);

    impl SharedPage {
        pub fn new() -> nix::Result<SharedPage> {
            Ok(SharedPage(Arc::default()))
        }

        pub fn close_file(&mut self) {}

        pub fn words(&self) -> &[AtomicU64] {
            &self.0.words
        }

        pub fn futexes(&self) -> &[AtomicU32] {
            &self.0.futexes
        }

        pub fn robust_futex(&self) -> &RobustFutex {
            &self.0.robust_futex
        }
    }
}

pub mod data_memory {
    use std::ffi::CStr;
    use std::sync::Arc;

    use loom::sync::atomic::{AtomicU8, Ordering::Relaxed};

    use crate::error::{Error, Result};
    use crate::sys::ffi_buf::{InBuf, OutBuf};

    const LENGTH: usize = 2;

    /// A memfd of [`LENGTH`] bytes. A clone shares them, like a forked process.
    #[derive(Debug, Clone, Default)]
    pub struct DataMemory(Arc<[AtomicU8; LENGTH]>);

    impl DataMemory {
        pub fn create(_name: &CStr) -> nix::Result<DataMemory> {
            Ok(DataMemory::default())
        }

        pub fn write(&self, start: usize, data: InBuf<'_>) -> Result<()> {
            self.ensure_mapped(start + data.len())?;

            let mut bytes = [0; LENGTH];
            // SAFETY: the check above has shown that `data` fits into `bytes`.
            unsafe { data.copy_to(bytes.as_mut_ptr()) };

            for (target, &byte) in self.0[start..].iter().zip(&bytes[..data.len()]) {
                target.store(byte, Relaxed);
            }
            Ok(())
        }

        pub fn read(&self, start: usize, mut buffer: OutBuf<'_>) -> Result<()> {
            self.ensure_mapped(start + buffer.len())?;

            let bytes: Vec<u8> = self.0[start..]
                .iter()
                .take(buffer.len())
                .map(|byte| byte.load(Relaxed))
                .collect();
            // SAFETY: `bytes` has the same length as `buffer`, and is a separate allocation.
            unsafe { buffer.fill(bytes.as_ptr()) };
            Ok(())
        }

        pub fn ensure_mapped(&self, length: usize) -> Result<()> {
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
            self.ensure_mapped(length)
        }

        pub fn copy_to(&self, target: &DataMemory, length: usize) -> Result<()> {
            let mut bytes = [0; LENGTH];
            self.read(0, bytes[..length].as_mut().into())?;
            target.write(0, bytes[..length].into())
        }

        pub fn is_oversized_for(&self, _length: usize) -> bool {
            false
        }

        pub fn shrink_to(&self, _length: usize) {}

        pub fn refresh_reserved(&self) {}
    }
}
