"""A sam-run without CAP_KILL, whose program has changed its user."""

import os
from signal import SIGHUP, SIGKILL, SIGQUIT, SIGTERM, SIGUSR1

import pytest
from harness.basics import capture, cleanup, require, sh, wait_for
from harness.paths import PYTHON, SAM_RUN
from harness.processes import is_alive, send
from harness.run import NOTIFY, Run
from harness.servers import NOBODY

WITHOUT_CAP_KILL = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"]


def require_other_user():
    require(os.getuid() == 0 and capture(*WITHOUT_CAP_KILL, *NOBODY, "true").returncode == 0, "cannot become another user")


def start(options, script="echo ready; exec sleep 1000"):
    require_other_user()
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
    os.kill(run.pid, SIGHUP)
    os.kill(run.pid, SIGUSR1)
    run.logged("cannot be sent SIGUSR1")
    assert run.log().count("cannot be sent SIGHUP") == 1

    # The remedy of docs/troubleshooting.md.
    os.kill(run.program(), SIGTERM)
    run.ends(-SIGTERM)


def test_refused_kill_after_a_timeout_is_logged():
    start("--ready --start-timeout 2s --stop-timeout 1s").logged("cannot be sent SIGTERM", "cannot be sent SIGKILL", "CAP_KILL")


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


@pytest.mark.parametrize(("options", "stop_after"), [
    ("--watchdog -i 1s", "could not be ended"),
    ("--watchdog -i 1s --restart never", None),
    ("--ready --start-timeout 1s --stop-timeout 1s", "cannot be sent SIGKILL"),
])
def test_program_that_is_left_running_is_not_logged_as_dead(options, stop_after):
    run = start(options, "echo ready; echo $$; exec sleep 1000")
    program = int(run.line())
    cleanup.callback(send, SIGKILL, [program])
    if stop_after:
        run.logged(stop_after)
        os.kill(run.pid, SIGTERM)

    run.ends(-SIGKILL, "the supervisor ends")
    assert is_alive(program)
    assert "died of" not in run.log()
    assert f"(pid {program}) has not exited yet" in run.log()


def test_program_that_cannot_be_sent_sigkill_keeps_its_workers():
    require_other_user()
    # The worker stays root's, so sam-run could kill it.
    command = sh('sleep 1000 & echo $!; exec "$@"', *NOBODY, "sleep", "1000")
    run = Run("--watchdog -i 1s --restart never", command, sam_run=[*WITHOUT_CAP_KILL, SAM_RUN])
    worker = int(run.line())

    run.ends(-SIGKILL, "has not exited yet (sam-run lacks CAP_KILL, the program is stuck in the kernel, or its memory is")
    assert is_alive(worker)


def test_main_process_whose_parent_survives_too_is_not_logged_as_dead():
    # The shell names its child as the main process.
    script = f"""echo ready; sleep 1000 & echo $$ $!; {PYTHON} -c "{NOTIFY}" MAINPID=$!; wait"""
    run = start("--watchdog -i 1s --restart-delay 1h", script)
    parent, program = map(int, run.line().split())
    cleanup.callback(send, SIGKILL, [parent, program])

    run.logged("(restart delay)")
    assert is_alive(program)
    assert "died of" not in run.log()
    assert f"(pid {program}) has not exited yet" in run.log()


def test_lost_stop_is_logged_while_the_supervisor_waits_for_a_survivor():
    run = start("--watchdog -i 1s --warn-signal none", "echo ready; echo $$; exec sleep 1000")
    cleanup.callback(send, SIGKILL, [int(run.line())])
    run.logged("could not be ended")

    os.kill(run.pid, SIGTERM)
    run.ends(-SIGKILL, "the supervisor ends")
    assert "cannot be sent SIGTERM" in run.log().partition("passed on")[2]


def test_survivor_that_is_killed_later_is_logged_as_dead():
    run = start("--watchdog -i 1s --restart-delay 1h", "echo ready; echo $$; exec sleep 1000")
    program = int(run.line())
    run.logged("could not be ended")

    os.kill(program, SIGKILL)
    run.logged(f"(pid {program}) died of SIGKILL")
