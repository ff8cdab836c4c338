"""Writes out the buffers of files and log handlers, for an instance that exits without running finalizers.

The next instance gets its own copy of everything that existed at `register`. What was buffered at that time must
therefore not be written, and what was open at that time must not be closed.
"""

from __future__ import annotations

import contextlib
import io
import logging
import weakref
from dataclasses import dataclass
from logging.handlers import BufferingHandler

from . import _compressed, _heap, _indexed, _threads
from ._files import File, flush, is_regular, plain


@dataclass
class Own:
    """What an instance has opened itself."""

    files: list[File]
    # Empty if the program has another thread, which could change one while its index is being written.
    indexed: list[object]

    def leave_to_other_threads(self, inherited: Inherited) -> None:
        """Drops the references to their compressed files, because a thread may rely on a finalizer to close one."""
        self.files = _compressed.without_those_of_other_threads(self.files, inherited.descriptors())


class Inherited:
    """The files, indexed files and log handlers that exist at `register`.

    The references are weak, so that they can still be freed.
    """

    def __init__(self, files: list[File], indexed: list[object]) -> None:
        """Flushes the plain files, so that all that is later found in their buffers belongs to the instance."""
        # An ndbm database allows no weak reference. If it is freed, a new one that gets its id counts as inherited.
        self.ndbm_ids = {id(database) for database in _heap.only(_indexed.ndbm_kinds(), indexed)}
        others = [item for item in [*files, *indexed] if id(item) not in self.ndbm_ids]
        self.objects = weakref.WeakValueDictionary({id(item): item for item in others})

        self.flushed_files = weakref.WeakValueDictionary({id(file): file for file in flush(plain(files))})

        self.handlers = weakref.WeakValueDictionary({id(handler): handler for handler in log_handlers()})
        self.records = {id(record): record for buffer in record_buffers() for record in buffer}

    def descriptors(self) -> set[int]:
        """Returns the descriptors of the files that are still open."""
        return {file.fileno() for file in self.objects.values() if type(file) is io.FileIO and not file.closed}

    def find_own(self) -> Own:
        indexed_kinds = () if _threads.top_frames_of_other_threads() else _indexed.kinds()
        found = _heap.find_newer((File, *indexed_kinds), oldest=self)

        # Any other kind of object may have reused the id of a database.
        inherited_ndbm_ids = self.ndbm_ids & {id(database) for database in _heap.only(_indexed.ndbm_kinds(), found)}
        own = [item for item in found if id(item) not in self.objects and id(item) not in inherited_ndbm_ids]
        return Own(_heap.only(File, own), _heap.only(indexed_kinds, own))


def write_out(inherited: Inherited, own: Own) -> None:
    """Begins with the regular files, because a log handler or a pipe may block. Leaves out the indexes."""
    flush(plain(own.files))

    shut_down_logging(inherited)

    # A text file may be on top of a compressed file, which is itself on top of another file.
    own.leave_to_other_threads(inherited)
    flush(own.files)
    _compressed.close(own.files)
    flush([*inherited.flushed_files.values(), *own.files])


def write_out_regular_files(inherited: Inherited) -> None:
    """Leaves out pipes and sockets, which may block, and log handlers, which may also write inherited records again."""
    # These need no search, so they are safe even if the search runs out of time or memory.
    flush(inherited.flushed_files.values())

    own = inherited.find_own()
    flush(plain(own.files))

    # A text file may be on top of a compressed file, which is itself on top of another file.
    own.leave_to_other_threads(inherited)
    regular_files = flush(filter(is_regular, own.files))
    _compressed.close(regular_files)
    flush([*inherited.flushed_files.values(), *regular_files])

    _indexed.save(own.indexed)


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
