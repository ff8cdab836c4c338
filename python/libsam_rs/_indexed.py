"""Saves the *indexed files*, which rely on a finalizer to write their index: `ZipFile`s, and dumb and ndbm databases."""

from __future__ import annotations

import contextlib
import inspect
import os
import sys
from typing import Any

from . import _heap
from ._files import is_regular

DUMB_DATABASE = {"dbm.dumb": "_Database"}
ARCHIVE = {"zipfile": "ZipFile"}


def kinds() -> tuple[type, ...]:
    return (*real_classes(DUMB_DATABASE | ARCHIVE), *ndbm_kinds())


def real_classes(names: dict[str, str]) -> tuple[type, ...]:
    """Leaves out a proxy that stands in for a class, because the search cannot ask one for its subclasses."""
    return tuple(_heap.only(type, _heap.imported_classes(names)))


def ndbm_kinds() -> tuple[type, ...]:
    """Returns the class of ndbm databases, for which their module has no name, if the program has imported it."""
    if "_dbm" not in sys.modules:
        return ()

    # With any other metaclass, `repr` could run the program's code.
    return tuple(kind for kind in object.__subclasses__() if type(kind) is type and repr(kind) == "<class '_dbm.dbm'>")


def save(indexed: list[Any]) -> None:
    """Begins with the archives, because a large database can use up the time."""
    # One that is closed or broken must not keep the others from being saved.
    for archive in _heap.only(real_classes(ARCHIVE), indexed):
        with contextlib.suppress(Exception):
            close_archive(archive)

    # An ndbm database has no `sync`.
    for database in _heap.only(ndbm_kinds(), indexed):
        with contextlib.suppress(Exception):
            database.close()

    for database in _heap.only(real_classes(DUMB_DATABASE), indexed):
        with contextlib.suppress(Exception):
            sync_database(database)


def close_archive(archive: Any) -> None:
    if archive.mode == "r" or not is_regular(archive.fp):
        return

    # In append mode, an archive that is not closed loses its old members.
    if archive.mode != "a" and may_discard_itself(archive):
        return

    # An archive refuses to close while a member is being written. That keeps a new one from looking complete, but
    # in append mode the old members need their index. The index overwrites the unfinished member.
    if archive.mode == "a":
        archive._writing = False
    archive.close()


def may_discard_itself(archive: Any) -> bool:
    """Returns True if the class of `archive` has its own way to handle a failure, after which `close` may publish it."""
    kind, base = type(archive), sys.modules["zipfile"].ZipFile

    # An ordinary lookup of a wrapped method can return a new object each time, as with wrapt or functools.partialmethod.
    return any(inspect.getattr_static(kind, name) is not inspect.getattr_static(base, name) for name in ("__exit__", "__del__"))


def sync_database(database: Any) -> None:
    """Replaces the index only with a complete one.

    By itself, `sync` first renames the index to the backup file. The time limit, a full disk or a lack of descriptors
    would then lose keys that the old index still had. So the new index is written to the backup file instead, and
    the database must not be used afterwards.
    """
    index, backup = database._dirfile, database._bakfile
    is_closed = index is None
    if is_closed or not database._modified:
        return

    database._dirfile = backup
    database.sync()
    os.replace(backup, index)
