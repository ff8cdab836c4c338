"""SIGQUIT gives a C daemon its time to shut down, but may have asked for a dump, so a failure is still recovered."""

import glob
import os
import re
import time
from pathlib import Path
from signal import SIGKILL, SIGQUIT

import pytest
from harness.basics import read, wait_for
from harness.processes import wait_for_end

from drop_in.finishing import INTERVAL, SILENT, stopped

LONG_TIME = {"SAM_SHUTDOWN_TIME": "1h"}


def has_tie(pid):
    """Returns whether the process has a descriptor with signal-driven I/O."""
    descriptions = [read(path) for path in glob.glob(f"/proc/{pid}/fdinfo/*")]
    return any(int(flags, 8) & os.O_ASYNC for flags in re.findall(r"^flags:\s*(\d+)", "".join(descriptions), re.MULTILINE))


@pytest.mark.parametrize("words", [[], ["callback"]], ids=["heartbeats", "callback"])
def test_silent_save_is_completed_and_not_restarted(build, words):
    daemon = stopped(build, *words, by=SIGQUIT, env=LONG_TIME)
    daemon.logged(SILENT)

    Path("finish").touch()

    daemon.ends(0)
    assert daemon.output().split()[-1] == "saved"
    assert "restarted" not in daemon.log()


def test_silent_instance_is_not_shown_as_healthy(build):
    daemon = stopped(build, by=SIGQUIT, env=LONG_TIME)

    assert daemon.shown(state="stopping", well=False) == 1

    Path("resume").touch()
    assert daemon.shown(state="running", well=True) == 0


@pytest.mark.parametrize("word", ["early", "blocking"])
def test_signal_that_was_handled_or_blocked_at_sam_register_gives_no_time(build, word):
    daemon = stopped(build, word, by=SIGQUIT, env=LONG_TIME)

    daemon.logged("(limit 1000), sent SIGTERM")


def test_error_after_a_silent_interval_is_restarted(build):
    daemon = stopped(build, "failing", by=SIGQUIT, env=LONG_TIME)
    daemon.logged(SILENT)

    Path("finish").touch()

    daemon.says("saved")
    daemon.wait_for_instance(2)


@pytest.mark.parametrize("standby", ["0", "1"], ids=["no spare", "spare"])
def test_hang_is_restarted_after_the_time_and_the_successor_is_not_tied(build, standby):
    began = time.monotonic()
    daemon = stopped(build, by=SIGQUIT, env={"SAM_SHUTDOWN_TIME": "4s", "SAM_WARN_SIGNAL": "0", "SAM_STANDBY": standby})

    daemon.wait_for_instance(2)
    assert time.monotonic() >= began + 4 + INTERVAL
    daemon.logged(SILENT)
    wait_for("the supervisor to close the tie", lambda: not has_tie(daemon.pid))

    daemon.end_by(SIGKILL)
    Path("finish").touch()
    daemon.says("saving", "saved")


def test_new_spare_does_not_undo_the_tie(build):
    daemon = stopped(build, by=SIGQUIT, env={**LONG_TIME, "SAM_STANDBY": "1"})
    daemon.logged(SILENT)
    first = wait_for("the spare", lambda: daemon.status()["spare"])
    wait_for("the tie", lambda: has_tie(daemon.pid))

    os.kill(first, SIGKILL)
    second = wait_for("another spare", lambda: (spare := daemon.status()["spare"]) != first and spare)
    wait_for("the spare to close its copy of the tie", lambda: not has_tie(second))
    daemon.end_by(SIGKILL)

    wait_for_end(daemon.instance)
