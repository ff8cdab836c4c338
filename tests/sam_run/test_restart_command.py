"""What sam-restart refuses, prints and returns."""

import os
import re
from pathlib import Path
from signal import SIGCONT, SIGINT, SIGKILL, SIGRTMAX, SIGTERM, SIGUSR1

import pytest
from harness.basics import capture, sh, wait_for
from harness.paths import PYTHON, SAM_RESTART, SAM_STATUS
from harness.processes import is_pending, stop
from harness.run import GUARD, IDLE, SLEEP, Run, acting, trapping

from .restarting import begin_restart, finish_saving, restart, saving

DAEMON = sh("sleep 1000 & echo $! >pid")
LIBRARY_PROGRAM = """
import ctypes, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMAX - 1])
sam = ctypes.CDLL("libsam.so.4")
assert sam.sam_initialize(0, 2) == sam.sam_register(None) == sam.sam_start() == 1
while True:
    print(signal.sigwait([signal.SIGRTMAX - 1]), flush=True)
"""

with_and_without_waiting = pytest.mark.parametrize("mode", [[], ["--no-wait"]], ids=["wait", "no wait"])


@pytest.mark.parametrize("options, command, reason", [
    (None, [PYTHON, "-c", LIBRARY_PROGRAM], "uses the library"),
    ("--restart never", SLEEP, "--restart never"),
    ("--end-signal RTMAX-1", SLEEP, "--end-signal"),
], ids=["library", "never", "end signal"])
@with_and_without_waiting
def test_refusal_names_a_remedy_and_sends_nothing(options, command, reason, mode):
    run = Run(options, command)
    run.shown(state="running")
    # A signal would stay pending.
    stop(run.pid)

    result = restart(run, *mode)

    assert result.returncode == 1 and reason in result.stderr and f"sam-stop {run.pid}" in result.stderr
    assert ('"Restart a program" in operations.md' in result.stderr) == (options is None)
    assert not is_pending(run.pid, SIGRTMAX - 1)


def test_program_that_uses_the_library_still_gets_the_signal_of_the_request():
    run = Run(None, [PYTHON, "-c", LIBRARY_PROGRAM])
    run.shown(state="running")

    os.kill(run.pid, SIGRTMAX - 1)

    run.says(str(SIGRTMAX - 1))


@with_and_without_waiting
def test_program_that_is_stopping_is_refused(mode):
    run = saving()
    os.kill(run.pid, SIGTERM)
    run.shown(state="told to end")

    result = restart(run, *mode)

    assert result.returncode == 1 and "stopping for good" in result.stderr


def test_name_has_to_select_one_program():
    name = f"twin{os.getpid()}"
    assert capture(SAM_RESTART, name).returncode == 3

    first = acting(f"--name {name}")
    assert capture(SAM_RESTART, "--user", "4000000001", name).returncode == 3
    assert capture(SAM_RESTART, "--wait", "5", name).returncode == 2
    assert capture(SAM_RESTART, "--wait", "5s", "--no-wait", name).returncode == 2
    assert capture(SAM_RESTART, name, name).returncode == 2
    assert capture(SAM_RESTART, f"{name}\r").returncode == 0

    second = acting(f"--name {name}")
    result = capture(SAM_RESTART, name)
    assert result.returncode == 2 and "2 programs are named" in result.stderr
    assert [run.status()["restarts"] for run in [first, second]] == [1, 0]


@pytest.mark.parametrize("options, command", [("", SLEEP), ("--pid-file pid", DAEMON)], ids=["no option", "pid file"])
def test_success_without_a_check_says_so(options, command):
    run = Run(options, command)
    run.shown(state="running")

    result = restart(run)

    assert result.returncode == 0 and "health was not checked" in result.stdout
    assert run.status()["uptime_ms"] >= 1000


def test_check_beside_a_pid_file_counts_as_a_check():
    run = Run("--pid-file pid --check true", DAEMON)
    run.shown(state="running")

    result = restart(run)

    assert result.returncode == 0 and "health was not checked" not in result.stdout


@pytest.mark.parametrize("options, outlook", [
    ("--restart-delay 1h", "keeps trying"),
    ("--no-restart-on 3", "does not try again"),
])
def test_failure_of_the_new_instance_is_reported_with_its_cause(options, outlook):
    run = Run(f"--ready {options}", sh(f"[ ! -e broken ] || exit 3; {IDLE}"))
    run.says("ready")
    run.shown(state="starting")
    Path("broken").touch()

    result = restart(run)

    assert result.returncode == 1 and "instance 2 exited 3" in result.stderr and outlook in result.stderr


