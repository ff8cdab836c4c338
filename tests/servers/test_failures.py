"""With the options of docs/sam-run.md, a server that accepts connections but serves nobody is restarted, and the
warning shuts a server down cleanly."""

import contextlib
import os
import re
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from signal import SIGTERM

import pytest
from harness import guide, servers
from harness.basics import wait_for
from harness.network import ask, free_port, send_bytes
from harness.packages import unpacked
from harness.run import GUARD, Run
from harness.servers import Server, write

BREAK = b"GET /break HTTP/1.0\r\n\r\n"


@dataclass
class Failure:
    """How a server is made to fail."""

    # Changes the server's files, and returns further arguments for it.
    prepare: Callable[[], list[str] | None]
    # The requests that break the server. Without any, idle clients use up its connections.
    requests: list[bytes] = field(default_factory=list)
    # What the log says about the failed check.
    symptom: str = "was killed after"


def edit(path: str, old: str, new: str) -> None:
    text = Path(path).read_text()
    assert old in text
    write(path, text.replace(old, new))


def limit_apache() -> None:
    limits = "ServerLimit 1\nStartServers 1\nThreadsPerChild 2\nMaxRequestWorkers 2\nMinSpareThreads 1\n"
    edit("apache.conf", "Listen", f"{limits}Listen")


def let_haproxy_break() -> None:
    rules = (" stick-table type integer size 1 store gpc0\n http-request track-sc0 int(1)\n"
             " http-request sc-inc-gpc0(0) if { path /break }\n http-request return status 503 if { sc0_get_gpc0 gt 0 }\n")
    edit("haproxy.cfg", " http-request", f"{rules} http-request")


def let_node_break() -> None:
    status = "(globalThis.isBroken ||= request.url == '/break') ? 500 : 200"
    edit("server.js", "answer.end(", f"answer.writeHead({status}).end(")


def let_gunicorn_block() -> list[str]:
    edit("app.py", "    start(", "    if environ['PATH_INFO'] == '/break':\n        __import__('time').sleep(1000)\n    start(")
    # gunicorn would replace a blocked worker itself.
    return ["--timeout=0"]


def let_php_block() -> None:
    write("break.php", "<?php sleep(1000);")
    edit("fpm.conf", "ping.path", f"chdir = {os.getcwd()}\nping.path")


FAILURES = {
    "nginx": Failure(lambda: edit("nginx.conf", "2; events {}", "1; events { worker_connections 8; }"), symptom="failed"),
    "Apache": Failure(limit_apache),
    "HAProxy": Failure(let_haproxy_break, [BREAK], "HTTP status 503"),
    "lighttpd": Failure(lambda: edit("lighttpd.conf", "server.port", "server.max-connections = 4\nserver.port")),
    "Node.js": Failure(let_node_break, [BREAK], "HTTP status 500"),
    "gunicorn": Failure(let_gunicorn_block, [BREAK] * 2),
    "PHP-FPM": Failure(let_php_block, [servers.fastcgi_request(b"break.php")] * 2),
    "MariaDB": Failure(lambda: ["--max-connections=10"], symptom="exited 1"),
    "PostgreSQL": Failure(lambda: ["--max_connections=8"], symptom="exited 2"),
    "Redis": Failure(lambda: ["--lua-time-limit", "10"], [b'EVAL "while true do end" 0\r\n'], "BUSY"),
}


def log_in_to_mariadb(port: int) -> socket.socket | None:
    client = send_bytes(port, b"")
    client.recv(4096)
    # Protocol 4.1, the largest packet, the character set, the user and an empty password.
    login = struct.pack("<IIB23x", 0x8200, 1 << 24, 33) + b"health\0\0"
    client.sendall(len(login).to_bytes(3, "little") + b"\1" + login)
    return client if client.recv(4096)[4:5] == b"\0" else None


def log_in_to_postgres(port: int) -> socket.socket | None:
    parameters = b"user\0health\0database\0postgres\0\0"
    client = send_bytes(port, struct.pack("!IHH", 8 + len(parameters), 3, 0) + parameters)
    received = b""
    while not received.endswith(b"Z\0\0\0\5I"):  # ReadyForQuery
        if not (more := client.recv(4096)):
            return None
        received += more
    return client


LOGINS = {"MariaDB": log_in_to_mariadb, "PostgreSQL": log_in_to_postgres}


def idle_client(server: Server, port: int) -> socket.socket | None:
    """Returns a client that has logged in, or has sent half a request. Returns None if the server refuses it."""
    with contextlib.suppress(ConnectionError):
        if server.name in LOGINS:
            return LOGINS[server.name](port)
        return send_bytes(port, server.question[:4])


def is_served(server: Server, port: int) -> bool:
    if server.name in LOGINS:
        return bool(idle_client(server, port))
    answer = ask(port, server.question, server.answer)
    return bool(answer) and (server.question != servers.HTTP or b" 200 " in answer)


def start(server: Server, port: int, options: str, command: list[str], **variables: str) -> Run:
    listen = "" if server.is_behind_haproxy else f"--listen 127.0.0.1:{port} {server.options}"
    run = Run(f"{listen} {options}", command, guide.environment(server) | variables)
    run.shown(state="running")
    wait_for("an answer", lambda: is_served(server, port))
    return run


@pytest.fixture(params=servers.SERVERS, ids=lambda server: server.name)
def server(request: pytest.FixtureRequest, working_directory: str) -> Server:
    os.chmod(working_directory, 0o777)
    return request.param


def test_server_that_accepts_connections_but_fails_is_restarted(server: Server) -> None:
    port, failure = free_port(), FAILURES[server.name]
    command = server.command(unpacked, os.getcwd(), port)
    command += failure.prepare() or []
    run = start(server, port, f"{guide.options(server, port)} -i 3s", command)
    guard, earlier_log = run.chain()[GUARD], run.log()

    clients = [send_bytes(port, request) for request in failure.requests]

    def is_warned() -> bool:
        # The check frees its connection each time, so clients have to keep coming.
        if not failure.requests:
            clients.append(idle_client(server, port))
        return "silent for" in run.log().removeprefix(earlier_log)
    wait_for("the warning", is_warned)
    assert re.search(rf"check [`o].*{failure.symptom}", run.log().removeprefix(earlier_log))

    wait_for("the next instance", lambda: run.chain()[GUARD] != guard)
    for client in filter(None, clients):
        client.close()
    wait_for("an answer", lambda: is_served(server, port))
    assert run.shown(state="running") == 0


def test_warning_shuts_the_server_down_although_a_client_is_idle(server: Server) -> None:
    port = free_port()
    command = server.command(unpacked, os.getcwd(), port)
    if server.name == "gunicorn":
        command += ["--timeout=0", "--graceful-timeout=1000"]
    options = re.sub(r"--check-http \S+|--check '[^']*'", "--check 'test ! -e failing'", guide.options(server, port))
    # A harmless hang signal postpones SIGKILL, so that a slow host is not mistaken for a server that waits.
    run = start(server, port, f"{options} -i 2s --hang-signal CONT --restart never", command, SAM_HANG_GRACE="1h")

    assert idle_client(server, port)
    # The server accepts connections in order, so it has the idle one now.
    wait_for("an answer", lambda: is_served(server, port))
    Path("failing").touch()

    # 124 stands for status 0. lighttpd reports that it has closed a connection, and Node.js has no handler.
    run.ends({"lighttpd": 1, "Node.js": -SIGTERM}.get(server.name, 124), "silent for")
    assert "has not exited in time" not in run.log()
