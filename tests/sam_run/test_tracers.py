"""A program exits while strace or a debugger is attached, which gets the exit status before sam-run does."""

import ctypes
import os
import subprocess
import time

import pytest
from harness.basics import require, require_real_time, sh
from harness.paths import SAM_RUN
from harness.run import Run

PTRACE_SEIZE = 0x4206


def exit_while_traced(options, code, **more):
    """Makes a program exit with this process as its tracer. Returns the run, and the pid of the zombie."""
    run = Run(options, sh(f"echo $$; read line; exit {code}"), stdin=subprocess.PIPE, **more)
    program = int(run.line())
    require(ctypes.CDLL(None).ptrace(PTRACE_SEIZE, program, None, None) == 0, "cannot trace processes")

    run.process.stdin.close()
    os.waitid(os.P_PID, program, os.WEXITED | os.WNOWAIT)
    return run, program


@pytest.mark.parametrize(("options", "code"), [("--restart never", 7), ("--restart on-failure --check true", 0)])
def test_status_counts_if_the_tracer_passes_it_on_a_moment_later(options, code):
    run, program = exit_while_traced(options, code)

    time.sleep(0.05)
    os.waitpid(program, 0)

    run.ends(code)


def test_tracer_that_keeps_the_status_does_not_hold_up_sam_run():
    run, _program = exit_while_traced("--restart never", 7)

    run.ends(1, "its status is unknown")


def test_wait_for_the_tracer_is_not_taken_for_a_hang():
    require_real_time()
    # The wait lasts longer than two intervals. The priority keeps a busy host from delaying the checks.
    real_time = ["chrt", "--fifo", "10"]

    run, _program = exit_while_traced("--restart never --check true --interval 200ms", 7, sam_run=[*real_time, SAM_RUN])

    run.logged("its status is unknown")
    assert "silent" not in run.log().partition("its status is unknown")[0]
