"""Writes out the regular files of an instance that has failed. This can take seconds, in which its other threads run."""

from __future__ import annotations

import _thread
import atexit
import contextlib
import functools
import operator
import os
import signal
import threading
import time

from . import _buffers, _deadline
from ._library import Error

# How long the search for the files and their flush may delay the exit.
TIMEOUT_S = 10


def write_out(inherited: _buffers.Inherited, suspension: contextlib.AbstractContextManager[None], status: int) -> None:
    """Exits with `status` if time runs out. The caller must exit too, because the program cannot continue afterwards."""
    keep_program_from_exiting()
    limit_time(status)

    with contextlib.ExitStack() as stack:
        # The search holds the GIL, so only the library's thread can send heartbeats. If this fails, either the
        # supervisor has died or the interval still applies.
        with contextlib.suppress(Error, OSError, MemoryError):
            stack.enter_context(suspension)

        _buffers.write_out_regular_files(inherited)


def keep_program_from_exiting() -> None:
    """Prevents an exit that would cut the flush short, and change the status."""
    # A signal handler could raise an exception in this thread. Any thread but the main one gets ValueError here, and
    # runs no handlers.
    with contextlib.suppress(ValueError):
        for number in signal.valid_signals():
            if callable(signal.getsignal(number)):
                signal.signal(number, lambda *_: None)

    # The main thread could reach its end. The newest exit handler runs first.
    atexit.register(time.sleep, TIMEOUT_S)

    # A thread fails if it writes to a compressed file that has been closed, and the program's hook may then exit.
    threading.excepthook = lambda _: None


def limit_time(status: int) -> None:
    # Unlike SIGALRM, a timer keeps the status. The errors mean that no thread can be started.
    with contextlib.suppress(RuntimeError, MemoryError):
        start_timer(status)

    # The timer needs the GIL. If it never gets that, this deadline makes the instance count as hung.
    _deadline.replace_all(TIMEOUT_S)


def start_timer(status: int) -> None:
    """Starts a thread that exits the process with `status` when time is up.

    threading.Timer would wait for its thread to begin, which never happens if there is no memory for the first frame.
    This thread calls only C functions. So it needs no frame, and does not count as a thread of the program either.
    """
    # Unlike time.sleep, this lock is replaced by gevent only together with the thread.
    never_released = _thread.allocate_lock()
    never_released.acquire()

    steps = [functools.partial(never_released.acquire, timeout=TIMEOUT_S), functools.partial(os._exit, status)]
    _thread.start_new_thread(list, (map(operator.methodcaller("__call__"), steps),))
