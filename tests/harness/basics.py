"""Waiting, skipping, cleaning up, and running short commands."""

import contextlib
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

PATIENCE = 60
# Unwound at the end of each test, by a fixture in conftest.py.
cleanup = contextlib.ExitStack()


def require(condition: object, otherwise: str) -> None:
    __tracebackhide__ = True
    if not condition:
        pytest.skip(otherwise)


def wait_for(what: str, condition: Callable[[], Any]) -> Any:
    """Waits until condition() is true, and returns its value."""
    deadline, pause = time.monotonic() + PATIENCE, 0.005
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {PATIENCE} s for {what}"
        time.sleep(pause)
        pause = min(pause * 1.2, 0.1)
    return value


def read(path: str) -> str:
    with contextlib.suppress(OSError):
        return Path(path).read_text(errors="replace")
    return ""


def sh(script: str, *arguments: str) -> list[str]:
    return ["sh", "-c", script, "sh", *arguments]


def capture(*words: str, **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(words, capture_output=True, text=True, check=False, **more)


def require_real_time() -> None:
    """Skips the test unless a program may have priority 10, and its supervisor one more."""
    __tracebackhide__ = True
    require(capture("chrt", "--fifo", "11", "true").returncode == 0, "no privilege for real-time priorities")


def require_strace() -> None:
    __tracebackhide__ = True
    require(shutil.which("strace"), "strace is not installed")
    require(capture("strace", "-o", "/dev/null", "true").returncode == 0, "cannot trace processes")
