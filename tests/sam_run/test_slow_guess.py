"""The guess of a daemon, if the agent is delayed in the middle of its first look."""

import os
import time
from pathlib import Path
from signal import SIGKILL, SIGUSR1

from harness.basics import wait_for
from harness.paths import PYTHON
from harness.preload import build_preload
from harness.processes import is_alive, wait_for_end
from harness.run import Run

LONGER_THAN_THE_GRACE_S = 1.2

# On each SIGUSR1, the program continues in a new child. The first child leaves the session, unless it is to be a job.
PROGRAM = """import os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
if child := os.fork():
    open(f"hold-{child}", "w").close()
    os._exit(0)
if sys.argv[1] != "job":
    os.setsid()
while True:
    print(os.getpid(), flush=True)
    signal.sigwait([signal.SIGUSR1])
    if os.fork():
        os._exit(0)
"""


def hold_first_look(kind):
    """Returns the run and the program's child, which the agent has listed but not examined yet."""
    run = Run("--restart on-failure", [PYTHON, "-c", PROGRAM, kind], {"LD_PRELOAD": build_preload("held_look")})
    child = int(run.line())
    wait_for("the first look", Path("held").exists)
    return run, child


def assert_supervised(run, daemon):
    run.logged(f"pid {daemon} is the main process")
    assert is_alive(daemon)

    os.kill(daemon, SIGKILL)
    run.logged("restarted as instance 2")


def test_daemon_is_followed_if_the_middle_process_exits_during_the_first_look():
    run, middle = hold_first_look("daemon")

    os.kill(middle, SIGUSR1)
    daemon = int(run.line())
    wait_for_end(middle)
    os.remove("held")

    assert_supervised(run, daemon)


def test_daemon_is_followed_after_a_stall_of_the_agent():
    run, daemon = hold_first_look("daemon")

    time.sleep(LONGER_THAN_THE_GRACE_S)
    os.remove("held")

    assert_supervised(run, daemon)


def test_job_in_the_session_is_terminated_after_a_stall_of_the_agent():
    run, job = hold_first_look("job")

    time.sleep(LONGER_THAN_THE_GRACE_S)
    os.remove("held")

    run.ends(0)
    assert not is_alive(job)
