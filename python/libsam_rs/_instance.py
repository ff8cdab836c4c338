"""The calls that a supervised process makes."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import math
import os
import signal
import threading
from collections.abc import AsyncIterator, Iterator
from time import monotonic
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn, cast

from . import _buffers, _deadline, _exit_handlers, _failure, _heap, _last_flush
from ._event_loop import HealthCheck, HeartbeatTimer
from ._library import (
    BAD_HANDLE,
    INTERRUPT,
    INVALID_PARAM,
    LIBRARY,
    OK,
    SUPERVISOR_LOST,
    TIMEOUT,
    Error,
    check,
    libsam,
    libsam_with_gil,
    sam_python_heartbeat,
)

if TYPE_CHECKING:
    from typing_extensions import Self

# These exceptions usually mean that somebody has asked the program to stop, but only the supervisor knows.
INTERRUPTIONS = (KeyboardInterrupt, asyncio.CancelledError, GeneratorExit)
TRIO_INTERRUPTIONS = {"trio": "Cancelled"}
# Before Python 3.11, Trio raises the groups of the backport `exceptiongroup`.
EXCEPTION_GROUPS = {"builtins": "BaseExceptionGroup", "exceptiongroup": "BaseExceptionGroup"}

# A program that is warned with one of these signals may answer with a graceful shutdown, which may take this long.
SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
USUAL_STOP_TIMEOUT_S = 90

HEALTH_CHECKING_ERRORS = {LIBRARY: SUPERVISOR_LOST, BAD_HANDLE: "supervision has ended"}
STORE_ERRORS = {
    LIBRARY: "the supervisor has died, or the program has closed a file descriptor of the library",
    BAD_HANDLE: "supervision has ended",
}


class Instance:
    """One run of the program under its supervisor. `register` returns one in each forked process.

    Inside `with instance:`, the program has to send heartbeats, and is restarted if it fails. `async with instance:`
    also sends the heartbeats from the running asyncio loop, and may be nested in a `with` block.

    Leaving the block normally or by `sys.exit(0)` ends supervision. KeyboardInterrupt, GeneratorExit,
    asyncio.CancelledError, trio.Cancelled and exception groups that hold only those propagate, and leave the program
    one interval to exit, or `shutdown_time` at a stop, unless another thread sends heartbeats or is suspended. Any other
    exception is printed, and terminates the process as soon as its regular files have been flushed.

    With `quorum`, entering the block waits for quorum, and raises SystemExit(0) if the program is asked to stop.
    """

    __module__ = "libsam_rs"

    def __init__(
        self,
        instance_id: int,
        interval: float | None,
        warn_signal: int,
        needs_quorum: bool,
        inherited: _buffers.Inherited,
    ) -> None:
        self._id = instance_id
        self._interval = interval
        self._warn_signal = warn_signal
        self._needs_quorum = needs_quorum
        self._inherited = inherited

        self._first_pid = os.getpid()
        # The process that has started health checking. A process that it forks must not stop it.
        self._owner_pid: int | None = None
        self._is_in_block = False
        self._has_ended = False
        self._suspensions = 0
        self._async_block: contextlib.AbstractAsyncContextManager[Instance] | None = None
        self._is_async = False
        self._has_health_check = False

        # Times of the monotonic clock, see `_may_have_been_warned`.
        self._heartbeat_due = math.inf
        self._last_late_heartbeat = -math.inf

        # Guards the suspensions and the store. It is reentrant for the sake of signal handlers.
        self._lock = threading.RLock()
        os.register_at_fork(after_in_child=self._replace_lock)

    def __repr__(self) -> str:
        return f"<libsam_rs.Instance {self._id}>"

    @property
    def id(self) -> int:
        """The number of this instance: 1 for the first, and one more after each restart."""
        return self._id

    @property
    def interval(self) -> float | None:
        """The seconds within which each heartbeat is due, or None if none are expected."""
        return self._interval

    def heartbeat(self) -> None:
        """Tells the supervisor that the program is making progress. This never blocks.

        It has no effect after the block, while a deadline is overdue, or inside `checked_by`, where it would hide a
        check that hangs.

        Raises Error before the block, or if the supervisor has died.
        """
        if not self._has_health_check:
            self._send_heartbeat()

    def store(self, data: bytes | bytearray | memoryview) -> None:
        """Keeps a copy of `data` for later instances, replacing any earlier data. Empty data clears the store.

        If the instance dies during the call, the next one gets either the old or the new data. If the instance has
        forked, only one of the processes may store at a time.

        Raises MemoryError, or Error if the supervisor has died. In both cases the earlier data is intact.
        """
        if not isinstance(data, bytes):
            data = memoryview(data).tobytes()
        with self._lock:
            check(libsam.sam_data_store(data, len(data)), "store the data", STORE_ERRORS)

    def restore(self) -> bytes | None:
        """Returns the data that this or an earlier instance stored last, or None if there is none."""
        with self._lock:
            while size := self._stored_size():
                buffer = ctypes.create_string_buffer(size)
                copied = ctypes.c_size_t(size)
                code = libsam.sam_python_restore(buffer, copied)

                # A signal handler or a forked process may have stored data of another size in the meantime.
                if code != INVALID_PARAM:
                    check(code, "restore the data", STORE_ERRORS)
                    return memoryview(buffer)[: copied.value].tobytes() or None
        return None

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Returns a context manager for a long step or a wait, during which no heartbeats or health checks are due.

        A crash or an overdue deadline still leads to a restart. Suspensions may be nested, and may overlap in different
        threads or tasks.
        """
        if self._owner_pid != os.getpid():
            raise Error("cannot suspend health checking: this process has not entered `with instance:`")

        with self._lock:
            self._send_heartbeat()
            if self._suspensions == 0:
                self._hand_over_heartbeats()
            self._suspensions += 1
        try:
            yield
        finally:
            with self._lock:
                self._suspensions -= 1
                if self._suspensions == 0:
                    self._take_back_heartbeats()

    def checked_by(self, health_check: HealthCheck) -> contextlib.AbstractAsyncContextManager[Instance]:
        """Returns a replacement for `async with instance:` that also calls `health_check` once per interval.

        The check runs in the event loop, and may be a plain or an async function. The instance is restarted if the
        check returns False, raises an exception, or takes more than three quarters of the interval. If the loop is
        blocked just before the check, that time counts too.
        """
        if not callable(health_check):
            raise TypeError(f"the health check must be callable, not {type(health_check).__name__}")
        if self._interval is None:
            raise ValueError("a health check needs an interval")
        return self._in_event_loop(health_check)

    def mark_failed(self) -> NoReturn:
        """Publishes the state "failed" in corosync's cmap, and kills this process. It is not restarted.

        In a forked process, this also kills the instance, with the exceptions that sam_mark_failed(3) lists. With
        `recovery="quit"`, the node may be reset, even just after a restart of corosync.
        """
        causes = {**HEALTH_CHECKING_ERRORS, INVALID_PARAM: "that needs register(cmap=True)"}
        check(libsam.sam_mark_failed(), "mark the program as failed", causes)

        # Process 1 of a PID namespace survives its own SIGKILL.
        os.abort()

    def __enter__(self) -> Self:
        if self._is_in_block:
            raise Error("cannot enter `with instance:` twice")
        if self._has_ended:
            raise Error("cannot start health checking: supervision has ended")

        # Health checking is still active if an interruption has left the block.
        if self._owner_pid is None:
            self._start()
            self._owner_pid = os.getpid()
            _deadline.set_obstacle(None)
        self._is_in_block = True
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._owner_pid != os.getpid():
            return
        self._is_in_block = False

        is_planned = error is None or (isinstance(error, SystemExit) and error.code in (None, 0))
        if error is not None and not is_planned and not is_interruption(error):
            self._exit_for(error)

        # This gives the program a full interval to exit. Without a supervisor, there is no time limit.
        with contextlib.suppress(Error):
            self._send_heartbeat()

        # While health checking is active, the supervisor restarts the program unless it was asked to stop it.
        if is_planned and not self._may_have_been_warned():
            with self._lock:
                self._has_ended = True
                _deadline.set_obstacle(_deadline.Obstacle.ENDED)
                check(libsam.sam_finalize(), "end supervision")
        else:
            _exit_handlers.keep_callers_alive()

    async def __aenter__(self) -> Self:
        block = self._in_event_loop(None)
        await block.__aenter__()
        self._async_block = block
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        block, self._async_block = self._async_block, None
        if block is not None:
            await block.__aexit__(kind, error, traceback)

    @contextlib.asynccontextmanager
    async def _in_event_loop(self, health_check: HealthCheck | None) -> AsyncIterator[Instance]:
        if self._is_async:
            raise Error("cannot enter `async with instance:` twice")

        with contextlib.ExitStack() as stack:
            if not self._is_in_block:
                stack.enter_context(self)
            if self._interval is not None:
                timer = HeartbeatTimer(
                    self._interval, self._send_heartbeat, health_check, self._is_suspended, self._exit_for
                )
                stack.callback(timer.stop)

            self._is_async = True
            self._has_health_check = health_check is not None
            try:
                yield self
            finally:
                self._is_async = False
                self._has_health_check = False

    def _exit_for(self, error: BaseException) -> NoReturn:
        """Reports `error`, flushes the regular files, and exits without waiting for other threads.

        Exit handlers do not run, because they may remove what the next instance needs, such as a temporary directory.
        """
        status = _failure.exit_status(error)
        try:
            _failure.report(error)
        finally:
            self._flush_and_exit(status)

    def _flush_and_exit(self, status: int) -> NoReturn:
        try:
            # A forked process has copies of the instance's buffers, which must not be written twice.
            if self._first_pid == os.getpid():
                _last_flush.write_out(self._inherited, self.suspended(), status)
        finally:
            os._exit(status)

    def _is_exit_a_failure(self, restarts_early: bool) -> bool:
        """Returns True if an exit of this process would call for a restart, unless the program was asked to stop."""
        if self._owner_pid is None:
            return restarts_early and self._first_pid == os.getpid()
        return self._owner_pid == os.getpid() and not self._has_ended

    def _is_suspended(self) -> bool:
        return self._suspensions > 0

    def _send_heartbeat(self) -> None:
        sent_at = monotonic()
        code = sam_python_heartbeat()
        if code == OK:
            self._note_heartbeat(sent_at)
        elif code == TIMEOUT:
            _deadline.report_overdue()
        elif self._owner_pid is None:
            raise Error("cannot send a heartbeat before `with instance:` has started health checking")
        # BAD_HANDLE means that supervision has ended.
        elif code != BAD_HANDLE:
            check(code, "send a heartbeat", HEALTH_CHECKING_ERRORS)

    def _note_heartbeat(self, sent_at: float) -> None:
        if self._interval is None or self._suspensions > 0:
            return

        # The library has read the clock between `sent_at` and now. When in doubt, the heartbeat counts as late.
        if monotonic() > self._heartbeat_due:
            self._last_late_heartbeat = sent_at
        self._heartbeat_due = sent_at + self._interval

    def _may_have_been_warned(self) -> bool:
        """Returns True if a warning may have caused the shutdown, in which case one stall must not end the service.

        The C interface does not report warnings, so they are inferred from late heartbeats and overdue deadlines.
        """
        if self._warn_signal not in SHUTDOWN_SIGNALS:
            return False
        last_delay = max(self._last_late_heartbeat, _deadline.last_overdue)
        return self._needs_quorum or monotonic() < last_delay + USUAL_STOP_TIMEOUT_S

    def _start(self) -> None:
        with default_sigint() if self._needs_quorum else contextlib.nullcontext():
            code = libsam.sam_python_start()

        # A stop request has ended the wait for quorum. The block must not run, and the program has not failed.
        if code == INTERRUPT:
            raise SystemExit(0)
        check(code, "start health checking", HEALTH_CHECKING_ERRORS)
        self._send_heartbeat()

    def _owes_heartbeats(self) -> bool:
        return self._interval is not None and not self._has_ended and self._owner_pid == os.getpid()

    def _hand_over_heartbeats(self) -> None:
        """Lets a thread of the library send the heartbeats. `sam_stop` would turn off the restart after a crash."""
        if self._owes_heartbeats():
            check(libsam_with_gil.sam_python_suspend(_deadline.REPORT_OVERDUE), "start the thread for heartbeats")

    def _take_back_heartbeats(self) -> None:
        if self._owes_heartbeats():
            check(libsam_with_gil.sam_python_resume(), "resume health checking", HEALTH_CHECKING_ERRORS)
            self._heartbeat_due = math.inf
            self._send_heartbeat()

    def _stored_size(self) -> int:
        size = ctypes.c_size_t()
        check(libsam.sam_data_getsize(size), "restore the data", STORE_ERRORS)
        return size.value

    def _replace_lock(self) -> None:
        # The thread that held the lock during a fork does not exist in the child.
        self._lock = threading.RLock()


def is_interruption(error: BaseException) -> bool:
    """Returns True if `error` is an interruption, or a group that holds only interruptions at any depth."""
    if isinstance(error, INTERRUPTIONS + _heap.imported_classes(TRIO_INTERRUPTIONS)):
        return True

    groups = _heap.imported_classes(EXCEPTION_GROUPS)
    return isinstance(error, groups) and all(map(is_interruption, cast(Any, error).exceptions))


@contextlib.contextmanager
def default_sigint() -> Iterator[None]:
    """Lets SIGINT terminate a process that waits for quorum without a traceback, unless the program handles it."""
    # Only the main thread may change a handler.
    is_main_thread = threading.current_thread() is threading.main_thread()
    with contextlib.ExitStack() as stack:
        if is_main_thread and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            stack.callback(signal.signal, signal.SIGINT, signal.default_int_handler)
        yield
