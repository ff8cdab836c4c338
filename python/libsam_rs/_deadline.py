"""Deadlines for jobs and requests. The library keeps their times, and this module remembers who has opened them."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import ctypes
import functools
import inspect
import math
import os
import threading
import time
import traceback
import warnings
from collections.abc import Iterator
from datetime import timedelta
from types import FrameType
from typing import Any, Callable, TypeVar, Union, cast

from . import _settings
from ._failure import stderr_descriptor
from ._library import (
    libsam_with_gil,
    sam_python_close_deadline,
    sam_python_open_deadline,
)

Function = TypeVar("Function", bound=Callable[..., Any])
# A task, or the identifier of a thread.
Owner = Union["asyncio.Task[Any]", int]

# When a database stops, thousands of requests may become overdue at once, and all for the same reason.
MAX_DEADLINES_PER_REPORT = 10

is_supervised = False
has_interval = False
# The time of the monotonic clock at which a deadline was last seen to be overdue.
last_overdue = -math.inf
# The owner and the milliseconds of each open deadline that has not been reported, by the time at which it is due.
unreported: dict[int, tuple[Owner, int]] = {}


class deadline:
    """Limits the time of a job or a request, as a `with` block or as a decorator of a plain or an async function.

    While a deadline is overdue in any thread or task, the instance sends no heartbeats, even during a suspension. It
    is therefore restarted like any hung instance, at most one interval later.

    A deadline has no effect in a program that has not called `register`, such as a unit test.
    """

    __module__ = "libsam_rs"
    __slots__ = ("_duration_ms", "_open")

    def __init__(self, seconds: float | timedelta) -> None:
        self._duration_ms = _settings.milliseconds("a deadline", seconds, most_ms=_settings.MAX_INTERVAL_MS)
        # Several threads or tasks may be inside the same object, each with its own due time.
        self._open: list[tuple[Owner, int]] = []

    def __enter__(self) -> None:
        if not has_interval:
            if is_supervised:
                warnings.warn("deadlines have no effect with register(interval=None)", RuntimeWarning, stacklevel=2)
            return

        owner = current_owner()
        due_ns = sam_python_open_deadline(self._duration_ms)
        self._open.append((owner, due_ns))
        unreported[due_ns] = (owner, self._duration_ms)

    def __exit__(self, *exception: object) -> None:
        global last_overdue

        entries = self._open.copy()
        if not entries:
            return

        # A generator may leave its block in another thread or task than the one that has entered it.
        entry = entries[0]
        if len(entries) > 1:
            owner = current_owner()
            entry = next((other for other in reversed(entries) if other[0] == owner), entry)
        self._open.remove(entry)

        _, due_ns = entry
        unreported.pop(due_ns, None)
        was_overdue = sam_python_close_deadline(due_ns)
        if was_overdue:
            last_overdue = time.monotonic()

    def __call__(self, function: Function) -> Function:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a deadline cannot decorate a generator: use `with sam.deadline(...)` inside it")
        seconds = self._duration_ms / 1000

        def call(*arguments: Any, **keywords: Any) -> Any:
            with deadline(seconds):
                return function(*arguments, **keywords)

        async def call_and_await(*arguments: Any, **keywords: Any) -> Any:
            with deadline(seconds):
                return await function(*arguments, **keywords)

        is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        return cast(Function, functools.wraps(function)(call_and_await if is_async else call))


def enable(interval: float | None) -> None:
    """Lets deadlines take effect in this instance."""
    global is_supervised, has_interval

    is_supervised = True
    has_interval = interval is not None

    # A child would never close the deadlines of its parent's other threads.
    os.register_at_fork(after_in_child=close_all)
    # The library's thread must not call `report_overdue` once the interpreter is gone.
    atexit.register(close_all)


def close_all() -> None:
    unreported.clear()
    libsam_with_gil.sam_python_clear_deadlines()


def current_owner() -> Owner:
    try:
        return asyncio.current_task() or threading.get_ident()
    except RuntimeError:
        return threading.get_ident()


def report_overdue() -> None:
    """Prints each overdue deadline once, with the stack of its task, which the stacks of the threads do not show."""
    global last_overdue

    last_overdue = time.monotonic()
    now_ns = time.monotonic_ns()
    overdue = [unreported.pop(due_ns, None) for due_ns in sorted(unreported.copy()) if due_ns < now_ns]
    text = "".join(describe(*entry) for entry in overdue[:MAX_DEADLINES_PER_REPORT] if entry is not None)

    # A hung thread may hold the lock of sys.stderr.
    descriptor = stderr_descriptor()
    if text and descriptor is not None:
        with contextlib.suppress(OSError):
            os.write(descriptor, text.encode(errors="backslashreplace"))


REPORT_OVERDUE = ctypes.CFUNCTYPE(None)(report_overdue)


def describe(owner: Owner, duration_ms: int) -> str:
    heading = f"A deadline of {duration_ms / 1000:g} s is overdue"
    if isinstance(owner, int):
        # faulthandler identifies threads in this form.
        return f"{heading} in thread {owner:#018x}\n"

    stack = traceback.StackSummary.extract((frame, frame.f_lineno) for frame in awaiting_frames(owner))
    return f"{heading} in task {owner.get_name()!r} (most recent call last):\n{''.join(stack.format())}"


def awaiting_frames(task: asyncio.Task[Any]) -> Iterator[FrameType]:
    """Follows the chain of `await` expressions. Task.get_stack returns only its first frame."""
    awaitable: Any = task.get_coro()
    while frame := getattr(awaitable, "cr_frame", None) or getattr(awaitable, "gi_frame", None):
        yield frame
        awaitable = getattr(awaitable, "cr_await", None) or getattr(awaitable, "gi_yieldfrom", None)
