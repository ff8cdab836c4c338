"""Real servers that answer a warning with STOPPING=1, or drain after SIGQUIT."""

import os
import socket
import struct
import time
from pathlib import Path
from signal import SIGQUIT

import pytest
from harness import servers
from harness.basics import PATIENCE, cleanup, wait_for
from harness.network import free_port
from harness.packages import unpacked
from harness.run import Run


def test_postgresql_that_stalls_with_an_idle_client_is_restarted() -> None:
    port = free_port()
    is_ready = f"{unpacked('usr/lib/postgresql/*/bin/pg_isready')} -h 127.0.0.1 -p {port} -U test -d postgres"
    run = Run(f"--check '[ ! -e stalled ] && {is_ready}' -i 4s", servers.postgres(unpacked, os.getcwd(), port))
    run.shown(state="running")

    # On SIGTERM, PostgreSQL sends STOPPING=1 and waits for this client to leave.
    client = cleanup.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE))
    parameters = b"user\0test\0database\0postgres\0\0"
    client.sendall(struct.pack("!IHH", 8 + len(parameters), 3, 0) + parameters)
    assert client.recv(1) == b"R"

    Path("stalled").touch()
    run.logged("received smart shutdown request", "still silent after", "restarted as instance 2")
    assert "recovered after" not in run.log()
    os.remove("stalled")
    assert run.shown(state="running") == 0


@pytest.mark.parametrize("options", ["", "--end-signal QUIT"])
def test_nginx_finishes_a_download_after_sigquit(options: str) -> None:
    port, size = free_port(), 64 << 20
    command = [*servers.nginx(unpacked, os.getcwd(), port), "-g", "daemon off;"]
    config = Path("nginx.conf")
    config.write_text(config.read_text().replace("return 200 'here';", f"root {os.getcwd()};"))
    Path("index.html").touch()
    with open("large", "wb") as large:
        large.truncate(size)
    run = Run(f"--check-http http://127.0.0.1:{port}/ -i 2s {options}", command)
    run.shown(state="running")

    with socket.create_connection(("127.0.0.1", port), PATIENCE) as client, client.makefile("rb") as response:
        client.sendall(b"GET /large HTTP/1.0\r\n\r\n")
        wait_for("the end of the header", lambda: response.readline() == b"\r\n")
        os.kill(run.pid, SIGQUIT)
        # Three intervals, in which nginx refuses every check.
        time.sleep(6)
        assert run.shown(well=False) == 1
        assert len(response.read()) == size
    run.ends(0)
    assert "silent" not in run.log()
