"""sam-stop and sam-restart take turns by locking the status page."""

import contextlib
import fcntl
import os
import time
from pathlib import Path
from signal import SIGCONT, SIGINT, SIGRTMAX, SIGTERM

import pytest
from harness.basics import cleanup, read, require_strace, sh, wait_for
from harness.paths import SAM_RESTART, SAM_STOP
from harness.processes import children, frozen, is_pending, stop
from harness.run import Run, sam_run_in_pid_namespace, sam_status_prints

from .stopping import NAME, NOTHING_SENT, PROGRAM, Saver, begin_stop, finish_saving

MAX_WAIT_S = 2
SHORTEST_PAUSE_MS = 0.5
both_tools = pytest.mark.parametrize("tool", [SAM_STOP, SAM_RESTART], ids=["sam-stop", "sam-restart"])


def find_descriptor(pid, target):
    """Returns the entry of /proc/PID/fd whose link is `target`, if there is one."""
    for entry in Path(f"/proc/{pid}/fd").iterdir():
        # The process may have closed it meanwhile.
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(entry) == target:
                return entry
    return None


def open_status_page(supervisor):
    return cleanup.enter_context(find_descriptor(supervisor, "/memfd:sam-status (deleted)").open("rb"))


def try_lock(page):
    try:
        fcntl.flock(page, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def lock(supervisor):
    page = open_status_page(supervisor)
    assert try_lock(page)
    return page


def suspended_at_the_lock(*words):
    """Starts a command, and suspends it while it waits for the lock, so that the test can take its time."""
    command = Run(None, words)
    wait_for("the command to catch Ctrl-C", lambda: find_descriptor(command.pid, "anon_inode:[signalfd]"))
    command.keeps_polling(pauses=10)
    stop(command.pid)
    return command


@pytest.mark.parametrize("kind", ["library", "callback", "real-time", "sam-run"])
def test_second_command_sends_nothing_although_the_supervisor_is_slow_to_take_the_first_request(kind):
    run = Saver(kind)
    with frozen(run.pid):
        begin_stop()
        wait_for("the request", lambda: is_pending(run.pid, SIGTERM))
        second = suspended_at_the_lock(SAM_STOP, NAME)
    run.says("TERM")
    run.shown(state="told to end")

    os.kill(second.pid, SIGCONT)

    second.logged(NOTHING_SENT)
    finish_saving(run, second)


@pytest.mark.parametrize("tool, number", [(SAM_STOP, SIGTERM), (SAM_RESTART, SIGRTMAX - 1)], ids=["sam-stop", "sam-restart"])
def test_lock_is_held_until_the_page_shows_the_request(tool, number):
    run = Saver("sam-run")
    page = open_status_page(run.pid)

    with frozen(run.pid):
        command = Run(None, [tool, NAME])
        wait_for("the request", lambda: is_pending(run.pid, number))
        command.keeps_polling(pauses=20)
        assert not try_lock(page)

    wait_for("the lock", lambda: try_lock(page))
    assert command.process.poll() is None


def test_upgraded_program_is_locked_at_its_newest_supervisor_until_the_request_arrives_there():
    run = Saver("upgraded")
    page = open_status_page(run.successor)

    with frozen(run.successor):
        command = begin_stop()
        wait_for("the request", lambda: is_pending(run.successor, SIGTERM))
        command.keeps_polling()
        assert not try_lock(page)

    wait_for("the lock", lambda: try_lock(page))


def test_stop_is_postponed_for_a_restart_that_was_requested_during_the_wait_for_the_lock():
    run = Saver("sam-run")
    page = lock(run.pid)
    command = suspended_at_the_lock(SAM_STOP, NAME)
    page.close()
    run.begin_restart()

    os.kill(command.pid, SIGCONT)

    command.logged("for sam-restart, before the stop is requested")
    assert try_lock(open_status_page(run.pid))


def test_restart_is_refused_after_a_stop_that_was_requested_during_the_wait_for_the_lock():
    run = Saver("sam-run")
    page = lock(run.pid)
    command = suspended_at_the_lock(SAM_RESTART, NAME)
    page.close()
    begin_stop()
    run.shown(state="told to end")

    os.kill(command.pid, SIGCONT)

    command.ends(1, "it is stopping for good")


@both_tools
def test_command_goes_on_without_a_lock_that_is_never_released(tool):
    run = Saver("sam-run")
    lock(run.pid)
    began = time.monotonic()

    command = Run(None, [tool, NAME])

    run.says("TERM")
    assert time.monotonic() - began >= MAX_WAIT_S
    Path("saved").touch()
    command.ends(0)


@both_tools
def test_request_is_sent_although_the_lock_is_held_for_all_of_wait(tool):
    run = Saver("sam-run")
    lock(run.pid)

    Run(None, [tool, "--wait", "50ms", NAME]).ends(1, "--wait has expired, but the")

    run.says("TERM")


@both_tools
def test_short_wait_option_shortens_the_wait_for_the_lock(tool):
    require_strace()
    run = Saver("sam-run")
    lock(run.pid)

    Run(None, ["strace", "-o", "calls", "-e", "trace=flock", tool, "--wait", "20ms", NAME]).ends(1)

    # The pauses between the attempts add up to at most half of --wait. A slow host only makes the attempts fewer.
    assert 1 <= read("calls").count("LOCK_EX") <= 10 / SHORTEST_PAUSE_MS + 1


def test_wait_for_the_lock_counts_towards_the_wait_option_of_sam_restart():
    wait_s = 2 * MAX_WAIT_S
    run = Saver("sam-run")
    Path("saved").touch()
    page = lock(run.pid)
    command = suspended_at_the_lock(SAM_RESTART, "--wait", f"{wait_s}s", NAME)
    time.sleep(wait_s)
    page.close()

    os.kill(command.pid, SIGCONT)

    # The restart itself takes only the second for which the new instance has to survive.
    command.ends(1, "--wait has expired, but the restart continues")
    run.says("TERM")


@both_tools
@pytest.mark.parametrize("number", [SIGINT, SIGTERM])
def test_interruption_during_the_wait_for_the_lock_requests_nothing(tool, number):
    run = Saver("sam-run")
    lock(run.pid)
    command = suspended_at_the_lock(tool, NAME)

    os.kill(command.pid, number)
    os.kill(command.pid, SIGCONT)

    command.ends(-number, "interrupted before the request was sent")
    assert run.status()["state"] == "running"


@both_tools
def test_interruption_during_the_wait_for_the_lock_ends_a_command_that_is_process_1(tool):
    *unshare, sam_run = sam_run_in_pid_namespace("--fork", "--mount-proc", "--kill-child")
    os.mkfifo("locked")
    container = Run(None, [*unshare, *sh(f"{sam_run} -- {PROGRAM} plain & : <locked; exec {tool} {NAME}")])
    container.line()
    [command] = children(container.pid)
    [supervisor] = children(command)
    sam_status_prints(supervisor, "--supervisor", NAME)
    lock(supervisor)
    Path("locked").write_text("")
    wait_for("the command to catch Ctrl-C", lambda: find_descriptor(command, "anon_inode:[signalfd]"))

    os.kill(command, SIGTERM)

    container.ends(128 + SIGTERM, "interrupted before the request was sent")
    assert "TERM" not in container.output()
