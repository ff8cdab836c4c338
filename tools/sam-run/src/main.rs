//! The entry point. It bypasses the start-up code of the standard library, which would change what
//! the program inherits: that code ignores SIGPIPE, and opens standard descriptors that are closed.

#![no_main]

use std::ffi::{CStr, OsStr, c_char, c_int};
use std::os::unix::ffi::OsStrExt;

use libsam::engine::heap::Heap;

#[global_allocator]
static HEAP: Heap = Heap::new();

/// # Safety
/// `argv` points to `argc` C strings.
#[unsafe(no_mangle)]
unsafe extern "C" fn main(argc: c_int, argv: *const *const c_char) -> c_int {
    // Without that start-up code, `std::env::args` works only with glibc.
    let mut arguments = Vec::new();
    for index in 0..usize::try_from(argc).unwrap_or(0) {
        // SAFETY: the index is below `argc`.
        let argument = unsafe { CStr::from_ptr(*argv.add(index)) };
        arguments.push(OsStr::from_bytes(argument.to_bytes()).to_owned());
    }
    sam_run::start(&arguments)
}
