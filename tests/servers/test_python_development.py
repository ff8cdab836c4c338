"""What docs/python.md says about testing and debugging, with its fixture, its model server and the FastAPI example."""

import os
import re
import signal
import socket
from pathlib import Path

import pytest
from harness.basics import PATIENCE, wait_for
from harness.network import free_port
from harness.paths import REPOSITORY
from harness.python_package import INTERPRETER, guide_program, install, run_python
from harness.run import Run

from .test_fastapi import body_of, install_fastapi

GUIDE = (REPOSITORY / "docs/python.md").read_text()

# python/check_libraries.py runs the model server with the real package.
SENTENCE_TRANSFORMERS = """
import array

class SentenceTransformer:
    def __init__(self, name, device):
        pass

    def encode(self, text):
        return array.array("d", [len(text)])
"""

TESTS_THAT_REGISTER = """
import asyncio
import libsam_rs as sam

def test_store():
    with sam.register(interval=2.0) as instance, instance.suspended(), sam.deadline(1):
        instance.heartbeat()
        assert (instance.id, instance.restore()) == (1, None)
        instance.store(bytearray(b"state"))
        assert instance.restore() == b"state"
        instance.store(b"")
        assert instance.restore() is None

def test_failure_in_block():
    with sam.register(2.0) as instance, instance.suspended():
        assert instance.id == 2

def test_failure_in_async_block():
    async def serve():
        async with sam.register(2.0).checked_by(lambda: True) as instance:
            assert instance.id == 2

    asyncio.run(serve())
"""

FLASK = """
import flask
import libsam_rs as sam

app = flask.Flask(__name__)

@app.get("/")
def index():
    return "old code"

with sam.register({arguments}):
    app.run(port={port}, debug=True)
"""

# Each server, a request for it, and the first reply.
SERVERS = pytest.mark.parametrize(("source", "method", "path", "reply"), [
    pytest.param(guide_program("SentenceTransformer"), "GET", "/embed?text=hello", "[5.0]", id="model server"),
    pytest.param((REPOSITORY / "examples/fastapi_service.py").read_text(), "POST", "/visits", "1", id="example"),
])


@pytest.fixture
def env():
    Path("sentence_transformers.py").write_text(SENTENCE_TRANSFORMERS)
    return {"PYTHONPATH": f"{install()}:{install_fastapi()}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}


def reply_to(port, method, path):
    """Returns the body of the reply, or "" if no server answers."""
    try:
        connection = socket.create_connection(("127.0.0.1", port), PATIENCE)
        connection.sendall(f"{method} {path} HTTP/1.0\r\n\r\n".encode())
    except ConnectionError:
        return ""
    return body_of(connection)


def change_and_wait(path, source, has_new_code):
    """Replaces a source file in one step, and waits until the server runs the new code."""
    Path("edited").write_text(source)
    os.replace("edited", path)

    # A reloader misses a change that precedes its first look at the file.
    def touch_and_check():
        Path(path).touch()
        return has_new_code()

    wait_for("the new code", touch_and_check)


def test_fixture_lets_pytest_report_failures_inside_the_block(env):
    Path("conftest.py").write_text(guide_program("pytest.fixture"))
    Path("test_service.py").write_text(TESTS_THAT_REGISTER)

    run = Run(None, [INTERPRETER, "-m", "pytest", "--tb=line"], env)

    report = run.output()
    assert "2 failed, 1 passed" in report
    assert len(re.findall(r"test_service.py:\d+: .*assert 1 == 2", report)) == 2
    run.ends(1)


@SERVERS
def test_server_answers_a_test_client(env, source, method, path, reply):
    Path("server.py").write_text(source)

    run = run_python(f"""
        from fastapi.testclient import TestClient
        from server import app

        say(TestClient(app).request("{method}", "{path}").text)
    """, env)

    assert run.output() == f"{reply}\n"
    run.ends(0)
    assert "supervising" not in run.log()


@SERVERS
def test_uvicorn_reloads_the_server(env, source, method, path, reply):
    port = free_port()
    Path("server.py").write_text(source)
    command = re.search(r"`(uvicorn --reload .*?)`", GUIDE)[1].split()
    Run(None, [INTERPRETER, "-m", *command], {**env, "UVICORN_PORT": str(port)})
    assert wait_for("the server", lambda: reply_to(port, method, path)) == reply

    changed = source + "\napp.get('/new')(lambda: 'new code')\n"
    change_and_wait("server.py", changed, lambda: reply_to(port, "GET", "/new") == '"new code"')


@SERVERS
def test_server_is_restarted_after_a_crash_and_exits_quietly_on_ctrl_c(env, source, method, path, reply):
    port = free_port()
    run = run_python(source.replace("8000", str(port)), env, prelude="")
    run.shown(state="running")

    os.kill(run.status()["pid"], signal.SIGKILL)
    run.shown(instance=2)
    assert reply_to(port, method, path) == reply

    assert run.end_by(signal.SIGINT) == 0
    run.logged("the supervisor ends")
    assert "Traceback" not in run.log()


def test_flask_reloads_with_the_arguments_for_pdb(env):
    port = free_port()
    arguments = re.search(r"To use pdb, pass `(.*?)`\s+and\s+`(.*?)`", GUIDE).groups()
    source = FLASK.format(arguments=", ".join(arguments), port=port)
    run_python(source, env, prelude="")
    assert wait_for("the server", lambda: reply_to(port, "GET", "/")) == "old code"

    changed = source.replace("old code", "new code")
    change_and_wait("program.py", changed, lambda: reply_to(port, "GET", "/") == "new code")
