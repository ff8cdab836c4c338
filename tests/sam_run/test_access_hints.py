"""If another process's notification has ended the program, the log names that process and the remedy."""

import os
from signal import SIGKILL, SIGTERM, SIGUSR1

import pytest
from harness.basics import PATIENCE, capture, sh
from harness.paths import SAM_RESTART
from harness.processes import wait_for_end
from harness.run import AGENT

from .runner import Runner

DEAF_TO_SIGTERM = sh('trap "" TERM; exec "$@"')
# Makes the pid of the runner known.
HELLO = "runner:STATUS=up"


def hints(run):
    """Waits for the exit of sam-run, and returns the lines that name the remedy."""
    run.process.wait(PATIENCE)
    return [line for line in run.log().splitlines() if "--notify-access main-only" in line]


@pytest.mark.parametrize("options", [
    "--stop-timeout 2s",
    "--stop-timeout 2s --check true --notify-access all",
    "--start-timeout 2s --hang-signal WINCH",
])
def test_kill_after_the_shutdown_of_a_helper_names_it(options):
    run = Runner(f"--restart never {options}", HELLO, "database:STOPPING=1", env={"SAM_HANG_GRACE": "200"})

    [hint] = hints(run)

    assert run.named("database") in hint and run.named("runner") in hint and "If " in hint
    assert run.process.returncode == -SIGKILL


@pytest.mark.parametrize("earlier", ["runner", "cache"])
def test_shutdown_that_was_called_off_is_forgotten(earlier):
    run = Runner("--restart never --stop-timeout 2s", f"{earlier}:STOPPING=1\nREADY=1", "database:STOPPING=1")

    [hint] = hints(run)

    assert run.named("database") in hint and "cache" not in hint


@pytest.mark.parametrize("senders", [["runner"], ["runner", "database"], ["database", "runner"]])
def test_no_hint_if_the_main_process_has_announced_the_shutdown_too(senders):
    run = Runner("--restart never --stop-timeout 5s", *[f"{sender}:STOPPING=1" for sender in senders])

    assert hints(run) == [] and "did not exit within --stop-timeout" in run.log()


@pytest.mark.parametrize("is_restart", [False, True])
def test_no_hint_if_the_shutdown_was_requested(is_restart):
    run = Runner("--stop-timeout 5s", "database:STOPPING=1", wrapper=DEAF_TO_SIGTERM)

    if is_restart:
        run.shown()
        assert capture(SAM_RESTART, "--no-wait", str(run.pid)).returncode == 0
    else:
        os.kill(run.pid, SIGTERM)

    run.logged("did not exit within --stop-timeout", "died of SIGKILL")
    assert "main-only" not in run.log()


@pytest.mark.parametrize(("signal", "code"), [(SIGUSR1, 0), (SIGKILL, -SIGKILL)])
def test_exit_of_a_helper_that_had_taken_over_names_it(signal, code):
    run = Runner("--restart never", HELLO, "monitor:MAINPID=", "engine:MAINPID={monitor}")
    run.logged(f"monitor with pid {run.pids['monitor']} is the main process of the program now")
    assert "main-only" not in run.log()

    os.kill(run.pids["monitor"], signal)

    [hint] = hints(run)
    assert all(run.named(name) in hint for name in ["runner", "monitor", "engine"]) and "If " in hint
    assert "needs --pid-file" not in run.log() and run.process.returncode == code


def test_hint_replaces_the_advice_to_restart_only_on_failure():
    run = Runner("", "helper:MAINPID={helper}")

    os.kill(run.pids["helper"], SIGUSR1)

    run.logged("--notify-access main-only", "restarted as instance 2")
    assert "on-failure" not in run.log()


@pytest.mark.parametrize(("gone", "running"), [("second", "runner"), ("runner", "second")])
def test_hint_names_the_displaced_process_that_still_runs(gone, running):
    run = Runner("--restart never", HELLO, *[f"{name}:MAINPID={{{name}}}" for name in ["first", "second", "third"]])
    os.kill(run.pids[gone], SIGKILL)
    wait_for_end(run.pids[gone])

    os.kill(run.pids["third"], SIGUSR1)

    [hint] = hints(run)
    assert run.named(running) in hint and run.named("third") in hint


def test_many_helpers_do_not_use_up_descriptors():
    run = Runner("", *["helper:MAINPID={helper}"] * 30)

    assert len(os.listdir(f"/proc/{run.chain()[AGENT]}/fd")) < 20


def test_no_hint_if_the_launcher_has_exited():
    run = Runner("--restart never", HELLO, "server:MAINPID={server}")
    os.kill(run.pids["runner"], SIGUSR1)
    wait_for_end(run.pids["runner"])

    os.kill(run.pids["server"], SIGKILL)

    assert hints(run) == []


@pytest.mark.parametrize(("messages", "main"), [
    (["server:MAINPID=", "runner:MAINPID={server}"], "server"),
    (["helper:MAINPID={helper}", "runner:MAINPID={runner}"], "runner"),
])
def test_no_hint_if_the_program_has_chosen_its_main_process(messages, main):
    run = Runner("--restart never", *messages)

    os.kill(run.pids[main], SIGUSR1)

    assert hints(run) == [] and "needs --pid-file" in run.log()


def test_no_hint_if_the_new_main_process_was_told_to_stop():
    run = Runner("", "server:MAINPID={server}")

    assert run.stop() == -SIGTERM and hints(run) == []


def test_no_hint_if_the_new_main_process_exits_on_a_warning():
    run = Runner("--restart never --ready --watchdog -i 2s", "server:MAINPID={server}", "runner:READY=1")

    assert hints(run) == []
    run.logged("silent for")
