"""What a check is given, what is logged of it, and --check-http."""

import http.server
import os
import socket
import threading
from collections.abc import Iterator
from signal import SIGTERM

import pytest
from harness.basics import read, sh, wait_for
from harness.network import free_port
from harness.paths import PYTHON, SAM_RUN
from harness.run import NOTIFY, Run, trapping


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


def test_check_gets_the_pid_of_the_main_process() -> None:
    run = Run("--check 'echo $MAINPID >new; mv new seen'")
    assert wait_for("the check", lambda: read("seen")) == f"{run.program()}\n"


def test_last_line_of_a_failed_check_is_logged_with_control_characters_escaped() -> None:
    run = Run("--check 'echo first; printf \"pool \\033[2J is empty\\n\\n\" >&2\nexit 1' --check-start 1ms -i 4s")
    run.logged(">&2\\nexit 1` exited 1: pool \\u{1b}[2J is empty\n")
    assert "\x1b" not in run.log()


def test_check_that_prints_without_end_is_killed_and_uses_no_memory() -> None:
    # 100 MB for every process, which `yes` would fill in a fraction of the time.
    run = Run("--check yes --check-start 1ms -i 2s", sam_run=["prlimit", "--as=100000000", SAM_RUN])
    run.logged("check `yes` was killed after 1s", "restarted as instance 2")


def test_ready_does_not_make_a_program_healthy_whose_check_has_never_passed() -> None:
    run = Run("--check 'test -e up'", sh('"$@" READY=1; "$@" MAINPID=999999999; exec sleep 1000', PYTHON, "-c", NOTIFY))
    # The agent has handled both messages.
    run.logged("ignored MAINPID=")
    assert run.status()["state"] == "starting"
    os.mknod("up")
    assert run.shown(state="running") == 0
