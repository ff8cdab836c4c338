"""Runs programs that use the Python package, without building a wheel.

TEST_PYTHON names the interpreter, for example that of an older version.
"""

import os
import re
import shutil
import textwrap
from pathlib import Path

from harness.paths import PREFIX, PYTHON, REPOSITORY
from harness.run import Run

INTERPRETER = os.environ.get("TEST_PYTHON") or PYTHON

# The lines with which every program begins.
PRELUDE = """\
import asyncio, ctypes, os, signal, sys, threading, time
import libsam_rs as sam

def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())
"""


def install() -> str:
    """Puts the package and the library under test into the working directory, and returns that directory."""
    if not os.path.exists("libsam_rs"):
        shutil.copytree(REPOSITORY / "python/libsam_rs", "libsam_rs", ignore=shutil.ignore_patterns("*.so"))
        os.symlink(f"{PREFIX}/python/_libsam.so", "libsam_rs/_libsam.so")
    return os.getcwd()


def guide_program(text: str) -> str:
    """Returns the only program in docs/python.md that contains `text`."""
    programs = re.findall(r"```python\n(.*?)```", (REPOSITORY / "docs/python.md").read_text(), re.DOTALL)
    [program] = [program for program in programs if text in program]
    return program


def run_python(source: str, env: dict[str, str] | None = None, prelude: str = PRELUDE) -> Run:
    """Runs `source` as program.py, with buffered output and without a core file."""
    install()
    Path("program.py").write_text(prelude + textwrap.dedent(source))
    # A program that is killed leaves its temporary files behind, such as the socket of multiprocessing's fork server.
    env = {"LD_LIBRARY_PATH": "", "TMPDIR": os.getcwd(), **(env or {})}
    return Run(None, ["prlimit", "--core=0", INTERPRETER, "program.py"], env)
