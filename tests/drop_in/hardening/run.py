"""Runs c-tests/habits/hardening, and sums up what became of it."""

import re
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from harness.basics import read, wait_for
from harness.processes import is_alive

from drop_in.hardening.steps import MIB, STEPS, STEPS_BEFORE_A_STOP
from drop_in.journal import Journal

POSITIONS = ["before-initialize", "before-register", "after-register", "before-start", "after-start"]
CLUSTERS = ["no", "quorum", "cmap"]
SCENARIOS = ["crash", "hang", "callback"]

# The size of a new thread's stack. The usual 8 MiB would not fit the usual hard limit for locked memory at all.
STACK_SIZE = 4 * MIB
# The usual limit. Where a filter denies close_range(2), a helper may have to close each possible descriptor in turn.
DESCRIPTORS = 1024

WORKS = "works"
WAITS = "sam_start waits"
SIGSYS = "SIGSYS"
RUNS_ON = "SIGTERM is refused"

RECORDS_OF_A_CRASH = ["stored 1", "starting", "stored 2", "crashes", "stored 3", "starting", "stored 4", "finished"]
RECORDS_OF_A_HANG = ["stored 1", "starting", "stored 2", "finished"]
RECORDS_OF_A_STOP = ["stored 1", "starting", "serving"]


class Cell(NamedTuple):
    step: str
    position: str
    cluster: str = "no"
    scenario: str = "crash"

    def __str__(self) -> str:
        return ",".join(self)


def cells_of(step: str) -> list[Cell]:
    scenarios = ["stop"] if step in STEPS_BEFORE_A_STOP else SCENARIOS
    return [Cell(step, position, cluster, scenario)
            for position in POSITIONS for cluster in CLUSTERS for scenario in scenarios]


class Run:
    """One run of the daemon."""

    def __init__(self, program: Path, library: Path, cell: Cell, preload: str = "") -> None:
        self.cell = cell
        self.is_ours = library.name == "ours"
        self.directory = Path(tempfile.mkdtemp(dir="."))
        (self.directory / "jail/dev/shm").mkdir(parents=True)
        self.journal = Journal(self.directory / "journal")

        launcher = ["prlimit", f"--stack={STACK_SIZE}:", f"--nofile={DESCRIPTORS}:"]
        command = [*launcher, program, cell.position, cell.cluster, cell.scenario, *map(str, STEPS[cell.step])]
        environment = {"LD_LIBRARY_PATH": str(library), "LD_PRELOAD": preload, "SAM_LOG": "stderr"}
        with (self.directory / "log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log)

    def stop(self) -> None:
        """Sends SIGTERM to the main pid as soon as the daemon serves."""
        wait_for("the daemon to serve", lambda: self.journal.records("serving") or self.has_settled())
        self.process.terminate()

    def has_ended(self) -> bool:
        return self.process.poll() is not None and not any(is_alive(record.pid) for record in self.journal.records("serving"))

    def records(self) -> list[str]:
        return [f"{record.kind} {record.text}".strip() for record in self.journal.records()]

    def log(self) -> str:
        return read(str(self.directory / "log"))

    def outcome(self) -> str:
        """Returns what has become of the daemon so far."""
        status, records = self.process.poll(), self.records()
        complete = RECORDS_OF_A_HANG if self.cell.scenario == "hang" else RECORDS_OF_A_CRASH

        if status == -signal.SIGSYS:
            return SIGSYS
        if errors := self.journal.texts("error"):
            return f"{errors[0].partition('(')[0]} fails"
        if "SIGSYS" in self.log():
            return SIGSYS
        if status == 0 and records == complete:
            return WORKS
        if records == RECORDS_OF_A_STOP and status == -signal.SIGTERM and self.has_ended():
            return WORKS
        if records == RECORDS_OF_A_STOP and status is None and re.search("cannot be sent SIGTERM.*CAP_KILL", self.log()):
            return RUNS_ON
        if status is None and records == ["stored 1", "starting"]:
            return WAITS
        return f"status {status} after {records}"

    def has_settled(self) -> bool:
        """Returns whether the daemon has ended, or the log says why it cannot stop or why its helper cannot work."""
        if self.has_ended() or self.outcome() == RUNS_ON:
            return True
        return self.outcome() == WAITS and (bool(self.causes()) or self.leaves_no_task())

    def leaves_no_task(self) -> bool:
        """Returns whether the supervisor, the instance and the callback's thread leave no task for the helper or the log writer."""
        is_limited = self.cell.step == "tasks-3" and self.cell.position in ["before-initialize", "before-register"]
        return self.is_ours and is_limited and self.cell.cluster == "quorum" and self.cell.scenario == "callback"

    def causes(self) -> list[str]:
        return re.findall(r"corosync cannot be reached.*", self.log())

    def report(self) -> str:
        return f"{self.cell}: {self.outcome()}\n{self.records()}\n{self.log()}"
