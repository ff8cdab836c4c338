"""sam-stop gives a program that is shutting down no second signal."""

import os
import re
import time
from pathlib import Path
from signal import SIGCONT, SIGINT, SIGKILL, SIGSTOP, SIGTERM, SIGUSR1

import pytest
from harness.basics import capture, read, require, sh, wait_for
from harness.paths import SAM_RESTART, SAM_RUN, SAM_STATUS
from harness.processes import is_alive, stop
from harness.run import Run, acting
from harness.servers import IS_ROOT
from harness.terminal import Terminal

from .stopping import NAME, NOTHING_SENT, PROGRAM, Saver, begin_stop, finish_saving


def suspend(run, whom):
    """Suspends the process that saves and, if `whom` is "both", the supervisor."""
    def is_suspended(pid):
        # sam-run's own SIGCONT, which follows the stop signal, may undo the first attempt.
        os.kill(pid, SIGSTOP)
        return ") T " in read(f"/proc/{pid}/stat")

    if whom == "both":
        wait_for("the supervisor to be suspended", lambda: is_suspended(run.pid))
    wait_for("the program to be suspended", lambda: is_suspended(run.main))


@pytest.mark.parametrize("kind", ["library", "callback", "finalize", "upgraded", "sam-run"])
@pytest.mark.parametrize("number, line", [(SIGTERM, "TERM"), (SIGINT, "INT")])
def test_earlier_request_is_not_repeated(kind, number, line):
    run = Saver(kind)
    os.kill(run.pid, number)
    run.says(line)
    run.shown(state="told to end")

    command = begin_stop()

    command.logged(NOTHING_SENT)
    finish_saving(run, command)


@pytest.mark.parametrize("by_pid", [False, True], ids=["name", "pid"])
def test_request_to_a_successor_is_not_repeated(by_pid):
    run = Saver("upgraded")
    os.kill(run.successor, SIGTERM)
    run.says("TERM")
    wait_for("the request on the page", lambda: "told to end" in capture(SAM_STATUS, NAME).stdout)

    command = begin_stop(str(run.pid) if by_pid else NAME)

    command.logged(NOTHING_SENT)
    finish_saving(run, command)


def test_request_to_the_last_of_three_supervisors_is_not_repeated():
    require(IS_ROOT and "CAP_SYS_PTRACE" not in capture(SAM_STATUS, NAME).stderr, "no privilege for seeing an undumpable supervisor")
    run = Saver("undumpable")
    run.upgrade()
    middle = run.successor
    run.upgrade()
    assert is_alive(middle)
    os.kill(run.successor, SIGTERM)
    run.says("TERM")
    wait_for("the request on the page", lambda: "told to end" in capture(SAM_STATUS, NAME).stdout)

    command = begin_stop()

    command.logged(NOTHING_SENT)
    finish_saving(run, command)


def test_request_is_not_repeated_although_a_warning_hides_it():
    harmless_signals = {"SAM_WARN_SIGNAL": "URG", "SAM_HANG_SIGNAL": "URG", "SAM_HANG_GRACE": "1h"}
    run = Run(None, [PROGRAM, "silent"], {**harmless_signals, "SAM_SHUTDOWN_TIME": "0"})
    run.line()
    os.kill(run.pid, SIGTERM)
    run.says("TERM")
    wait_for("the warning", lambda: run.status()["state"] in ["warned", "being killed"])

    command = begin_stop()

    command.logged(NOTHING_SENT)
    command.keeps_polling()
    Path("saved").touch()
    run.ends(0)
    command.ends(0)


def test_ctrl_c_under_sam_run_is_not_repeated():
    terminal = Terminal([SAM_RUN, "--", *sh(f"exec {PROGRAM} plain >output")])
    terminal.run.shown(state="running")
    wait_for("the program's pid", lambda: read("output"))
    terminal.type("\x03", "^C")
    terminal.run.shown(state="stopping")

    command = begin_stop(str(terminal.run.pid))

    command.logged(NOTHING_SENT)
    command.keeps_polling()
    Path("saved").touch()
    command.ends(0)
    assert read("output").split()[1:] == ["INT"]


