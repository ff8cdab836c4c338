"""SCHED_RESET_ON_FORK changes neither the priority of sam-run's processes nor the program's own scheduling."""

import os

import pytest
from harness.basics import read, require, require_real_time, sh
from harness.paths import SAM_RUN
from harness.run import Run


@pytest.fixture(autouse=True)
def may_raise_priority():
    require_real_time()
    require("Seccomp:\t0" in read("/proc/self/status"), "the tests run under a seccomp filter")


def test_supervisor_guard_and_agent_still_outrank_the_program():
    chain = Run(sam_run=["chrt", "--reset-on-fork", "--rr", "10", SAM_RUN]).chain()

    assert [os.sched_getparam(pid).sched_priority for pid in chain] == [11, 11, 11, 10]


def test_program_keeps_its_nice_value_and_timer_slack():
    slack_ns = read("/proc/self/timerslack_ns").strip()
    # nice(1) cannot go beyond 19, whatever the value that the tests have.
    launcher = ["env", "SAM_PRIORITY=20", "nice", "-n", "40", "chrt", "--reset-on-fork", "--other", "0"]
    script = "echo nice $(nice) slack $(cat /proc/self/timerslack_ns).; exec sleep 1000"

    Run("", sh(script), sam_run=[*launcher, SAM_RUN]).says(f"nice 19 slack {slack_ns}.")
