"""The Python examples of the first release with the package, and the programs in its guide, on the current version.

pytest does not collect this file by itself, because it needs the git history: tests/upgrade/run names it.
"""

import os
import re
import signal
import subprocess

import pytest
from harness.basics import PATIENCE, wait_for
from harness.network import ask, free_port
from harness.paths import PYTHON, REPOSITORY
from harness.python_package import run_python
from harness.run import Run
from servers.test_fastapi import body_of, install_fastapi, send_request

RELEASE = "f9e6ec1"


def released(path):
    return subprocess.check_output(["git", "-C", REPOSITORY, "show", f"{RELEASE}:{path}"], text=True)


SERVICE, *OTHERS = re.findall(r"```python\n(.*?)```", released("docs/python.md"), re.DOTALL)


def crash(run):
    os.kill(run.status()["pid"], signal.SIGKILL)
    run.shown(instance=2)


def test_service_of_the_guide_keeps_its_count():
    port = free_port()
    run = run_python(SERVICE.replace("8000", str(port)), prelude="")
    assert wait_for("the service", lambda: ask(port, b"", timeout=PATIENCE)) == b"visit 1, instance 1\n"

    crash(run)

    assert ask(port, b"", timeout=PATIENCE) == b"visit 2, instance 2\n"
    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM


@pytest.mark.parametrize("program", OTHERS, ids=["asyncio", "settings"])
def test_other_program_of_the_guide_finishes(program):
    run = run_python(program, prelude="")

    assert run.output() == "instance 1 is done\n"
    run.ends(0)


def test_fastapi_example_keeps_its_count():
    port = free_port()
    program = released("examples/fastapi_service.py").replace("8000", str(port))
    run = run_python(program, {"PYTHONPATH": str(install_fastapi())}, prelude="")
    run.shown(state="running")
    assert body_of(send_request(port, "/visits")) == "1"

    crash(run)

    assert body_of(send_request(port, "/visits")) == "2"
    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM


def test_ctypes_example_restores_its_state():
    run = Run(None, [PYTHON, "-c", released("examples/supervised.py")])

    assert run.output() == "instance 2 has one two three\n"
    run.ends(0)


def test_example_for_sam_run_serves_again():
    port = free_port()
    run = Run(f"--ready --watchdog --interval 2s --listen 127.0.0.1:{port}", [PYTHON, "-c", released("examples/ready.py")])
    run.shown(state="running")
    first = ask(port, b"", timeout=PATIENCE)

    crash(run)

    assert ask(port, b"", timeout=PATIENCE) not in [None, b"", first]
