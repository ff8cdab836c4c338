"""The C interface of libsam-rs, the private functions of src/python.rs, and the exceptions for its error codes."""

from __future__ import annotations

import ctypes
import os
from ctypes import (
    POINTER,
    c_bool,
    c_char_p,
    c_int,
    c_size_t,
    c_uint,
    c_uint64,
    c_ulong,
    c_void_p,
    py_object,
)

# The values of cs_error_t that the package tells apart.
OK = 1
LIBRARY = 2
TIMEOUT = 5
INVALID_PARAM = 7
NO_MEMORY = 8
BAD_HANDLE = 9
INTERRUPT = 16
NOT_SUPPORTED = 19

# The bits of sam_recovery_policy_t.
QUIT = 0x01
RESTART = 0x02
QUORUM = 0x08
CMAP = 0x10

SUPERVISOR_LOST = "the supervisor has died, so the program should exit"


class Error(RuntimeError):
    """The program cannot be supervised, or has made a call at the wrong time."""

    __module__ = "libsam_rs"


# The path is absolute, because a search for libsam.so.4 may find corosync's libsam.
PATH = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_libsam.so")

libsam = ctypes.CDLL(PATH, use_errno=True)
libsam.sam_initialize.argtypes = [c_int, c_uint]
libsam.sam_data_getsize.argtypes = [POINTER(c_size_t)]
libsam.sam_python_restore.argtypes = [c_char_p, POINTER(c_size_t)]
libsam.sam_data_store.argtypes = [c_char_p, c_size_t]

# These calls keep the GIL. A fork needs it, and the others would have to wait for other threads to give it back.
libsam_with_gil = ctypes.PyDLL(PATH, use_errno=True)
libsam_with_gil.sam_python_call_until_done.argtypes = [py_object, c_void_p, c_void_p]
libsam_with_gil.sam_python_call_until_done.restype = py_object

# The frequent calls also skip the exchange of errno.
sam_python_heartbeat = ctypes.PyDLL(PATH).sam_python_heartbeat
sam_python_open_deadline = ctypes.PyDLL(PATH).sam_python_open_deadline
sam_python_open_deadline.restype = c_uint64
sam_python_close_deadline = ctypes.PyDLL(PATH).sam_python_close_deadline
sam_python_close_deadline.argtypes = [c_uint64]
sam_python_close_deadline.restype = c_bool
sam_python_is_restart_ruled_out = ctypes.PyDLL(PATH).sam_python_is_restart_ruled_out
sam_python_is_restart_ruled_out.restype = c_bool

libc = ctypes.CDLL(None)
libc.pthread_self.restype = c_ulong
libc.secure_getenv.argtypes = [c_char_p]
libc.secure_getenv.restype = c_char_p


def check(code: int, action: str, causes: dict[int, str] | None = None) -> None:
    """Raises an exception unless `code` is OK.

    `causes` says what each code means for this call. Without an entry, LIBRARY means that errno has the cause.
    """
    if code == OK:
        return

    if causes and code in causes:
        raise Error(f"cannot {action}: {causes[code]}")
    if code == LIBRARY:
        errno = ctypes.get_errno()
        raise OSError(errno, f"cannot {action}: {os.strerror(errno)}")
    if code == NO_MEMORY:
        raise MemoryError(f"cannot {action}: there is not enough memory")
    raise Error(f"cannot {action}: the library returned error {code}, which <corosync/corotypes.h> describes")
