"""Closes compressed files, which write the end of their data only then."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterable

from . import _heap, _thread_variables
from ._files import File, without_text_layer

CLASSES = {"gzip": "GzipFile", "bz2": "BZ2File", "lzma": "LZMAFile", "compression.zstd": "ZstdFile"}


def among(files: Iterable[File]) -> list[File]:
    return _heap.only(_heap.imported_classes(CLASSES), files)


def close(files: Iterable[File]) -> None:
    for file in among(files):
        with contextlib.suppress(Exception):
            if file.writable():
                file.close()


def without_those_of_other_threads(files: list[File], inherited_descriptors: set[int]) -> list[File]:
    """Leaves out the compressed files that another thread may be writing, and the text files on top of them.

    A close would make such a file look complete, and a flush beside a write can corrupt it. A file that later instances
    continue is not left out, because nothing that follows an unfinished stream can be read.
    """
    candidates = {id(file) for file in among(files) if not is_continued(file, inherited_descriptors)}
    if not candidates:
        return files

    held = candidates & {id(without_text_layer(value)) for value in _thread_variables.values()}
    return [file for file in files if id(without_text_layer(file)) not in held]


def is_continued(file: File, inherited_descriptors: set[int]) -> bool:
    """Returns True if `file` is in append mode, or writes to one of `inherited_descriptors`, whose offset is shared."""
    with contextlib.suppress(Exception):
        descriptor = file.fileno()
        return descriptor in inherited_descriptors or bool(fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_APPEND)
    return False
