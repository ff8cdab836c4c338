"""The advice of docs/sam-run.md for a server that closes its browser on SIGTERM, but keeps passing its check."""

import re
from pathlib import Path
from signal import SIGKILL

from harness import guide
from harness.basics import PATIENCE
from harness.network import ask, free_port
from harness.paths import PYTHON
from harness.run import Run

# Answers with its pid and the state of its browser. /stall blocks the server until the file `resume` exists.
SERVER = r"""
import http.server, os, signal, socketserver, sys, time

browser = "open"

def close_browser(*_):
    global browser
    browser = "closed"

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{os.getpid()} {browser}".encode())
        while self.path == "/stall" and not os.path.exists("resume"):
            time.sleep(0.01)

signal.signal(signal.SIGTERM, close_browser)
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


def advised_options():
    advice = re.search(r"Puppeteer.*?`(--warn-signal \w+)`.*?`(--stop-timeout)`\sto\s`(\w+)`", guide.TEXT, re.DOTALL)
    return " ".join(advice.groups())


def start(options):
    port = free_port()
    check = f"--check-http http://127.0.0.1:{port}/ --check-every 200ms --interval 2s"
    run = Run(f"{check} {options}", [PYTHON, "-c", SERVER, str(port)])
    run.shown(state="running")
    return run, port


def get(port, path):
    reply = ask(port, f"GET {path} HTTP/1.0\r\n\r\n".encode(), timeout=PATIENCE)
    return reply.decode().splitlines()[-1]


def stall_until_the_warning_is_due(run, port):
    get(port, "/stall")
    run.logged("silent for")
    Path("resume").touch()
    run.logged("recovered")


def test_default_warning_leaves_the_server_running_without_its_browser():
    run, port = start("")
    first = run.program()

    stall_until_the_warning_is_due(run, port)

    assert get(port, "/") == f"{first} closed"


def test_advised_options_leave_the_server_whole_after_a_stall():
    run, port = start(advised_options())
    first = run.program()

    stall_until_the_warning_is_due(run, port)

    assert get(port, "/") == f"{first} open"


def test_advised_options_still_restart_a_hung_server():
    run, port = start(advised_options())
    first = run.program()

    get(port, "/stall")

    run.shown(instance=2, state="running")
    run.logged(f"(pid {first}) died of SIGKILL")
    assert get(port, "/") == f"{run.status()['pid']} open"


def test_advised_options_end_a_stop_although_the_server_survives_sigterm():
    run, _ = start(advised_options())

    assert run.stop() == -SIGKILL
