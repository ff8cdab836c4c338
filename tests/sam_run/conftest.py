import shutil
import subprocess

import pytest
from harness.basics import capture, require
from harness.paths import REPOSITORY, SAM_RUN


@pytest.fixture(scope="session")
def without_pidfd(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Returns the command of a sam-run for which pidfd_open(2) fails with ENOSYS."""
    require(shutil.which("cc"), "cc is not installed")
    launcher = str(tmp_path_factory.mktemp("launcher") / "without_pidfd")
    subprocess.check_call(["cc", REPOSITORY / "c-tests/without_pidfd.c", "-o", launcher])
    probe = capture(launcher, "true")
    require(probe.returncode == 0, probe.stdout)
    return [launcher, SAM_RUN]
