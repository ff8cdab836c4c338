"""Forks the interpreter through `sam_register`."""

from __future__ import annotations

import contextlib
import ctypes
import signal
import sys

from . import _read_ahead
from ._files import File
from ._library import libc, libsam, libsam_with_gil


def flush_streams() -> None:
    for stream in [sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__]:
        # A stream that is closed or cannot be written must prevent neither supervision nor a restart.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            if stream is not None:
                stream.flush()
    libc.fflush(None)


def fork_instances(files: list[File]) -> tuple[int, int]:
    """Calls `sam_register` in the way that os.fork calls fork(2). Returns its code and the instance id.

    Those of the `files` that have data read ahead get their current offset back at each restart.
    """
    python = ctypes.pythonapi
    hooks = [python.PyOS_BeforeFork, python.PyOS_AfterFork_Parent, python.PyOS_AfterFork_Child]
    instance_id = ctypes.c_uint()

    # This interrupts the other threads. The call releases the GIL, so that they can go back to sleep before the fork.
    libsam.sam_python_block_signals_in_other_threads()

    # Otherwise, every instance would write the buffered text again.
    flush_streams()

    # A signal for a new instance must wait until the interpreter is in order. PyOS_AfterFork_Child would discard it.
    handled = {number for number in signal.valid_signals() if callable(signal.getsignal(number))}
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, handled)
    try:
        descriptors = _read_ahead.descriptors_of(files)
        array, count = (ctypes.c_int * len(descriptors))(*descriptors), ctypes.c_size_t(len(descriptors))
        code = libsam_with_gil.sam_python_register(ctypes.byref(instance_id), array, count, *hooks)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return code, instance_id.value
