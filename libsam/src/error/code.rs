//! corosync's error codes. `make header` prints this enum into `<corosync/corotypes.h>` as
//! `cs_error_t`, so its comments are written for C programmers.
#![allow(non_camel_case_types)]

/// The result of a call of any of corosync's client libraries, such as libcmap, libquorum and
/// libsam.
///
/// sam.h lists the codes that each function of libsam returns. The other codes are only returned by
/// corosync's other libraries.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorCode {
    /// The call succeeded.
    CS_OK = 1,
    /// The library, or a system call that it needs, has failed.
    CS_ERR_LIBRARY = 2,
    /// The versions of the library and of the service do not match.
    CS_ERR_VERSION = 3,
    /// Initialisation failed.
    CS_ERR_INIT = 4,
    /// The service did not answer in time.
    CS_ERR_TIMEOUT = 5,
    /// The service is busy: try the call again.
    CS_ERR_TRY_AGAIN = 6,
    /// An argument is invalid.
    CS_ERR_INVALID_PARAM = 7,
    /// There is not enough memory.
    CS_ERR_NO_MEMORY = 8,
    /// The call is not allowed in the present state, or the handle is unknown.
    CS_ERR_BAD_HANDLE = 9,
    /// The resource is in use.
    CS_ERR_BUSY = 10,
    /// The user has no access.
    CS_ERR_ACCESS = 11,
    /// The object does not exist.
    CS_ERR_NOT_EXIST = 12,
    /// The name is too long.
    CS_ERR_NAME_TOO_LONG = 13,
    /// The object exists already.
    CS_ERR_EXIST = 14,
    /// There is no space left.
    CS_ERR_NO_SPACE = 15,
    /// A signal interrupted the call.
    CS_ERR_INTERRUPT = 16,
    /// The name was not found.
    CS_ERR_NAME_NOT_FOUND = 17,
    /// There are not enough resources.
    CS_ERR_NO_RESOURCES = 18,
    /// The operation is not supported, or needs a library that is not installed.
    CS_ERR_NOT_SUPPORTED = 19,
    /// The operation is not allowed.
    CS_ERR_BAD_OPERATION = 20,
    /// The operation failed.
    CS_ERR_FAILED_OPERATION = 21,
    /// The communication with the service failed.
    CS_ERR_MESSAGE_ERROR = 22,
    /// The queue is full.
    CS_ERR_QUEUE_FULL = 23,
    /// The queue is not available.
    CS_ERR_QUEUE_NOT_AVAILABLE = 24,
    /// The flags are invalid.
    CS_ERR_BAD_FLAGS = 25,
    /// The size is too large.
    CS_ERR_TOO_BIG = 26,
    /// There are no sections left.
    CS_ERR_NO_SECTIONS = 27,
    /// The context was not found.
    CS_ERR_CONTEXT_NOT_FOUND = 28,
    /// There are too many groups.
    CS_ERR_TOO_MANY_GROUPS = 30,
    /// The security rules forbid the call.
    CS_ERR_SECURITY = 100,
}
