import shutil
import subprocess

import pytest
from harness.basics import require
from harness.paths import PREFIX, REPOSITORY


@pytest.fixture(scope="session")
def stuck(tmp_path_factory: pytest.TempPathFactory) -> str:
    require(shutil.which("cc"), "cc is not installed")
    program = str(tmp_path_factory.mktemp("diagnosis") / "stuck")
    flags = ["-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-pthread", f"-I{PREFIX}/include", f"-L{PREFIX}/lib"]
    subprocess.check_call(["cc", REPOSITORY / "c-tests/stuck.c", *flags, "-lsam", "-o", program])
    return program
