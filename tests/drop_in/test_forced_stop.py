"""The command with which docs/operations.md stops a program by force."""

import os
import re
import socket
from signal import SIGKILL

import pytest
from harness.basics import capture, read, sh
from harness.paths import PREFIX, PYTHON, REPOSITORY
from harness.processes import is_alive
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


@pytest.mark.parametrize("start", [with_the_library, under_sam_run])
def test_forced_stop_leaves_no_process_and_frees_the_port(start):
    command = re.search(r"by force.*?```sh\n(.*?)```", read(f"{REPOSITORY}/docs/operations.md"), re.DOTALL)[1]
    name = f"forced-{os.getpid()}"
    run = start({"SAM_NAME": name})
    master, worker, port = map(int, run.line().split())
    run.shown(state="running", pid=master)

    result = capture(*sh(command.replace("NAME", name)), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})

    assert (result.returncode, result.stderr) == (0, "")
    run.ends(-SIGKILL, "stopping: SIGTERM")
    assert not is_alive(master)
    assert not is_alive(worker)
    assert "restarted" not in run.log()
    socket.create_server(("127.0.0.1", port)).close()
