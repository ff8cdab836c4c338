"""Inspects the other threads, above all those that exist at `register`, none of which a fork copies."""

from __future__ import annotations

import glob
import re
import sys
import threading
import time
import warnings
from types import FrameType

from . import _collector
from ._library import Error, libc

# How long to wait for the threads that a fork handler has stopped. The kernel lists them a little longer.
THREAD_EXIT_TIMEOUT_S = 0.25


def top_frames_of_other_threads() -> dict[int, FrameType]:
    """Returns the innermost frame of each other thread that runs Python code, by the identifier of the thread."""
    # gevent and eventlet make `threading` list their greenlets, which do survive a fork. They replace neither of these.
    # The first call releases the GIL, so in the other order the frames could be outdated.
    this_thread = libc.pthread_self()
    with _collector.paused():
        # In a variable, the dictionary would form a cycle with this frame, and keep the callers' files alive.
        return {identifier: frame for identifier, frame in sys._current_frames().items() if identifier != this_thread}


def other_threads() -> dict[int, threading.Thread | None]:
    """Returns the other threads that run Python code. The value is None if `threading` has not started the thread."""
    identifiers = list(top_frames_of_other_threads())

    known = {thread.ident: thread for thread in threading.enumerate()}
    return {identifier: known.get(identifier) for identifier in identifiers}


def require_only_daemons(threads: dict[int, threading.Thread | None]) -> None:
    """Refuses the threads whose work the interpreter would wait for at its exit."""
    names = sorted(thread.name for thread in threads.values() if thread is not None and not thread.daemon)
    if names:
        raise Error(
            f"cannot register while other threads run ({', '.join(names)}), because a fork copies only one: "
            "call register in the main thread, and start threads after it"
        )


def without_numbers(name: str) -> str:
    """Returns what the name of a thread, such as "Thread-1 (export)", has in common with that of its successor."""
    return re.sub(r"\d+", "", name)


def warn_of_lost_daemons(threads: dict[int, threading.Thread | None]) -> None:
    """Warns of the `threads` of the supervisor that no fork hook has started again in this instance."""
    restarted = [without_numbers(thread.name) for thread in other_threads().values() if thread is not None]

    lost = []
    for identifier, thread in threads.items():
        if thread is None:
            lost.append(f"thread {identifier:#x}")
        elif without_numbers(thread.name) in restarted:
            restarted.remove(without_numbers(thread.name))
        # tqdm leaves this thread behind after any progress bar, and works without it.
        elif type(thread).__name__ != "TMonitor":
            lost.append(thread.name)

    if lost:
        message = (
            f"daemon threads that were started before register ({', '.join(sorted(lost))}) do not run in the "
            "instances: if the program needs them, start them after register"
        )
        warnings.warn(message, RuntimeWarning, stacklevel=3)


def warn_of_native_threads(supervisor_directory: str, python_threads: int) -> None:
    """Warns of the threads, other than Python's, that remain in the supervisor, whose directory in /proc is given.

    A library that is prepared for a fork, such as OpenBLAS, has stopped its threads in a fork handler.
    """
    deadline = time.monotonic() + THREAD_EXIT_TIMEOUT_S
    while (count := len(glob.glob(f"{supervisor_directory}/task/*")) - python_threads) > 0:
        if time.monotonic() > deadline:
            message = (
                f"native threads that were started before register ({count}) do not exist in the instances, so a "
                'library that waits for them will hang: see "Native threads" in the Python guide of libsam-rs'
            )
            warnings.warn(message, RuntimeWarning, stacklevel=3)
            return
        time.sleep(0.001)
