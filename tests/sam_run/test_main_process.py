"""Programs whose main process is not the one that sam-run started."""

import os
import shutil
import time
from signal import SIGKILL, SIGTERM, SIGUSR1, SIGUSR2

from harness.basics import require, sh, wait_for
from harness.paths import PYTHON
from harness.processes import is_alive, wait_for_end
from harness.run import IDLE, Run, Served, python_server, sam_status_prints, trapping
from harness.servers import write


def test_main_process_that_another_one_parents_is_watched_and_told_to_end() -> None:
    # The first process reaps the main process, and would go on without it.
    run = Served("--ready --stop-timeout 5s", lambda port: sh(f"\"$@\" & wait $!; trap '' TERM; {IDLE}", *python_server(port)))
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
    run.logged("needs --pid-file or MAINPID=", "restarted as instance 2")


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


# Starts a child in a session of its own on SIGUSR1, and exits with 0 on SIGTERM. With the argument `exec`, the child
# executes the same interpreter. On SIGUSR2, it exits as soon as such a child has called execve(2).
PARENT = """import os, signal, subprocess, sys, time
def start_child(*_):
    if os.fork() == 0:
        os.setsid()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        code = "import os, signal; print(os.getpid(), flush=True); signal.pause()"
        os.execv(sys.executable, [sys.executable, "-c", code]) if sys.argv[1] == "exec" else exec(code)
def daemonize(*_):
    child = subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"], start_new_session=True)
    os.write(1, b"%d\\n" % child.pid)
    os._exit(0)
signal.signal(signal.SIGUSR1, start_child)
signal.signal(signal.SIGUSR2, daemonize)
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
print("up", flush=True)
while True:
    time.sleep(0.05)
"""


def test_child_is_taken_for_a_daemon_only_if_the_program_may_still_be_starting() -> None:
    def start(options: str, style: str) -> Run:
        run = Run(options, [PYTHON, "-c", PARENT, style])
        run.says("up")
        run.shown(state="running")
        return run

    def start_child(run: Run) -> int:
        os.kill(run.program(), SIGUSR1)
        return int(run.line())

    def is_adopted(run: Run, child: int) -> bool:
        os.kill(run.status()["pid"], SIGTERM)
        adoption = f"pid {child} is the main process"
        wait_for("a decision", lambda: adoption in run.log() or "restarted as instance 2" in run.log())
        return adoption in run.log()

    # All programs share one wait for the 10 s in which a program counts as starting.
    healthy, with_session, waiting, late = start("--check true", "fork"), start("", "exec"), start("", "fork"), start("", "exec")
    session, awaited = start_child(with_session), start_child(waiting)
    time.sleep(10)

    assert not is_adopted(healthy, start_child(healthy))
    assert not is_adopted(with_session, session)
    assert is_adopted(waiting, awaited)
    waiting.logged("which is a guess. Use --pid-file, or keep the program in the foreground")

    # This child must be at most 2 s old when its parent exits, so the parent waits neither for Python nor for the test.
    os.kill(late.program(), SIGUSR2)
    late.logged(f"pid {int(late.line())} is the main process")
