"""By default, each step is taken in a few cells. DROP_IN_CELLS=all takes it in every cell."""

import contextlib
import os
import platform
import random
import re

import pytest
from harness.basics import require, wait_for

from drop_in import guide
from drop_in.hardening.differences import (
    CAUSES,
    FAILURES,
    REMEDIES,
    ROWS,
    listed_outcomes,
)
from drop_in.hardening.run import WAITS, WORKS, Cell, Run, cells_of
from drop_in.hardening.steps import STEPS, STEPS_BEFORE_A_STOP

IN_ALL_CELLS = os.environ.get("DROP_IN_CELLS") == "all"
# The status of fail() in c-tests/habits/journal.c.
ACTION_FAILED = 99


@pytest.fixture
def compare(build, corosync, run_reference):
    """Returns a function that runs libsam-rs in those of some cells in which the daemon works with corosync's libsam."""
    def run_all(side, cells, preload=""):
        with corosync.network() if corosync else contextlib.nullcontext():
            runs = [Run(build / "hardened", build / side, cell, preload) for cell in cells]
        try:
            for run in runs:
                if run.cell.scenario == "stop":
                    run.stop()
            wait_for("the daemons to settle", lambda: all(run.has_settled() for run in runs))
        except AssertionError as timeout:
            unsettled = [run.report() for run in runs if not run.has_settled()]
            raise AssertionError("\n".join([str(timeout), *unsettled])) from None
        return runs

    def require_step(step):
        require(step != "seccomp-own-list-extended" or platform.machine() == "x86_64", "the list of calls is for x86_64")
        [run] = run_all("ours", [Cell(step, "alone")])
        require(run.process.returncode != ACTION_FAILED, f"the host does not allow the step {step}: {run.records()}")

    def cells_that_work_with_corosync(cells):
        references = run_all("theirs", cells)
        possible = [run.cell for run in references if run.outcome() == WORKS]
        # A daemon that fails with both libraries would prove nothing.
        assert possible, "\n".join(["worked in no cell", *(run.report() for run in references)])
        return possible

    def run_both(cells, preload=""):
        require_step(cells[0].step)
        cells = [cell for cell in cells if corosync or cell.cluster == "no"]
        require(cells, "corosync is not installed, or the tests cannot create namespaces")

        possible = run_reference(lambda: cells_that_work_with_corosync(cells))
        return run_all("ours", possible, preload)

    return run_both


def fail_for(runs):
    if runs:
        pytest.fail("\n".join(run.report() for run in runs), pytrace=False)


def fails_as_listed(run):
    outcome, causes = run.outcome(), run.causes()
    if outcome not in listed_outcomes(run.cell):
        return False
    if outcome == WAITS:
        return all(CAUSES[run.cell.step] in cause and causes.count(cause) == 1 for cause in causes)
    return True


def chosen_cells(step):
    if IN_ALL_CELLS:
        return cells_of(step)
    return [Cell(step, "before-register", "quorum"), Cell(step, "after-start"), random.Random(step).choice(cells_of(step))]


@pytest.mark.parametrize("step", STEPS)
def test_every_difference_is_listed(compare, step):
    runs = compare(chosen_cells(step))
    fail_for([run for run in runs if run.outcome() != WORKS and not fails_as_listed(run)])


@pytest.mark.parametrize("failure", [failure for failure in FAILURES if not failure.is_race],
                         ids=lambda failure: str(failure.example))
def test_listed_difference_exists(compare, failure):
    [run] = compare([failure.example])
    assert fails_as_listed(run), run.report()


@pytest.mark.parametrize(("remedy", "step"), [pytest.param(remedy, step, id=f"{step},{remedy.positions[0]}")
                                              for remedy in REMEDIES for step in remedy.steps])
def test_remedy_works(compare, remedy, step):
    if IN_ALL_CELLS or step in STEPS_BEFORE_A_STOP:
        cells = [cell for cell in cells_of(step) if cell.position in remedy.positions]
    else:
        cells = [Cell(step, remedy.positions[0], "quorum"), Cell(step, remedy.positions[0], scenario="callback"),
                 Cell(step, remedy.positions[0])]
    runs = compare(cells, remedy.preload)
    fail_for([run for run in runs if run.outcome() != WORKS])


def test_migration_guide_has_the_same_rows():
    table = guide.hardening_table()
    assert len(table) == len(ROWS)

    for (step, difference, remedies), row in zip(table, ROWS, strict=True):
        assert step.startswith(row.title)
        # An outcome begins with the name of a function or a signal.
        symptoms = {outcome.split()[0] for failure in row.failures for outcome in failure.outcomes}
        assert set(re.findall(r"sam_\w+|SIGSYS|SIGTERM|malloc|pclose", difference)) == symptoms
        assert all(remedy.words in remedies for remedy in row.remedies)
