"""Runs sam-run in a mount namespace, where a file system can stop answering."""

import os
import subprocess
from pathlib import Path

from harness.basics import capture, require
from harness.paths import HERE, PYTHON, SAM_RUN
from harness.run import Run


def sam_run_in_mount_namespace() -> list[str]:
    """Returns the command of a sam-run that runs in the directory `work`, with mounts of its own."""
    os.mkdir("work")
    os.mkdir("hung")
    probe = capture("unshare", "--mount", PYTHON, f"{HERE}/hung_mount.py", "hung")
    require(probe.returncode == 0, "cannot mount file systems with FUSE")
    return ["unshare", "--mount", "--wd=work", SAM_RUN]


def run_in_mount_namespace(command: list[str], options: str = "") -> Run:
    return Run(options, command, sam_run=sam_run_in_mount_namespace())


def hang_mount(run: Run, directory: str, server: str | Path = f"{HERE}/hung_mount.py") -> None:
    # Entering a mount namespace also leaves a chroot, unless --root is given.
    enter = ["nsenter", "--mount", "--root", f"--target={run.pid}"]
    subprocess.check_call([*enter, PYTHON, server, os.path.abspath(directory)])
