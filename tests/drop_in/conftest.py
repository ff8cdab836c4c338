"""Builds the programs, and finds the two libraries."""

import functools
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from harness.packages import corosync_libsam
from harness.paths import PREFIX, REPOSITORY

from drop_in.corosync import Corosync, can_run
from drop_in.repetition import repeat_reference_run

SOURCES = REPOSITORY / "c-tests/habits"


def compile_program(program: Path, *sources: Path) -> None:
    subprocess.check_call(["cc", "-std=c11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-pthread",
                           f"-I{PREFIX}/include", *sources, f"-L{PREFIX}/lib", "-lsam", "-o", program])
    program.chmod(0o755)


@pytest.fixture(scope="session")
def build() -> Iterator[Path]:
    """Returns a directory that every user can read: the programs, and the libraries in `ours` and `theirs`."""
    with tempfile.TemporaryDirectory(prefix="sam-habits-") as name:
        directory = Path(name)
        directory.chmod(0o755)

        for side, library in [("ours", Path(PREFIX, "lib/libsam.so.4")), ("theirs", corosync_libsam())]:
            (directory / side).mkdir()
            (directory / side).chmod(0o755)
            shutil.copy(library, directory / side)

        compile_program(directory / "habits", *sorted(SOURCES.glob("*.c")))
        compile_program(directory / "member", SOURCES / "cluster/member.c", SOURCES / "journal.c")
        compile_program(directory / "hardened", *sorted(SOURCES.glob("hardening/*.c")), SOURCES / "journal.c")
        compile_program(directory / "finishing", REPOSITORY / "c-tests/finishing.c")
        yield directory


@pytest.fixture(scope="session")
def corosync(build: Path) -> Iterator[Corosync | None]:
    """Returns a running corosync, or None where none can run."""
    if not can_run():
        yield None
        return

    daemon = Corosync(build)
    yield daemon
    daemon.close()


@pytest.fixture
def run_reference(request: pytest.FixtureRequest) -> Callable[[Callable[[], Any]], Any]:
    """Returns a function that performs a run with corosync's libsam, and reports it if it had to be repeated."""
    def report(reason: str) -> None:
        request.node.user_properties.append(("repeated", reason))

    return functools.partial(repeat_reference_run, report=report)
