//! The parts of corosync's client libraries that this library uses: libquorum, see quorum_overview(3), and libcmap, see
//! cmap_overview(3).
//!
//! Only the cluster helper and the probe of `sam_initialize` load them. A recovery policy without QUORUM and CMAP works on a
//! machine where these libraries are not installed. Every call may block for an unlimited time if corosync does not answer.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::os::fd::{AsFd, BorrowedFd};
use std::ptr;

use libloading::os::unix::{Library, RTLD_LOCAL, RTLD_NOW};

/// The file name of the client library for quorum. The ELF note at the end of this file contains it, too.
pub const LIBQUORUM: &str = "libquorum.so.5";
pub const LIBCMAP: &str = "libcmap.so.4";

/// The `cs_error_t` of a call to corosync that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refusal(pub c_int);

pub const OK: c_int = 1;
/// The client library or its function is not installed. corosync has no code for that.
pub const MISSING: Refusal = Refusal(-1);
pub const TIMEOUT: Refusal = Refusal(5);
/// The error code of corosync if it is busy or has no news (`CS_ERR_TRY_AGAIN`).
pub const TRY_AGAIN: Refusal = Refusal(6);
const INVALID_PARAM: Refusal = Refusal(7);
/// The error code of cmap for a key that is not set (`CS_ERR_NOT_EXIST`).
const NOT_EXIST: Refusal = Refusal(12);

pub fn result_of(code: c_int) -> Result<(), Refusal> {
    if code == OK {
        Ok(())
    } else {
        Err(Refusal(code))
    }
}

fn open(name: &str) -> Result<Library, Refusal> {
    if cfg!(target_feature = "crt-static") {
        // It would bring another C library with it.
        return Err(MISSING);
    }
    // SAFETY: loading runs the constructors of the library and its dependencies, which must be sound. corosync's
    // libraries and libqb have none of their own (Debian 12). The other dependencies are system libraries that any
    // program may load.
    unsafe { Library::open(Some(name), RTLD_NOW | RTLD_LOCAL) }.map_err(|_| MISSING)
}

/// Calls a function of a client library, and converts its result. The types of the arguments must be
/// those of its header. C passes its enums as int.
macro_rules! call {
    (on $connection:expr, $name:expr, $($rest:tt)+) => {
        call!($connection.library, $name, $connection.handle => u64, $($rest)+)
    };
    ($library:expr, $name:expr, $($argument:expr => $type:ty),+) => {
        $library.get::<unsafe extern "C" fn($($type),+) -> c_int>($name.to_bytes_with_nul())
            .map_or(Err(MISSING), |function| result_of(function($($argument),+)))
    };
}

/// The structure `quorum_callbacks_t` of <corosync/quorum.h>: the function that libquorum calls back.
#[repr(C)]
struct Callbacks(extern "C" fn(u64, u32, u64, u32, *mut u32));

// libquorum calls back in the thread that dispatches.
thread_local!(static IS_QUORATE: Cell<Option<bool>> = const { Cell::new(None) });

extern "C" fn notify(_handle: u64, quorate: u32, _ring: u64, _entries: u32, _members: *mut u32) {
    IS_QUORATE.set(Some(quorate != 0));
}

/// A connection to a service of corosync. Its descriptor is readable when corosync has sent a notification, and reports
/// `POLLHUP` when corosync has exited.
pub struct Connection {
    library: Library,
    handle: u64,
    fd: c_int,
    finalize: &'static CStr,
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the library keeps the descriptor open until `drop`.
        unsafe { BorrowedFd::borrow_raw(self.fd) }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // SAFETY: the function takes the handle, which is open, and no call can use it after `drop`.
        let _ = unsafe { call!(self.library, self.finalize, self.handle => u64) };
    }
}

pub struct Quorum(pub Connection);

impl Quorum {
    /// Connects to the quorum service of corosync, and subscribes to the present state and all changes.
    pub fn connect() -> Result<Quorum, Refusal> {
        const CS_TRACK_CURRENT_AND_CHANGES: c_uint = 1 | 2;
        let library = open(LIBQUORUM)?;
        let (mut handle, mut provider, mut callbacks) = (0, 0, Callbacks(notify));
        IS_QUORATE.set(None);
        // SAFETY: all three pointers are valid during the call. The library copies the callbacks.
        unsafe {
            call!(library, c"quorum_initialize", &mut handle => *mut u64, &mut callbacks => *mut Callbacks,
                &mut provider => *mut u32)?;
        }
        let mut quorum = Connection {
            library,
            handle,
            fd: -1,
            finalize: c"quorum_finalize",
        };
        // SAFETY: the handle is open, and the pointer is valid during the call, which writes the descriptor there.
        unsafe {
            call!(quorum.library, c"quorum_fd_get", handle => u64, &mut quorum.fd => *mut c_int)?;
            call!(quorum.library, c"quorum_trackstart", handle => u64, CS_TRACK_CURRENT_AND_CHANGES => c_uint)?;
        }
        Ok(Quorum(quorum))
    }

