"""Reads the local variables of other threads while they are running."""

from __future__ import annotations

import inspect
import sys
import traceback
from types import FrameType

from . import _collector
from ._threads import top_frames_of_other_threads


@_collector.paused()
def values() -> list[object]:
    """Returns the values of the local variables of all functions that are running in other threads.

    Returns none without the GIL, because reading the variables of a running thread can then crash the interpreter.
    """
    is_gil_enabled = getattr(sys, "_is_gil_enabled", lambda: True)
    if not is_gil_enabled():
        return []

    frames = [frame for top in top_frames_of_other_threads().values() for frame, _ in traceback.walk_stack(top)]

    # The locals of a module's frame are its globals.
    functions = [frame for frame in frames if frame.f_code.co_flags & inspect.CO_OPTIMIZED]
    found = [value for frame in functions for value in values_of(frame)]

    if sys.version_info < (3, 13):
        # A tracer or a profiler gets the frame as an argument. When it returns, the snapshot replaces the variables.
        traced = {id(value) for value in found if type(value) is FrameType}
        for frame in functions:
            if frame.f_trace is None and id(frame) not in traced:
                release_snapshot(frame)
    return found


def values_of(frame: FrameType) -> list[object]:
    """Leaves out the variables of an enclosing function."""
    return [value for name, value in list(frame.f_locals.items()) if name not in frame.f_code.co_freevars]


def release_snapshot(frame: FrameType) -> None:
    """Lets the thread finalize the objects that it drops, such as a file that it is about to rename.

    Before Python 3.13, `f_locals` is a snapshot that stays with the frame, and keeps those objects alive.
    """
    snapshot = frame.f_locals

    # Three references come from the frame, the variable and the argument. A result of `locals` would be a fourth.
    is_in_use = sys.getrefcount(snapshot) > 3
    if is_in_use:
        return

    # Any other entries have been added by the thread, as with `exec`.
    code = frame.f_code
    for name in [*code.co_varnames, *code.co_cellvars, *code.co_freevars]:
        snapshot.pop(name, None)
