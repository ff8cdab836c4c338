//! The types of `<corosync/corotypes.h>`, which corosync's libraries share.
//!
//! `include/corotypes.toml` holds the parts of the header that no Rust code needs: the macros and
//! the inline clock.
#![allow(non_camel_case_types, non_snake_case)]

pub use libsam::engine::error::ErrorCode as cs_error_t;

/// Tells functions such as cmap_dispatch(3) how many events to handle, and whether to wait for
/// them. No function of libsam takes this type.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum cs_dispatch_flags_t {
    /// The call waits for one event and handles it.
    CS_DISPATCH_ONE = 1,
    /// The call handles all events that have arrived, and does not wait.
    CS_DISPATCH_ALL = 2,
    /// The call handles events as they arrive, until the handle is closed.
    CS_DISPATCH_BLOCKING = 3,
    /// The call handles one event if one has arrived, and does not wait.
    CS_DISPATCH_ONE_NONBLOCKING = 4,
}

/// A time in nanoseconds. No function of libsam takes this type: each of corosync's other libraries
/// documents the zero point of its times.
pub type cs_time_t = i64;

/// A name of at most CS_MAX_NAME_LENGTH bytes, without a terminating zero byte. No function of
/// libsam takes this type.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct cs_name_t {
    /// The length of the name in bytes. The bytes of value beyond it have no meaning.
    pub length: u16,
    /// The bytes of the name. Only the first length bytes are in use.
    pub value: [u8; CS_MAX_NAME_LENGTH],
}

/// The version of a service of the corosync daemon. Only corosync's other libraries use this type;
/// it is here because programs find it in this header.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct cs_version_t {
    /// The release letter.
    pub releaseCode: core::ffi::c_char,
    /// The major version number.
    pub majorVersion: u8,
    /// The minor version number.
    pub minorVersion: u8,
}

/// The maximum length of a name in a cs_name_t, in bytes.
pub const CS_MAX_NAME_LENGTH: usize = 256;
