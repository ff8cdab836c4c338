"""Checks for event loops, child processes and sockets that an instance cannot inherit intact."""

from __future__ import annotations

import asyncio
import contextlib
import glob
import os
import sys
import warnings
from pathlib import Path

from ._library import Error


def read_proc(path: str) -> str:
    """Returns a file of /proc, or nothing if it is unavailable."""
    try:
        return os.fsdecode(Path(path).read_bytes())
    except OSError:
        return ""


def open_files() -> dict[str, str]:
    """Returns what each descriptor refers to, such as "socket:[4711]"."""
    targets = {}
    for link in glob.glob("/proc/self/fd/*"):
        # The descriptor that has listed the directory is closed by now.
        with contextlib.suppress(FileNotFoundError, PermissionError):
            targets[os.path.basename(link)] = os.readlink(link)
    return targets


def require_no_event_loop() -> None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise Error("cannot register in a running event loop, which all instances would share: call register before it")


def warn_of_epoll() -> None:
    for descriptor, target in open_files().items():
        if target == "anon_inode:[eventpoll]":
            message = (
                f"all instances will share the epoll descriptor {descriptor}: "
                "create event loops and selectors after register"
            )
            warnings.warn(message, RuntimeWarning, stacklevel=3)


def has_fork_server() -> bool:
    children = [pid for path in glob.glob("/proc/self/task/*/children") for pid in read_proc(path).split()]
    return any("from multiprocessing.forkserver import" in read_proc(f"/proc/{pid}/cmdline") for pid in children)


def warn_of_multiprocessing() -> None:
    """Warns of the processes that multiprocessing will wait for, which only their parent, the supervisor, could do."""
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None:
        return

    names = sorted(process.name for process in multiprocessing.active_children())
    if names:
        message = (
            f"the instances cannot join the processes that were started before register ({', '.join(names)}): "
            "start them after register"
        )
        warnings.warn(message, RuntimeWarning, stacklevel=3)

    if has_fork_server():
        message = (
            "the instances cannot use the fork server that multiprocessing has started: "
            'before register, start processes with multiprocessing.get_context("spawn")'
        )
        warnings.warn(message, RuntimeWarning, stacklevel=3)


def socket_files() -> set[str]:
    """Returns the paths to which the Unix sockets of this process are bound."""
    targets = set(open_files().values())

    # The last two of the eight fields are the inode and the path, see proc_pid_net(5).
    sockets = [line.split(maxsplit=7) for line in read_proc("/proc/self/net/unix").splitlines()]
    paths = [fields[7] for fields in sockets if len(fields) == 8 and f"socket:[{fields[6]}]" in targets]
    return {os.path.realpath(path) for path in paths if os.path.exists(path)}


def warn_of_removed_sockets(paths: set[str]) -> None:
    for path in sorted(paths):
        if not os.path.exists(path):
            message = (
                f"the socket file {path} has been removed, so no client can connect to this instance: do not remove "
                "it in an instance, and pass cleanup_socket=False to asyncio's Unix servers"
            )
            warnings.warn(message, RuntimeWarning, stacklevel=3)
