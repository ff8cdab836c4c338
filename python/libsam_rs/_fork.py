"""Forks the interpreter through `sam_register`."""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
from collections.abc import Callable

from ._library import libc, libsam, libsam_with_gil

# What a new instance does first. The list is empty except during `fork_instances`.
first_steps: list[Callable[[], None]] = []


def take_first_steps() -> None:
    while first_steps:
        first_steps.pop()()


# Hooks run in the order of their registration, so this one precedes those that the program adds after the import.
os.register_at_fork(after_in_child=take_first_steps)


def flush_streams() -> None:
    for stream in [sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__]:
        # A stream that is closed or cannot be written must prevent neither supervision nor a restart.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            if stream is not None:
                stream.flush()
    libc.fflush(None)


def fork_instances(after_restart: Callable[[], None]) -> tuple[int, int]:
    """Calls `sam_register` in the way that os.fork calls fork(2). Returns its code and the instance id.

    Every instance but the first calls `after_restart` before the program's fork hooks and signal handlers can run.
    """
    python = ctypes.pythonapi
    hooks = [python.PyOS_BeforeFork, python.PyOS_AfterFork_Parent, python.PyOS_AfterFork_Child]
    instance_id = ctypes.c_uint()

    def first_step() -> None:
        if instance_id.value != 1:
            after_restart()

    # This interrupts the other threads. The call releases the GIL, so that they can go back to sleep before the fork.
    libsam.sam_python_block_signals_in_other_threads()

    # Otherwise, every instance would write the buffered text again.
    flush_streams()

    # A signal for a new instance must wait until the interpreter is in order. PyOS_AfterFork_Child would discard it.
    handled = {number for number in signal.valid_signals() if callable(signal.getsignal(number))}
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, handled)
    first_steps.append(first_step)
    try:
        code = libsam_with_gil.sam_python_register(ctypes.byref(instance_id), *hooks)
    finally:
        first_steps.clear()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return code, instance_id.value
