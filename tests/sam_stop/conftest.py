"""Builds the program that the tests stop."""

import subprocess

import pytest
from harness.paths import PREFIX, REPOSITORY

from .stopping import PROGRAM


@pytest.fixture(autouse=True)
def slow_save(working_directory):
    subprocess.check_call(["cc", "-Wall", "-Wextra", "-Wpedantic", "-Werror", f"-I{PREFIX}/include",
                           f"{REPOSITORY}/c-tests/slow_save.c", "-o", PROGRAM, f"-L{PREFIX}/lib", "-lsam"])