    /// Returns `true` if the cluster partition of this machine has quorum, or `None` if corosync has not reported it
    /// yet. After an error the connection is lost.
    pub fn is_quorate(&self) -> Result<Option<bool>, Refusal> {
        const CS_DISPATCH_ONE_NONBLOCKING: c_int = 4;
        loop {
            // SAFETY: the handle is open. The library calls `notify`, whose type is quorum_notification_fn_t.
            match unsafe {
                call!(on self.0, c"quorum_dispatch", CS_DISPATCH_ONE_NONBLOCKING => c_int)
            } {
                Err(TRY_AGAIN) => return Ok(IS_QUORATE.get()),
                dispatched => dispatched?,
            }
        }
    }
}

pub struct Cmap(pub Connection);

impl Cmap {
    pub fn connect() -> Result<Cmap, Refusal> {
        let library = open(LIBCMAP)?;
        let mut handle = 0;
        // SAFETY: the pointer is valid during the call, which writes the handle there.
        unsafe { call!(library, c"cmap_initialize", &mut handle => *mut u64)? };
        let mut cmap = Connection {
            library,
            handle,
            fd: -1,
            finalize: c"cmap_finalize",
        };
        // SAFETY: the handle is open, and the pointer is valid during the call, which writes the descriptor there.
        unsafe { call!(cmap.library, c"cmap_fd_get", handle => u64, &mut cmap.fd => *mut c_int)? };
        Ok(Cmap(cmap))
    }

    pub fn set_string(&self, key: &CStr, value: &CStr) -> Result<(), Refusal> {
        // SAFETY: the handle is open, and both pointers are C strings that are valid during the call.
        unsafe {
            call!(on self.0, c"cmap_set_string", key.as_ptr() => *const c_char,
                value.as_ptr() => *const c_char)
        }
    }

    pub fn set_uint64(&self, key: &CStr, value: u64) -> Result<(), Refusal> {
        // SAFETY: the handle is open, and the key is a C string that is valid during the call.
        unsafe { call!(on self.0, c"cmap_set_uint64", key.as_ptr() => *const c_char, value => u64) }
    }

    /// Returns `true` if the key has this value, which is shorter than 64 bytes.
    pub fn has_string(&self, key: &CStr, expected: &CStr) -> Result<bool, Refusal> {
        let mut value = [0_u8; 64];
        let mut size = value.len();
        // SAFETY: the handle is open, and all pointers are valid during the call. cmap_get writes at most `size` bytes
        // to `value`, and `size` is its length. It accepts NULL for the type (cmap_get(3)).
        let got = unsafe {
            call!(on self.0, c"cmap_get", key.as_ptr() => *const c_char,
                value.as_mut_ptr().cast() => *mut c_void, &mut size => *mut usize, ptr::null_mut() => *mut c_int)
        };
        match got {
            // With the second error, the value does not fit.
            Err(NOT_EXIST | INVALID_PARAM) => Ok(false),
            got => got.map(|()| value.starts_with(expected.to_bytes_with_nul())),
        }
    }

    /// Deletes a key. Succeeds also if the key is not set.
    pub fn delete(&self, key: &CStr) -> Result<(), Refusal> {
        // SAFETY: the handle is open, and the key is a C string that is valid during the call.
        match unsafe { call!(on self.0, c"cmap_delete", key.as_ptr() => *const c_char) } {
            Err(NOT_EXIST) => Ok(()),
            answer => answer,
        }
    }
}

/// An ELF note, see "Notes (Nhdr)" in elf(5), that lists the libraries which are loaded at run time. Package builders turn it
/// into dependencies, see "ELF Metadata for dlopen() Dependencies",
/// <https://uapi-group.org/specifications/specs/elf_dlopen_metadata/>.
#[repr(C, align(4))]
struct Note {
    /// The length of the name, the length of the text, and the type of the note.
    header: [u32; 3],
    name: [u8; 4],
    text: [u8; 236],
}

#[used]
#[unsafe(link_section = ".note.dlopen")]
static NOTE: Note = Note {
    header: [4, 236, 0x407c_0c0a],
    name: *b"FDO\0",
    text: *b"[{\"feature\":\"quorum\",\"description\":\"Recovery policies with QUORUM\",\"priority\":\"recommended\",\
        \"soname\":[\"libquorum.so.5\"]},{\"feature\":\"cmap\",\"description\":\"Recovery policies with CMAP\",\
        \"priority\":\"recommended\",\"soname\":[\"libcmap.so.4\"]}]\0",
};
