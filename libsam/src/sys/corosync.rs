//! Bindings for the parts of libquorum and libcmap that this library uses, see quorum_overview(3)
//! and cmap_overview(3).
//!
//! The libraries are loaded at run time, and only by the cluster helper and by the probe in
//! `sam_initialize`. A recovery policy without QUORUM or CMAP therefore works without them. Any
//! call can block indefinitely if corosync does not respond.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::os::fd::{AsFd, BorrowedFd};
use std::ptr;

use libloading::os::unix::{Library, RTLD_LOCAL, RTLD_NOW};

use crate::error::{ErrorCode, Obstacle};

/// The soname of libquorum. It must match the ELF note at the end of this file, as must
/// [`LIBCMAP`].
pub const LIBQUORUM: &str = "libquorum.so.5";
pub const LIBCMAP: &str = "libcmap.so.4";

/// The `cs_error_t` of a failed call to corosync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorosyncError(pub c_int);

pub const OK: c_int = ErrorCode::CS_OK as c_int;
/// The client library is not installed, or lacks a function. corosync has no error code for this.
pub const MISSING: CorosyncError = CorosyncError(-1);
pub const TIMEOUT: CorosyncError = CorosyncError(ErrorCode::CS_ERR_TIMEOUT as c_int);
/// corosync is busy, or there is no notification to dispatch.
pub const TRY_AGAIN: CorosyncError = CorosyncError(ErrorCode::CS_ERR_TRY_AGAIN as c_int);
const INVALID_PARAM: CorosyncError = CorosyncError(ErrorCode::CS_ERR_INVALID_PARAM as c_int);
/// The cmap key is not set.
const NOT_EXIST: CorosyncError = CorosyncError(ErrorCode::CS_ERR_NOT_EXIST as c_int);

impl From<CorosyncError> for Obstacle {
    fn from(error: CorosyncError) -> Obstacle {
        match error {
            MISSING => Obstacle::NoLibrary,
            CorosyncError(code) => Obstacle::Refused(code),
        }
    }
}

/// Converts a `cs_error_t` into a `Result`.
pub fn result_of(code: c_int) -> Result<(), CorosyncError> {
    if code == OK {
        Ok(())
    } else {
        Err(CorosyncError(code))
    }
}

fn open(name: &str) -> Result<Library, CorosyncError> {
    if cfg!(target_feature = "crt-static") {
        // In a static program, dlopen(3) would load a second copy of the C library.
        return Err(MISSING);
    }

    // The libraries leak memory each time that they are unloaded, which would be after every failed
    // attempt to connect.
    let flags = RTLD_NOW | RTLD_LOCAL | libc::RTLD_NODELETE;

    // SAFETY: loading runs the constructors of the library and its dependencies, which must be
    // sound. corosync's libraries and libqb have none of their own (Debian 12). The other
    // dependencies are system libraries that any program may load.
    let library = unsafe { Library::open(Some(name), flags) }.map_err(|_| MISSING)?;
    silence_libqb(&library);
    Ok(library)
}

/// Looks up a function in a client library, calls it, and converts its `cs_error_t`.
///
/// Each argument is written as `value => type`, and the types must match the function's C
/// prototype, with `c_int` for enums. The form `call!(on connection, ...)` passes the connection's
/// handle as the first argument.
macro_rules! call {
    (on $connection:expr, $name:expr, $($rest:tt)+) => {
        call!($connection.library, $name, $connection.handle => u64, $($rest)+)
    };
    ($library:expr, $name:expr, $($argument:expr => $type:ty),+) => {
        $library.get::<unsafe extern "C" fn($($type),+) -> c_int>($name.to_bytes_with_nul())
            .map_or(Err(MISSING), |function| result_of(function($($argument),+)))
    };
}

