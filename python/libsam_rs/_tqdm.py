"""Replaces the lock of tqdm's progress bars, which an earlier instance may have held when it died.

The lock contains a semaphore that all forked processes share. Libraries such as sentence-transformers take it in every
call, even if they show no progress bar.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from typing import Any


def replace_lock() -> None:
    """Leaves a lock alone if the program has chosen it, because the program may also use it for something else."""
    module: Any = sys.modules.get("tqdm.std")
    default_lock: Any = getattr(module, "TqdmDefaultWriteLock", None)
    if default_lock is None or "mp_lock" not in vars(default_lock):
        return

    # Every default lock consists of these two, including one that is created later. The constructor makes a new
    # semaphore if there is none, and takes the other lock, which a thread of the supervisor may have held at the fork.
    del default_lock.mp_lock
    default_lock.th_lock = threading.RLock()
    lock = default_lock()

    # Unlike `get_lock`, this creates no lock in a class that has none.
    for bar in with_subclasses(module.tqdm):
        if type(vars(bar).get("_lock")) is default_lock:
            bar.set_lock(lock)


def with_subclasses(base: Any) -> Iterator[Any]:
    yield base
    for subclass in base.__subclasses__():
        yield from with_subclasses(subclass)
