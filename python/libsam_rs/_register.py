"""Turns the calling process into the supervisor."""

from __future__ import annotations

import functools
import logging
import os
import signal
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal

from . import (
    _buffers,
    _deadline,
    _exit_handlers,
    _failure,
    _fork,
    _heap,
    _indexed,
    _inherited,
    _library,
    _log_files,
    _openmp,
    _settings,
    _threads,
    _tqdm,
)
from ._files import File
from ._instance import Instance
from ._library import Error, check, libsam
from ._settings import MAX_INTERVAL_MS


@dataclass(frozen=True)
class Session:
    """The settings with which `sam_initialize` opens the session of a process. They cannot be changed later."""

    interval_ms: int
    policy: int
    variables: dict[str, str]


open_session: Session | None = None
is_registered = False


def register(
    interval: float | timedelta | None,
    *,
    recovery: Literal["restart", "quit"] = "restart",
    quorum: bool = False,
    cmap: bool = False,
    warn_signal: int | None = signal.SIGUSR1,
    name: str | None = None,
    log: Literal["auto", "syslog", "journal", "stderr", "off"] | None = None,
    log_time: bool | None = None,
    restart_limit: tuple[int, float | timedelta] | None = None,
    restart_delay: tuple[float | timedelta, float | timedelta] | None = None,
    restart_reset: float | timedelta | None = None,
    restart_early: bool | None = None,
    standby: bool | None = None,
    kill_group: bool | None = None,
    worker_wait: float | timedelta | None = None,
    shutdown_time: float | timedelta | None = None,
    start_timeout: float | timedelta | None = None,
    hang_signal: int | None = None,
    hang_grace: float | timedelta | None = None,
    core_grace: float | timedelta | None = None,
    debug_hold: bool | None = None,
    forward_signals: bool | None = None,
    notify: Literal["nothing", "state", "readiness"] | None = None,
    priority: int | Literal["auto", "off"] | None = None,
) -> Instance:
    """Turns this process into the supervisor, and returns in a forked copy of it: now, and after each restart.

    Each instance starts with the memory and file descriptors that the process has at this call. Import modules, load
    data and bind sockets before the call. Start threads and event loops after it. The call never returns in the
    supervisor, which exits with the exit code or signal of its last instance.

    Close connections to other servers before the call, including those that an HTTP client or a pool keeps. Otherwise
    an instance can get the answer to its predecessor's request.

    `interval` is the time within which each heartbeat is due. With None, only a crash leads to a restart. Times are
    numbers of seconds or timedeltas. Make the interval at least four times the longest healthy pause or overload, and
    send four heartbeats per interval, as `async with instance:` does.

    `recovery="quit"` turns restarts off. `quorum` lets the program run only while its corosync node has quorum, and
    `cmap` publishes its state there. Each other argument sets the default of the SAM_* variable of the same name,
    which sam_environment(7) describes. `warn_signal=None` turns the warning off. `start_timeout` limits the time from
    this call to `with instance:` in each instance. `worker_wait` is 0 by default, unlike in C.

    `restart_limit` turns the default delay off, so pass a delay with it, such as `restart_delay=(0.1, 5)`. For each
    restart, its window must cover the delay, two intervals, and the time until the failure shows, which includes the
    start, and any deadline or wait for the next health check.

    A frozen corosync reports no loss of quorum, so `quorum` does not replace fencing.

    Raises TypeError or ValueError for an invalid argument, and OSError if the system is out of resources. Raises Error
    if the process has a running event loop or other threads that are not daemons, if it has already registered, if a
    variable is invalid, or if corosync is needed and unavailable. Nothing has forked in any of these cases.
    """
    global is_registered

    interval_ms = 0 if interval is None else _settings.milliseconds("interval", interval, most_ms=MAX_INTERVAL_MS)
    warn_signal = 0 if warn_signal is None else _settings.signal_number("warn_signal", warn_signal)
    policy = _settings.choice("recovery", recovery, {"restart": _library.RESTART, "quit": _library.QUIT})
    if _settings.boolean("quorum", quorum):
        policy |= _library.QUORUM
    if _settings.boolean("cmap", cmap):
        policy |= _library.CMAP
    variables = _settings.as_variables(
        name=name,
        log=log,
        log_time=log_time,
        restart_limit=restart_limit,
        restart_delay=restart_delay,
        restart_reset=restart_reset,
        restart_early=restart_early,
        standby=standby,
        kill_group=kill_group,
        worker_wait=worker_wait,
        shutdown_time=shutdown_time,
        start_timeout=start_timeout,
        hang_signal=hang_signal,
        hang_grace=hang_grace,
        core_grace=core_grace,
        debug_hold=debug_hold,
        forward_signals=forward_signals,
        notify=notify,
        priority=priority,
    )

    if is_registered:
        raise Error("cannot register twice: this process is an instance, or was forked from one")
    threads = _threads.other_threads()
    _threads.require_only_daemons(threads)
    _inherited.require_no_event_loop()
    _inherited.warn_of_epoll()
    _inherited.warn_of_multiprocessing()

    socket_files = _inherited.socket_files()
    log_handlers, files, indexed = find_files()
    buffers = _buffers.Inherited(files, indexed)
    _openmp.pause_runtimes()

    # Unlike os.getpid, this is right even if /proc belongs to another PID namespace.
    supervisor_directory = os.path.realpath("/proc/self")
    with _settings.default_variables(variables):
        initialize(Session(interval_ms, policy, variables))
        check(libsam.sam_warn_signal_set(warn_signal), "set the warning signal")
        warn_signal = _settings.signal_in("SAM_WARN_SIGNAL", default=warn_signal)
        hang_signal = _settings.signal_in("SAM_HANG_SIGNAL", default=0)
        restart_early = _settings.is_on("SAM_RESTART_EARLY")
        instance_id = start_supervisor(files)
    is_registered = True

    instance = Instance(instance_id, None if interval is None else interval_ms / 1000, warn_signal, quorum, buffers)
    if recovery == "restart":
        is_exit_a_failure = functools.partial(instance._is_exit_a_failure, restart_early and instance_id != 1)
        _exit_handlers.skip_inherited_before_restart(is_exit_a_failure, buffers)
    _deadline.enable(instance.interval)
    _failure.print_stacks_on_failure([warn_signal, hang_signal])

    if instance_id == 1:
        _deadline.warn_of_unsupervised()
        _threads.warn_of_lost_daemons(threads)
        _threads.warn_of_native_threads(supervisor_directory, python_threads=len(threads) + 1)
    else:
        _tqdm.replace_lock_if_held()
        _log_files.update(log_handlers)
        _inherited.warn_of_removed_sockets(socket_files)
    return instance


