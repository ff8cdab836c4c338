"""Runs c-tests/finishing.c with either library."""

import os
from pathlib import Path
from signal import SIGTERM

from harness.run import Run

INTERVAL = 1
BOTH_LIBRARIES = ["ours", "theirs"]
# Part of the log line that announces a tie.
SILENT = "of its shutdown, which may take"


class Finishing(Run):
    """The program, whose first instance is ready."""

    def __init__(self, build: Path, *words: str, library: str = "ours", env: dict[str, str] | None = None) -> None:
        super().__init__(None, [str(build / "finishing"), *words], {"LD_LIBRARY_PATH": str(build / library), **(env or {})})
        self.instance = self.wait_for_instance(1)

    def wait_for_instance(self, number: int) -> int:
        """Waits until this instance is ready, and returns its pid."""
        line = self.line()
        assert line.startswith(f"ready {number} "), line
        return int(line.split()[-1])


def stopped(build: Path, *words: str, by: int = SIGTERM, env: dict[str, str] | None = None) -> Finishing:
    """Returns the daemon, which has had this signal through its supervisor, and is saving."""
    daemon = Finishing(build, *words, env=env)
    os.kill(daemon.pid, by)
    daemon.says("saving")
    return daemon
