"""--pid-file with a daemon that serves although it never writes the file."""

import os
from signal import SIGTERM

import pytest
from harness.basics import sh, wait_for
from harness.processes import is_alive
from harness.run import IDLE, Run
from harness.servers import write

STILL_STARTING = "program still counts as starting: the pid file gone/pid cannot be read: No such file or directory"


def unnamed_daemon(options: str, save_s: int) -> tuple[Run, int]:
    """Runs a daemon that needs this time to save its data after SIGTERM, and returns its pid too."""
    write("daemon", f"trap 'echo saving; sleep {save_s}; echo saved; exit' TERM; echo $$; {IDLE}")
    # The launcher waits for the daemon's trap, so that the time for the start cannot end before it.
    launcher = "sh daemon & until [ -e go ]; do sleep 0.05; done"
    run = Run(f"--pid-file gone/pid {options}", sh(launcher))
    daemon = int(run.line())
    run.says("ready")
    write("go", "")
    return run, daemon


def failing_its_start(options: str, save_s: int) -> tuple[Run, int]:
    run, daemon = unnamed_daemon(f"--restart never --start-timeout 4s {options}", save_s)
    run.says("saving")
    return run, daemon


def test_log_names_the_file_long_before_the_start_fails() -> None:
    run, daemon = unnamed_daemon("--check true --check-start 1h", save_s=0)

    run.logged(STILL_STARTING)

    assert run.shown(state="starting", instance=1) == 1 and is_alive(daemon)
    os.mkdir("gone")
    write("gone/pid", str(daemon))
    assert run.shown(state="running", pid=daemon) == 0
    assert run.log().count(STILL_STARTING) == 1


@pytest.mark.parametrize("options", ["", "--ready", "--watchdog"])
def test_daemon_gets_more_than_five_seconds_to_save(options: str) -> None:
    run, _ = failing_its_start(options, save_s=6)
    run.says("saved")
    run.ends(124, "did not send READY=1" if options == "--ready" else "no process takes over")


def test_daemon_gets_the_whole_stop_timeout_although_that_exceeds_two_intervals() -> None:
    run, _ = unnamed_daemon("--restart never --check true --check-start 4s --interval 2s --stop-timeout 1h", save_s=6)
    run.says("saving", "saved")
    run.ends(124, "no process takes over")
    assert "silent" not in run.log()


def test_daemon_that_does_not_exit_is_killed() -> None:
    run, daemon = failing_its_start("--stop-timeout 2s", save_s=1000)
    run.ends(124, "has not exited in time")
    assert not is_alive(daemon)


def test_stop_during_the_save_lets_it_finish_and_prevents_the_restart() -> None:
    run, _ = unnamed_daemon("--start-timeout 4s --stop-timeout 1h", save_s=3)
    run.says("saving")
    run.shown(state="stopping")

    os.kill(run.pid, SIGTERM)

    assert run.output() == "saved\n"


def test_warned_daemon_gets_one_interval_and_not_the_stop_timeout() -> None:
    check = "--check 'test ! -e busy && echo >>passed' --check-start 1h --interval 4s"
    run, _ = unnamed_daemon(f"--restart never {check} --stop-timeout 1h", save_s=1000)
    wait_for("two checks", lambda: os.path.exists("passed") and os.path.getsize("passed") >= 2)

    write("busy", "")

    run.ends(124, "silent for", "has not exited in time")


def test_daemon_that_has_never_passed_its_check_does_not_get_the_stop_timeout() -> None:
    run, _ = unnamed_daemon("--restart never --check false --check-start 4s --stop-timeout 1h", save_s=1000)
    run.ends(124, "has not exited in time")
