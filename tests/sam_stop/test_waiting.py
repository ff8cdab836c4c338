"""What sam-stop waits for, and what it reports."""

import os
import re
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGSEGV, SIGTERM

import pytest
from harness.basics import PATIENCE, capture, require_strace, sh
from harness.paths import PREFIX, PYTHON, REPOSITORY, SAM_STATUS, SAM_STOP
from harness.processes import stop, wait_for_end
from harness.run import SLEEP, Run, trapping

from .stopping import NAME, Saver, begin_stop, finish_saving

KINDS = ["library", "callback", "real-time", "daemon", "unchecked", "finalize", "upgraded", "sam-run", "script"]
LIBRARY_PROGRAM_WITHOUT_HANDLER = """
import ctypes, signal
sam = ctypes.CDLL("libsam.so.4")
assert sam.sam_initialize(0, 2) == sam.sam_register(None) == sam.sam_start() == 1
signal.pause()
"""


def messages(command):
    """Returns the command's log without the warning that a test of sam-status can cause at the same time."""
    return re.sub(r"sam-stop: the search was cut short.*\n", "", command.log())


@pytest.mark.parametrize("kind", KINDS)
def test_command_sends_one_signal_and_waits_for_the_save(kind):
    run = Saver(kind)

    command = begin_stop()

    run.says("TERM")
    finish_saving(run, command)
    # On a stalled host, the command may have explained its wait.
    assert re.fullmatch(r"(sam-stop: waiting for .*\n)?", messages(command))


@pytest.mark.parametrize("kind", ["library", "upgraded", "sam-run"])
def test_suspended_program_is_continued(kind):
    run = Saver(kind)
    stop(run.pid)
    stop(run.main)

    command = begin_stop()

    run.says("TERM")
    finish_saving(run, command)


def test_sigterm_is_sent_before_sigcont():
    """In the other order, a suspended program would go on with its work before it learns of the stop."""
    require_strace()
    Saver()
    Path("saved").touch()

    result = capture("strace", "-e", "trace=kill,pidfd_send_signal", SAM_STOP, NAME, timeout=PATIENCE)

    assert re.findall(r"^\w+\(\d+, (SIG\w+)", result.stderr, re.MULTILINE) == ["SIGTERM", "SIGCONT"]


def test_command_waits_for_the_locks_of_a_supervisor_without_a_status_page():
    run = Saver("slow-exit")
    Path("saved").touch()

    command = begin_stop()
    run.says("TERM", "exiting")

    assert capture(SAM_STATUS, NAME).returncode == 3
    command.logged(f"waiting for pid {run.pid} of")
    assert capture("flock", "--nonblock", "lock", "true").returncode == 1
    Path("released").touch()
    command.ends(0)
    assert capture("flock", "--nonblock", "lock", "true").returncode == 0


def test_stop_during_a_restart_delay_does_not_report_the_earlier_crash():
    run = Run("--restart-delay 1h", sh("ulimit -c 0; kill -SEGV $$"))
    run.shown(state="delayed")

    result = capture(SAM_STOP, str(run.pid), timeout=PATIENCE)

    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.parametrize("kind", ["library", "upgraded", "sam-run"])
def test_killed_supervisor_is_a_failure(kind):
    run = Saver(kind)
    command = begin_stop()
    run.says("TERM")

    os.kill(run.pid, SIGKILL)

    command.ends(1, f"(pid {run.pid}) was killed during the stop")
    assert command.output() == ""


@pytest.mark.parametrize("by_pid", [False, True], ids=["name", "pid"])
def test_killed_successor_is_a_failure(by_pid):
    run = Saver("upgraded")
    command = begin_stop(str(run.pid) if by_pid else NAME)
    run.says("TERM")

    os.kill(run.successor, SIGKILL)

    command.ends(1, f"(pid {run.successor}) was killed during the stop")


@pytest.mark.parametrize("kind", ["library", "upgraded", "sam-run"])
@pytest.mark.parametrize("number, event", [(SIGSEGV, "died of SIGSEGV"), (SIGKILL, "was killed")])
def test_crash_or_kill_during_the_stop_causes_a_warning(kind, number, event):
    run = Saver(kind)
    command = begin_stop()
    run.says("TERM")

    os.kill(run.main, number)

    command.ends(0, f"instance 1 (pid {run.main}) of {NAME} {event} before it had shut down")
    assert command.log().count("before it had shut down") == 1


def test_death_by_the_warning_for_a_hang_causes_a_warning(monkeypatch):
    monkeypatch.setenv("SAM_SHUTDOWN_TIME", "0")
    Saver("silent")

    result = capture(SAM_STOP, NAME, timeout=PATIENCE)

    assert result.returncode == 0 and "died of SIGTERM before it had shut down" in result.stderr


@pytest.mark.parametrize("start", [
    lambda: Run(None, [PYTHON, "-c", LIBRARY_PROGRAM_WITHOUT_HANDLER]),
    lambda: Run("", SLEEP),
    lambda: Run("--stop-signal USR1", SLEEP),
    lambda: trapping("trap 'exit 1' TERM"),
], ids=["library", "sam-run", "stop signal", "exit code"])
def test_death_by_the_stop_signal_and_any_exit_code_are_clean(start):
    run = start()
    run.shown(state="running")

    result = capture(SAM_STOP, str(run.pid), timeout=PATIENCE)

    assert result.returncode == 0 and "before it had shut down" not in result.stderr


@pytest.mark.parametrize("kind", ["library", "upgraded", "script"])
def test_after_five_seconds_the_command_says_what_it_waits_for_and_kills_nothing(kind):
    run = Saver(kind)

    command = begin_stop()

    run.says("TERM")
    command.logged(f"waiting for pid {run.main} of {NAME} to exit", '"Stopping by force" in sam-stop(8)')
    assert re.search(r'last log line is ".*SIGTERM', command.log())
    finish_saving(run, command)
    assert messages(command).count("\n") == 1


@pytest.mark.parametrize("number", [SIGINT, SIGTERM])
def test_stop_continues_after_an_interruption(number):
    run = Saver()
    command = begin_stop()
    run.says("TERM")

    assert command.end_by(number) == -number and "interrupted, but the stop continues" in command.log()

    Path("saved").touch()
    run.ends(0)


def test_stop_continues_after_wait_has_expired():
    run = Saver()

    result = capture(SAM_STOP, "--wait", "1ms", NAME, timeout=PATIENCE)

    assert (result.returncode, result.stdout) == (1, "") and "expired, but the stop continues" in result.stderr
    run.says("TERM")
    Path("saved").touch()
    run.ends(0)


@pytest.mark.parametrize("kind, example", [("library", 0), ("sam-run", 1), ("script", 1)])
def test_commands_of_the_man_page_stop_by_force(kind, example):
    page = (REPOSITORY / "man/sam-stop.8").read_text().replace("\\-", "-")
    script = re.findall(r"\.EX\n(.*?)\.EE", page.partition(".SS Stopping by force")[2], re.DOTALL)[example]
    run = Saver(kind)

    capture(*sh(script.replace("NAME", NAME)), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})

    wait_for_end(run.pid, run.main)
