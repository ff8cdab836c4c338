"""Real daemons are crashed, hung, shut down by their own means, and told to stop."""

import os
import signal
import socket
import time
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGQUIT, SIGSTOP, SIGTERM

import pytest
from harness import servers
from harness.basics import PATIENCE, cleanup, read, wait_for
from harness.network import ask, free_port
from harness.packages import unpacked
from harness.paths import HERE, STATIC_SERVER
from harness.processes import descendants, send, wait_for_end
from harness.run import Run, python_server
from harness.servers import Server, write


class Daemon(Run):
    """A server that opens its port itself, and has answered. PORT in the options stands for that port."""

    def __init__(self, server: Server, options: str | None) -> None:
        self.server, self.port = server, free_port()
        Path("beat").unlink(missing_ok=True)
        command = server.command(unpacked, os.getcwd(), self.port)
        super().__init__(options and options.replace("PORT", str(self.port)), command)
        wait_for("an answer", self.answers)

    def answers(self) -> object:
        if self.server.question is None:
            return os.path.exists("beat")
        return ask(self.port, self.server.question, self.server.answer)

    def recovers(self, instance: int) -> None:
        self.logged(f"restarted as instance {instance}")
        Path("beat").unlink(missing_ok=True)
        wait_for("an answer", self.answers)


DAEMONS = [
    Server("redis", servers.redis, b"PING\r\n", b"+PONG", quit=lambda run: ask(run.port, b"SHUTDOWN NOSAVE\r\n")),
    Server("nginx", lambda *place: [*servers.nginx(*place), "-g", "daemon off;"], answer=b"HTTP/1.1 200",
           quit=lambda run: os.kill(run.program(), SIGQUIT)),
    Server("memcached", servers.memcached, b"version\r\n", b"VERSION", quit=lambda run: ask(run.port, b"shutdown\r\n")),
    Server("postgres", servers.postgres, servers.SSL_REQUEST, b"N", quit=lambda run: os.kill(run.program(), SIGINT)),
    Server("sshd", servers.sshd, b"", b"SSH-2.0"),
    Server("static_binary", lambda find, folder, port: [STATIC_SERVER, str(port)], b"hello\n", b"ok",
           quit=lambda run: ask(run.port, b"exit 0\n")),
    Server("python_server", lambda find, folder, port: python_server(port), b"hello\n", b"ok",
           quit=lambda run: ask(run.port, b"exit 0\n")),
    Server("shell_script", lambda *_: [f"{HERE}/script.sh", "beat", "end"], None, quit=lambda _: write("end", "")),
]
# test_refuses_no_client crashes and hangs the other three.
CRASHED_HERE = [daemon for daemon in DAEMONS if daemon.name not in ["redis", "nginx", "postgres"]]


@pytest.mark.parametrize("server", CRASHED_HERE, ids=lambda server: server.name)
def test_crash(server: Server) -> None:
    run = Daemon(server, "")
    for instance in [2, 3, 4]:
        # Their handlers of SIGSEGV return for a signal that another process has sent.
        os.kill(run.program(), SIGKILL if server.name in ["static_binary", "python_server"] else signal.SIGSEGV)
        run.recovers(instance)


@pytest.mark.parametrize("server", CRASHED_HERE, ids=lambda server: server.name)
def test_hang(server: Server) -> None:
    check = 'find beat -newermt "-2 seconds" | grep -q .' if server.question is None else f"{STATIC_SERVER} ask PORT"
    options = "--watchdog --ready" if server.name == "python_server" else f"--check '{check}' --check-start 1s"
    run = Daemon(server, f"{options} -i 2s")
    main = run.program()
    # Workers of a program answer although their main process hangs, which starts no others then.
    send(SIGSTOP, [main])
    send(SIGSTOP, descendants(main))
    wait_for_end(main)
    run.recovers(2)
    run.logged("silent for")


@pytest.mark.parametrize("server", [daemon for daemon in DAEMONS if daemon.quit], ids=lambda server: server.name)
def test_clean_end(server: Server) -> None:
    run = Daemon(server, "--restart=on-failure")
    os.kill(run.program(), SIGKILL)
    run.recovers(2)
    server.quit(run)
    run.ends(0)


@pytest.mark.parametrize("server", DAEMONS, ids=lambda server: server.name)
def test_told_to_stop(server: Server) -> None:
    alone = Daemon(server, None).end_by(SIGTERM)
    codes = [Daemon(server, options).stop() for options in ["", "--restart=on-failure"]]
    assert codes == [alone, alone], (alone, codes)


def test_program_that_forks_into_the_background_stays_supervised() -> None:
    port = free_port()
    run = Run("", servers.nginx(unpacked, os.getcwd(), port))
    wait_for("an answer", lambda: ask(port, servers.HTTP, b"HTTP/1.1 200"))
    run.logged("is the main process of the program now")
    os.kill(int(read("pid")), SIGKILL)
    run.logged("restarted as instance 2")
    wait_for("an answer", lambda: ask(port, servers.HTTP, b"HTTP/1.1 200"))
    run.end_by(SIGTERM)
    assert not ask(port, servers.HTTP)


def test_nginx_with_daemon_on_is_followed_in_every_instance() -> None:
    port = free_port()
    run = Run(f"--check-http http://127.0.0.1:{port}/", [*servers.nginx(unpacked, os.getcwd(), port), "-g", "daemon on;"])
    master = int(wait_for("the pid file", lambda: read("pid")))
    run.shown(pid=master, state="running", instance=1)

    os.kill(master, SIGTERM)
    run.logged("exited 0", "restarted as instance 2")
    master = int(wait_for("the next pid file", lambda: read("pid")))
    run.shown(pid=master, state="running", instance=2)


def test_sshd_with_an_open_session_is_restarted_after_it_exits_with_0() -> None:
    run = Daemon(Server("sshd", servers.sshd, b"", b"SSH-2.0"), "")
    listener = run.program()

    # sshd serves each connection in a process that has executed sshd again, in a session of its own.
    client = cleanup.enter_context(socket.create_connection(("127.0.0.1", run.port), PATIENCE))
    assert client.recv(7) == b"SSH-2.0"
    assert any(os.getsid(pid) == pid for pid in descendants(listener))

    # Within its first 10 s, a program may still daemonize.
    time.sleep(10)
    os.kill(listener, SIGTERM)
    run.recovers(2)
    run.logged("exited 0")
    assert "is the main process" not in run.log()
