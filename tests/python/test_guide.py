"""The programs in docs/python.md that need only the standard library. check_libraries.py runs the others."""

import http.server
import os
import signal
import socket
import socketserver
import textwrap
import threading
import time

from harness.basics import PATIENCE, cleanup, wait_for
from harness.network import free_port
from harness.python_package import guide_program, run_python


def test_loop_with_heartbeats_is_restarted_after_a_hang():
    run = run_python(guide_program("instance.heartbeat()"), prelude="")
    run.shown(state="running")

    os.kill(run.status()["pid"], signal.SIGSTOP)

    run.shown(instance=2, state="running")
    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM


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
        client.sendto(b"", ("127.0.0.1", port))
        run.says("job 3 ")

    assert run.end_by(signal.SIGTERM) == 0


def test_queue_worker_finishes_its_job_at_a_stop():
    port = free_port()
    # The program's job is a call of `print`. This one lasts until the test ends it.
    slow_job = textwrap.dedent("""
        import builtins, os, time

        def print(*words, flush):
            builtins.print("begun", flush=flush)
            while not os.path.exists("finish"):
                time.sleep(0.01)
            builtins.print(*words, flush=flush)
    """)
    run = run_python(guide_program("queue.recv").replace("8000", str(port)), prelude=slow_job)
    run.shown(state="running")
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.sendto(b"first", ("127.0.0.1", port))
    run.says("begun")

    os.kill(run.pid, signal.SIGTERM)
    run.logged("passed on to instance 1")
    os.mkdir("finish")

    run.says("job 1 first")
    run.ends(0)


def is_asleep(pid):
    with open(f"/proc/{pid}/status") as status:
        return "State:\tS" in status.read()


def test_program_with_settings_finishes_without_a_restart():
    run = run_python(guide_program("restart_limit"), prelude="")

    assert run.output() == "instance 1 is done\n"
    run.ends(0)


def test_limit_of_the_settings_outlasts_an_outage_and_can_be_reached():
    outage = """
        if not os.path.exists("database"):
            sys.exit("no database")
    """
    run = run_python(guide_program("restart_limit") + textwrap.indent(textwrap.dedent(outage), "    "))
    run.logged("no database")

    time.sleep(3)
    os.mkdir("database")

    run.ends(0, "stopped")
    assert "too long to ever reach the limit" not in run.log()


HTTP_CLIENT = """
import gc, http.client

def make_client():
    if os.path.exists("outage"):
        sys.exit("cannot connect")
    return http.client.HTTPConnection("127.0.0.1", {port})

def get(client, path):
    client.request("GET", path)
    return client.getresponse().read().decode()

def warm_up(client):
    get(client, "/warm-up")

{advice}
with instance, instance.suspended():
    say(get(client, "/first" if instance.id == 1 else "/second"))
"""


def start_warmed_up_client():
    """Runs the guide's warm-up until /first awaits its answer. Returns the run, and an event that releases the answer."""
    has_asked, may_answer = threading.Event(), threading.Event()

    class Echo(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            if self.path == "/first":
                has_asked.set()
                may_answer.wait()
            self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(self.path)}\r\n\r\n{self.path}".encode())

    server = cleanup.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Echo))
    threading.Thread(target=server.serve_forever, args=[0.05]).start()
    cleanup.callback(server.shutdown)
    cleanup.callback(may_answer.set)

    run = run_python(HTTP_CLIENT.format(port=server.server_address[1], advice=guide_program("warm_up")))
    assert has_asked.wait(PATIENCE)
    run.shown(state="running")
    return run, may_answer


def test_instance_gets_its_own_answer_after_a_warm_up_and_a_crash():
    run, may_answer = start_warmed_up_client()

    os.kill(run.status()["pid"], signal.SIGKILL)
    run.logged("died of SIGKILL")
    may_answer.set()

    assert run.output() == "/second\n"


def test_restart_is_repeated_until_the_client_can_connect():
    run, _ = start_warmed_up_client()

    os.mkdir("outage")
    os.kill(run.status()["pid"], signal.SIGKILL)
    run.logged("cannot connect")
    os.rmdir("outage")

    assert run.output() == "/second\n"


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


def test_exception_in_a_thread_restarts_the_instance_with_the_hook_but_sys_exit_does_not():
    run = run_python(guide_program("threading.excepthook") + textwrap.dedent("""
        def in_thread(function):
            thread = threading.Thread(target=function)
            thread.start()
            thread.join()

        with sam.register(interval=None) as instance:
            in_thread(sys.exit)
            say("instance", instance.id)
            if instance.id == 1:
                in_thread(lambda: 1 / 0)
    """))

    run.says("instance 1", "instance 2")
    run.ends(0, "ZeroDivisionError", "exited 1")


def test_exception_in_a_task_restarts_the_instance_with_the_callback_but_cancellation_does_not():
    run = run_python(guide_program("def exit_on_failure") + textwrap.dedent("""
        def watched(coroutine):
            task = asyncio.create_task(coroutine)
            task.add_done_callback(exit_on_failure)
            return task

        async def divide_by_zero():
            return 1 / 0

        async def main(instance):
            async with instance:
                cancelled = watched(asyncio.sleep(1000))
                await watched(asyncio.sleep(0, "a result"))
                cancelled.cancel()
                await asyncio.wait([cancelled])

                say("instance", instance.id)
                if instance.id == 1:
                    # Unlike awaiting the task itself, this does not raise the task's exception.
                    await asyncio.wait([watched(divide_by_zero())])

        asyncio.run(main(sam.register(interval=None)))
    """))

    run.says("instance 1", "instance 2")
    run.ends(0, "ZeroDivisionError", "in divide_by_zero", "exited 1")
    assert "CancelledError" not in run.log()


def test_exception_in_a_task_restarts_the_instance_although_the_excepthook_raises():
    run = run_python(guide_program("def exit_on_failure") + textwrap.dedent("""
        def broken_hook(kind, error, traceback):
            say("reporting", kind.__name__)
            raise ConnectionError("cannot send the report")

        async def divide_by_zero():
            return 1 / 0

        async def main(instance):
            async with instance:
                say("instance", instance.id)
                if instance.id == 1:
                    task = asyncio.create_task(divide_by_zero())
                    task.add_done_callback(exit_on_failure)
                    await asyncio.wait([task])

        sys.excepthook = broken_hook
        asyncio.run(main(sam.register(interval=None)))
    """))

    run.says("instance 1", "reporting ZeroDivisionError", "instance 2")
    run.ends(0, "exited 1")
