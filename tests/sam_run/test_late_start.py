"""A program whose start times out gets its stop signal, and time to save its data."""

import os
import re
import socket
from signal import SIGKILL, SIGQUIT, SIGSEGV, SIGTERM, SIGUSR1

import pytest
from harness.basics import PATIENCE, cleanup, read, sh
from harness.paths import PYTHON
from harness.processes import wait_for_end
from harness.run import NOTIFY, Run
from harness.servers import write

from .restarting import begin_restart

# Serves until its stop signal, saves until the file `saved` exists, and then runs its argument. SIGUSR1 makes it send
# the text of the file `message`. env(1) blocks the signals, because the start can time out before Python is running.
SERVER = """
import os, signal, socket, sys
def wait(*signals):
    info = signal.sigtimedwait([signal.SIGUSR1, *signals], 0.05)
    if info and info.si_signo == signal.SIGUSR1:
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(open("message", "rb").read(), os.environ["NOTIFY_SOCKET"])
    elif info:
        print(signal.Signals(info.si_signo).name, flush=True)
        return True
print(os.getpid(), flush=True)
while not wait(signal.SIGTERM, signal.SIGINT):
    pass
while not os.path.exists("saved"):
    wait(signal.SIGQUIT)
signal.signal(signal.SIGINT, signal.SIG_DFL)
signal.pthread_sigmask(signal.SIG_SETMASK, [])
exec(sys.argv[1])
"""


def server(ending="pass"):
    return ["env", "--block-signal=TERM,INT,QUIT,USR1", PYTHON, "-c", SERVER, ending]


def timed_out(options, command=None, signal="SIGTERM", **more):
    """Returns a run whose server has begun to save, and the pid of that server."""
    run = Run(f"--start-timeout 2s {options}", command or server(), **more)
    pid = int(run.line())
    run.says(signal)
    return run, pid


def notify(pid, message):
    write("message", message)
    os.kill(pid, SIGUSR1)


@pytest.mark.parametrize("options", ["--ready", "--pid-file none --restart never"])
def test_server_saves_its_data_and_the_status_is_124(options):
    run, _ = timed_out(options)
    run.logged("stopping the program with SIGTERM, SIGKILL follows in 90000 ms")
    run.shown(state="stopping")

    write("saved", "")

    run.ends(124, "exited 0 after its start timeout")


@pytest.mark.parametrize(("signal", "ending", "status"), [
    ("TERM", "sys.exit(143)", 124),
    ("TERM", "os.kill(os.getpid(), signal.SIGTERM)", 124),
    ("INT", "os.kill(os.getpid(), signal.SIGINT)", 124),
    ("TERM", "os.kill(os.getpid(), signal.SIGSEGV)", -SIGSEGV),
])
def test_every_exit_but_a_crash_counts_as_obeying_the_stop_signal(signal, ending, status):
    run, _ = timed_out(f"--ready --stop-signal {signal}", server(ending), f"SIG{signal}")
    write("saved", "")
    run.ends(status, "after its start timeout")


def test_hang_signal_keeps_the_status_of_the_program():
    Run("--ready --start-timeout 100ms --hang-signal TERM").ends(-SIGTERM, "after its start timeout")


def test_server_that_does_not_exit_is_killed_at_the_stop_timeout():
    run, _ = timed_out("--ready --stop-timeout 3s")
    run.ends(-SIGKILL, "did not exit in time after its start timeout, sending SIGKILL")


def test_save_may_outlast_two_intervals():
    write("saved", "")
    # Only a restarted instance is supervised before READY=1.
    first = 'touch ran; exec "$1" -c "$2" READY=1'
    second = server("import time; time.sleep(5); print('complete')")
    script = sh(f'[ -e ran ] || {{ {first}; }}; shift 2; exec "$@"', PYTHON, NOTIFY, *second)
    run = Run("--ready --watchdog --interval 2s --start-timeout 4s --restart-limit 1/1h", script)
    run.line()

    run.says("SIGTERM", "complete")

    run.ends(124, "instance 2 (pid", "restart limit reached")
    assert "silent" not in run.log()


def test_server_behind_a_script_gets_the_rest_of_the_time():
    run, _ = timed_out("--ready", sh('"$@"; echo over', *server("print('complete')")))

    run.logged("s more (--stop-timeout) for what the program left behind")
    assert 60 < int(re.search(r"waiting up to (\d+) s more", run.log())[1]) <= 85
    write("saved", "")

    run.says("complete")
    run.ends(124)


def test_late_ready_is_not_relayed():
    manager = cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    manager.bind("manager")
    manager.settimeout(PATIENCE)
    _run, pid = timed_out("--ready", env={"NOTIFY_SOCKET": os.path.abspath("manager")})

    notify(pid, "READY=1\nERRNO=5")

    message = b""
    while b"ERRNO=5" not in message:
        message = manager.recv(4096)
        assert b"READY=1" not in message


def test_successor_that_is_named_meanwhile_gets_the_stop_signal():
    script = sh('sleep 1000 & echo $! >successor; exec "$@"', *server())
    run, pid = timed_out("--ready --stop-timeout 1h", script)
    successor = int(read("successor"))

    notify(pid, f"MAINPID={successor}")

    run.logged(f"sleep with pid {successor} is the main process")
    wait_for_end(successor)


def test_sam_restart_names_the_limit():
    run, _ = timed_out("--ready")

    command = begin_restart(run)

    command.logged(" s more (its start has timed out)")
    assert 0 < int(re.search(r"for up to (\d+) s more", command.log())[1]) <= 85


def test_stop_meanwhile_sends_no_second_signal():
    run, _ = timed_out("--pid-file none")

    os.kill(run.pid, SIGTERM)
    run.logged("program has its stop signal already")
    # A pending SIGTERM would kill the server when it unblocks its signals.
    write("saved", "")

    run.ends(0, "the supervisor ends")


def test_sigquit_meanwhile_stops_the_program_for_good_but_the_start_has_still_failed():
    run, _ = timed_out("--pid-file none")

    os.kill(run.pid, SIGQUIT)
    run.says("SIGQUIT")
    write("saved", "")

    run.ends(124, "no restart will follow if it exits")
