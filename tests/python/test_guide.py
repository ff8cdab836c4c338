"""The programs in docs/python.md that need only the standard library. check_libraries.py runs the others."""

import os
import signal
import socket

from harness.basics import wait_for
from harness.network import free_port
from harness.python_package import guide_program, run_python


def test_queue_worker_keeps_its_count_across_a_crash():
    port = free_port()
    run = run_python(guide_program("queue.recv").replace("8000", str(port)), prelude="")
    run.shown(state="running")

    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.sendto(b"first", ("127.0.0.1", port))
        run.says("job 1 first")
        wait_for("the wait for the next job", lambda: is_asleep(run.status()["pid"]))

        os.kill(run.status()["pid"], signal.SIGKILL)
        run.shown(instance=2)
        client.sendto(b"second", ("127.0.0.1", port))
        run.says("job 2 second")

    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM


def is_asleep(pid):
    with open(f"/proc/{pid}/status") as status:
        return "State:\tS" in status.read()


def test_program_with_settings_finishes_without_a_restart():
    run = run_python(guide_program("restart_limit"), prelude="")

    assert run.output() == "instance 1 is done\n"
    run.ends(0)


def test_pdb_works_in_an_instance_without_an_interval():
    run = run_python("""
        commands, writer = os.pipe()
        os.dup2(commands, 0)
        os.write(writer, b"p 'instance', instance.id\\nquit\\ny\\n")
        with sam.register(interval=None, recovery="quit") as instance, sam.deadline(0.001):
            breakpoint()
            time.sleep(1000)
    """)

    output = run.output()

    assert output.count("(Pdb) ('instance', 1)") == 1
