"""A short freeze of a program together with its supervisor, as by `docker pause`, causes no warning.

The supervisor wakes up early to prepare a diagnosis, and must notice a freeze at that wake-up too."""

import contextlib
import os
import re
import time
from pathlib import Path
from signal import SIGKILL

import pytest
from harness.basics import cleanup, read, wait_for
from harness.processes import send
from harness.run import Run


class Freezer:
    """A new cgroup of version 2, below that of the test."""

    def __init__(self):
        mount = re.search(r"^\S+ (\S+) cgroup2 ", read("/proc/self/mounts"), re.MULTILINE)
        own = re.search(r"^0::/(.*)", read("/proc/self/cgroup"), re.MULTILINE)
        if not mount or not own:
            pytest.skip("no privilege for a cgroup: none is mounted")

        self.path = Path(mount[1], own[1], f"sam-test-{os.getpid()}")
        try:
            self.path.mkdir()
        except OSError as error:
            pytest.skip(f"no privilege for a cgroup: {error}")
        cleanup.callback(self.remove)

        if not (self.path / "cgroup.freeze").exists():
            pytest.skip("the kernel has no cgroup freezer")

    def enter(self):
        (self.path / "cgroup.procs").write_text("0")

    def freeze(self, seconds):
        (self.path / "cgroup.freeze").write_text("1")
        time.sleep(seconds)
        (self.path / "cgroup.freeze").write_text("0")

    def remove(self):
        def is_removed():
            send(SIGKILL, map(int, read(self.path / "cgroup.procs").split()))
            with contextlib.suppress(OSError):
                self.path.rmdir()
            return not self.path.exists()
        wait_for("the removal of the cgroup", is_removed)


def test_freeze_of_almost_an_interval_causes_no_warning_at_any_moment(stuck):
    freezer = Freezer()

    # The programs send a heartbeat every 400 ms. They start over a whole interval, so the freeze finds each of them
    # at a different point of it.
    runs = []
    for _ in range(40):
        runs.append(Run(None, [stuck, "healthy", "2000"], preexec_fn=freezer.enter))
        time.sleep(0.047)
    for run in runs:
        run.says("started")
    time.sleep(2)

    freezer.freeze(1.8)

    # Two intervals pass.
    time.sleep(4)
    assert [run.log() for run in runs if "silent" in run.log()] == []
