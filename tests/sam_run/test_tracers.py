"""A program exits while strace or a debugger is attached, which gets the exit status before sam-run does."""

import ctypes
import os
import subprocess
import time

import pytest
from harness.basics import require, sh
from harness.run import Run

PTRACE_SEIZE = 0x4206


def exit_while_traced(options, code):
    """Makes a program exit with this process as its tracer. Returns the run, and the pid of the zombie."""
    run = Run(options, sh(f"echo $$; read line; exit {code}"), stdin=subprocess.PIPE)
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
