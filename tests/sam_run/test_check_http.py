"""--check-http: its result, and that it does the server no harm."""

import http.server
import os
import select
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import PATIENCE, capture, cleanup, require, sh
from harness.network import free_port
from harness.paths import PYTHON, SAM_RUN
from harness.processes import children, name_of, wait_for_end
from harness.run import AGENT, SLEEP, Run, trapping

# With these options, no check times out, and none follows one that has passed.
ONE_CHECK = "-i 3h --check-every 1h --check-timeout 1h"
OK = b"HTTP/1.1 200 OK\r\n"

# Binds without SO_REUSEADDR, and leaves its first request unanswered.
MUTE_SERVER = """
import signal, socket, sys
server = socket.socket()
server.bind(("127.0.0.1", int(sys.argv[1])))
server.listen()
client, _ = server.accept()
client.recv(4096)
print("asked", flush=True)
signal.pause()
"""


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.server.requests.append((self.path, self.headers["Host"]))
        self.send_response(self.server.status)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def server() -> Iterator[http.server.HTTPServer]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.status, server.requests = 200, []
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(("host", "status"), [("127.0.0.1", 200), ("localhost", 399)])
def test_http_check_passes_on_success_and_restarts_the_program_on_an_error(server, host: str, status: int) -> None:
    server.status, authority = status, f"{host}:{server.server_port}"
    run = Run(f"--check-http 'http://{authority}/health?full=1' -i 2s --check-every 100ms --check-timeout 1800ms")
    assert run.shown(state="running") == 0
    assert server.requests[0] == ("/health?full=1", authority)
    server.status = 400
    run.logged("failed: HTTP status 400", "restarted as instance 2")


def test_name_below_localhost_is_loopback_unless_the_resolver_knows_it(server) -> None:
    # Without DNS, so that no query leaves the host. Nothing listens on 127.0.0.2.
    Path("nsswitch.conf").write_text("hosts: files\n")
    Path("hosts").write_text("127.0.0.2 known.localhost\n")
    mounts = 'mount --bind nsswitch.conf /etc/nsswitch.conf && mount --bind hosts /etc/hosts && exec "$@"'
    private = ["unshare", "--mount", *sh(mounts)]
    require(capture(*private, "true").returncode == 0, "cannot replace the files of the resolver")

    known = Run(f"--check-http known.localhost:{server.server_port}", sam_run=[*private, SAM_RUN])
    known.logged("Connection refused")
    unknown = Run(f"--check-http app.localhost:{server.server_port}", sam_run=[*private, SAM_RUN])

    assert unknown.shown(state="running") == 0
    assert set(server.requests) == {("/", f"app.localhost:{server.server_port}")}


def test_http_check_of_a_closed_port_says_so() -> None:
    Run(f"--check-http :{free_port()} --check-start 1ms -i 2s").logged("Connection refused", "restarted as instance 2")


def test_http_check_that_gets_no_answer_does_not_block_the_agent() -> None:
    with socket.create_server(("127.0.0.1", 0)) as mute:
        url = f"127.0.0.1:{mute.getsockname()[1]}"
        run = trapping("trap 'exit 5' TERM", f"--check-http {url} --check-timeout 1h")
        with mute.accept()[0]:
            assert run.end_by(SIGTERM) == 5
        Run(f"--check-http {url} --check-start 1ms -i 1s").logged("was killed after 500ms")


@pytest.mark.parametrize(("options", "message"), [
    ("--check-http https://localhost/", "use --check"),
    ("--check-http localhost --check true", "cannot be used with"),
])
def test_http_check_that_is_not_possible_is_refused(options: str, message: str) -> None:
    Run(options).ends(125, message)


class Checked(Run):
    """sam-run, checking a port on which the test itself plays the server."""

    def __init__(self, options: str = ONE_CHECK, command: Sequence[str] = SLEEP) -> None:
        self.address = ("127.0.0.1", free_port())
        self.listener = cleanup.enter_context(socket.socket())
        self.listener.bind(self.address)
        self.listener.listen()
        self.listener.settimeout(PATIENCE)
        super().__init__(f"--check-http 127.0.0.1:{self.address[1]} {options}", command)

    def accept(self) -> socket.socket:
        """Returns the connection of the next check, after reading its request."""
        client = cleanup.enter_context(self.listener.accept()[0])
        client.settimeout(PATIENCE)
        assert client.recv(4096).endswith(b"\r\n\r\n")
        return client

    def check_process(self) -> int:
        [pid] = [pid for pid in children(self.chain()[AGENT]) if name_of(pid) == "sam-check"]
        return pid


