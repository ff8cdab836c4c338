"""sam-run outranks a real-time program, so that it can kill one that spins."""

import os

import pytest
from harness.basics import read, require, require_real_time, sh, wait_for
from harness.paths import SAM_RUN
from harness.run import Run

REAL_TIME = ["chrt", "--rr", "10"]


@pytest.fixture(autouse=True)
def may_raise_priority():
    require_real_time()
    require("Seccomp:\t0" in read("/proc/self/status"), "the tests run under a seccomp filter")


def scheduling(pid):
    return os.sched_getscheduler(pid), os.sched_getparam(pid).sched_priority


def test_supervisor_guard_and_agent_outrank_the_program():
    *own, program = Run(sam_run=[*REAL_TIME, SAM_RUN]).chain()

    assert [scheduling(pid) for pid in own] == [(os.SCHED_FIFO, 11)] * 3
    assert scheduling(program) == (os.SCHED_RR, 10)


def test_check_command_has_the_priority_of_the_program():
    Run("--check 'sh -c \"chrt --pid $$ >new; mv new policy\"'", sam_run=[*REAL_TIME, SAM_RUN])

    assert "SCHED_RR" in wait_for("the check", lambda: read("policy"))


def test_program_that_spins_on_the_only_cpu_is_killed():
    one_cpu = ["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]
    # Unlike SCHED_RR, SCHED_FIFO never yields to the same priority. The CPU limit keeps a failure short.
    script = "test -e spun && exec echo restarted; touch spun; ulimit -t 10; while :; do :; done"
    run = Run("--watchdog --interval 200ms", sh(script), sam_run=[*one_cpu, "chrt", "--fifo", "10", SAM_RUN])

    run.says("restarted")
    run.logged("died of SIGTERM")
