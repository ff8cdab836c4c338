"""examples/prefork.c, which shows the remedies of docs/adapting.md, as its clients see it."""

import os
import shutil
import signal
import socket
import time
from pathlib import Path

import pytest
from harness.basics import PATIENCE, capture, cleanup, read, require, wait_for
from harness.network import ask, clients, free_port
from harness.paths import REPOSITORY, SAM_STATUS
from harness.preload import build_preload
from harness.processes import children, is_pending, stop, wait_for_end
from harness.run import Run
from harness.servers import IS_ROOT
from harness.terminal import Terminal

from drop_in.conftest import compile_program

INTERVAL = 2
WORKERS = 4


@pytest.fixture(scope="session")
def prefork(tmp_path_factory):
    program = tmp_path_factory.mktemp("prefork") / "prefork"
    compile_program(program, REPOSITORY / "examples/prefork.c")
    return str(program)


def set_greeting(text):
    Path("greeting.new").write_text(text)
    os.chmod("greeting.new", 0o644)
    os.rename("greeting.new", "greeting")


def server_logged(line):
    wait_for(f"{line!r} in the server's log", lambda: line in read("log"))


class Server(Run):
    def __init__(self, program, *user):
        self.port = free_port()
        set_greeting("hello\n")
        super().__init__(None, [program, str(self.port), "greeting", "log", *user])
        self.greets(b"hello\n")

    def greets(self, greeting):
        wait_for(greeting, lambda: ask(self.port, b"ping\n", greeting))

    def load(self):
        return clients(self.port, b"ping\n", b"hello")

    def master(self):
        return int(wait_for("the master", lambda: capture(SAM_STATUS, "--pid", str(self.pid)).stdout))

    def workers(self):
        master = self.master()
        return wait_for("the workers", lambda: len(found := children(master)) == WORKERS and found)

    def reload(self, greeting):
        set_greeting(greeting)
        os.kill(self.pid, signal.SIGHUP)
        self.greets(greeting.encode())

    def begin_request(self):
        """Returns a client that a worker has greeted, and whose line the worker is waiting for."""
        client = cleanup.enter_context(socket.create_connection(("127.0.0.1", self.port), PATIENCE))
        assert client.recv(100).startswith(b"hello")
        return client

    def refuses_clients(self):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) != 0

    def begin_slow_restart(self):
        """Crashes the master, and returns the next one, which waits until a greeting is written to a FIFO."""
        crashed = self.master()
        os.remove("greeting")
        os.mkfifo("greeting")
        os.kill(crashed, signal.SIGKILL)
        return wait_for("the next master", lambda: (master := self.master()) != crashed and master)


def finish_request(client):
    client.sendall(b"ping\n")
    assert client.recv(100) == b"ping\n"


def test_reloads_lose_no_client_and_a_later_crash_is_restarted(prefork):
    server = Server(prefork)
    slow_client = server.begin_request()

    with server.load() as counts:
        for number in range(5):
            server.reload(f"hello {number}\n")
    assert counts["cut off"] == 0
    finish_request(slow_client)

    workers = server.workers()
    with server.load():
        os.kill(server.master(), signal.SIGKILL)
        server_logged("instance 2 serves")
        server.greets(b"hello 4\n")
    wait_for_end(*workers)
    server.logged("restarted")
    assert "stopping" not in server.log()
    assert server.stop() == 0


def test_one_hung_worker_restarts_the_instance(prefork):
    server = Server(prefork)
    workers = server.workers()

    with server.load():
        stop(workers[0])
        server_logged("instance 2 serves")
        server.greets(b"hello\n")

    server.logged("silent for", "died of SIGRTMIN")
    wait_for_end(*workers)
    assert server.stop() == 0


def test_idle_workers_and_a_crashed_one_do_not_restart_the_instance(prefork):
    server = Server(prefork)
    crashed = server.workers()[0]

    os.kill(crashed, signal.SIGKILL)
    wait_for("another worker", lambda: crashed not in server.workers())
    time.sleep(1.5 * INTERVAL)

    assert server.status()["restarts"] == 0
    assert server.stop() == 0


