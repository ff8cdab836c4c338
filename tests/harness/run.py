"""Runs a program under sam-run."""

import json
import os
import re
import select
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from signal import SIGKILL, SIGTERM
from typing import Any

from harness.basics import PATIENCE, capture, cleanup, read, require, sh, wait_for
from harness.network import ask, free_port, pid_at
from harness.paths import HERE, LIBRARIES, PYTHON, SAM_RUN, SAM_STATUS
from harness.processes import (
    children,
    descendants,
    is_alive,
    name_of,
    send,
    wait_for_end,
)
from harness.servers import IS_ROOT

SLEEP = ("sleep", "1000")
# The end of a script that has set its traps.
IDLE = "echo ready; while :; do sleep 0.05; done"
# Sends its argument as sd_notify(3) does.
NOTIFY = ("import os, socket, sys\nsock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)\n"
          "sock.sendto(sys.argv[1].encode(), os.environ['NOTIFY_SOCKET'])\n")
# The indexes of Run.chain(). Each process is the child of the one before.
SUPERVISOR, GUARD, AGENT, PROGRAM = range(4)


class Run:
    """A program that runs, below sam-run unless the options are None. All its processes end with the test case."""

    def __init__(self, options: str | None = "", command: Sequence[str] = SLEEP, env: dict[str, str] | None = None,
                 sam_run: Sequence[str] = (SAM_RUN,), stdin: int = subprocess.DEVNULL, **more: Any) -> None:
        words = command if options is None else [*sam_run, *shlex.split(options), "--", *command]
        env = {**os.environ, "SAM_LOG": "stderr", "LD_LIBRARY_PATH": LIBRARIES, **(env or {})}
        log, self.log_path = tempfile.mkstemp(dir=".")
        self.process = subprocess.Popen(words, stdin=stdin, stdout=subprocess.PIPE, stderr=log, text=True, env=env,
                                        start_new_session=True, **more)
        self.pid = self.process.pid
        os.close(log)
        cleanup.callback(self.close)

    def close(self) -> None:
        # pytest shows this if the test has failed.
        print(self.log()[-3000:])
        if self.process.poll() is None:
            everyone = [self.pid, *descendants(self.pid)]
            send(SIGKILL, everyone)
            wait_for_end(*everyone)
        self.process.wait()
        self.process.stdout.close()

    def log(self) -> str:
        """Returns the log so far. Its writer is a process of its own, which may be late."""
        return read(self.log_path)

    def program_log(self) -> str:
        """Returns the log without the supervisor's lines, which may interrupt a stack that is printed word by word."""
        return re.sub(r"sam\[\d+\]: .*\n", "", self.log())

    def logged(self, *texts: str) -> None:
        wait_for(f"{texts} in the log", lambda: all(text in self.log() or text in self.program_log() for text in texts))

    def line(self) -> str:
        """Waits for the next line of output. At the end of the output, returns what is left of it."""
        deadline, line = time.monotonic() + PATIENCE, b""
        output = select.poll()
        output.register(self.process.stdout, select.POLLIN)
        # Bytes are read singly, because poll(2) would not see what a buffer holds.
        while True:
            remaining_ms = max(0, deadline - time.monotonic()) * 1000
            assert output.poll(remaining_ms), f"waited {PATIENCE} s for a line that begins with {line!r}"
            byte = os.read(self.process.stdout.fileno(), 1)
            if byte in [b"", b"\n"]:
                return line.decode()
            line += byte

    def says(self, *lines: str) -> None:
        said = tuple(self.line() for _ in lines)
        assert said == lines, said

    def output(self) -> str:
        return self.process.communicate(timeout=PATIENCE)[0]

    def chain(self) -> list[int]:
        """Waits until the program has been executed, and returns the processes from the supervisor to it."""
        def complete() -> list[int] | None:
            pids = [self.pid]
            for _ in range(PROGRAM):
                pids += children(pids[-1])[:1]
            return pids if len(pids) > PROGRAM and not name_of(pids[PROGRAM]).startswith("sam-") else None
        return wait_for("the program", complete)

    def program(self) -> int:
        return self.chain()[PROGRAM]

    def processes(self, sleeping: int) -> list[int]:
        """Waits until this number of descendants run sleep(1), and returns all processes from the guard on."""
        wait_for("its processes", lambda: list(map(name_of, descendants(self.pid))).count("sleep") == sleeping)
        # A log writer that was just forked does not have its name yet. It has no children either.
        guard = next(filter(children, children(self.pid)))
        return [guard, *descendants(guard)]

    def shown(self, **members: object) -> int:
        """Waits until `sam-status --json` shows these members, and returns its exit status."""
        def matching() -> subprocess.CompletedProcess[str] | bool:
            result = capture(SAM_STATUS, "--json", str(self.pid))
            return result.returncode < 2 and members.items() <= json.loads(result.stdout)[0].items() and result
        return wait_for(f"{members} in sam-status", matching).returncode

    def status(self) -> dict[str, Any]:
        """Waits until `sam-status --json` lists the program, and returns what it shows at that moment."""
        return wait_for("the status page", lambda: json.loads(capture(SAM_STATUS, "--json", str(self.pid)).stdout))[0]

    def keeps_polling(self, pauses: int = 50) -> None:
        """Waits until a command such as sam-stop has paused this many more times, and fails if it exits instead."""
        def count() -> int:
            assert self.process.poll() is None, self.log()
            return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", read(f"/proc/{self.pid}/status"), re.MULTILINE)[1])

        before = count()
        wait_for("the command to poll", lambda: count() > before + pauses)

    def ends(self, code: int, *logged: str) -> None:
        assert self.process.wait(PATIENCE) == code, self.process.returncode
        self.logged(*logged)

    def end_by(self, sign: int) -> int:
        os.kill(self.pid, sign)
        return self.process.wait(PATIENCE)

    def stop(self) -> int:
        """Sends SIGTERM, which must leave no process, and returns the exit status."""
        # The log writer may end later. It has the name of the supervisor until it first runs.
        everyone = [pid for pid in descendants(self.pid) if name_of(pid) not in ["sam-run", "sam-log"]]
        code = self.end_by(SIGTERM)
        assert not any(map(is_alive, everyone)), "processes are left"
        return code


