"""Finds, signals and waits for processes, by way of /proc."""

import contextlib
import ctypes
import glob
import os
import re
import time
from collections.abc import Iterable, Iterator
from signal import SIGSTOP

from harness.basics import read, require, wait_for

PTRACE_DETACH = 17
PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207


def name_of(pid: int) -> str:
    return read(f"/proc/{pid}/comm").strip()


def parent_of(pid: int) -> int:
    return int(re.search(r"PPid:\s*(\d+)", read(f"/proc/{pid}/status"))[1])


def children(pid: int) -> list[int]:
    """Returns the children of a process, without the one that writes the log of a supervisor."""
    pids = [int(child) for path in glob.glob(f"/proc/{pid}/task/*/children") for child in read(path).split()]
    return [child for child in pids if name_of(child) != "sam-log"]


def descendants(pid: int) -> list[int]:
    return [other for child in children(pid) for other in [child, *descendants(child)]]


def is_alive(pid: int) -> bool:
    stat = read(f"/proc/{pid}/stat")
    return bool(stat) and stat.rpartition(") ")[2][0] not in "ZX"


def wait_for_end(*pids: int) -> None:
    wait_for(f"the end of {pids}", lambda: not any(map(is_alive, pids)))


def wait_for_sleep(*pids: int) -> None:
    """Waits until all these processes are asleep at the same time."""
    def stay_asleep() -> bool:
        # A process that spins on waitid(2) is in state S for moments, but its CPU time grows.
        before = [read(f"/proc/{pid}/stat") for pid in pids]
        time.sleep(0.2)
        return all(") S " in stat for stat in before) and [read(f"/proc/{pid}/stat") for pid in pids] == before
    wait_for(f"{pids} to sleep", stay_asleep)


def is_in_mask(pid: int, field: str, sign: int) -> bool:
    """Returns whether the signal is in the mask that /proc/PID/status shows as `field`."""
    mask = int(re.search(rf"{field}:\s*(\w+)", read(f"/proc/{pid}/status"))[1], 16)
    return bool(mask >> (sign - 1) & 1)


def handles(pid: int, sign: int) -> bool:
    return is_in_mask(pid, "SigCgt", sign)


def is_pending(pid: int, sign: int) -> bool:
    return is_in_mask(pid, "ShdPnd", sign)


def stop(pid: int) -> None:
    os.kill(pid, SIGSTOP)
    wait_for(f"{pid} to stop", lambda: ") T " in read(f"/proc/{pid}/stat"))


def trace(pid: int) -> None:
    """Makes this process the tracer of another one, which keeps running. Skips the test if that is not allowed."""
    __tracebackhide__ = True
    require(ctypes.CDLL(None).ptrace(PTRACE_SEIZE, pid, None, None) == 0, "cannot trace processes")


def detach(pid: int) -> None:
    """Undoes `trace`. The kernel allows that only while the process is stopped."""
    ptrace = ctypes.CDLL(None).ptrace
    assert ptrace(PTRACE_INTERRUPT, pid, None, None) == 0
    os.waitpid(pid, 0)
    assert ptrace(PTRACE_DETACH, pid, None, None) == 0


@contextlib.contextmanager
def frozen(pid: int) -> Iterator[None]:
    """Suspends a process in such a way that SIGCONT does not continue it."""
    ptrace = ctypes.CDLL(None).ptrace
    trace(pid)
    assert ptrace(PTRACE_INTERRUPT, pid, None, None) == 0
    os.waitpid(pid, 0)
    try:
        yield
    finally:
        assert ptrace(PTRACE_DETACH, pid, None, None) == 0


def wait_for_zombie(pid: int) -> None:
    """Waits until a child or a traced process has exited, and does not collect its status."""
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def send(sign: int, pids: Iterable[int]) -> None:
    """Sends a signal to those of the processes that still exist: a worker may end at any time."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, sign)
