"""The commands with which docs/operations.md stops a program by force."""

import os
import re
import socket
from signal import SIGKILL

import pytest
from harness.basics import capture, read, sh
from harness.paths import PREFIX, PYTHON, REPOSITORY
from harness.processes import is_alive, wait_for_end
from harness.python_package import run_python
from harness.run import Run

# A master and a worker that hold a port and ignore SIGTERM. They run without an interval, so that nothing else kills them.
STUCK_SERVER = """
import os, signal, socket
signal.signal(signal.SIGTERM, signal.SIG_IGN)
os.setpgid(0, 0)
listener = socket.create_server(("127.0.0.1", 0))
if worker := os.fork():
    print(os.getpid(), worker, listener.getsockname()[1], flush=True)
signal.pause()
"""


def with_the_library(env):
    return run_python(f"with sam.register(None): exec({STUCK_SERVER!r})", {**env, "SAM_KILL_GROUP": "1"})


def under_sam_run(env):
    return Run("", [PYTHON, "-c", STUCK_SERVER], env)


def printed_command(words):
    """Returns the first block of commands after `words` in the section about stopping."""
    section = read(f"{REPOSITORY}/docs/operations.md").partition("\n## Stop a program\n")[2]
    return re.search(rf"{re.escape(words)}.*?```sh\n(.*?)```", section, re.DOTALL)[1]


@pytest.mark.parametrize(("start", "words"), [(with_the_library, "uses the library"), (under_sam_run, "Under `sam-run`")])
def test_forced_stop_leaves_no_process_and_frees_the_port(start, words):
    command = printed_command(words)
    name = f"forced-{os.getpid()}"
    run = start({"SAM_NAME": name})
    master, worker, port = map(int, run.line().split())
    run.shown(state="running", pid=master)

    result = capture(*sh(command.replace("NAME", name)), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})

    assert (result.returncode, result.stderr) == (0, "")
    run.ends(-SIGKILL, "stopping: SIGTERM")
    if start is under_sam_run:
        # The program outlives a killed supervisor by half a second.
        wait_for_end(master, worker)
    assert not is_alive(master)
    assert not is_alive(worker)
    assert "restarted" not in run.log()
    socket.create_server(("127.0.0.1", port)).close()
