//! Buffers and callbacks that a C caller passes to the library.
//!
//! A buffer stays a raw pointer and a length, because its memory must not be accessed until the
//! library has checked that the call is allowed and that the length is plausible.

use std::marker::PhantomData;
use std::ops::Range;

/// The smallest page size of any supported machine, in bytes.
const MIN_PAGE_SIZE: usize = 4096;

/// Bytes that the application passed for reading, such as the data of `sam_data_store`.
#[derive(Debug, Clone, Copy)]
pub struct InBuf<'a> {
    start: *const u8,
    length: usize,
    _borrow: PhantomData<&'a [u8]>,
}

impl InBuf<'_> {
    /// Wraps a buffer of the application without accessing it.
    ///
    /// # Safety
    /// `start` must point to `length` readable bytes for as long as the result is used. It may be
    /// any pointer if `length` is 0, or if the function that receives the buffer rejects that
    /// length.
    pub unsafe fn new(start: *const u8, length: usize) -> Self {
        InBuf {
            start,
            length,
            _borrow: PhantomData,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Returns the part of the buffer in `range`, which is clamped to the buffer's length.
    pub fn slice(&self, range: Range<usize>) -> Self {
        let start = range.start.min(self.length);
        let length = range.end.clamp(start, self.length) - start;
        InBuf {
            start: self.start.wrapping_add(start),
            length,
            _borrow: PhantomData,
        }
    }

    /// Reads one byte from each page. Call this before blocking all signals, so that an application
    /// that makes its pages accessible from a SIGSEGV handler gets the chance to do so.
    pub fn touch_pages(&self) {
        for byte in self.byte_in_each_page() {
            // SAFETY: `byte` is within the buffer, which the caller of `new` guarantees to be
            // readable.
            unsafe { byte.read_volatile() };
        }
    }

    /// Returns a pointer into each page that the buffer overlaps.
    fn byte_in_each_page(&self) -> impl Iterator<Item = *const u8> {
        // The buffer need not be page-aligned, so the steps alone could miss its last page.
        let last_byte = self.length.checked_sub(1);
        (0..self.length)
            .step_by(MIN_PAGE_SIZE)
            .chain(last_byte)
            .map(|offset| self.start.wrapping_add(offset))
    }

    /// Copies the whole buffer to `target`.
    ///
    /// # Safety
    /// `target` must be valid for writes of `self.len()` bytes, and must not overlap the buffer.
    pub(crate) unsafe fn copy_to(&self, target: *mut u8) {
        // SAFETY: the caller of `new` guarantees that the buffer is readable, and our caller that
        // `target` is writable and does not overlap it.
        unsafe { self.start.copy_to_nonoverlapping(target, self.length) };
    }
}

impl<'a> From<&'a [u8]> for InBuf<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        // SAFETY: the slice is readable for the lifetime of the result.
        unsafe { InBuf::new(bytes.as_ptr(), bytes.len()) }
    }
}

/// A buffer that the application passed for writing, such as that of `sam_data_restore`.
#[derive(Debug)]
pub struct OutBuf<'a>(InBuf<'a>);

impl OutBuf<'_> {
    /// Wraps a buffer of the application without accessing it.
    ///
    /// # Safety
    /// `start` must be valid for as many bytes as the library writes, which is at most `length`.
    /// Nothing else may access those bytes during the library call.
    pub unsafe fn new(start: *mut u8, length: usize) -> Self {
        OutBuf(InBuf {
            start,
            length,
            _borrow: PhantomData,
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.0.length
    }

    /// Returns the part of the buffer in `range`, which is clamped to the buffer's length.
    pub fn slice(&mut self, range: Range<usize>) -> OutBuf<'_> {
        OutBuf(self.0.slice(range))
    }

    /// Rewrites one byte in each page with its own value, for the same reason as
    /// [`InBuf::touch_pages`].
    pub fn touch_pages(&mut self) {
        for byte in self.0.byte_in_each_page() {
            // SAFETY: the caller of `new` guarantees that these bytes are writable, and that
            // nothing else accesses them.
            unsafe { byte.cast_mut().write_volatile(byte.read_volatile()) };
        }
    }

    /// Fills the whole buffer from `source`.
    ///
    /// # Safety
    /// `source` must be valid for reads of `self.len()` bytes, and must not overlap the buffer.
    pub(crate) unsafe fn fill(&mut self, source: *const u8) {
        let target = self.0.start.cast_mut();
        // SAFETY: the caller of `new` guarantees that the buffer is writable, and our caller that
        // `source` is readable and does not overlap it.
        unsafe { target.copy_from_nonoverlapping(source, self.0.length) };
    }
}

impl<'a> From<&'a mut [u8]> for OutBuf<'a> {
    fn from(bytes: &'a mut [u8]) -> Self {
        // SAFETY: the slice is writable and exclusively borrowed for the lifetime of the result.
        unsafe { OutBuf::new(bytes.as_mut_ptr(), bytes.len()) }
    }
}

/// The health check function that the application has passed to `sam_hc_callback_register`.
#[derive(Debug, Clone, Copy)]
pub struct HealthCheck(unsafe extern "C-unwind" fn() -> core::ffi::c_int);

impl HealthCheck {
    /// Wraps a callback of the application.
    ///
    /// # Safety
    /// `check` must be safe to call from any thread, any number of times.
    pub unsafe fn new(check: unsafe extern "C-unwind" fn() -> core::ffi::c_int) -> Self {
        HealthCheck(check)
    }

    /// Runs the callback, and returns `true` if it reports success by returning 0.
    ///
    /// The callback may call pthread_exit(3), or its thread may be cancelled. The C library then
    /// unwinds through the calling frames, so they must have no pending destructors and must not
    /// catch unwinding.
    pub fn is_healthy(self) -> bool {
        // SAFETY: the caller of `new` guarantees that the function can be called from any thread.
        unsafe { (self.0)() == 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::InBuf;

    impl InBuf<'_> {
        /// Returns a buffer that claims to have `length` bytes, to test that such a length is
        /// rejected.
        pub fn with_fake_length(length: usize) -> Self {
            // SAFETY: the tests pass the buffer only to functions that reject this length.
            unsafe { InBuf::new(b"x".as_ptr(), length) }
        }
    }
}
