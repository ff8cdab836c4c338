"""What the tests of sam-restart share."""

import os
import signal

from harness.basics import PATIENCE, capture
from harness.paths import SAM_RESTART
from harness.run import Run, acting


def restart(run, *options):
    """Runs sam-restart to its end."""
    run.shown()
    return capture(SAM_RESTART, *options, str(run.pid), timeout=PATIENCE)


def begin_restart(run, *options):
    """Runs sam-restart in the background. Its log is its standard error."""
    run.shown()
    return Run(None, [SAM_RESTART, *options, str(run.pid)])


def saving(options="", env=None, **handlers):
    """Runs a program that falls silent at SIGTERM, and exits only when `finish_saving` is called."""
    save = "say('STOPPING=1'); out('saving'); [time.sleep(0.05) for _ in range(10000)]"
    return acting(options, env, TERM=save, USR2="leave()", **handlers)


def finish_saving(run):
    os.kill(run.program(), signal.SIGUSR2)
