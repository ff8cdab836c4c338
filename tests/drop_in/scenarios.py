"""What happens to the daemon. Each scenario begins with a running instance, and ends the daemon."""

import os
import signal
import time
from collections.abc import Callable

from harness.basics import wait_for

from drop_in.daemon import Daemon, EndedEarlyError, Observations

# Enough for libsam-rs to delay the last two restarts.
CRASHES_IN_A_LOOP = 12
# Enough for libsam-rs to remove the supervisor in the middle.
UPGRADES = 2


def command(daemon: Daemon, letter: str) -> bool:
    """Sends a command of c-tests/habits/main.c that ends the instance. Returns whether another instance follows."""
    return daemon.wait_for_successor(lambda: daemon.journal.send(letter))


def clean_exit(daemon: Daemon) -> None:
    daemon.wait_for_adoption()
    # Leaves time for a spare to appear. If it is late, the test only misses what it would do.
    time.sleep(0.02)
    daemon.probe()
    daemon.journal.send("x")


def crash(daemon: Daemon) -> None:
    if command(daemon, "c"):
        clean_exit(daemon)


def hang(daemon: Daemon) -> None:
    if command(daemon, "h"):
        clean_exit(daemon)


def crash_loop(daemon: Daemon) -> None:
    if all(command(daemon, "c") for _ in range(CRASHES_IN_A_LOOP)):
        clean_exit(daemon)


def stop_and_start(daemon: Daemon) -> None:
    daemon.journal.send("p")
    daemon.wait_for_record("resumed")
    crash(daemon)


def reload(daemon: Daemon) -> None:
    daemon.journal.send("r")
    daemon.wait_for_record("reloaded")
    crash(daemon)


def upgrade(daemon: Daemon) -> None:
    if all(command(daemon, "u") for _ in range(UPGRADES)):
        crash(daemon)


def terminate(daemon: Daemon, send_signal: Callable[[], None]) -> None:
    daemon.wait_for_adoption()
    if daemon.habits["signals"].startswith("ignored"):
        send_signal()
        daemon.journal.send("x")
    elif daemon.wait_for_successor(send_signal):
        clean_exit(daemon)


SCENARIOS: dict[str, Callable[[Daemon], None]] = {
    "exit": clean_exit,
    "crash": crash,
    "hang": hang,
    "crash-loop": crash_loop,
    "stop-and-start": stop_and_start,
    "reload": reload,
    "upgrade": upgrade,
    "term-instance": lambda daemon: terminate(daemon, lambda: os.kill(daemon.instance, signal.SIGTERM)),
    "term-main": lambda daemon: terminate(daemon, lambda: os.kill(daemon.main, signal.SIGTERM)),
    "term-all": lambda daemon: terminate(daemon, lambda: daemon.signal_all(signal.SIGTERM)),
}


def play(daemon: Daemon) -> Observations:
    """Puts the daemon through its scenario, and returns what was observed."""
    try:
        daemon.wait_for_record("ready")
        daemon.probe()
        daemon.observed["priority of the main process"] = os.sched_getparam(daemon.main).sched_priority

        SCENARIOS[daemon.habits["scenario"]](daemon)
        wait_for("the end of the daemon", daemon.has_ended)
    except EndedEarlyError as error:
        daemon.observed["ended while the test waited for"] = str(error)
    except AssertionError as timeout:
        raise AssertionError(f"{timeout}\n{daemon.report()}") from None
    finally:
        daemon.kill()
    return daemon.observations()
