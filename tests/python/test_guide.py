"""The programs in docs/python.md."""

import os
import re
import signal

import pytest
from harness.basics import read, wait_for
from harness.network import ask, free_port
from harness.paths import REPOSITORY
from harness.python_package import run_python

SERVICE, *OTHERS = re.findall(r"```python\n(.*?)```", read(REPOSITORY / "docs/python.md"), re.DOTALL)


def test_first_service_keeps_its_count_across_a_crash():
    port = free_port()
    run = run_python(SERVICE.replace("8000", str(port)), prelude="")
    assert wait_for("the service", lambda: ask(port, b"", timeout=60)) == b"visit 1, instance 1\n"

    os.kill(run.status()["pid"], signal.SIGKILL)
    run.shown(instance=2)

    assert ask(port, b"", timeout=60) == b"visit 2, instance 2\n"
    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM


@pytest.mark.parametrize("program", OTHERS, ids=["asyncio", "settings"])
def test_other_program_finishes_without_a_restart(program):
    run = run_python(program, prelude="")

    assert run.output() == "instance 1 is done\n"
    run.ends(0)
