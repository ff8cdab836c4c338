//! libsam.so.4: the library `libsam` as the twelve functions of `<corosync/sam.h>`.

#![cfg_attr(
    not(test),
    warn(clippy::unwrap_used, clippy::expect_used, clippy::panic)
)]

pub mod capi;
#[cfg(feature = "python")]
mod python;

#[global_allocator]
static HEAP: libsam::engine::heap::Heap = libsam::engine::heap::Heap::new();
