"""A program that is held in one state."""

import contextlib
import fcntl
import json
import os
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from harness.basics import capture, cleanup, read, wait_for
from harness.network import unix_socket
from harness.paths import PREFIX, SAM_STATUS
from harness.processes import is_pending

from held_states.growth import Sample, growth, sample
from held_states.states import State


def full_pipe() -> int:
    """Returns the end for writing of a pipe that is full, and that nobody reads."""
    ends = os.pipe()
    for end in ends:
        cleanup.callback(os.close, end)
    os.write(ends[1], bytes(fcntl.fcntl(ends[1], fcntl.F_GETPIPE_SZ)))
    return ends[1]


def deaf_service_manager(path: Path) -> dict[str, str]:
    """Creates a notification socket whose queue is full, and returns the variables that make a program use it."""
    unix_socket(socket.SOCK_DGRAM).bind(str(path))
    with contextlib.suppress(BlockingIOError):
        while True:
            # Each socket has a limit of its own, which could be reached before the queue is full.
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
                sender.sendto(b"\n", str(path))
    return {"NOTIFY_SOCKET": str(path), "SAM_NOTIFY": "ready", "WATCHDOG_USEC": "400000"}


def reminders_within(seconds: float) -> int:
    """Returns how often sam-run logs that it still waits for a check: after 30 s, and whenever the wait has doubled."""
    return int(seconds // 30).bit_length()


class Program:
    def __init__(self, state: State, steps: Path) -> None:
        self.state = state
        self.launched_at = time.monotonic()
        self.samples: list[Sample] = []
        self.directory = Path(tempfile.mkdtemp(dir=".")).absolute()
        (self.directory / "steps").symlink_to(steps)

        environment = os.environ | {"LD_LIBRARY_PATH": f"{PREFIX}/lib", "SAM_LOG": "stderr"} | state.environment
        if state.has_deaf_service_manager:
            environment |= deaf_service_manager(self.directory / "notify")

        with (self.directory / "log").open("w") as log:
            self.process = subprocess.Popen(state.command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL,
                                            stdout=subprocess.DEVNULL, stderr=full_pipe() if state.log_is_blocked else log)

    def log(self) -> str:
        return read(str(self.directory / "log"))

    def status(self) -> dict[str, Any]:
        """Returns what sam-status shows, which is nothing unless the program is supervised."""
        listing = json.loads(capture(SAM_STATUS, "--json", str(self.process.pid)).stdout or "[]")
        return listing[0] if listing else {}

    def is_in_state(self) -> bool:
        status = self.status()
        if not status or self.state.logged not in self.log():
            return False
        if self.state.shown is None:
            return status["restarts"] > 0
        return status["state"] == self.state.shown and all(status[name] for name in self.state.members)

    def wait_until_started(self) -> None:
        wait_for(f"the start of '{self.state.name}'", lambda: self.status().get("state") == "running")

    def wait_until_in_state(self) -> None:
        try:
            wait_for(f"the state '{self.state.name}'", self.is_in_state)
        except AssertionError as timeout:
            raise AssertionError(f"{timeout}\n{self.status()}\n{self.log()[-2000:]}") from None

        if self.state.has_pending_sighup:
            self.process.send_signal(signal.SIGHUP)

    def has_pending_sighup(self) -> bool:
        return is_pending(self.process.pid, signal.SIGHUP)

    def begin(self) -> None:
        """Begins the period in which nothing may grow."""
        self.began_at = time.monotonic()
        self.earlier_restarts = self.status()["restarts"]
        self.earlier_lines = self.log().count("\n")

    def take_sample(self) -> None:
        self.samples.append(sample(self.process.pid))

    def findings(self) -> list[str]:
        """Returns what has gone wrong since `begin`."""
        lines = self.log().splitlines()[self.earlier_lines:]
        minutes = (time.monotonic() - self.began_at) / 60
        if not self.is_in_state() or self.has_pending_sighup() != self.state.has_pending_sighup:
            return [f"the program has left the state: {self.status()}, {lines[-5:]}"]

        findings = growth(self.samples)
        restarts = self.status()["restarts"] - self.earlier_restarts
        if (restarts > 0) != (self.state.shown is None):
            findings.append(f"the program was restarted {restarts} times")

        # A restart may have been under way at each end of the period.
        justified = self.state.lines_per_restart * (restarts + 2) + self.state.lines_per_minute * minutes
        if self.state.awaits_first_check:
            justified += reminders_within(time.monotonic() - self.launched_at)
        if len(lines) > justified:
            findings.append(f"the log has grown by {len(lines)} lines instead of {justified:.0f}, last by: {lines[-1]}")
        return findings
