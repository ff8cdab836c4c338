"""Real servers that answer a warning with STOPPING=1, drain after SIGQUIT, or shut down for sam-restart."""

import os
import socket
import struct
import subprocess
import time
from pathlib import Path
from signal import SIGQUIT

import pytest
from harness import servers
from harness.basics import PATIENCE, wait_for
from harness.network import ask, free_port, send_bytes
from harness.packages import npm, path_with_node, unpacked
from harness.paths import SAM_RESTART
from harness.run import Run


def open_postgresql_session(port: int) -> None:
    parameters = b"user\0test\0database\0postgres\0\0"
    client = send_bytes(port, struct.pack("!IHH", 8 + len(parameters), 3, 0) + parameters)
    assert client.recv(1) == b"R"


def test_postgresql_with_an_idle_client_is_restarted_after_a_stall_and_on_request() -> None:
    port = free_port()
    is_ready = f"{unpacked('usr/lib/postgresql/*/bin/pg_isready')} -h 127.0.0.1 -p {port} -U test -d postgres"
    run = Run(f"--check '[ ! -e stalled ] && {is_ready}' -i 4s --stop-signal INT", servers.postgres(unpacked, os.getcwd(), port))
    run.shown(state="running")

    # On SIGTERM, PostgreSQL sends STOPPING=1 and waits for this client to leave.
    open_postgresql_session(port)

    Path("stalled").touch()
    run.logged("received smart shutdown request", "still silent after", "restarted as instance 2")
    assert "recovered after" not in run.log()
    os.remove("stalled")
    assert run.shown(state="running") == 0

    # Unlike the warning, a planned restart uses the stop signal, on which PostgreSQL closes its sessions.
    open_postgresql_session(port)
    subprocess.check_call([SAM_RESTART, str(run.pid)], timeout=PATIENCE)
    open_postgresql_session(port)
    run.logged("received fast shutdown request", "terminating connection due to administrator command")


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


def test_server_behind_npm_start_finishes_a_slow_shutdown_before_it_is_restarted() -> None:
    port = free_port()
    Path("package.json").write_text('{"scripts": {"start": "node server.js"}}')
    Path("state").write_text("initial")
    # The shutdown outlasts the interval, and the five seconds after which the log explains the wait.
    Path("server.js").write_text("""
        const fs = require('fs');
        const state = fs.readFileSync('state', 'utf8');
        const server = require('http').createServer((request, response) => response.end(state));
        process.on('SIGTERM', () => {
            server.close();
            setTimeout(() => fs.writeFileSync('state', 'saved'), 6000);
        });
        server.listen(process.env.PORT, '127.0.0.1');
        """)
    environment = {"PATH": path_with_node(), "PORT": str(port), "HOME": os.getcwd(),
                   "npm_config_update_notifier": "false", "npm_config_offline": "true"}
    run = Run(f"--check-http http://127.0.0.1:{port}/ -i 3s", [npm(), "start"], environment)
    run.shown(state="running")
    assert ask(port, servers.HTTP, timeout=PATIENCE).endswith(b"initial")

    subprocess.check_call([SAM_RESTART, str(run.pid)], timeout=PATIENCE)

    assert ask(port, servers.HTTP, timeout=PATIENCE).endswith(b"saved")