@pytest.mark.parametrize("kind", ["library", "callback", "real-time", "upgraded", "sam-run", "script"])
@pytest.mark.parametrize("whom", ["program", "both"])
def test_program_that_was_suspended_during_its_stop_is_continued(kind, whom):
    run = Saver(kind)
    os.kill(run.pid, SIGTERM)
    run.says("TERM")
    run.shown(state="told to end")
    suspend(run, whom)

    command = begin_stop()

    command.logged(NOTHING_SENT)
    finish_saving(run, command)


@pytest.mark.parametrize("kind", ["sam-run", "script"])
@pytest.mark.parametrize("whom", ["program", "both"])
def test_program_that_was_suspended_during_its_restart_is_continued(kind, whom):
    run = Saver(kind)
    run.begin_restart()
    suspend(run, whom)
    Path("saved").touch()

    begin_stop().ends(0)


def test_wait_for_a_restart_sends_sigcont_only_once():
    run = acting("", TERM="out('TERM')", CONT="out('CONT')", USR1="out('USR1')")
    assert capture(SAM_RESTART, "--no-wait", str(run.pid)).returncode == 0
    # Python may run one handler inside the other.
    assert {run.line(), run.line()} == {"TERM", "CONT"}

    command = begin_stop(str(run.pid))

    run.says("CONT")
    command.keeps_polling()
    os.kill(run.pid, SIGUSR1)
    run.says("USR1")


def test_printed_kill_repeats_a_request_that_had_no_effect():
    run = acting("", INT="out('ignored')", TERM="leave()")
    os.kill(run.pid, SIGINT)
    run.says("ignored")
    run.shown(state="told to end")
    command = begin_stop(str(run.pid))
    command.logged("`\n")

    assert capture(*sh(re.search("`(kill .*)`", command.log())[1])).returncode == 0

    command.ends(0)


def test_request_waits_for_the_old_main_process_of_a_restart():
    run = Saver("sam-run")
    run.begin_restart()

    command = begin_stop()

    command.logged(f"waiting for pid {run.main} of {NAME} to exit for sam-restart")
    assert run.status()["state"] == "stopping"
    Path("saved").touch()
    command.ends(0)
    assert not is_alive(run.pid)
    # Any further output is that of the next instance, which begins with its pid.
    assert not run.output().startswith("TERM")


def test_postponed_request_gets_its_own_five_seconds_before_the_wait_is_explained():
    # sleep(1) ignores this signal.
    run = Run("--stop-signal WINCH")
    old = run.program()
    assert capture(SAM_RESTART, "--no-wait", str(run.pid)).returncode == 0
    command = begin_stop(str(run.pid))
    command.logged(f"waiting for pid {old} of sleep to exit for sam-restart")

    # The request is to reach the next instance, and not the gap between the two.
    stop(command.pid)
    os.kill(old, SIGKILL)
    run.shown(instance=2, state="running")
    continued_at = time.monotonic()
    os.kill(command.pid, SIGCONT)

    command.logged(f"waiting for pid {run.program()} of sleep to exit.")
    assert time.monotonic() - continued_at >= 5


def test_request_does_not_wait_for_the_leftovers_of_a_restart():
    run = Saver("script")
    run.begin_restart()

    command = begin_stop()

    run.shown(state="told to end")
    finish_saving(run, command)


@pytest.mark.parametrize("cause", ["--wait", "Ctrl-C"])
def test_wait_that_ends_during_a_restart_requests_nothing(cause):
    run = Saver("sam-run")
    run.begin_restart()

    if cause == "--wait":
        begin_stop("--wait", "50ms", NAME).ends(1, "the stop has not been requested")
    else:
        command = begin_stop()
        command.keeps_polling()
        assert command.end_by(SIGINT) == -SIGINT and "the stop has not been requested" in command.log()

    Path("saved").touch()
    run.shown(instance=2, state="running")
