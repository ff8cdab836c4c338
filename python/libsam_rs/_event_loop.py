"""Sends heartbeats from an asyncio event loop, and runs the health check there."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable
from typing import Callable, NoReturn

from ._library import Error

HealthCheck = Callable[[], "bool | None | Awaitable[bool | None]"]

HEARTBEATS_PER_INTERVAL = 4


async def require_health(health_check: HealthCheck) -> None:
    result = health_check()
    if inspect.isawaitable(result):
        result = await result
    if result is not None and not result:
        raise Error(f"the health check {health_check!r} returned {result!r}")


class HeartbeatTimer:
    """Sends four heartbeats per interval. Every fourth waits for the health check, so a check that hangs stops them.

    This is not a task, because programs often cancel or await `asyncio.all_tasks()` when they begin to shut down.
    """

    def __init__(
        self,
        interval: float,
        send_heartbeat: Callable[[], None],
        health_check: HealthCheck | None,
        is_suspended: Callable[[], bool],
        exit_for: Callable[[BaseException], NoReturn],
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self.pause = interval / HEARTBEATS_PER_INTERVAL
        self.send_heartbeat = send_heartbeat
        self.health_check = health_check
        self.is_suspended = is_suspended
        self.exit_for = exit_for

        self.ticks = 0
        self.is_stopped = False
        self.pending: asyncio.Handle | asyncio.Task[None] = self.loop.call_soon(self.send_and_wait)

    def stop(self) -> None:
        self.is_stopped = True
        self.pending.cancel()

    def send_and_wait(self) -> None:
        try:
            self.send_heartbeat()
        except Error:
            # The supervisor has died. The program receives SIGTERM, and may shut down in its own time.
            return
        self.pending = self.loop.call_later(self.pause, self.tick)

    def tick(self) -> None:
        self.ticks += 1
        if self.health_check is None or self.ticks % HEARTBEATS_PER_INTERVAL != 0 or self.is_suspended():
            self.send_and_wait()
        else:
            self.pending = self.loop.create_task(require_health(self.health_check))
            self.pending.add_done_callback(self.finish_check)

    def finish_check(self, check: asyncio.Task[None]) -> None:
        error = None if check.cancelled() else check.exception()
        if self.is_stopped:
            return

        # A long step that has begun during the check may be the reason for a failure.
        if isinstance(error, Exception) and not self.is_suspended():
            self.exit_for(error)
        self.send_and_wait()
