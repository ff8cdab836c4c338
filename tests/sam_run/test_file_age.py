"""The check of a file's age from docs/sam-run.md restarts a hung job, and spares a healthy one."""

import os
import re
import time
from pathlib import Path
from signal import SIGUSR1

from harness import guide
from harness.basics import read, sh, wait_for
from harness.paths import PREFIX
from harness.run import IDLE, Run

COMMAND = guide.block("-mmin").strip()
PRINTED_PATH, MINUTES = re.search(r"(/\S+) -mmin -(\d+)", COMMAND).groups()
FILE = Path(PRINTED_PATH).name


def start():
    """Runs the command with a short interval and the guide's log file. The job writes its file on SIGUSR1."""
    Path("job").write_text(f"#!/bin/sh\ntrap 'echo done >>{FILE}' USR1; {IDLE}\n")
    Path("job").chmod(0o755)
    command = COMMAND.replace(PRINTED_PATH, FILE).replace("sam-run", "sam-run --interval 1s")
    logged = guide.task("write a log file").replace("sam-run -- server", command).replace("/var/log/server.log", "job.log")
    return Run(None, sh(f"exec env {logged}"), {"PATH": f"{PREFIX}/bin:{os.environ['PATH']}"})


def make_stale(path):
    then = time.time() - 60 * (int(MINUTES) + 1)
    os.utime(path, (then, then), follow_symlinks=False)


def test_hung_job_is_restarted_and_the_next_one_has_time_to_update_the_file():
    Path(FILE).touch()
    run = start()
    run.shown(instance=1, state="running")

    make_stale(FILE)
    wait_for("the second instance", lambda: read("job.log").splitlines().count("ready") == 2)
    run.shown(instance=2, state="starting")

    # Outlasting the default of 30 seconds would take too long, so the printed time is compared instead.
    assert f"--check-start {MINUTES}min" in COMMAND
    time.sleep(2)
    os.kill(run.program(), SIGUSR1)
    assert run.shown(instance=2, state="running") == 0


def test_old_symbolic_link_to_a_fresh_file_passes():
    Path("today").touch()
    os.symlink("today", FILE)
    make_stale(FILE)

    run = start()

    assert run.shown(instance=1, state="running") == 0
