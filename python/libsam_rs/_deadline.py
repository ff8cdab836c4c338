"""Deadlines for jobs and requests. The library keeps their times, and this module remembers who has opened them."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import ctypes
import enum
import functools
import inspect
import math
import os
import threading
import time
import traceback
import warnings
from collections.abc import Awaitable, Coroutine, Iterator
from concurrent.futures import Future
from datetime import timedelta
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType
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

# Results whose work may be done after the call. A wrapper would hide their other methods, and keeping the deadline open
# would restart a program whose task runs in the background, or whose client no longer reads a stream.
UNFINISHED_RESULTS = (Awaitable, Future, GeneratorType, AsyncGeneratorType, contextlib._GeneratorContextManagerBase)
FUTURE_ADVICE = "put `with sam.deadline(...)` around the work, or around the wait for it"
GENERATOR_ADVICE = "put `with sam.deadline(...)` around each step, but never around a `yield`"


class Obstacle(enum.Enum):
    """A reason why deadlines have no effect in a supervised program."""

    NO_INTERVAL = "with register(interval=None)"
    NOT_STARTED = "until `with instance:` has been entered"
    ENDED = "after `with instance:` has ended supervision"
    FORKED = "in a process that the instance has forked, unless that process sends the heartbeats"


is_supervised = False
has_interval = False
obstacle: Obstacle | None = None
# The thread that has called `register`.
first_thread = 0
# The deadlines that are open although the program has not called `register`.
unsupervised: list[deadline] = []
# The time of the monotonic clock at which a deadline was last seen to be overdue.
last_overdue = -math.inf
# The owner and the milliseconds of each open deadline that has not been reported, by the time at which it is due.
unreported: dict[int, tuple[Owner, int]] = {}


class deadline:
    """Limits the time of a job or a request, as a `with` block or as a decorator of a plain or an async function.

    While a deadline is overdue in any thread or task, the instance sends no heartbeats, even during a suspension. It
    is therefore restarted like any hung instance, at most one interval later. During a stop, a job that blocks the
    thread which sends the heartbeats has `shutdown_time` instead.

    If a decorated function returns a coroutine, awaiting that has a deadline of the same length. In a generator, put a
    deadline around each step and never around a `yield`, where it would stay open if nobody asks for the next item.

    A deadline has no effect in a program that has not called `register`, such as a unit test. In an instance, a
    deadline that cannot work gives a RuntimeWarning.
    """

    __module__ = "libsam_rs"
    __slots__ = ("_duration_ms", "_open")

    def __init__(self, seconds: float | timedelta) -> None:
        self._duration_ms = _settings.milliseconds("a deadline", seconds, most_ms=_settings.MAX_INTERVAL_MS)
        # Several threads or tasks may be inside the same object, each with its own due time.
        self._open: list[tuple[Owner, int]] = []

    def __enter__(self) -> None:
        if not is_supervised:
            unsupervised.append(self)
            return
        if obstacle is not None:
            warn_of(obstacle)
        if not has_interval:
            return

        owner = current_owner()
        due_ns = sam_python_open_deadline(self._duration_ms)
        self._open.append((owner, due_ns))
        unreported[due_ns] = (owner, self._duration_ms)

    def __exit__(self, *exception: object) -> None:
        global last_overdue

        entries = self._open.copy()
        if not entries:
            with contextlib.suppress(ValueError):
                unsupervised.remove(self)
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
            raise TypeError(f"a deadline cannot decorate a generator: {GENERATOR_ADVICE}")
        seconds = self._duration_ms / 1000

        def call(*arguments: Any, **keywords: Any) -> Any:
            with deadline(seconds):
                result = function(*arguments, **keywords)

            # Unlike isinstance, `type` does not evaluate lazy proxies.
            if type(result) is CoroutineType:
                return with_deadline(result, seconds)
            if has_interval and issubclass(type(result), UNFINISHED_RESULTS):
                warn_of_unfinished(function, result)
            return result

        async def call_and_await(*arguments: Any, **keywords: Any) -> Any:
            with deadline(seconds):
                return await function(*arguments, **keywords)

        is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        return cast(Function, functools.wraps(function)(call_and_await if is_async else call))


class OwnedCoroutine:
    """Closes a coroutine whose wrapper is cancelled before its first step. Python would report it as never awaited."""

    def __init__(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        self.coroutine = coroutine

    def __del__(self) -> None:
        self.coroutine.close()


def with_deadline(coroutine: CoroutineType[Any, Any, Any], seconds: float) -> Coroutine[Any, Any, Any]:
    """Returns a coroutine of the same name. Its deadline opens only when it starts, which it may never do."""

    async def await_result(owned: OwnedCoroutine) -> Any:
        with deadline(seconds):
            return await owned.coroutine

    wrapper = cast("CoroutineType[Any, Any, Any]", await_result(OwnedCoroutine(coroutine)))
    wrapper.__name__ = coroutine.__name__
    wrapper.__qualname__ = coroutine.__qualname__
    return wrapper


def warn_of_unfinished(function: object, result: object) -> None:
    name = getattr(function, "__qualname__", type(function).__qualname__)
    advice = FUTURE_ADVICE if issubclass(type(result), (Awaitable, Future)) else GENERATOR_ADVICE
    message = f"the deadline of {name} does not cover the {type(result).__name__} that it returns: {advice}"
    warnings.warn(message, RuntimeWarning, stacklevel=3)


def warn_of(reason: Obstacle) -> None:
    # Threads are often started just before the block. Their deadlines take effect as soon as it is entered.
    if reason is Obstacle.NOT_STARTED and threading.get_ident() != first_thread:
        return

    # Point at the program's code, and not at the wrapper of a decorated function.
    level = 1
    frame = inspect.currentframe()
    while frame is not None and frame.f_globals is globals():
        level += 1
        frame = frame.f_back
    warnings.warn(f"deadlines have no effect {reason.value}", RuntimeWarning, stacklevel=level)


def enable(interval: float | None) -> None:
    """Prepares for deadlines in this instance."""
    global is_supervised, has_interval, first_thread

    is_supervised = True
    has_interval = interval is not None
    first_thread = threading.get_ident()
    set_obstacle(Obstacle.NOT_STARTED)

    # A child would never close the deadlines of its parent's other threads.
    os.register_at_fork(after_in_child=close_all)
    os.register_at_fork(after_in_child=lambda: set_obstacle(Obstacle.FORKED))
    # The library's thread must not call `report_overdue` once the interpreter is gone.
    atexit.register(close_all)


def set_obstacle(new: Obstacle | None) -> None:
    global obstacle

    obstacle = new if has_interval else Obstacle.NO_INTERVAL


def warn_of_unsupervised() -> None:
    if unsupervised:
        message = "a deadline that was opened before register has no effect: open it inside `with instance:`"
        warnings.warn(message, RuntimeWarning, stacklevel=3)


def close_all() -> None:
    unreported.clear()
    libsam_with_gil.sam_python_clear_deadlines()


def replace_all(seconds: int) -> None:
    """Replaces the open deadlines, and all that the program opens later, with one that is never closed."""
    global has_interval

    has_interval = False
    close_all()
    sam_python_open_deadline(seconds * 1000)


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
