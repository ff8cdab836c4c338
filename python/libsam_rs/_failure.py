"""Reports where an instance has failed."""

from __future__ import annotations

import contextlib
import faulthandler
import sys
from collections.abc import Iterable

from ._fork import flush_streams


def stderr_descriptor() -> int | None:
    """Returns None if the program has no standard error. Descriptor 2 may then be any of its files."""
    for stream in [sys.stderr, sys.__stderr__]:
        # A replacement without a descriptor may raise any exception, or return None.
        with contextlib.suppress(Exception):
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


def exit_status(error: BaseException) -> int:
    if isinstance(error, SystemExit) and isinstance(error.code, int):
        return error.code & 0xFF
    return 1


def report(error: BaseException) -> None:
    """Reports `error` as the interpreter would, and flushes the standard streams."""
    if not isinstance(error, SystemExit):
        sys.excepthook(type(error), error, error.__traceback__)
    elif error.code is not None and not isinstance(error.code, int):
        print(error.code, file=sys.stderr)
    flush_streams()
