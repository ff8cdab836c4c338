"""A new version is deployed under sam-run as docs/operations.md describes."""

import os
import re
from pathlib import Path

from harness.basics import PATIENCE, capture, read, sh, wait_for
from harness.network import ask, clients, free_port
from harness.paths import PREFIX, PYTHON, REPOSITORY
from harness.run import Run

SERVER = """
import socket
listener = socket.socket(fileno=3)
while True:
    with listener.accept()[0] as client:
        client.sendall(b"version %d")
"""


def install(version):
    Path("server.new").write_text(f"#!{PYTHON}{SERVER % version}")
    os.chmod("server.new", 0o755)
    os.rename("server.new", "server")


def test_new_version_takes_over_the_socket_and_no_client_is_refused():
    command = re.search(r"`sam-run --listen`.*?`(sam-restart .*?)`", read(f"{REPOSITORY}/docs/operations.md"))[1]
    port = free_port()
    install(1)
    run = Run(f"--listen 127.0.0.1:{port}", ["./server"])
    wait_for("the old version", lambda: ask(port, b"", b"version 1"))
    run.shown()

    with clients(port, b"", b"version"):
        install(2)
        result = capture(*sh(command.replace("NAME", str(run.pid))), env={"PATH": f"{PREFIX}/bin:{os.defpath}"})
        assert result.returncode == 0, result.stderr
        assert ask(port, b"", b"version 2", timeout=PATIENCE)
