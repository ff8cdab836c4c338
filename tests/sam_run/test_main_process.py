"""Programs whose main process is not the one that sam-run started."""

import os
import shutil
from signal import SIGKILL, SIGTERM, SIGUSR2

from harness.basics import require, sh
from harness.processes import is_alive, wait_for_end
from harness.run import IDLE, Run, Served, python_server, sam_status_prints, trapping
from harness.servers import write


def test_main_process_that_another_one_parents_is_watched_and_told_to_end() -> None:
    # The first process reaps the main process, and would go on without it.
    run = Served("--ready", lambda port: sh(f"\"$@\" & wait $!; trap '' TERM; {IDLE}", *python_server(port)))
    run.logged(f"pid {run.first} is the main process")
    assert run.program() != run.first
    sam_status_prints(run.first, "--pid", str(run.pid))
    os.kill(run.first, SIGKILL)
    run.logged(f"pid {run.next_instance()} is the main process")
    run.stop()


def test_main_process_that_is_none_of_the_program_is_refused() -> None:
    run = Served("--ready")
    for pid in [os.getpid(), run.pid, 999999999]:
        run.notify(b"MAINPID=%d" % pid)
        run.logged(f"ignored MAINPID={pid}: ")
    assert run.end_by(SIGTERM) == 0


def test_program_that_replaces_itself_without_a_word_is_told_of_in_the_log() -> None:
    run = trapping("trap 'sh -c \"sleep 1000\" & exit 0' USR2")
    os.kill(run.pid, SIGUSR2)
    run.logged("has to name it by MAINPID=", "restarted as instance 2")


def test_program_that_goes_on_in_another_process_says_so_by_mainpid() -> None:
    script = '"$@" & until [ -e go ]; do sleep 0.05; done; rm go'
    run = Served("--ready --watchdog -i 5s", lambda port: sh(script, *python_server(port)))
    shell = run.program()
    assert shell != run.first
    write("go", "")
    wait_for_end(shell)
    run.lives_on(1)
    os.kill(run.first, SIGKILL)
    run.next_instance()
    run.logged("died of SIGKILL")


def test_program_that_is_told_to_end_while_it_goes_into_the_background_ends() -> None:
    require(shutil.which("systemd-notify"), "systemd-notify is not installed")
    # The first process waits for the signal, and exits although the next one goes on.
    run = Run("", sh("trap 'systemd-notify MAINPID=$!; exit 0' TERM; setsid sleep 1000 & wait"))
    *_, next_one = run.processes(sleeping=1)
    assert run.end_by(SIGTERM) in [-SIGTERM, 1] and not is_alive(next_one)