/// Keeps libqb, which `library` depends on, from logging anything in this process.
///
/// The process has inherited the program's log targets, but neither their descriptors nor libqb's
/// logging thread. libqb may reuse such a descriptor for memory that it shares with corosync, which
/// a log line would corrupt. The targets stay enabled, because disabling or closing one would
/// delete the program's blackbox.
fn silence_libqb(library: &Library) {
    const QB_LOG_TARGET_MAX: i32 = 32;
    const QB_LOG_FILTER_CLEAR_ALL: c_int = 2;
    const QB_LOG_FILTER_FILE: c_int = 0;

    // The calls fail if the program has not set up a log, or does not use the target.
    // SAFETY: the types are those of <qb/qblog.h> and <qb/qbutil.h>. NULL stands for no function,
    // and the text is a C string.
    unsafe {
        // This deprecated hook gets libqb's lines whatever the filters say.
        let set_hook =
            library.get::<unsafe extern "C" fn(*const c_void)>(b"qb_util_set_log_function\0");
        if let Ok(set_hook) = set_hook {
            set_hook(ptr::null());
        }

        let _ = call!(library, c"qb_log_filter_fn_set", ptr::null() => *const c_void);
        for target in 0..QB_LOG_TARGET_MAX {
            let _ = call!(library, c"qb_log_filter_ctl",
                target => i32,
                QB_LOG_FILTER_CLEAR_ALL => c_int,
                QB_LOG_FILTER_FILE => c_int,
                c"*".as_ptr() => *const c_char,
                libc::LOG_DEBUG as u8 => u8);
        }
    }
}

/// `quorum_callbacks_t` from <corosync/quorum.h>.
#[repr(C)]
struct Callbacks(extern "C" fn(u64, u32, u64, u32, *mut u32));

// The state from the latest notification. libquorum runs the callback on the thread that calls
// `quorum_dispatch`.
thread_local!(static IS_QUORATE: Cell<Option<bool>> = const { Cell::new(None) });

extern "C" fn notify(_handle: u64, quorate: u32, _ring: u64, _entries: u32, _members: *mut u32) {
    IS_QUORATE.set(Some(quorate != 0));
}

/// A connection to one of corosync's services. Its descriptor becomes readable when there is a
/// notification, and reports `POLLHUP` when corosync has exited.
pub struct Connection {
    library: Library,
    handle: u64,
    fd: c_int,
    /// The name of the function that closes the connection.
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
        // SAFETY: the function takes the handle, which is open, and no call can use it after
        // `drop`.
        let _ = unsafe { call!(self.library, self.finalize, self.handle => u64) };
    }
}

/// A connection to corosync's quorum service.
pub struct Quorum(pub Connection);

impl Quorum {
    /// Connects, and subscribes to the current state and all later changes.
    pub fn connect() -> Result<Quorum, CorosyncError> {
        const CS_TRACK_CURRENT_AND_CHANGES: c_uint = 1 | 2;
        let library = open(LIBQUORUM)?;

        let mut handle = 0;
        let mut quorum_type = 0;
        let mut callbacks = Callbacks(notify);
        IS_QUORATE.set(None);
        // SAFETY: all three pointers are valid during the call. The library copies the callbacks.
        unsafe {
            call!(library, c"quorum_initialize",
                &mut handle => *mut u64,
                &mut callbacks => *mut Callbacks,
                &mut quorum_type => *mut u32)?;
        }

        let mut quorum = Connection {
            library,
            handle,
            fd: -1,
            finalize: c"quorum_finalize",
        };
        // SAFETY: the handle is open, and the pointer is valid during the call, which writes the
        // descriptor there.
        unsafe {
            call!(on quorum, c"quorum_fd_get", &mut quorum.fd => *mut c_int)?;
            call!(on quorum, c"quorum_trackstart", CS_TRACK_CURRENT_AND_CHANGES => c_uint)?;
        }
        Ok(Quorum(quorum))
    }

    /// Dispatches all pending notifications, and returns whether this node's partition is quorate,
    /// or `None` if corosync has not reported that yet.
    ///
    /// # Errors
    /// The connection has been lost.
    pub fn is_quorate(&self) -> Result<Option<bool>, CorosyncError> {
        const CS_DISPATCH_ONE_NONBLOCKING: c_int = 4;

        loop {
            // SAFETY: the handle is open. The library calls `notify`, which has the type
            // quorum_notification_fn_t.
            let result = unsafe {
                call!(on self.0, c"quorum_dispatch", CS_DISPATCH_ONE_NONBLOCKING => c_int)
            };
            match result {
                Ok(()) => {}
                Err(TRY_AGAIN) => return Ok(IS_QUORATE.get()),
                Err(error) => return Err(error),
            }
        }
    }
}