def find_files() -> tuple[list[logging.FileHandler], list[File], list[object]]:
    """Returns all file handlers, including those of no logger, all files, and all indexed files, from a single search."""
    indexed_kinds = _indexed.kinds()
    found = _heap.find((logging.FileHandler, File, *indexed_kinds))
    handlers = _log_files.intact(_heap.only(logging.FileHandler, found))
    return handlers, _heap.only(File, found), _heap.only(indexed_kinds, found)


def initialize(session: Session) -> None:
    """Opens the session, unless an earlier call of `register` has done so and then failed."""
    global open_session

    if open_session == session:
        return

    causes = {
        _library.BAD_HANDLE: "an earlier call has failed, and can only be repeated with the same arguments",
        _library.INVALID_PARAM: f"a variable is invalid, as the log explains: {_settings.describe_environment()}",
    }
    if session.policy & _library.QUORUM:
        causes[_library.LIBRARY] = "corosync cannot be reached"
        causes[_library.NOT_SUPPORTED] = "corosync's client library is missing or unusable, as the log explains"

    check(libsam.sam_initialize(session.interval_ms, session.policy), "register", causes)
    open_session = session


def start_supervisor(files: list[File]) -> int:
    """Returns the instance id in each instance, and never returns in the supervisor."""
    code, instance_id = _fork.fork_instances(files)
    causes = {
        _library.BAD_HANDLE: "corosync cannot be reached",
        _library.NOT_SUPPORTED: "corosync's client library is missing, or the program has called unshare(2)",
    }
    check(code, "register", causes)
    return instance_id
