"""Reports where an instance has failed, and terminates it."""

from __future__ import annotations

import contextlib
import faulthandler
import os
import sys
from collections.abc import Iterable
from typing import NoReturn

from ._fork import flush_streams


def stderr_descriptor() -> int | None:
    """Returns None if the program has no standard error. Descriptor 2 may then be any of its files."""
    for stream in [sys.stderr, sys.__stderr__]:
        # A replacement such as io.StringIO has no descriptor.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            if stream is not None and stream.fileno() >= 0:
                return stream.fileno()
    return None


def print_stacks_on_failure(hang_signals: Iterable[int]) -> None:
    """Prints the stack of every thread after a crash or one of `hang_signals`, which keep their usual effect.

    Unlike a handler written in Python, faulthandler does not need the GIL.
    """
    descriptor = stderr_descriptor()
    if descriptor is None:
        return

    # The program may have chosen a file of its own.
    if not faulthandler.is_enabled():
        faulthandler.enable(descriptor)

    for number in hang_signals:
        # This fails for 0, for SIGKILL, and for the signals of a crash, which are covered already.
        with contextlib.suppress(OSError, RuntimeError, ValueError):
            faulthandler.register(number, descriptor, chain=True)


def exit_for(error: BaseException) -> NoReturn:
    """Reports `error` as the interpreter would, and exits without waiting for other threads.

    Exit handlers do not run, because they may remove what the next instance needs, such as a temporary directory.
    """
    status = 1
    try:
        if not isinstance(error, SystemExit):
            sys.excepthook(type(error), error, error.__traceback__)
        elif isinstance(error.code, int):
            status = error.code & 0xFF
        elif error.code is not None:
            print(error.code, file=sys.stderr)
        flush_streams()
    finally:
        os._exit(status)
