"""Starts c-tests/habits/cluster/member.c, and describes its state. Many members can run at the same time."""

import os
import signal
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness.basics import read
from harness.processes import descendants, is_alive, send

from drop_in.corosync import Keys
from drop_in.journal import Journal

POLICY_BITS = {"quit": 0x01, "restart": 0x02, "quorum": 0x08, "cmap": 0x10}

# Values of the key last_updated.
NO_TIME = "(u64) = 0"
SOME_TIME = "(u64) = a time"

# The value of the key state in each phase.
CMAP_STATES = {
    "registered": "(str) = stopped",
    "waiting": "(str) = waiting for quorum",
    "started": "(str) = running",
    "stopped": "(str) = stopped",
}

# Keys of POLICY_BITS.
Policy = tuple[str, ...]


@dataclass(frozen=True)
class Scenario:
    # The phase in which the first instance is when the fault occurs.
    phase: str
    fault: str

    @property
    def interval_ms(self) -> int:
        """Only a hang gets a short interval, because a loaded host would otherwise cause false hangs."""
        return 2000 if self.fault == "hang" else 100_000

    @property
    def policies(self) -> list[Policy]:
        """Returns every policy under which the phase exists."""
        flags: list[Policy] = [("quorum",), ("quorum", "cmap")]
        if self.phase != "waiting":
            flags.append(("cmap",))
        return [(recovery, *cluster) for recovery in ["quit", "restart"] for cluster in flags]


@dataclass
class State:
    """What can be seen of a member at one moment, without pids and times."""

    # The id of each instance so far, with the last phase that it has reached: "1 started".
    instances: list[str]
    # The ids of the instances that are alive.
    alive: list[int]
    # None while the supervisor runs.
    exit_status: int | None
    keys: dict[str, str]

    @property
    def phase(self) -> str:
        """The phase of the last instance."""
        return self.instances[-1].partition(" ")[2] if self.instances else ""


class Member:
    def __init__(self, program: Path, library: Path, policy: Policy, scenario: Scenario) -> None:
        self.policy = policy
        self.directory = Path(tempfile.mkdtemp(dir="."))
        self.journal = Journal(self.directory / "journal")

        # An instance that ignores its warning survives a stall of the host for two intervals instead of one.
        launcher = ["env", "--ignore-signal=TERM"] if scenario.fault == "hang" else []
        bits = sum(POLICY_BITS[word] for word in policy)
        command = [*launcher, str(program), str(scenario.interval_ms), str(bits), scenario.phase]
        if scenario.fault.startswith("flag-"):
            command.append("flag")
        environment = {"LD_LIBRARY_PATH": str(library), "SAM_LOG": "stderr"}
        with (self.directory / "log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, start_new_session=True)

    def instances(self) -> dict[int, str]:
        """Returns the last record of each instance, by pid."""
        return {record.pid: record.text for record in self.journal.records("phase")}

    def signal_first_instance(self, number: int) -> None:
        os.kill(next(iter(self.instances())), number)

    def is_asleep(self) -> bool:
        """Returns true if the last instance is blocked or stopped, rather than on its way to the next call."""
        stat = read(f"/proc/{list(self.instances())[-1]}/stat")
        return stat.rpartition(") ")[2].startswith(("S", "T"))

    def state(self, keys_by_pid: Keys) -> State:
        keys = dict(keys_by_pid.get(self.process.pid, {}))
        if keys.get("last_updated", NO_TIME) != NO_TIME:
            keys["last_updated"] = SOME_TIME

        instances = self.instances()
        alive = [int(text.split()[0]) for pid, text in instances.items() if is_alive(pid)]
        return State(list(instances.values()), alive, self.process.poll(), keys)

    def kill(self) -> None:
        """Kills the supervisor and its children. The fixture `working_directory` collects any orphans."""
        if self.process.poll() is None:
            send(signal.SIGKILL, [self.process.pid, *descendants(self.process.pid)])
        self.process.wait()

    def report(self) -> str:
        """Returns the journal and the log, for the message of a failed test."""
        records = [" ".join(map(str, record)) for record in self.journal.records()]
        return "\n".join([f"policy {'+'.join(self.policy)}:", *records, read(str(self.directory / "log"))])
