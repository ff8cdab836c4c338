//! Memory of the application, as C hands it over: a pointer and a length. The library does not access the memory before
//! it has checked that the call is legal and that the length is possible.

use std::marker::PhantomData;
use std::ops::Range;

/// The size in bytes of the smallest memory page of any machine on which the library runs.
const PAGE: usize = 4096;

/// Bytes that the application passed for reading, such as the data of `sam_data_store`.
#[derive(Debug, Clone, Copy)]
pub struct InBuf<'a> {
    start: *const u8,
    length: usize,
    _lent: PhantomData<&'a [u8]>,
}

impl InBuf<'_> {
    /// Describes memory of the application, and does not access it yet.
    ///
    /// # Safety
    /// `start` points to `length` readable bytes as long as the result is used. If `length` is 0, or if the function
    /// that gets the result refuses such a length, `start` may be anything.
    pub unsafe fn new(start: *const u8, length: usize) -> Self {
        InBuf {
            start,
            length,
            _lent: PhantomData,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Returns the bytes whose indexes are in `range`. Indexes beyond the last byte are left out.
    pub fn part(&self, range: Range<usize>) -> Self {
        let start = range.start.min(self.length);
        let length = range.end.clamp(start, self.length) - start;
        InBuf {
            start: self.start.wrapping_add(start),
            length,
            _lent: PhantomData,
        }
    }

    /// Reads one byte of each memory page. Called before the library blocks all signals: an application that handles
    /// SIGSEGV to make its pages accessible does so now.
    pub fn touch(&self) {
        for byte in self.pages() {
            // SAFETY: new() was promised readable bytes.
            unsafe { byte.read_volatile() };
        }
    }

    /// Returns a byte of each memory page.
    fn pages(&self) -> impl Iterator<Item = *const u8> {
        (0..self.length)
            .step_by(PAGE)
            .chain(self.length.checked_sub(1))
            .map(|at| self.start.wrapping_add(at))
    }

    /// Copies all bytes to `target`.
    ///
    /// # Safety
    /// `target` has room for the bytes, and does not overlap them.
    pub(crate) unsafe fn copy_to(&self, target: *mut u8) {
        // SAFETY: the caller of new() promised readable bytes, the caller of this function a target.
        unsafe { self.start.copy_to_nonoverlapping(target, self.length) };
    }
}

impl<'a> From<&'a [u8]> for InBuf<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        // SAFETY: a slice is what new() wants.
        unsafe { InBuf::new(bytes.as_ptr(), bytes.len()) }
    }
}

/// A buffer that the application passed for writing, such as that of `sam_data_restore`.
#[derive(Debug)]
pub struct OutBuf<'a>(InBuf<'a>);

impl OutBuf<'_> {
    /// Describes memory of the application, and does not access it yet.
    ///
    /// # Safety
    /// `start` points to as many writable bytes as the call writes, which are `length` at most. Nothing else uses them
    /// during the call.
    pub unsafe fn new(start: *mut u8, length: usize) -> Self {
        OutBuf(InBuf {
            start,
            length,
            _lent: PhantomData,
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.0.length
    }

    /// Returns the room for the bytes whose indexes are in `range`. Indexes beyond the end of the room are left out.
    pub fn part(&mut self, range: Range<usize>) -> OutBuf<'_> {
        OutBuf(self.0.part(range))
    }

    /// Writes one byte of each memory page, without changing it, for the same reason as [`InBuf::touch`].
    pub fn touch(&mut self) {
        for byte in self.0.pages() {
            // SAFETY: the caller of `new` promised that these bytes are writable, and that nobody else uses them.
            unsafe { byte.cast_mut().write_volatile(byte.read_volatile()) };
        }
    }

    /// Fills the whole room with bytes from `source`.
    ///
    /// # Safety
    /// `source` has as many readable bytes, and does not overlap the room.
    pub(crate) unsafe fn fill(&mut self, source: *const u8) {
        // SAFETY: new() was promised the room, this function the source.
        unsafe {
            self.0
                .start
                .cast_mut()
                .copy_from_nonoverlapping(source, self.0.length)
        };
    }
}

impl<'a> From<&'a mut [u8]> for OutBuf<'a> {
    fn from(room: &'a mut [u8]) -> Self {
        // SAFETY: a slice is what new() wants.
        unsafe { OutBuf::new(room.as_mut_ptr(), room.len()) }
    }
}

/// The health check function that the application has passed to `sam_hc_callback_register`.
#[derive(Debug, Clone, Copy)]
pub struct HealthCheck(unsafe extern "C-unwind" fn() -> core::ffi::c_int);

impl HealthCheck {
    /// Wraps a function of the application.
    ///
    /// # Safety
    /// `check` can be called from any thread, as often as wanted.
    pub unsafe fn new(check: unsafe extern "C-unwind" fn() -> core::ffi::c_int) -> Self {
        HealthCheck(check)
    }

    /// Calls the function. Returns `true` if the function returned 0, which means healthy.
    ///
    /// The function may exit its thread with pthread_exit(3), or the thread may be cancelled. The C library then unwinds
    /// the frames of the caller, which must have nothing to drop at this call, and catch nothing.
    pub fn is_healthy(self) -> bool {
        // SAFETY: new() was promised that it can be called.
        unsafe { (self.0)() == 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::InBuf;

    impl InBuf<'_> {
        /// Describes `length` bytes that do not exist, for a test of a function that has to refuse so many.
        pub fn pretended(length: usize) -> Self {
            // SAFETY: the call is refused, so nothing is promised.
            unsafe { InBuf::new(b"x".as_ptr(), length) }
        }
    }
}
