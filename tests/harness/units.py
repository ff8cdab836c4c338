"""Runs c-tests/stop_signals.c as a unit of a stand-in for systemd, which is the test itself or a shell as process 1."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from signal import SIGKILL, SIGTERM, SIGUSR1, SIGWINCH
from typing import Any

from harness.basics import cleanup, read, require, sh, wait_for
from harness.paths import PREFIX, REPOSITORY, SAM_RUN
from harness.preload import build_preload
from harness.processes import (
    children,
    descendants,
    is_pending,
    name_of,
    send,
    wait_for_sleep,
)
from harness.run import Run, sam_run_in_pid_namespace
from harness.servers import IS_ROOT

# A process that the supervisor has known for less than this many seconds gets every stop signal forwarded.
NEW_INSTANCE_AGE = 1
INVOCATION = {"INVOCATION_ID": "0123456789abcdef0123456789abcdef"}


def manager_variables() -> dict[str, str]:
    """Returns the variables that make this process the service manager of a program, as for a user's systemd."""
    return {**INVOCATION, "MANAGERPID": str(os.getpid())}


def program(*options: str) -> list[str]:
    """Compiles stop_signals.c into the working directory, where every user can run it, and returns its command."""
    require(shutil.which("cc"), "cc is not installed")
    if not os.path.exists("stop_signals"):
        shutil.copy(f"{PREFIX}/lib/libsam.so.4", ".")
        subprocess.check_call(["cc", "-std=c99", "-D_GNU_SOURCE", f"-I{PREFIX}/include", "-o", "stop_signals",
                               REPOSITORY / "c-tests/stop_signals.c", "libsam.so.4", f"-Wl,-rpath,{os.getcwd()}"])
        os.chmod("stop_signals", 0o755)
    return [os.path.abspath("stop_signals"), *options]


def under_sam_run(*options: str) -> list[str]:
    return [SAM_RUN, *options, "--", *program("plain")]


def as_own_user() -> list[str]:
    """Returns a command that changes to a user of this test's own, because RLIMIT_NPROC counts all tasks of a user."""
    require(IS_ROOT, "no privilege for becoming another user")
    user = 40000 + os.getpid() % 20000
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]


def holding_forks() -> dict[str, str]:
    """Returns the variable that lets `request_hold` work."""
    return {"LD_PRELOAD": build_preload("held_fork")}


def waiting_for_killed_witness() -> dict[str, str]:
    """Returns the variable that keeps a supervisor from giving up on a killed witness that is slow to exit."""
    return {"LD_PRELOAD": build_preload("stopped_clock")}


def request_hold(name: str) -> None:
    """Holds the next process of this name that forks, or the next witness, until `release`."""
    Path(f"hold-{name}").touch()


def wait_for_hold() -> None:
    wait_for("the process to be held", Path("held").exists)


def release() -> None:
    Path("held").unlink()


def own_pid(pid: int) -> int | None:
    """Returns the pid that a process has in its own PID namespace, or None if it is gone."""
    found = re.search(r"NSpid:.*\s(\d+)\n", read(f"/proc/{pid}/status"))
    return found and int(found[1])


def witness_of(supervisor: int) -> int:
    [witness] = wait_for("the witness", lambda: [pid for pid in children(supervisor) if name_of(pid) == "sam-witness"])
    return witness


def wait_until_established(supervisor: int) -> None:
    """Waits until the witness can keep the supervisor from forwarding a signal to the current program."""
    witness_of(supervisor)
    wait_for_sleep(supervisor, *[pid for pid in descendants(supervisor) if name_of(pid).startswith("sam-")])
    time.sleep(NEW_INSTANCE_AGE)


def signal_whole_unit(supervisor: int, sign: int = SIGTERM) -> None:
    """Signals every process. The supervisor comes last, so that a stall of the test cannot look like KillMode=mixed."""
    send(sign, [*descendants(supervisor), supervisor])


def signal_from_stranger(pid: int, sign: int = SIGTERM) -> None:
    """Signals a process from one that is not the service manager.

    The sender is not reaped before the end of the test, because one that is gone may have been a unit's stop command.
    """
    stranger = subprocess.Popen(sh(f"kill -{sign:d} {pid}"))
    cleanup.callback(stranger.wait)
    assert os.waitid(os.P_PID, stranger.pid, os.WEXITED | os.WNOWAIT).si_status == 0


class Unit(Run):
    """A command that runs stop_signals.c, which is ready. The test is its service manager."""

    def __init__(self, command: list[str], env: dict[str, str] | None = None, **more: Any) -> None:
        # Without a spare, the children of the supervisor are known.
        super().__init__(None, command, {**self.variables(), "SAM_STANDBY": "0", **(env or {})}, **more)
        self.main = self.wait_for_ready()
        self.supervisor = self.find_supervisor()

    def variables(self) -> dict[str, str]:
        return manager_variables()

    def find_supervisor(self) -> int:
        return self.pid

    def wait_for_ready(self) -> int:
        """Waits for the next start of the program, and returns its pid."""
        line = self.line()
        require(not line.startswith("left out: "), line.removeprefix("left out: "))
        assert line.startswith("ready "), line
        return next(pid for pid in descendants(self.pid) if own_pid(pid) == int(line.split()[1]))

    def witness(self) -> int:
        return witness_of(self.supervisor)

    def settle(self) -> None:
        wait_until_established(self.supervisor)

    def act(self) -> None:
        """Makes the program do what its options say."""
        os.kill(self.main, SIGUSR1)
        self.says("done")

    def crash(self) -> None:
        os.kill(self.main, SIGKILL)
        self.main = self.wait_for_ready()

    def gets_only(self, sign: int = SIGTERM) -> None:
        """Checks that the program gets this signal, and no other before it is told to exit."""
        self.says(sign.name)
        self.gets_no_more(sign)

    def gets_no_more(self, sign: int = SIGTERM) -> None:
        """Makes the program exit once the supervisor has dealt with `sign`, and checks that it has got nothing else."""
        wait_for("the supervisor to read its signal", lambda: not is_pending(self.supervisor, sign))
        os.kill(self.supervisor, SIGWINCH)
        assert self.output() == ""
        assert self.process.returncode == 0


class UnitOfProcess1(Unit):
    """Like Unit, in a new PID namespace whose process 1 is the service manager."""

    # Runs the unit in a session of its own, and passes each line of its input to the builtin kill.
    MANAGER = 'setsid "$@" & while read -r arguments; do kill $arguments; done; wait $!'

    def __init__(self, command: list[str], env: dict[str, str] | None = None) -> None:
        *unshare, _sam_run = sam_run_in_pid_namespace("--fork", "--kill-child", "--mount-proc")
        super().__init__([*unshare, *sh(self.MANAGER, *command)], env, stdin=subprocess.PIPE)

    def variables(self) -> dict[str, str]:
        return INVOCATION

    def find_supervisor(self) -> int:
        [manager] = children(self.pid)
        [supervisor] = children(manager)
        return supervisor

    def terminate(self, *pids: int) -> None:
        """Makes process 1 send SIGTERM to these processes, and returns at once. A negative pid is a process group."""
        targets = [inner if pid > 0 else -inner for pid in pids if (inner := own_pid(abs(pid)))]
        print("-s TERM --", *targets, file=self.process.stdin, flush=True)
