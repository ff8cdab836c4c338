"""One corosync with a member for each policy, which all go through a scenario together."""

import contextlib
import enum
import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.basics import wait_for

from drop_in.cluster.member import Member, Policy, Scenario, State
from drop_in.corosync import Corosync

PHASES = ["registered", "waiting", "started", "stopped"]
SIGNALS_FOR_THE_INSTANCE = {
    "crash": signal.SIGSEGV,
    "exit": signal.SIGUSR1,
    "hang": signal.SIGSTOP,
    "term-instance": signal.SIGTERM,
}
# "flag-main" is "term-main" for a program whose handler of SIGTERM only sets a flag.
FAULTS = [*SIGNALS_FOR_THE_INSTANCE, "term-main", "flag-main", "quorum-loss", "corosync-restart"]

# How long a state must last to count. On a loaded host, the test may only miss a late reaction.
QUIET_SECONDS = 0.25

States = dict[Policy, State]


class Step(enum.IntEnum):
    BEFORE_FAULT = enum.auto()
    AFTER_FAULT = enum.auto()
    # corosync runs and is quorate, and an instance that has not started is told to.
    AFTER_REPAIR = enum.auto()


class Node:
    def __init__(self, corosync: Corosync, scenario: Scenario) -> None:
        self.corosync = corosync
        self.scenario = scenario
        self.members: list[Member] = []

    def take(self, step: Step) -> None:
        if step == Step.AFTER_FAULT:
            self.inject_fault()
        elif step == Step.AFTER_REPAIR:
            self.repair()

    def inject_fault(self) -> None:
        fault = self.scenario.fault
        if fault == "quorum-loss":
            self.corosync.lose_quorum()
        elif fault == "corosync-restart":
            self.corosync.stop()

        for member in self.members:
            if fault in SIGNALS_FOR_THE_INSTANCE:
                member.signal_first_instance(SIGNALS_FOR_THE_INSTANCE[fault])
            elif fault in ("term-main", "flag-main"):
                member.process.terminate()
            elif fault in ("term-all", "flag-all"):
                os.killpg(member.process.pid, signal.SIGTERM)

        if fault == "hang":
            # In most phases, the result to be seen is that no kill follows after two intervals.
            time.sleep(2 * self.scenario.interval_ms / 1000)

    def repair(self) -> None:
        self.corosync.restore()
        for member in self.members:
            member.journal.send("s")
            # An instance that has called sam_start stays hung, because the supervisor has to replace it.
            if self.scenario.fault == "hang" and self.scenario.phase in ("registered", "stopped"):
                member.signal_first_instance(signal.SIGCONT)

    def states(self) -> States:
        keys = self.corosync.keys()
        return {member.policy: member.state(keys) for member in self.members}

    def settle(self, what: str, is_wanted: Callable[[Member, State], bool]) -> States:
        """Waits until every member is in a wanted state and stays in it. Returns the states."""
        def lasting_states() -> States | None:
            states = self.states()
            for member in self.members:
                state = states[member.policy]
                if not is_wanted(member, state):
                    return None
                # An instance records that it waits just before it calls sam_start.
                if state.alive and state.phase == "waiting" and not member.is_asleep():
                    return None

            time.sleep(QUIET_SECONDS)
            return states if self.states() == states else None

        settled: States = wait_for(what, lasting_states)
        return settled


@contextlib.contextmanager
def start_node(program: Path, library: Path, scenario: Scenario) -> Iterator[Node]:
    """Starts corosync and the members. Prints their journals at the end, for pytest to show if the test fails."""
    with contextlib.closing(Corosync(Path(tempfile.mkdtemp(dir=".")).absolute())) as corosync:
        if scenario.phase == "waiting":
            corosync.lose_quorum()

        node = Node(corosync, scenario)
        try:
            with corosync.network():
                for policy in scenario.policies:
                    node.members.append(Member(program, library, policy, scenario))
            yield node
        finally:
            for member in node.members:
                member.kill()
                print(f"{library.name}, {member.report()}")
