"""Replaces the lock of tqdm's progress bars if an earlier instance held it when it died.

The lock contains a semaphore that all forked processes share. Libraries such as sentence-transformers take it in every
call, even if they show no progress bar.
"""

from __future__ import annotations

import sys
import threading
from typing import Any

from ._heap import with_subclasses


def replace_lock_if_held() -> None:
    """Leaves a lock alone if the program has chosen it, because the program may also use it for something else."""
    module: Any = sys.modules.get("tqdm.std")
    default_lock: Any = getattr(module, "TqdmDefaultWriteLock", None)
    if default_lock is None or "mp_lock" not in vars(default_lock):
        return

    # Every default lock consists of these two, including one that is created later. A thread of the supervisor may have
    # held them at the fork. A program can do without the semaphore by setting it to None.
    thread_lock, semaphore = getattr(default_lock, "th_lock", None), default_lock.mp_lock
    has_semaphore = type(semaphore).__module__ == "multiprocessing.synchronize"

    # Unless the start method is fork, a new semaphore is a file in /dev/shm, which an instance that dies leaves behind.
    if not is_held(thread_lock) and not (has_semaphore and is_held(semaphore)):
        return

    # The constructor makes a new semaphore if the attribute is missing.
    if has_semaphore:
        del default_lock.mp_lock
    default_lock.th_lock = threading.RLock()
    lock = default_lock()

    # Unlike `get_lock`, this creates no lock in a class that has none.
    for bar in with_subclasses(module.tqdm):
        if type(vars(bar).get("_lock")) is default_lock:
            bar.set_lock(lock)


def is_held(lock: Any) -> bool:
    if lock is None:
        return False

    was_free = lock.acquire(False)
    if was_free:
        lock.release()
    return not was_free
