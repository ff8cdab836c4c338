"""Builds the libraries of c-tests/preload."""

import os
import shutil
import subprocess

from harness.basics import require
from harness.paths import REPOSITORY


def build_preload(name: str) -> str:
    """Compiles a library into the working directory, and returns its path for LD_PRELOAD."""
    require(shutil.which("cc"), "cc is not installed")
    library = os.path.abspath(f"{name}.so")
    subprocess.check_call(["cc", "-shared", "-fPIC", REPOSITORY / f"c-tests/preload/{name}.c", "-o", library])
    return library
