"""Without close_range(2), a helper still closes the program's descriptors, and does not try every possible number."""

import os
import re
from pathlib import Path

import pytest
from harness.basics import capture, cleanup, read, require, require_strace, sh, wait_for
from harness.paths import SAM_RUN
from harness.processes import name_of
from harness.run import Run
from harness.servers import IS_ROOT

LIMIT = 1000
# More than one read of /proc/self/fd returns.
INHERITED = 100
STRACE = ["prlimit", f"--nofile={LIMIT}:", "strace", "-ff", "-o", "trace", "-e", "inject=close_range:error=ENOSYS"]
UNSHARE = ["unshare", *([] if IS_ROOT else ["--map-root-user"]), "--mount"]
WITHOUT_PROC = [*UNSHARE, *sh('mount -t tmpfs none /proc && exec "$@"')]


def log_writer():
    traced = [int(path.suffix[1:]) for path in Path().glob("trace.*")]
    return next((pid for pid in traced if name_of(pid) == "sam-log"), None)


@pytest.mark.parametrize(("launcher", "tries_every_number"), [
    pytest.param(STRACE, False, id="listed"),
    pytest.param([*STRACE, "-e", "inject=getdents64:error=EIO:when=2"], True, id="listing fails halfway"),
    pytest.param([*STRACE, *WITHOUT_PROC], True, id="no /proc"),
])
def test_log_writer_closes_inherited_descriptors(launcher, tries_every_number):
    require_strace()
    require(capture(*launcher, "true").returncode == 0, "cannot trace processes or mount file systems")
    inherited = Path("inherited").resolve()
    descriptors = [cleanup.enter_context(inherited.open("w")).fileno() for _ in range(INHERITED)]

    run = Run(sam_run=[*launcher, SAM_RUN], pass_fds=descriptors)
    run.logged("supervising")

    writer = wait_for("the log writer", log_writer)
    assert str(inherited) not in map(os.readlink, Path(f"/proc/{writer}/fd").iterdir())
    closed = re.findall(r"^close\(\d+\)", read(f"trace.{writer}"), re.MULTILINE)
    assert len(closed) >= INHERITED
    assert (f"close({LIMIT - 1})" in closed) == tries_every_number
