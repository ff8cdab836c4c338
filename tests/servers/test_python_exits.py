"""The recipes for uvicorn are restarted when the server returns by itself, but not when it was asked to stop."""

import os
from signal import SIGKILL, SIGTERM

import pytest
from harness.basics import cleanup
from harness.packages import pip_install_version
from harness.python_package import INTERPRETER

from .test_fastapi import body_of, send_request
from .uvicorn_recipes import SERVERS, replace_once, start

pytestmark = SERVERS

# Before 0.50, `serve` returns normally if the lifespan fails to start.
OLD_UVICORN = "0.32.0"
CTRL_C = b"\x03"

ADDITIONS = """
@app.post("/instance")
async def instance_id():
    return app.state.instance.id

@app.post("/version")
async def version():
    return uvicorn.__version__

@app.post("/quit")
async def request_exit():
    app.state.server.should_exit = True

@contextlib.asynccontextmanager
async def lifespan(app):
    if app.state.instance.id == 2 and os.path.exists("outage"):
        raise ConnectionError("the database is down")
    yield
    say("cleaned up")

app.router.lifespan_context = lifespan
"""


@pytest.fixture(params=["old uvicorn", "pinned uvicorn"])
def start_recipe(request):
    """Returns a function that starts a recipe under this uvicorn, and sends it one request."""
    is_old = request.param == "old uvicorn"
    overrides = [pip_install_version(INTERPRETER, "uvicorn", OLD_UVICORN)] if is_old else []

    def start_and_check_version(source):
        block = "    async with instance:\n"
        source = replace_once(source, block, "    app.state.instance, app.state.server = instance, server\n" + block)
        run, port = start(source, ADDITIONS, overrides)
        assert (body_of(send_request(port, "/version")) == f'"{OLD_UVICORN}"') == is_old
        return run, port

    return start_and_check_version


def assert_stops_cleanly(run, status):
    run.ends(status, "the supervisor ends")
    assert run.output().count("cleaned up") == 1
    assert "restarted" not in run.log()
    assert "Traceback" not in run.log()


def test_server_is_restarted_after_a_failed_lifespan(start_recipe, source):
    run, port = start_recipe(source)

    os.mkdir("outage")
    os.kill(run.status()["pid"], SIGKILL)
    run.logged("the database is down")

    assert body_of(send_request(port, "/instance")) == "3"
    run.logged("exited 3")


def test_server_is_restarted_at_its_request_limit(start_recipe, source):
    run, port = start_recipe(replace_once(source, "Config(app,", "Config(app, limit_max_requests=1,"))

    run.logged("exited 3")

    assert body_of(send_request(port, "/instance")) == "2"


def test_sigterm_stops_the_server(start_recipe, source):
    run, _ = start_recipe(source)

    os.kill(run.pid, SIGTERM)

    # After its shutdown, uvicorn raises the signal again.
    assert_stops_cleanly(run, -SIGTERM)


def test_ctrl_c_stops_the_server(start_recipe, source):
    keyboard, terminal = os.openpty()
    cleanup.callback(os.close, keyboard)
    cleanup.callback(os.close, terminal)
    # The program leads a session, so the first terminal that it opens becomes its controlling terminal.
    run, _ = start_recipe(f"os.open({os.ttyname(terminal)!r}, os.O_RDWR)\n{source}")

    os.write(keyboard, CTRL_C)

    assert_stops_cleanly(run, 0)


def test_server_can_stop_itself(start_recipe, source):
    run, port = start_recipe(source)

    send_request(port, "/quit")

    assert_stops_cleanly(run, 0)
