"""What the tests of sam-stop share."""

import os
from pathlib import Path
from signal import SIGHUP

from harness.basics import capture, require_real_time, sh
from harness.paths import SAM_RESTART, SAM_STOP
from harness.processes import is_alive
from harness.run import Run, sam_status_prints

NAME = f"saver-{os.getpid()}"
PROGRAM = f"./{NAME}"
NOTHING_SENT = "is stopping already, so nothing was sent except SIGCONT"


class Saver(Run):
    """c-tests/slow_save.c, started in one of several ways. `main` is the pid of the process that saves."""

    def __init__(self, kind="library", options=""):
        if kind == "sam-run":
            super().__init__(options, [PROGRAM, "plain"])
        elif kind == "script":
            super().__init__(f"--name {NAME} {options}", sh(f"{PROGRAM} plain; true"))
        elif kind == "real-time":
            require_real_time()
            super().__init__(None, ["chrt", "--fifo", "10", PROGRAM])
        else:
            super().__init__(None, [PROGRAM, kind])

        self.main = int(self.line())
        self.shown(state="stopped" if kind == "unchecked" else "running")
        if kind != "script":
            sam_status_prints(self.main, "--pid", str(self.pid))
        if kind == "upgraded":
            self.upgrade()

    def upgrade(self):
        self.successor = self.main
        os.kill(self.main, SIGHUP)
        self.main = int(self.line())
        sam_status_prints(self.main, "--pid", NAME)

    def begin_restart(self):
        assert capture(SAM_RESTART, "--no-wait", NAME).returncode == 0
        self.says("TERM")


def begin_stop(*arguments):
    """Runs sam-stop in the background. Its log is its standard error."""
    return Run(None, [SAM_STOP, *(arguments or [NAME])])


def finish_saving(run, command):
    """Lets the program exit, and checks that the command succeeds then, and only then, without a further signal."""
    command.keeps_polling()
    Path("saved").touch()

    command.ends(0)
    # Nobody has reaped the supervisor yet.
    assert not is_alive(run.pid) and not is_alive(run.main)
    assert command.output() == f"{NAME} has stopped\n"
    assert run.output() == ""