def is_open(client: socket.socket, seconds: float) -> bool:
    """Returns True if the check keeps its connection open for this long."""
    return not select.select([client], [], [], seconds)[0]


@pytest.mark.parametrize("status", [200, 503])
def test_status_line_decides_at_once_and_a_slow_body_is_still_read(status: int) -> None:
    run = Checked(f"{ONE_CHECK} --check-start 1ms")
    client = run.accept()
    # A failure within --check-start is not logged, and no other check follows while this one is open.
    # That time began before the request was sent, so this sleep outlasts it on any machine.
    time.sleep(0.002)

    client.sendall(f"HTTP/1.0 {status} X\r\n\r\n".encode())
    if status == 200:
        run.shown(state="running")
    else:
        run.logged("failed: HTTP status 503")

    client.sendall(b"x" * 5_000_000)
    assert is_open(client, 0.3)


@pytest.mark.parametrize("rest", [
    b"Content-Length: 2\r\n\r\nok",
    b"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
], ids=["length", "chunked"])
def test_connection_that_the_server_keeps_open_is_closed_without_a_reset(rest: bytes) -> None:
    client = Checked().accept()

    client.sendall(OK + rest[:-1])
    assert is_open(client, 0.2)
    client.sendall(rest[-1:])

    assert client.recv(1) == b""


def test_endless_body_is_cut_off_and_the_check_passes() -> None:
    run = Checked()
    client = run.accept()

    client.sendall(OK + b"\r\n")
    with pytest.raises(ConnectionError):
        for _ in range(100):
            client.sendall(b"x" * 1_000_000)

    run.shown(state="running")


def test_body_that_stalls_until_the_timeout_does_not_count_as_silence() -> None:
    run = Checked("-i 3s --check-every 100ms --check-timeout 2800ms")
    first = run.accept()
    first.sendall(OK + b"\r\n")
    assert first.recv(1) == b""

    # The two status lines are more than an interval apart.
    second = run.accept()
    time.sleep(0.8)
    second.sendall(OK + b"Content-Length: 0\r\n\r\n")

    run.accept()
    assert "silent" not in run.log() and "was killed" not in run.log()


def test_stalled_body_is_given_up_during_a_shutdown_too() -> None:
    run = Checked("-i 1h --check-timeout 2s", sh("trap '' TERM; echo ready; exec sleep 1000"))
    run.says("ready")
    client = run.accept()
    client.sendall(OK + b"\r\n")

    os.kill(run.pid, SIGTERM)

    assert client.recv(1) == b""


def test_server_that_answers_after_the_timeout_sees_no_reset() -> None:
    client = Checked("-i 1h --check-timeout 500ms").accept()

    assert client.recv(1) == b""
    client.sendall(OK)


@pytest.mark.parametrize("response", [OK + b"\r\n", OK + b"Content-Length: 0\r\n\r\n", b"not HTTP", b""])
def test_check_leaves_no_time_wait_on_the_port_of_the_server(response: bytes) -> None:
    run = Checked()
    client = run.accept()
    check = run.check_process()

    client.sendall(response)
    client.close()
    wait_for_end(check)

    run.listener.close()
    with socket.socket() as successor:
        successor.bind(run.address)


def test_check_that_is_aborted_by_a_crash_leaves_the_port_to_the_next_instance() -> None:
    port = free_port()
    options = f"--check-http 127.0.0.1:{port} {ONE_CHECK} --restart-limit 3/hour"
    run = Run(options, [PYTHON, "-c", MUTE_SERVER, str(port)])

    for instance in [1, 2, 3]:
        run.says("asked")
        run.shown(instance=instance)
        os.kill(run.status()["pid"], SIGKILL)

    run.says("asked")
