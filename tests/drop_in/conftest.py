"""Builds the daemon, and finds the two libraries."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.basics import capture, require
from harness.paths import PREFIX, REPOSITORY

from drop_in.corosync import Corosync, can_run


@pytest.fixture(scope="session")
def build() -> Iterator[Path]:
    """Returns a directory that every user can read: the program `habits`, and the libraries in `ours` and `theirs`."""
    with tempfile.TemporaryDirectory(prefix="sam-habits-") as name:
        directory = Path(name)
        directory.chmod(0o755)

        multiarch = capture("cc", "-print-multiarch").stdout.strip()
        theirs = Path(f"/usr/lib/{multiarch}/libsam.so.4")
        require(theirs.exists() and b"libcmap.so" in theirs.read_bytes() and b"SAM_LOG" not in theirs.read_bytes(),
                "corosync's libsam (package libsam4) is not installed")
        for side, library in [("ours", Path(PREFIX, "lib/libsam.so.4")), ("theirs", theirs)]:
            (directory / side).mkdir()
            (directory / side).chmod(0o755)
            shutil.copy(library, directory / side)

        sources = sorted(REPOSITORY.glob("c-tests/habits/*.c"))
        subprocess.check_call(["cc", "-std=c11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-pthread",
                               f"-I{PREFIX}/include", *sources, f"-L{PREFIX}/lib", "-lsam", "-o", directory / "habits"])
        (directory / "habits").chmod(0o755)
        yield directory


@pytest.fixture(scope="session")
def corosync(build: Path) -> Iterator[Corosync | None]:
    """Returns a running corosync, or None where none can run."""
    if not can_run():
        yield None
        return

    daemon = Corosync(build)
    yield daemon
    daemon.stop()
