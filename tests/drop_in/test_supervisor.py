"""Looks at the processes that only libsam-rs has, while they supervise the daemon."""

import os
import signal

import pytest
from harness.basics import capture, read, require, wait_for
from harness.paths import SAM_STATUS
from harness.processes import children, name_of

from drop_in.combinations import parse
from drop_in.daemon import Daemon
from drop_in.differences import REAL_TIME_PRIORITY, TESTS_RUN_UNDER_FILTER
from drop_in.requirements import allowed, succeeds
from drop_in.scenarios import command


def start(build, habits, launcher=""):
    daemon = Daemon(build / "habits", build / "ours", habits, launcher.split())
    daemon.wait_for_record("ready")
    return daemon


@pytest.mark.parametrize("moment", ["before", "after"])
def test_cluster_helper_outranks_the_program(build, corosync, moment):
    require(not TESTS_RUN_UNDER_FILTER, "the tests run under a seccomp filter")
    habits = parse(f"cluster=quorum real_time={moment}")
    with allowed(habits, corosync):
        daemon = start(build, habits)

    [helper] = [pid for pid in children(daemon.main) if name_of(pid) == "sam-corosync"]

    def priorities():
        return {os.sched_getparam(int(thread)).sched_priority for thread in os.listdir(f"/proc/{helper}/task")}

    wait_for("the helper's priority", lambda: priorities() == {REAL_TIME_PRIORITY + 1})


def test_supervisor_keeps_the_deadline_policy(build):
    launcher = "chrt --reset-on-fork --deadline --sched-runtime 2000000 --sched-period 10000000 0"
    require(succeeds(f"{launcher} true"), "no privilege for SCHED_DEADLINE")
    daemon = start(build, parse("real_time=after"), launcher)

    assert "SCHED_DEADLINE" in capture("chrt", "--pid", str(daemon.main)).stdout


def test_spare_waits_in_the_process_group(build):
    daemon = start(build, parse(""), "env SAM_STANDBY=1")
    [spare] = wait_for("a spare", lambda: [pid for pid in children(daemon.main) if pid != daemon.instance])
    wait_for("the spare to sleep", lambda: "State:\tS" in read(f"/proc/{spare}/status"))

    assert os.getpgid(spare) == os.getpgid(daemon.main)


def test_sigttin_during_a_restart_delay_does_not_stop_a_daemon(build):
    daemon = start(build, parse(""), "env SAM_RESTART_DELAY=1s")

    def crash_and_signal():
        daemon.journal.send("c")
        wait_for("the crash", lambda: "restart" in read(str(daemon.directory / "log")) or not children(daemon.main))
        os.kill(daemon.main, signal.SIGTTIN)

    assert daemon.wait_for_successor(crash_and_signal)
    assert not command(daemon, "x")


def test_process_title_does_not_change_the_name(build):
    daemon = start(build, parse("") | {"title": "yes"})
    listing = wait_for("the program's row", lambda: capture(SAM_STATUS, str(daemon.main)).stdout.splitlines()[1:])

    assert listing[0].split()[0] == "habits"