def test_stop_refuses_new_clients_and_finishes_a_request_that_outlasts_two_intervals(prefork):
    server = Server(prefork)
    client = server.begin_request()

    os.kill(server.pid, signal.SIGTERM)
    wait_for("the port to be closed", server.refuses_clients)
    time.sleep(2.5 * INTERVAL)

    finish_request(client)
    server.ends(0)


def test_interrupt_right_after_a_reload_stops_the_server(prefork):
    for pause_us in range(0, 1000, 100):
        server = Server(prefork)
        master = server.master()

        os.kill(master, signal.SIGHUP)
        time.sleep(pause_us / 1e6)

        assert server.end_by(signal.SIGINT) == 0


def test_worker_that_hangs_does_not_prevent_a_stop(prefork):
    server = Server(prefork)
    stop(server.workers()[0])

    assert server.stop() == -signal.SIGRTMIN


def test_reload_during_a_slow_restart_takes_effect_afterwards(prefork):
    server = Server(prefork)

    with server.load():
        master = server.begin_slow_restart()
        os.kill(server.pid, signal.SIGHUP)
        wait_for("the supervisor to forward the signal", lambda: is_pending(master, signal.SIGHUP))

        with open("greeting", "w") as fifo:
            set_greeting("hello after the reload\n")
            fifo.write("hello after the crash\n")
        server.greets(b"hello after the reload\n")

    assert server.master() == master
    assert server.stop() == 0


def test_start_that_hangs_can_be_stopped(prefork):
    server = Server(prefork)
    server.begin_slow_restart()

    assert server.stop() == -signal.SIGTERM


def test_restart_falls_back_on_the_last_valid_greeting(prefork):
    server = Server(prefork)
    server.reload("hello again\n")

    set_greeting("")
    os.kill(server.master(), signal.SIGKILL)

    server_logged("instance 2 serves")
    server.greets(b"hello again\n")


def test_user_can_reopen_the_log_that_root_has_created(prefork):
    require(IS_ROOT, "only root can give a program rights, or become another user")
    server = Server(prefork, "nobody")
    assert "Uid:\t0" not in read(f"/proc/{server.master()}/status")

    os.kill(server.pid, signal.SIGUSR1)

    server_logged("log reopened")
    assert server.stop() == 0
    assert "Permission denied" not in server.log()


def test_restart_opens_the_users_log_in_a_sticky_directory(prefork, monkeypatch):
    require(IS_ROOT, "only root can give a program rights, or become another user")
    os.chmod(".", 0o1777)
    # The sysctl applies to the whole host, so the test does not set it.
    library = build_preload("protected_regular")
    with monkeypatch.context() as patch:
        patch.setenv("LD_PRELOAD", library)
        server = Server(prefork, "nobody")

    os.kill(server.master(), signal.SIGKILL)

    server_logged("instance 2 serves")
    server.greets(b"hello\n")


def test_device_that_serves_as_the_log_keeps_its_owner(prefork):
    require(IS_ROOT, "only root can give a program rights, or become another user")
    # A FIFO stands in for /dev/null, whose owner a failure of this test would change.
    os.mkfifo("log")
    cleanup.callback(os.close, os.open("log", os.O_RDWR))

    Server(prefork, "nobody")

    assert os.stat("log").st_uid == 0


def test_ctrl_c_stops_the_server_although_it_has_left_the_foreground_group(prefork):
    port = free_port()
    set_greeting("hello\n")
    shutil.copy(prefork, ".")
    terminal = Terminal()
    terminal.type(f"./prefork {port} greeting log\n", "supervis")
    wait_for("the server", lambda: ask(port, b"ping\n", b"hello\n"))

    terminal.type("\x03", "$ ")

    terminal.type("echo status $?\n", "status 0")
    assert "instance 1 stops" in read("log")
