"""Pauses the garbage collector while the frames of other threads are being read.

In Python 3.11, such a reading allocates objects, and any allocation can start a collection. Its finalizers can wait for
a lock that the reading holds, or release the GIL, so that a thread leaves the frame that is being read.
"""

from __future__ import annotations

import contextlib
import gc
import os
import threading
from collections.abc import Iterator

# The pause is a threshold that is never reached, because any thread's gc.enable would undo gc.disable.
UNREACHABLE_THRESHOLD = 2**31 - 1

# Guards the two variables below. It is reentrant for the sake of signal handlers and finalizers.
lock = threading.RLock()
pauses: set[object] = set()
program_threshold = 0


@contextlib.contextmanager
def paused() -> Iterator[None]:
    """Pauses may be nested, and may overlap in different threads."""
    pause = object()
    try:
        begin(pause)
        yield
    finally:
        end(pause)


def begin(pause: object) -> None:
    global program_threshold

    with lock:
        if pauses:
            pauses.add(pause)
            return

        # Another thread may fork between any two steps, so the threshold changes only while a pause is listed.
        program_threshold = gc.get_threshold()[0]
        pauses.add(pause)
        gc.set_threshold(UNREACHABLE_THRESHOLD)


def end(pause: object) -> None:
    with lock:
        if pauses == {pause}:
            restore_threshold()
        pauses.discard(pause)


def restore_threshold() -> None:
    """Keeps a threshold that the program has set during the pause."""
    if gc.get_threshold()[0] == UNREACHABLE_THRESHOLD:
        gc.set_threshold(program_threshold)


def end_inherited_pauses() -> None:
    """The threads that have paused the collector, or hold the lock, do not exist in the child of a fork."""
    global lock

    lock = threading.RLock()
    if pauses:
        restore_threshold()
    pauses.clear()


os.register_at_fork(after_in_child=end_inherited_pauses)
