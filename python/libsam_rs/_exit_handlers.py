"""Keeps an instance that will be restarted from running the exit handlers and finalizers that it has inherited.

They may remove what the next instance needs, such as a temporary directory.
"""

from __future__ import annotations

import atexit
import ctypes
import inspect
import os
import signal
import time
from types import FrameType
from typing import Callable, NoReturn

from . import _buffers, _deadline, _files, _indexed
from ._fork import flush_streams
from ._library import (
    libsam_with_gil,
    sam_python_heartbeat,
    sam_python_is_restart_ruled_out,
)

# How long the supervisor may take to report a stop request. After Ctrl-C, both processes get the signal at once.
STOP_REQUEST_TIMEOUT_S = 1
POLL_S = 0.002
# How long files and log handlers may delay a restart.
FLUSH_TIMEOUT_S = 2
# How long the search for the files may take. Its time grows with the number of objects.
SEARCH_TIMEOUT_S = 10
# How long databases and archives may take to write their index, whose size has no limit.
INDEX_TIMEOUT_S = 10

kept_frames: list[FrameType] = []


def keep_callers_alive() -> None:
    """Keeps the local variables of the running functions from being finalized when those functions return."""
    kept_frames.clear()
    frame = inspect.currentframe()
    while frame is not None:
        kept_frames.append(frame)
        frame = frame.f_back


def is_restart_coming(give_up_at: float) -> bool:
    """Returns True if the supervisor is alive, and has received no stop request by the time `give_up_at`."""
    while True:
        is_last_look = time.monotonic() > give_up_at
        if sam_python_is_restart_ruled_out():
            return False

        # The wait must not count as a hang.
        sam_python_heartbeat()
        if is_last_look:
            return True
        time.sleep(POLL_S)


def replace_interval_with_alarm(seconds: int) -> None:
    # A flush may wait for a full pipe, or for a lock that a hung thread holds. There may be no interval to end that
    # wait, and a signal handler cannot interrupt the wait for the lock of a file.
    signal.alarm(seconds)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])

    # The search for files holds the GIL, so only the library's thread can send heartbeats. If the call fails, either no
    # heartbeats are due or the interval still applies.
    _deadline.close_all()
    libsam_with_gil.sam_python_suspend(_deadline.REPORT_OVERDUE)


def flush_and_exit(inherited: _buffers.Inherited) -> NoReturn:
    try:
        flush_streams()
        replace_interval_with_alarm(SEARCH_TIMEOUT_S)

        # These need no search, so they are safe even if the search runs out of time or memory.
        _files.flush(inherited.flushed_files.values())
        own = inherited.find_own()

        signal.alarm(FLUSH_TIMEOUT_S)
        _buffers.write_out(inherited, own)
        flush_streams()

        signal.alarm(INDEX_TIMEOUT_S)
        _indexed.save(own.indexed)
    finally:
        # Python does not tell an exit handler the status.
        os._exit(1)


def skip_inherited_before_restart(is_exit_a_failure: Callable[[], bool], inherited: _buffers.Inherited) -> None:
    """Must be called right after the fork. Exit handlers run in reverse order, so the instance's own ones still run."""
    give_up_at: float | None = None

    def exit_if_restarted() -> None:
        nonlocal give_up_at
        if give_up_at is None:
            give_up_at = time.monotonic() + STOP_REQUEST_TIMEOUT_S

        if is_exit_a_failure() and is_restart_coming(give_up_at):
            flush_and_exit(inherited)
        kept_frames.clear()

    # A signal handler may raise an exception at any point, after which atexit would go on to the inherited handlers.
    python = ctypes.pythonapi
    call_until_done = libsam_with_gil.sam_python_call_until_done
    atexit.register(call_until_done, exit_if_restarted, python.PyObject_CallNoArgs, python.PyErr_Clear)
