"""Where the programs under test are. SAM_PREFIX, STATIC and CARGO_TARGET_DIR override the defaults."""

import os
import shutil
import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
HERE = REPOSITORY / "tests/harness/programs"
TARGET = os.path.abspath(os.environ.get("CARGO_TARGET_DIR") or REPOSITORY / "target")
PREFIX = os.path.abspath(os.environ.get("SAM_PREFIX") or f"{TARGET}/prefix")
SAM_RESTART = os.path.join(PREFIX, "bin/sam-restart")
SAM_RUN = os.path.join(PREFIX, "bin/sam-run")
SAM_STATUS = os.path.join(PREFIX, "bin/sam-status")
SAM_STOP = os.path.join(PREFIX, "bin/sam-stop")
# The directory of the static tools.
STATIC = os.path.abspath(os.environ.get("STATIC") or f"{TARGET}/release/static")
ROOT = os.path.join(TARGET, "programs")
STATIC_SERVER = f"{ROOT}/server"
LIBRARIES = f"{ROOT}/usr/lib/{os.uname().machine}-linux-gnu:{PREFIX}/lib"
# scripts/ci/install-packages unpacks corosync's libsam if our own packages are installed in its place.
COROSYNC_LIBSAM_PREFIX = f"{TARGET}/corosync-libsam/usr" if os.path.exists(f"{TARGET}/corosync-libsam/libdir") else "/usr"
PYTHON = shutil.which("python3", path="/usr/bin:/usr/local/bin") or sys.executable
