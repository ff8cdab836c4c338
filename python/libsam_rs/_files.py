"""Tells kinds of files apart, and flushes them."""

from __future__ import annotations

import contextlib
import io
import os
import stat
from _io import _IOBase
from collections.abc import Iterable
from typing import Any

# The base class of all file objects. A test for io.IOBase is much slower, because that class is abstract.
File = _IOBase


def is_regular(file: File) -> bool:
    """Returns True if `file` is a regular file, or is on top of one."""
    with contextlib.suppress(Exception):
        return stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    return False


def without_text_layer(value: Any) -> Any:
    """Returns the binary file below a text file, and any other value as it is."""
    if issubclass(type(value), io.TextIOWrapper):
        with contextlib.suppress(Exception):
            return value.buffer
    return value


def flush(files: Iterable[File]) -> list[File]:
    """Returns the files that it has flushed. One that is closed or broken must not keep it from the others."""
    flushed = []
    for file in files:
        with contextlib.suppress(Exception):
            if file.writable():
                file.flush()
                flushed.append(file)
    return flushed


def plain(files: Iterable[File]) -> list[File]:
    """Returns the regular files that `open` has opened for writing only.

    Flushing any other file could block, run the program's code, or discard what has been read ahead.
    """
    found = []
    for file in files:
        with contextlib.suppress(OSError, ValueError):
            buffer: Any = file.buffer if type(file) is io.TextIOWrapper else file
            is_standard = type(buffer) is io.BufferedWriter and type(buffer.raw) is io.FileIO
            if is_standard and stat.S_ISREG(os.fstat(buffer.fileno()).st_mode):
                found.append(file)
    return found
