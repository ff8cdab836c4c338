"""The lines about the end of an instance say what has happened to the program."""

import os
import socket
from pathlib import Path
from signal import SIGABRT, SIGUSR1

import pytest
from harness.basics import sh
from harness.network import unix_socket
from harness.paths import PYTHON
from harness.run import NOTIFY, SLEEP, Run


def notifying(message):
    return sh('"$@"; exec sleep 1000', PYTHON, "-c", NOTIFY, message)


@pytest.mark.parametrize(("options", "command", "end", "reason"), [
    ("--pid-file pid --start-timeout 100ms", SLEEP, "died of SIGTERM after its start timeout", "silent"),
    ("--pid-file pid", sh("(sleep 0.2; exit 1) &"), "exited 0 after a failed start", "silent"),
    ("--watchdog --stop-timeout 100ms", notifying("STOPPING=1"), "died of SIGKILL after a slow shutdown", "silent"),
    ("--watchdog", notifying("WATCHDOG_USEC=1000"), "died of SIGKILL after its silence", "silent"),
    ("--watchdog", notifying("WATCHDOG=trigger"), "died of SIGKILL after it reported a failure", "unhealthy"),
])
def test_log_and_sam_status_name_the_cause_and_json_keeps_its_reason(options, command, end, reason):
    run = Run(f"{options} --restart-delay 1h", command)

    run.logged(f"{end} and is restarted")
    run.shown(pid=None)

    status = run.status()
    assert end in status["last"]["what"]
    assert status["last_end"]["reason"] == reason


def test_first_start_that_times_out_is_still_final():
    Run("--ready --start-timeout 100ms").ends(124, "after its start timeout, the supervisor ends")


def test_pid_file_is_blamed_for_its_contents_while_orphans_keep_exiting():
    Path("pid").write_text("junk\n")

    run = Run("--pid-file pid --start-timeout 1s --restart never", sh("while :; do (true &); sleep 0.005; done &"))

    run.ends(124, "the pid file pid contains no pid")


def test_stop_line_names_the_stop_signal():
    run = Run("--stop-signal USR1")
    program = run.program()
    # sam-status can show the pid before the supervisor knows it.
    run.logged(f"instance 1 has pid {program}")

    assert run.stop() == -SIGUSR1
    run.logged(f"SIGTERM from process {os.getpid()} passed on to instance 1 (pid {program}) as SIGUSR1,")


def test_abort_line_names_the_stop_signal():
    unix_socket(socket.SOCK_DGRAM).bind("notify")
    run = Run("--stop-signal USR1", env={"NOTIFY_SOCKET": os.path.abspath("notify"), "WATCHDOG_USEC": "600000000"})
    run.shown(pid=run.program())

    os.kill(run.pid, SIGABRT)

    run.ends(-SIGABRT, "which sent SIGUSR1 to instance 1", "died of SIGUSR1")
