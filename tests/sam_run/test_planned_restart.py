"""What sam-run does when sam-restart asks for a restart."""

import os
import socket
import time
from pathlib import Path
from signal import SIGCONT, SIGKILL, SIGQUIT, SIGTERM, SIGUSR2

import pytest
from harness.basics import PATIENCE, sh
from harness.network import unix_socket
from harness.paths import PYTHON, SAM_RUN
from harness.preload import build_preload
from harness.processes import stop, wait_for_end
from harness.run import AGENT, GUARD, IDLE, NOTIFY, Run, acting
from harness.terminal import Terminal

from .restarting import begin_restart, finish_saving, restart, saving
from .test_terminals import wait_for_agent_to_join


def test_silent_save_outlasts_the_interval_and_a_second_request_joins():
    run = saving("--watchdog --interval 1s")
    old = run.program()

    first = begin_restart(run)
    run.says("saving")
    second = begin_restart(run)
    run.logged(f"restart requested by process {first.pid}: shutting down instance 1 (pid {old})",
               f"restart requested by process {second.pid} has no effect")
    time.sleep(2.5)
    finish_saving(run)

    run.says("up")
    for command in [first, second]:
        command.ends(0)
        assert f"is running as instance 2 (pid {run.program()})" in command.output()
    run.logged("exited 0 after the restart request and is restarted")


def test_stop_timeout_ends_the_shutdown_and_that_is_a_failure():
    run = saving("--stop-timeout 100ms --restart-limit 1/1h")

    for _ in range(3):
        result = restart(run)
        assert result.returncode == 0 and "was killed before it had shut down" in result.stderr
    run.shown(instance=4, failing=True)


@pytest.mark.parametrize("stop_signal", ["TERM", "USR1"])
def test_server_that_is_killed_behind_a_wrapper_is_reported(stop_signal):
    # The wrapper dies of SIGTERM in both cases.
    wrapper = "trap 'kill $$' USR1; (trap '' TERM; echo ready; exec sleep 1000) & wait"
    run = Run(f"--stop-timeout 1s --stop-signal {stop_signal}", sh(wrapper))
    run.says("ready")
    run.shown(state="running")

    assert "was killed before it had shut down" in restart(run).stderr


def test_late_request_does_not_replace_the_exit_status_of_sam_run():
    run = Run("--no-restart-on 7", sh("exit 7"), {"LD_PRELOAD": build_preload("late_request")})

    run.says("late request")
    run.ends(7)


@pytest.mark.parametrize("options, handlers", [
    ("--restart on-failure", {"TERM": "leave(0)"}),
    ("--no-restart-on 3", {"TERM": "leave(3)"}),
    ("--stop-signal USR1", {"TERM": "pass"}),
])
def test_neither_policy_nor_limit_nor_delay_applies(options, handlers):
    run = acting(f"{options} --restart-limit 1/1h --restart-delay 1h", {"SAM_FORWARD_SIGNALS": "0"}, **handlers)

    for _ in range(3):
        result = restart(run)
        # On a busy host, sam-restart may say what it is waiting for.
        warnings = [line for line in result.stderr.splitlines() if not line.startswith("sam-restart: waiting for ")]
        assert (result.returncode, warnings) == (0, [])
    assert run.shown(instance=4, restarts=3, failing=False) == 0


@pytest.mark.parametrize("helper", [GUARD, AGENT])
def test_stuck_helper_is_killed(helper):
    run = saving("--watchdog --interval 1s")
    command = begin_restart(run)
    run.says("saving")

    stop(run.chain()[helper])

    command.ends(0)
    run.logged("died of SIGKILL after its silence and is restarted")


def test_warned_program_is_killed_and_gets_no_second_sigterm():
    run = saving("--watchdog --interval 2s --restart-delay 1h")
    Path("stuck").touch()
    run.says("saving")
    Path("stuck").unlink()

    assert restart(run).returncode == 0

    run.says("up")
    run.logged("died of SIGKILL after its silence")


