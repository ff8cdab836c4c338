"""Forks the interpreter through `sam_register`, and checks what an instance cannot inherit."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import glob
import os
import signal
import sys
import threading
import time
import warnings

from ._library import OK, Error, libc, sam_register

# How long to wait for the threads that a fork handler has stopped. The kernel lists them a little longer.
THREAD_EXIT_TIMEOUT_S = 0.25


def require_single_thread() -> None:
    # Unlike threading.enumerate, this includes the threads of _thread, and no foreign thread that has exited.
    others = sys._current_frames().keys() - {threading.get_ident()}
    if not others:
        return

    known = {thread.ident: thread.name for thread in threading.enumerate()}
    names = ", ".join(sorted(known.get(ident, f"thread {ident}") for ident in others))
    raise Error(
        f"cannot register while other threads run ({names}), because a fork copies only one: "
        "call register in the main thread, and start threads after it"
    )


def require_no_event_loop() -> None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise Error("cannot register in a running event loop, which all instances would share: call register before it")


def warn_of_epoll() -> None:
    for link in glob.glob("/proc/self/fd/*"):
        # The descriptor that has listed the directory is closed by now.
        with contextlib.suppress(FileNotFoundError, PermissionError):
            if os.readlink(link) == "anon_inode:[eventpoll]":
                message = (
                    f"all instances will share the epoll descriptor {os.path.basename(link)}: "
                    "create event loops and selectors after register"
                )
                warnings.warn(message, RuntimeWarning, stacklevel=3)


def warn_of_native_threads(supervisor_directory: str) -> None:
    """Warns of the threads that remain in the supervisor, whose directory in /proc is given.

    A library that is prepared for a fork, such as OpenBLAS, has stopped its threads in a fork handler.
    """
    deadline = time.monotonic() + THREAD_EXIT_TIMEOUT_S
    while (count := len(glob.glob(f"{supervisor_directory}/task/*")) - 1) > 0:
        if time.monotonic() > deadline:
            message = (
                f"native threads that were started before register ({count}) do not exist in the instances, so a "
                "library that waits for them will hang. If they belong to OpenMP, as in scikit-learn, set "
                "OMP_NUM_THREADS=1, or do the work before register inside `with threadpoolctl.threadpool_limits(1)`"
            )
            warnings.warn(message, RuntimeWarning, stacklevel=3)
            return
        time.sleep(0.001)


def flush_streams() -> None:
    for stream in [sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__]:
        # A stream that is closed or cannot be written must prevent neither supervision nor a restart.
        with contextlib.suppress(AttributeError, OSError, ValueError):
            if stream is not None:
                stream.flush()
    libc.fflush(None)


def fork_instances() -> tuple[int, int]:
    """Calls `sam_register` in the way that os.fork calls fork(2). Returns its code and the instance id."""
    python = ctypes.pythonapi
    after_fork_in_child, after_fork_in_parent = python.PyOS_AfterFork_Child, python.PyOS_AfterFork_Parent
    instance_id = ctypes.c_uint()

    # Otherwise, every instance would write the buffered text again.
    flush_streams()

    # A signal for a new instance must wait until the interpreter is in order. PyOS_AfterFork_Child would discard it,
    # or its handler would run before that call.
    handled = {number for number in signal.valid_signals() if callable(signal.getsignal(number))}
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, handled)
    try:
        python.PyOS_BeforeFork()
        code = sam_register(ctypes.byref(instance_id))
        if code == OK:
            after_fork_in_child()
        else:
            after_fork_in_parent()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return code, instance_id.value