@pytest.mark.parametrize("reaction, warning", [
    ("kill -SEGV $$", "died of SIGSEGV before it had shut down"),
    ("kill -USR2 $$", "died of SIGUSR2 before it had shut down"),
    ("kill -KILL $$", "was killed before it had shut down"),
    ("trap - USR1; kill -USR1 $$", None),
    ("kill -TERM $$", None),
    ("exit 1", None),
])
def test_only_a_crash_or_a_kill_during_the_shutdown_causes_a_warning(reaction, warning):
    run = trapping(f"ulimit -c 0; trap '{reaction}' USR1", "--stop-signal USR1")
    run.shown(state="running")

    result = restart(run)

    assert result.returncode == 0
    assert result.stderr.count("before it had shut down") == (1 if warning else 0)
    assert warning is None or warning in result.stderr


def test_crash_during_the_shutdown_is_reported_even_if_the_new_instance_fails():
    run = trapping("ulimit -c 0; trap 'kill -SEGV $$' TERM", "--ready")
    run.shown(state="starting")

    command = begin_restart(run)
    run.says("ready")
    command.logged("died of SIGSEGV before it had shut down")
    os.kill(run.program(), SIGKILL)

    command.ends(1, "instance 2 died of SIGKILL")


def test_command_follows_the_successor_of_a_later_request():
    run = Run("--check 'test -e healthy' --check-every 100ms --check-start 1h")
    run.shown(state="starting")

    commands = []
    for instance in [2, 3]:
        commands.append(begin_restart(run))
        run.shown(instance=instance)
    Path("healthy").touch()

    for command in commands:
        command.ends(0)
        assert "instance 3" in command.output()


def test_restart_continues_after_ctrl_c_and_after_wait():
    run = saving()

    command = begin_restart(run)
    run.says("saving")
    assert command.end_by(SIGINT) == -SIGINT and "the restart continues" in command.log()
    begin_restart(run, "--wait", "50ms").ends(1, "the restart continues")

    finish_saving(run)
    run.says("up")


def test_sam_status_does_not_accept_the_old_instance_after_no_wait():
    run = acting("")
    guard = run.chain()[GUARD]
    # The request gets no further than the supervisor.
    stop(guard)

    result = restart(run, "--no-wait")

    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    assert run.status()["state"] == "stopping"
    assert capture(SAM_STATUS, "--wait", "200ms", str(run.pid)).returncode == 1

    os.kill(guard, SIGCONT)
    assert run.shown(instance=2, state="running") == 0


def test_program_can_restart_itself_with_no_wait():
    # The shell handles SIGTERM only after the command has returned.
    run = Run("", sh(f"""trap exit TERM; trap '"$1" --no-wait $(cat supervisor)' USR1; {IDLE}""", SAM_RESTART))
    run.says("ready")
    run.shown(state="running")
    Path("supervisor").write_text(str(run.pid))

    os.kill(run.program(), SIGUSR1)

    run.shown(instance=2, state="running")
    run.logged("exited 0 after the restart request")


def no_wait_with_a_stopped_supervisor():
    run = acting("")
    stop(run.pid)
    command = begin_restart(run, "--no-wait")
    wait_for("the request", lambda: is_pending(run.pid, SIGRTMAX - 1))
    return run, command


def test_no_wait_survives_a_sigterm_that_overtakes_the_answer():
    run, command = no_wait_with_a_stopped_supervisor()

    os.kill(command.pid, SIGTERM)
    wait_for("the command to read the signal", lambda: not is_pending(command.pid, SIGTERM))
    os.kill(run.pid, SIGCONT)

    command.ends(0)


def test_ctrl_c_interrupts_no_wait():
    _, command = no_wait_with_a_stopped_supervisor()

    os.kill(command.pid, SIGINT)

    command.ends(-SIGINT, "interrupted")


def test_no_wait_fails_if_the_supervisor_dies_before_it_takes_the_request():
    run, command = no_wait_with_a_stopped_supervisor()

    os.kill(run.pid, SIGKILL)

    command.ends(1, "was killed during the restart")


def test_death_of_the_supervisor_is_reported():
    run = saving()
    command = begin_restart(run)
    run.says("saving")

    os.kill(run.pid, SIGKILL)

    command.ends(1, "was killed during the restart")


def test_after_five_seconds_the_command_says_what_is_in_the_way():
    frozen, unlimited = acting(""), saving()
    wrapped = Run("--stop-timeout 1h", sh("(trap '' TERM; echo ready; exec sleep 1000); true"))
    wrapped.says("ready")
    wrapped.shown(state="running")
    stop(frozen.pid)

    untaken, *waiting = map(begin_restart, [frozen, unlimited, wrapped])

    untaken.ends(1, "has not taken the request within 5 s")
    os.kill(frozen.pid, SIGCONT)
    frozen.says("up")
    for command, limit in zip(waiting, ["with no limit", "s more (--stop-timeout)"]):
        command.logged(limit, "\n")
        assert capture(*sh(re.search("kill -KILL .*", command.log())[0])).returncode == 0
        command.ends(0)
