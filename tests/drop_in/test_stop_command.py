"""A stop command that signals the supervisor, and systemd's own SIGTERM after it, are one request.

The test plays systemd. tests/systemd has `ExecStop=/bin/kill $MAINPID` under a real one."""

import os
import shutil
import subprocess
from signal import SIGCONT, SIGTERM

import pytest
from harness.basics import cleanup, require
from harness.processes import stop, wait_for_sleep, wait_for_zombie
from harness.units import Unit, program, signal_whole_unit, under_sam_run

UNITS = pytest.mark.parametrize("command", [program, under_sam_run], ids=["library", "sam-run"])


def run_stop_command(unit, name="kill"):
    """Signals the supervisor from a child with this name, which is not reaped before the end of the test."""
    require(shutil.which("kill"), "procps is not installed")
    os.symlink(shutil.which("kill"), name)
    command = subprocess.Popen(["kill", str(unit.supervisor)], executable=f"./{name}")
    cleanup.callback(command.wait)
    wait_for_zombie(command.pid)
    return command


@UNITS
@pytest.mark.parametrize("is_reaped", [False, True], ids=["zombie", "gone"])
def test_signals_that_the_kernel_has_merged_are_not_forwarded(command, is_reaped):
    unit = Unit(command())
    unit.settle()
    stop(unit.supervisor)

    kill = run_stop_command(unit)
    if is_reaped:
        kill.wait()
    signal_whole_unit(unit.supervisor)
    unit.says("SIGTERM")
    os.kill(unit.supervisor, SIGCONT)

    unit.logged(f"(pid {unit.main}) too")
    unit.gets_no_more()


@UNITS
def test_signal_is_forwarded_if_systemd_sends_none(command):
    unit = Unit(command())
    unit.settle()

    kill = run_stop_command(unit)

    unit.logged(f"SIGTERM from process {kill.pid} passed on")
    unit.gets_only(SIGTERM)


def test_signal_of_another_command_is_never_held():
    unit = Unit(program())
    unit.settle()
    stop(unit.supervisor)

    killall = run_stop_command(unit, "killall")
    # A supervisor that looked at the witness would take this for the signal of systemd.
    os.kill(unit.witness(), SIGTERM)
    wait_for_sleep(unit.witness())
    os.kill(unit.supervisor, SIGCONT)

    unit.logged(f"SIGTERM from process {killall.pid} passed on")
    unit.gets_only(SIGTERM)