@pytest.mark.parametrize("setting", [{}, {"SAM_NOTIFY": "ready"}])
def test_service_manager_hears_only_that_the_new_instance_is_ready(setting):
    manager = unix_socket(socket.SOCK_DGRAM)
    manager.bind("manager")
    manager.settimeout(PATIENCE)

    def hear(text):
        heard = ""
        while text not in heard:
            heard += manager.recv(4096).decode()
        return heard

    # The first instance completes its start only after its stop signal.
    script = f"""trap '"$@" READY=1; "$@" STOPPING=1; exit' TERM; trap '"$@" READY=1' USR2; {IDLE}"""
    run = Run("--ready", sh(script, PYTHON, "-c", NOTIFY), {"NOTIFY_SOCKET": os.path.abspath("manager"), **setting})
    run.says("ready")
    command = begin_restart(run)
    run.says("ready")

    heard = hear("STATUS=instance 2 (pid")
    assert "READY=1" not in heard and "STOPPING=1" not in heard
    os.kill(run.program(), SIGUSR2)
    hear("READY=1")
    command.ends(0)


def test_request_ends_the_restart_delay_and_starts_one_instance():
    run = acting("--restart-delay 1h")
    os.kill(run.program(), SIGKILL)
    run.shown(state="delayed")

    assert restart(run).returncode == 0

    assert run.status()["instance"] == 2
    run.logged("starting instance 2 without further delay")


def test_exit_that_the_agent_has_not_seen_yet_is_judged_as_usual():
    run = acting("--no-restart-on 3", USR2="leave(3)")
    *_, agent, program = run.chain()
    stop(agent)
    os.kill(program, SIGUSR2)
    wait_for_end(program)

    command = begin_restart(run)
    run.logged("restart requested")
    os.kill(agent, SIGCONT)

    run.ends(3, "has no effect: the program is stopping for good", "exited 3, the supervisor ends")
    command.ends(1, "was stopped")


def test_daemon_that_has_not_written_its_pid_file_is_restarted():
    run = Run("--pid-file pid --start-timeout 1h", sh("sleep 1000 & [ ! -e fixed ] || echo $! >pid; echo $$ $!"))
    launcher, daemon = map(int, run.line().split())
    wait_for_end(launcher)
    Path("fixed").touch()

    assert restart(run).returncode == 0

    wait_for_end(daemon)
    run.shown(instance=2, pid=int(Path("pid").read_text()))


def test_thread_dumps_do_not_cancel_the_restart_but_a_stop_does():
    run = saving(QUIT="out('threads')")
    os.kill(run.pid, SIGQUIT)
    run.says("threads")
    command = begin_restart(run)
    run.says("saving")
    os.kill(run.pid, SIGQUIT)
    run.says("threads")
    finish_saving(run)
    command.ends(0)

    command = begin_restart(run)
    run.says("up", "saving")
    os.kill(run.pid, SIGTERM)
    run.says("saving")
    command.ends(1, "was stopped")
    finish_saving(run)
    run.ends(0)


@pytest.mark.parametrize("is_request_first", [True, False])
def test_ctrl_c_during_the_first_start_wins(is_request_first):
    script = f"trap 'echo saving' TERM; trap 'echo interrupted' INT; trap 'exit 7' USR2; {IDLE}"
    terminal = Terminal([SAM_RUN, "--ready", "--", *sh(script)])
    terminal.see("ready\r")
    wait_for_agent_to_join(terminal)

    if is_request_first:
        command = begin_restart(terminal.run)
        terminal.see("saving")
        terminal.type("\x03", "interrupted")
    else:
        terminal.type("\x03", "interrupted")
        command = begin_restart(terminal.run)
        terminal.see("restart requested")
    finish_saving(terminal.run)

    terminal.run.ends(7)
    command.ends(1, "was stopped")
