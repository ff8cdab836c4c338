"""A sam-run without CAP_KILL, whose program has changed its user."""

import os
from signal import SIGHUP, SIGQUIT, SIGTERM

import pytest
from harness.basics import capture, require, sh, wait_for
from harness.paths import SAM_RUN
from harness.run import Run
from harness.servers import NOBODY

WITHOUT_CAP_KILL = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"]


def start(options, script="echo ready; exec sleep 1000"):
    require(os.getuid() == 0 and capture(*WITHOUT_CAP_KILL, *NOBODY, "true").returncode == 0, "cannot become another user")
    run = Run(options, [*NOBODY, *sh(script)], sam_run=[*WITHOUT_CAP_KILL, SAM_RUN])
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


def wait_for_refusals(run, signal, count):
    wait_for(f"{count} refusals in the log", lambda: run.log().count(f"cannot be sent {signal.name}") == count)


@pytest.mark.parametrize(("options", "request_signal", "sent_signal"), [
    ("", SIGTERM, SIGTERM),
    ("--warn-signal HUP --stop-signal HUP", SIGTERM, SIGHUP),
    ("--warn-signal QUIT", SIGQUIT, SIGQUIT),
])
def test_lost_stop_is_logged_after_a_refused_warning(options, request_signal, sent_signal):
    # The check passes once, and again when the log has the refusal. The pattern must not match itself.
    check = "mkdir passed || grep -qr CAP_[K]ILL ."
    run = start(f"-i 2s --check '{check}' {options}")
    run.logged("recovered")
    wait_for_refusals(run, sent_signal, 1)

    os.kill(run.pid, request_signal)
    wait_for_refusals(run, sent_signal, 2)


def test_lost_stop_is_logged_after_its_signal_was_refused_for_another_purpose():
    run = start("--stop-signal HUP")
    os.kill(run.pid, SIGHUP)
    wait_for_refusals(run, SIGHUP, 1)

    os.kill(run.pid, SIGTERM)
    wait_for_refusals(run, SIGHUP, 2)
