"""Keeps an instance that will be restarted from running the exit handlers and finalizers that it has inherited.

They may remove what the next instance needs, such as a temporary directory.
"""

from __future__ import annotations

import atexit
import contextlib
import glob
import inspect
import os
import time
from pathlib import Path
from types import FrameType
from typing import Callable

from ._fork import flush_streams
from ._library import LIBRARY, sam_python_heartbeat

# How long the supervisor may take to report a stop request. After Ctrl-C, both processes get the signal at once.
STOP_REQUEST_TIMEOUT_S = 1
POLL_S = 0.002

kept_frames: list[FrameType] = []


def keep_callers_alive() -> None:
    """Keeps the local variables of the running functions from being finalized when those functions return."""
    kept_frames.clear()
    frame = inspect.currentframe()
    while frame is not None:
        kept_frames.append(frame)
        frame = frame.f_back


def read_status_page(supervisor_directory: str) -> bytes | None:
    """Returns the page that sam-status reads, or None if /proc does not give this process access to it."""
    for link in glob.glob(f"{supervisor_directory}/fd/*"):
        with contextlib.suppress(OSError):
            if os.readlink(link) == "/memfd:sam-status (deleted)":
                return Path(link).read_bytes()
    return None


def may_be_stopping(supervisor_directory: str) -> bool:
    """Returns False if the supervisor is alive, and is known to have received no stop request."""
    give_up_at = time.monotonic() + STOP_REQUEST_TIMEOUT_S
    while True:
        is_last_look = time.monotonic() > give_up_at
        page = read_status_page(supervisor_directory)
        if page is None or b"\nend_is_final true\n" in page:
            return True

        # The wait must not count as a hang.
        code = sam_python_heartbeat()
        if code == LIBRARY:
            return True
        if is_last_look:
            return False
        time.sleep(POLL_S)


def skip_inherited_before_restart(is_exit_a_failure: Callable[[], bool], supervisor_directory: str) -> None:
    """Must be called right after the fork. Exit handlers run in reverse order, so the instance's own ones still run."""

    def exit_if_restarted() -> None:
        if is_exit_a_failure() and not may_be_stopping(supervisor_directory):
            flush_streams()
            # Python does not tell an exit handler the status.
            os._exit(1)
        kept_frames.clear()

    atexit.register(exit_if_restarted)
