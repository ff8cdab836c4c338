"""Keeps the offset of a file in step with the data that has been read ahead from it.

Each instance gets its own copy of a file's buffer, but all of them share the offset in the kernel. Once an instance has
moved the offset, the next one would read the wrong data after the buffer, and would seek to the wrong place within it.
"""

from __future__ import annotations

import contextlib
import fcntl
import io
import os
import stat
from collections.abc import Iterable
from typing import Any

# The result of a text file's `tell` has the state of the decoder above these bits.
POSITION_MASK = (1 << 64) - 1


def descriptors_of(files: Iterable[Any]) -> list[int]:
    """Returns the descriptors of the regular files that are open for reading only, and have data read ahead.

    The other files keep sharing their offsets. A reader at the end of a log continues where its predecessor has
    stopped, and a file that is open for update must not overwrite what has been appended to it.

    This is decided before the program's fork hooks run.
    """
    descriptors = set()
    for file in files:
        # A file that is closed or broken must not prevent supervision.
        with contextlib.suppress(Exception):
            if is_read_only_regular_file(file) and has_read_ahead(file):
                descriptors.add(file.fileno())
    return sorted(descriptors)


def is_read_only_regular_file(file: Any) -> bool:
    """Returns False for a file on top of another, such as a compressed one, whose positions are not offsets."""
    raw = file
    if issubclass(type(raw), io.TextIOWrapper):
        raw = raw.buffer
    if issubclass(type(raw), io.BufferedReader):
        raw = raw.raw
    if not issubclass(type(raw), io.FileIO):
        return False

    is_read_only = fcntl.fcntl(raw, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY
    return is_read_only and stat.S_ISREG(os.fstat(raw.fileno()).st_mode)


def has_read_ahead(file: Any) -> bool:
    try:
        position: int = file.tell() & POSITION_MASK
    except OSError:
        # An unfinished iteration over a text file disables `tell`, even if `readline` has read the rest since then.
        return issubclass(type(file), io.TextIOWrapper) and holds_decoded_text(file)
    return position != os.lseek(file.fileno(), 0, os.SEEK_CUR)


def holds_decoded_text(file: io.TextIOWrapper) -> bool:
    """Returns True if the file still has its last chunk of text, which `readline` discards at the end of the file.

    Only `reconfigure` reveals this, by refusing to set the newline. An invalid one keeps it from changing anything.
    """
    try:
        file.reconfigure(newline="invalid")
    except ValueError as error:
        return isinstance(error, io.UnsupportedOperation)
    return False
