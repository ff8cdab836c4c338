"""Stops the thread pools of OpenMP before the fork. Each instance then starts its own when it needs one."""

from __future__ import annotations

import contextlib
import ctypes
import os

from ._inherited import read_proc

OMP_PAUSE_SOFT = 1


def loaded_libraries() -> set[str]:
    # The fields are the addresses, permissions, offset, device, inode and path, see proc_pid_maps(5).
    mappings = [line.split(maxsplit=5) for line in read_proc("/proc/self/maps").splitlines()]
    return {fields[5] for fields in mappings if len(fields) == 6 and "x" in fields[1] and fields[5].startswith("/")}


def pause_runtimes() -> None:
    """Pauses every runtime of OpenMP 5.0 or later. Packages such as PyTorch bring their own, under any file name."""
    functions = {}
    for path in loaded_libraries():
        with contextlib.suppress(AttributeError, OSError):
            # The search includes the dependencies of the library, so many libraries lead to the same function.
            function = ctypes.CDLL(path, os.RTLD_NOLOAD).omp_pause_resource_all
            functions[ctypes.cast(function, ctypes.c_void_p).value] = function

    # If a call fails, the threads remain, and `register` warns of them.
    for function in functions.values():
        function(OMP_PAUSE_SOFT)
