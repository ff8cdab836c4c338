"""Starts c-tests/habits, drives it, and collects what it and its clients observe."""

import contextlib
import fcntl
import glob
import os
import select
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from harness.basics import read, wait_for
from harness.processes import send

from drop_in.combinations import Combination
from drop_in.journal import Journal

Observations = dict[str, Any]


class EndedEarlyError(Exception):
    """All processes of the daemon have exited while the driver was waiting for something else."""


def children(pid: int) -> set[int]:
    return {int(child) for path in glob.glob(f"/proc/{pid}/task/*/children") for child in read(path).split()}


def with_descendants(pids: set[int]) -> set[int]:
    return pids.union(*(with_descendants(children(pid)) for pid in pids))


class Daemon:
    """One run of the daemon. The calling process must be a subreaper, so that it inherits every orphan."""

    def __init__(self, program: Path, library: Path, habits: Combination, launcher: Sequence[str] = (),
                 awaits_adoption: bool = False) -> None:
        self.habits = habits
        self.awaits_adoption = awaits_adoption
        self.directory = Path(tempfile.mkdtemp(dir="."))
        self.directory.chmod(0o777)
        (self.directory / "empty").mkdir()
        (self.directory / "pid").touch()
        (self.directory / "pid").chmod(0o666)
        self.journal = Journal(self.directory / "journal")

        # The daemon binds fixed ports, so each pytest worker needs a loopback address of its own.
        self.address = socket.inet_ntoa((127 << 24 | 1 << 23 | os.getpid()).to_bytes(4, "big"))
        self.unrelated = children(os.getpid())
        self.statuses: dict[int, int] = {}
        self.observed: Observations = {"answers": [], "pid file is locked": []}

        arguments = [f"{factor}={value}" for factor, value in habits.items()]
        environment = {"LD_LIBRARY_PATH": str(library), "HABITS_ADDRESS": self.address}
        if awaits_adoption:
            # The default log leaves out adoptions.
            environment["SAM_LOG"] = "stderr"
        with (self.directory / "log").open("w") as log:
            self.process = subprocess.Popen([*launcher, program, *arguments], cwd=self.directory, env=environment,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def reap(self) -> set[int]:
        """Collects exit statuses, and returns the children that still run."""
        while True:
            own = children(os.getpid()) - self.unrelated
            exited = [(pid, status) for pid, status in (os.waitpid(pid, os.WNOHANG) for pid in own) if pid]
            if not exited:
                return own

            for pid, status in exited:
                self.statuses[pid] = os.waitstatus_to_exitcode(status)
            self.process.returncode = self.statuses.get(self.process.pid)

    def has_ended(self) -> bool:
        return not self.reap()

    def wait_for(self, what: str, condition: Callable[[], Any]) -> None:
        wait_for(what, lambda: condition() or self.has_ended())
        if not condition():
            raise EndedEarlyError(what)

    def wait_for_record(self, kind: str, count: int = 1) -> None:
        self.wait_for(f"record {count} of the kind '{kind}'", lambda: len(self.journal.records(kind)) >= count)

    def wait_for_successor(self, action: Callable[[], None]) -> bool:
        """Does something to the instance. Returns whether another instance follows, or the daemon ends."""
        count = len(self.journal.records("ready"))
        action()
        try:
            self.wait_for_record("ready", count + 1)
        except EndedEarlyError:
            return False
        return True

    def wait_for_adoption(self) -> None:
        if self.awaits_adoption:
            line = f"pid {self.instance} is supervised in its place"
            self.wait_for("the adoption", lambda: line in self.log())

    def kill(self) -> None:
        def kill_remaining() -> bool:
            remaining = self.reap()
            send(signal.SIGKILL, with_descendants(remaining))
            return not remaining

        wait_for("the killed daemon to exit", kill_remaining)

    @property
    def main(self) -> int:
        """The process that a service manager knows. With daemon(3) at its start, each new version has another one."""
        return self.journal.records("main")[-1 if self.habits["daemon"] == "before" else 0].pid

    @property
    def instance(self) -> int:
        return self.journal.records("ready")[-1].pid

    def signal_all(self, number: int) -> None:
        """Signals every process, beginning with the main one, as systemd does by default."""
        others = with_descendants(self.reap()) - {self.main}
        send(number, [self.main, *others])

    def roles(self) -> dict[int, str]:
        """Names the processes that the daemon knows of."""
        roles = {}
        for record in self.journal.records():
            if record.kind == "main":
                roles[record.pid] = f"supervisor {record.text}"
            elif record.kind in ("registered", "ready"):
                roles[record.pid] = "instance"
            elif record.kind == "forked-worker":
                roles[int(record.text)] = "worker"
        return roles

    def probe(self) -> None:
        """Acts as a client of each socket, and tries to lock the pid file."""
        ports = {name: int(port) for name, port in map(str.split, self.journal.texts("port"))}
        for name, port in ports.items():
            kind = socket.SOCK_DGRAM if name == "udp" else socket.SOCK_STREAM
            self.ask(name, socket.socket(socket.AF_INET, kind), (self.address, port))
        if self.habits["unix"] == "yes":
            self.ask("unix", socket.socket(socket.AF_UNIX), str(self.directory / "socket"))
        self.try_pid_file()

    def ask(self, name: str, client: socket.socket, address: Any) -> None:
        def is_answered() -> bool:
            return bool(select.select([client], [], [], 0.02)[0])

        def is_hopeless() -> bool:
            return name == "status" and self.status_thread_has_failed()

        with client:
            try:
                client.connect(address)
                if client.type == socket.SOCK_DGRAM:
                    client.send(b"?")
                self.wait_for(f"an answer on the {name} socket", lambda: is_answered() or is_hopeless())
                answer = self.roles().get(int(client.recv(16)), "another process") if is_answered() else "nobody"
            except ConnectionError:
                answer = "refused"
        self.observed["answers"].append(f"{name}: {answer}")

    def status_thread_has_failed(self) -> bool:
        """Ignores the threads of earlier versions, whose sockets sam_finalize has released."""
        latest = self.journal.records("main")[-1].pid
        return any(record.pid == latest for record in self.journal.records("status-thread-lost-socket"))

    def try_pid_file(self) -> None:
        lock = fcntl.flock if self.habits["pid_file"] == "flock" else fcntl.lockf
        is_locked = True
        with (self.directory / "pid").open("r+") as file, contextlib.suppress(BlockingIOError):
            lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_locked = False
        self.observed["pid file is locked"].append(is_locked)

    def observations(self) -> Observations:
        """Returns everything that was observed, without pids and times. The daemon has ended."""
        self.try_pid_file()
        roles, journal = self.roles(), self.journal
        # A process that calls daemon(3) exits at once. Its child records the same thread again.
        replaced = {record.pid for record in journal.records("daemonizes")}
        threads = [(roles.get(record.pid), record.text) for record in journal.records("fork-handler-thread")
                   if record.pid not in replaced]

        return self.observed | {
            "instances": journal.texts("ready"),
            "attributes": journal.texts("attributes"),
            "failed calls": journal.texts("error") + journal.texts("failed"),
            "locking the pid file": journal.texts("pid-file"),
            "binding again": journal.texts("rebind"),
            "reloads": journal.texts("reloaded"),
            "exit handlers": {roles.get(record.pid): record.text for record in journal.records("exit-handler")},
            "priorities of fork handler threads": sorted({(role, priority) for role, priority in threads if role}),
            "fork handler runs elsewhere": any(role is None for role, _ in threads),
            "status thread failed": self.status_thread_has_failed(),
            "exit status": self.statuses.get(self.main),
        }

    def log(self) -> str:
        return read(str(self.directory / "log"))

    def report(self) -> str:
        """Returns the journal and the log, for the message of a failed test."""
        records = [" ".join(map(str, record)) for record in self.journal.records()]
        return "\n".join([*records, self.log()])
