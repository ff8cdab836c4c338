"""A run with corosync's libsam that times out is repeated and reported."""

import os
import signal

import pytest
from harness import basics

from drop_in.combinations import parse
from drop_in.daemon import Daemon
from drop_in.repetition import ATTEMPTS, repeat_reference_run
from drop_in.scenarios import play


def test_run_that_times_out_once_is_repeated_and_reported(build, monkeypatch):
    reports = []

    def run():
        daemon = Daemon(build / "habits", build / "theirs", parse("scenario=crash"))
        if reports:
            return play(daemon)

        # A stopped parent process never starts the next instance.
        daemon.wait_for_record("ready")
        os.kill(daemon.main, signal.SIGSTOP)
        with monkeypatch.context() as impatient:
            impatient.setattr(basics, "PATIENCE", 1)
            return play(daemon)

    observed = repeat_reference_run(run, reports.append)

    assert observed["instances"] == ["id=1 counter=1", "id=2 counter=2"]
    assert reports[0].startswith("the run with corosync's libsam waited 1 s for ")


def test_run_that_always_times_out_fails(monkeypatch):
    monkeypatch.setattr(basics, "PATIENCE", 0)
    reports = []

    with pytest.raises(AssertionError, match="for ever"):
        repeat_reference_run(lambda: basics.wait_for("ever", lambda: False), reports.append)
    assert len(reports) == ATTEMPTS - 1