def trapping(traps: str, options: str = "", **more: Any) -> Run:
    """Runs a shell, and waits until it has set its traps."""
    run = Run(options, sh(f"{traps}; {IDLE}"), **more)
    run.says("ready")
    return run


def python_server(port: int) -> list[str]:
    return [PYTHON, f"{HERE}/server.py", str(port)]


class Served(Run):
    """server.py or server.rs, which has answered with the pid `first`. PORT in the options stands for its port."""

    def __init__(self, options: str = "", command: Callable[[int], list[str]] = python_server, **more: Any) -> None:
        self.port = free_port()
        super().__init__(options.replace("PORT", str(self.port)), command(self.port), **more)
        self.first = pid_at(self.port)
        self.variables = dict(re.findall("([^=]*)=([^\0]*)\0", read(f"/proc/{self.first}/environ")))

    def tell(self, line: str) -> None:
        ask(self.port, f"{line}\n".encode(), timeout=PATIENCE)

    def notify(self, message: bytes) -> None:
        self.tell(f"send {message.hex()}")

    def lives_on(self, seconds: float) -> None:
        time.sleep(seconds)
        assert pid_at(self.port) == self.first and not re.search("silent|restarted", self.log())

    def next_instance(self) -> int:
        return pid_at(self.port, other_than=self.first)


def public_copy(program: str, mode: int = 0o755) -> str:
    """Returns a copy of a program that every user can execute."""
    require(IS_ROOT, "only root can give a program rights, or become another user")
    folder = cleanup.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))
    os.chmod(folder, 0o755)
    path = shutil.copy(shutil.which(program), folder)
    os.chmod(path, mode)
    return path


def copy_with_a_capability(program: str) -> str:
    """Returns a public copy of a program that has CAP_NET_BIND_SERVICE as a file capability."""
    path = public_copy(program)
    require(shutil.which("setcap"), "setcap is not installed")
    require(capture("setcap", "cap_net_bind_service=ep", path).returncode == 0, "setcap cannot give a capability")
    return path


def run_as(user: list[str], options: str, command: Sequence[str]) -> Run:
    """Runs a copy of sam-run, which finds no library of ours."""
    return Run(options, command, {"LD_LIBRARY_PATH": ""}, [*user, public_copy(SAM_RUN)])


def sam_run_in_pid_namespace(*options: str) -> list[str]:
    unshare = ["unshare", *([] if IS_ROOT else ["--user", "--map-root-user"]), "--pid", *options]
    require(capture(*unshare, "true").returncode == 0, "cannot make a namespace of processes")
    return [*unshare, SAM_RUN]


def sam_status_prints(pid: int, *arguments: str) -> None:
    wait_for(f"{pid} from sam-status", lambda: capture(SAM_STATUS, *arguments).stdout == f"{pid}\n")
    assert capture(SAM_STATUS, *arguments).returncode == 0


def acting(options: str, env: dict[str, str] | None = None, **handlers: str) -> Run:
    """Runs actor.py with these signal handlers, and waits until sam-status reports it as healthy."""
    arguments = [f"{name}={statement}" for name, statement in handlers.items()]
    run = Run(f"--ready {options}", [PYTHON, f"{HERE}/actor.py", *arguments], env)
    run.says("up")
    run.shown(state="running")
    return run