/// A connection to cmap, corosync's key-value store.
pub struct Cmap(pub Connection);

impl Cmap {
    pub fn connect() -> Result<Cmap, CorosyncError> {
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
        // SAFETY: the handle is open, and the pointer is valid during the call, which writes the
        // descriptor there.
        unsafe { call!(on cmap, c"cmap_fd_get", &mut cmap.fd => *mut c_int)? };
        Ok(Cmap(cmap))
    }

    pub fn set_string(&self, key: &CStr, value: &CStr) -> Result<(), CorosyncError> {
        // SAFETY: the handle is open, and both pointers are C strings that are valid during the
        // call.
        unsafe {
            call!(on self.0, c"cmap_set_string",
                key.as_ptr() => *const c_char,
                value.as_ptr() => *const c_char)
        }
    }

    pub fn set_uint64(&self, key: &CStr, value: u64) -> Result<(), CorosyncError> {
        // SAFETY: the handle is open, and the key is a C string that is valid during the call.
        unsafe { call!(on self.0, c"cmap_set_uint64", key.as_ptr() => *const c_char, value => u64) }
    }

    /// Returns `true` if `key` is set, to any value.
    pub fn has_key(&self, key: &CStr) -> Result<bool, CorosyncError> {
        // SAFETY: the handle is open, and the key is a C string that is valid during the call.
        // cmap_get accepts NULL for the value, its size and its type.
        let result = unsafe {
            call!(on self.0, c"cmap_get",
                key.as_ptr() => *const c_char,
                ptr::null_mut() => *mut c_void,
                ptr::null_mut() => *mut usize,
                ptr::null_mut() => *mut c_int)
        };

        match result {
            Ok(()) => Ok(true),
            Err(NOT_EXIST) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns `true` if `key` is set to `expected`, which must be shorter than 64 bytes.
    pub fn has_string(&self, key: &CStr, expected: &CStr) -> Result<bool, CorosyncError> {
        let mut value = [0_u8; 64];
        let mut size = value.len();

        // SAFETY: the handle is open, and all pointers are valid during the call. cmap_get writes
        // at most `size` bytes to `value`, and `size` is its length. It accepts NULL for the type
        // (cmap_get(3)).
        let result = unsafe {
            call!(on self.0, c"cmap_get",
                key.as_ptr() => *const c_char,
                value.as_mut_ptr().cast() => *mut c_void,
                &mut size => *mut usize,
                ptr::null_mut() => *mut c_int)
        };

        match result {
            Ok(()) => Ok(value.starts_with(expected.to_bytes_with_nul())),
            // INVALID_PARAM means that the value is too long for the buffer.
            Err(NOT_EXIST | INVALID_PARAM) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes a key. It is not an error if the key does not exist.
    pub fn delete(&self, key: &CStr) -> Result<(), CorosyncError> {
        // SAFETY: the handle is open, and the key is a C string that is valid during the call.
        match unsafe { call!(on self.0, c"cmap_delete", key.as_ptr() => *const c_char) } {
            Err(NOT_EXIST) => Ok(()),
            result => result,
        }
    }
}

/// An ELF note that lists the libraries loaded at run time, from which packaging tools derive
/// dependencies. See "Notes (Nhdr)" in elf(5), and
/// <https://uapi-group.org/specifications/specs/elf_dlopen_metadata/>.
#[repr(C, align(4))]
struct Note {
    name_size: u32,
    text_size: u32,
    kind: u32,
    name: [u8; 4],
    text: [u8; 236],
}

#[used]
#[unsafe(link_section = ".note.dlopen")]
static NOTE: Note = Note {
    name_size: 4,
    text_size: 236,
    kind: 0x407c_0c0a, // NT_FDO_DLOPEN_METADATA
    name: *b"FDO\0",
    text: *b"[\
        {\"feature\":\"quorum\",\"description\":\"Recovery policies with QUORUM\",\
        \"priority\":\"recommended\",\"soname\":[\"libquorum.so.5\"]},\
        {\"feature\":\"cmap\",\"description\":\"Recovery policies with CMAP\",\
        \"priority\":\"recommended\",\"soname\":[\"libcmap.so.4\"]}\
        ]\0",
};
