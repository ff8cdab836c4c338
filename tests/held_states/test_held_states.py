"""Each test holds a group of states at the same time, for SOAK_SECONDS. pytest-xdist runs the groups together."""

import contextlib
import os
import signal
import tempfile
import time
from pathlib import Path

import pytest
from drop_in.conftest import compile_program
from drop_in.corosync import Corosync, can_run
from harness.basics import cleanup, require
from harness.paths import REPOSITORY

from held_states.growth import MEMORY, Resource, growth
from held_states.program import Program
from held_states.states import CLUSTER, LIBRARY, SAM_RUN_STATES, Outage

# The slowest loops repeat every five seconds, and each quarter of the samples must cover a whole round.
SECONDS = max(int(os.environ.get("SOAK_SECONDS", "30")), 30)
SAMPLES = 40
# The time for what happens only once in a new state, such as its last log line.
SETTLING_SECONDS = 3

pytestmark = pytest.mark.timeout(SECONDS + 600)


@pytest.fixture
def steps():
    program = Path("steps").absolute()
    compile_program(program, *sorted(REPOSITORY.glob("c-tests/steps/*.c")))
    return program


def hold(programs):
    for program in programs:
        program.wait_until_in_state()
    time.sleep(SETTLING_SECONDS)

    for program in programs:
        program.begin()
    begin = time.monotonic()
    for number in range(SAMPLES):
        time.sleep(max(0, begin + SECONDS * number / (SAMPLES - 1) - time.monotonic()))
        for program in programs:
            program.take_sample()

    findings = [f"{program.state.name}: {finding}" for program in programs for finding in program.findings()]
    if findings:
        pytest.fail("\n".join(findings), pytrace=False)


def begin_outage(corosync, outage):
    if outage == Outage.DOWN:
        corosync.stop()
    elif outage == Outage.NO_QUORUM:
        corosync.lose_quorum()
    elif outage == Outage.FROZEN:
        cleanup.callback(corosync.process.send_signal, signal.SIGCONT)
        corosync.process.send_signal(signal.SIGSTOP)


@pytest.mark.parametrize("states", [LIBRARY, SAM_RUN_STATES], ids=["library", "sam-run"])
def test_nothing_grows(steps, states):
    hold([Program(state, steps) for state in states])


def test_nothing_grows_in_a_cluster(steps):
    require(can_run(), "corosync is not installed, or the tests cannot create namespaces")

    programs = []
    for outage in Outage:
        corosync = cleanup.enter_context(contextlib.closing(Corosync(Path(tempfile.mkdtemp(dir=".")).absolute())))
        with corosync.network():
            members = [Program(state, steps) for state in CLUSTER if state.outage == outage]
        programs += members

        if outage != Outage.NONE:
            for member in members:
                member.wait_until_started()
            begin_outage(corosync, outage)
    hold(programs)


@pytest.mark.parametrize(("unit", "values", "grows"), [
    ("descriptors", [5, 5, 5, 5, 5, 5, 6, 6], True),
    ("descriptors", [5, 7, 5, 6, 5, 5, 6, 7], False),
    (MEMORY, [0, 0, 0, 0, 0, 0, 4096, 4096], False),
    (MEMORY, [number << 16 for number in range(8)], True),
])
def test_only_lasting_growth_counts(unit, values, grows):
    assert bool(growth([{Resource("helper", unit): value} for value in values])) == grows
