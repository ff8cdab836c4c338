"""A sam-run without CAP_KILL, whose program has changed its user."""

import os
from signal import SIGHUP, SIGTERM

from harness.basics import capture, require, sh
from harness.paths import SAM_RUN
from harness.run import Run
from harness.servers import NOBODY

WITHOUT_CAP_KILL = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"]


def start(options):
    require(os.getuid() == 0 and capture(*WITHOUT_CAP_KILL, *NOBODY, "true").returncode == 0, "cannot become another user")
    run = Run(options, [*NOBODY, *sh("echo ready; exec sleep 1000")], sam_run=[*WITHOUT_CAP_KILL, SAM_RUN])
    run.says("ready")
    return run


def test_each_refused_signal_is_logged_once():
    run = start("")
    os.kill(run.pid, SIGHUP)
    run.logged("cannot be sent SIGHUP", "CAP_KILL")

    os.kill(run.pid, SIGHUP)
    os.kill(run.pid, SIGTERM)
    run.logged("cannot be sent SIGTERM")
    assert run.log().count("cannot be sent SIGHUP") == 1

    # The remedy of docs/troubleshooting.md.
    os.kill(run.program(), SIGTERM)
    run.ends(-SIGTERM)


def test_refused_kill_after_a_timeout_is_logged():
    start("--ready --start-timeout 2s").logged("cannot be sent SIGKILL", "CAP_KILL")


def test_refused_warning_and_surviving_program_are_logged():
    start("--watchdog -i 1s").logged("cannot be sent SIGTERM", "1 process could not be ended")
