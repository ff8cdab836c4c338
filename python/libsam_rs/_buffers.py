"""Writes out the buffers of files and log handlers, for an instance that exits without running finalizers.

The next instance gets its own copy of everything that existed at `register`. What was buffered at that time must
therefore not be written, and what was open at that time must not be closed.
"""

from __future__ import annotations

import contextlib
import io
import logging
import os
import stat
import sys
import weakref
from _io import _IOBase
from collections.abc import Iterable
from logging.handlers import BufferingHandler
from typing import Any

from . import _heap

# The base class of all file objects. A test for io.IOBase is much slower, because that class is abstract.
File = _IOBase

# These write the end of their data only when they are closed. Without it, nothing that is appended could be read.
COMPRESSED_FILES = {"gzip": "GzipFile", "bz2": "BZ2File", "lzma": "LZMAFile", "compression.zstd": "ZstdFile"}


class Inherited:
    """The files and log handlers that exist at `register`. The references are weak, so that they can still be freed."""

    def __init__(self, files: list[File]) -> None:
        """Flushes the plain files, so that all that is later found in their buffers belongs to the instance."""
        self.files = weakref.WeakValueDictionary({id(file): file for file in files})
        self.flushed_files = weakref.WeakValueDictionary({id(file): file for file in flush(plain(files))})

        self.handlers = weakref.WeakValueDictionary({id(handler): handler for handler in log_handlers()})
        self.records = {id(record): record for buffer in record_buffers() for record in buffer}

    def own_files(self) -> list[File]:
        """Returns the files that this instance has opened."""
        return [file for file in _heap.find_newer(File, oldest=self) if id(file) not in self.files]


def write_out(inherited: Inherited, own_files: list[File]) -> None:
    """Begins with the regular files, because a log handler or a pipe may block."""
    flush(plain(own_files))

    shut_down_logging(inherited)

    # A text file may be on top of a compressed file, which is itself on top of another file.
    flush(own_files)
    close_compressed(own_files)
    flush([*inherited.flushed_files.values(), *own_files])


def write_out_regular_files(inherited: Inherited) -> None:
    """Leaves out pipes and sockets, which may block, and log handlers, which may also write inherited records again."""
    # These need no search, so they are safe even if the search runs out of time or memory.
    flush(inherited.flushed_files.values())

    own_files = inherited.own_files()
    flush(plain(own_files))

    # A text file may be on top of a compressed file, which is itself on top of another file.
    regular_files = flush(filter(is_regular, own_files))
    close_compressed(regular_files)
    flush([*inherited.flushed_files.values(), *regular_files])


def is_regular(file: File) -> bool:
    """Returns True if `file` is a regular file, or is on top of one."""
    with contextlib.suppress(Exception):
        return stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    return False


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


def close_compressed(files: Iterable[File]) -> None:
    kinds = tuple(getattr(sys.modules.get(module), name, ()) for module, name in COMPRESSED_FILES.items())
    for file in files:
        with contextlib.suppress(Exception):
            if issubclass(type(file), kinds) and file.writable():
                file.close()


def log_handlers() -> list[logging.Handler]:
    """Returns the handlers in the order of `logging.shutdown`, in which each precedes the one that it writes to."""
    handlers = [reference() for reference in reversed(getattr(logging, "_handlerList", []))]
    return [handler for handler in handlers if handler is not None]


def record_buffers() -> list[list[logging.LogRecord]]:
    handlers = [handler for handler in log_handlers() if isinstance(handler, BufferingHandler)]

    # A subclass may keep its records in another way.
    buffers = [vars(handler).get("buffer") for handler in handlers]
    return [buffer for buffer in buffers if isinstance(buffer, list)]


def shut_down_logging(inherited: Inherited) -> None:
    for buffer in record_buffers():
        buffer[:] = [record for record in buffer if id(record) not in inherited.records]

    for handler in log_handlers():
        # A handler that fails must not keep the others from being flushed.
        with contextlib.suppress(Exception):
            if id(handler) not in inherited.handlers:
                logging.shutdown([weakref.ref(handler)])
            elif getattr(handler, "flushOnClose", True):
                handler.flush()
