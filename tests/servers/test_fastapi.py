"""examples/fastapi_service.py under uvicorn, with endpoints that make it fail."""

import os
import signal
import socket
import time
from pathlib import Path

import pytest
from harness.basics import wait_for
from harness.network import clients, free_port, send_bytes
from harness.packages import pip_install
from harness.paths import REPOSITORY
from harness.python_package import INTERPRETER, PRELUDE, guide_program, run_python

SERVICE = """
import anyio, io, tqdm.auto
from fastapi.concurrency import run_in_threadpool
from fastapi_service import app, main

# This creates the lock of tqdm, as loading a model does. Like the guide, it leaves no thread in the supervisor.
tqdm.tqdm.monitor_interval = 0
tqdm.auto.tqdm(disable=True)

@app.post("/crash")
async def crash():
    ctypes.string_at(0)

@app.post("/block_loop")
async def block_loop():
    time.sleep(1000)

@app.post("/spin_in_c")
def spin_in_c():
    sum(range(10**15))

@app.post("/hang_in_thread")
@sam.deadline(1)
def hang_in_thread():
    threading.Event().wait()

@app.post("/hang_in_task")
@sam.deadline(1)
async def hang_in_task():
    await asyncio.Event().wait()

class FatalFile(io.StringIO):
    def write(self, text):
        os.kill(os.getpid(), signal.SIGKILL)

@app.post("/die_in_progress_bar")
def die_in_progress_bar():
    tqdm.auto.tqdm(file=FatalFile())

@app.post("/progress_bar")
@sam.deadline(2)
def progress_bar():
    tqdm.auto.tqdm(disable=True)
    return app.state.instance.id

@app.post("/work")
@sam.deadline(2)
def work():
    time.sleep(0.1)
    return app.state.instance.id

@app.post("/shrink_pool")
async def shrink_pool():
    anyio.to_thread.current_default_thread_limiter().total_tokens = 1

@app.post("/create_semaphore")
async def create_semaphore():
    # Before Python 3.10, a semaphore belongs to the loop that is current when it is created.
    app.state.semaphore = asyncio.Semaphore()

@app.post("/leak_semaphore")
async def leak_semaphore():
    await app.state.semaphore.acquire()

@app.post("/queued_work")
@sam.deadline(15)
async def queued_work():
    async with app.state.semaphore:
        return await run_in_threadpool(work)

@app.post("/slow")
async def slow():
    say("slow request")
    while not os.path.exists("finish"):
        await asyncio.sleep(0.01)
    return "finished"

@app.post("/instance")
async def instance():
    return app.state.instance.id

main()
"""


STREAMS = """
from fastapi.responses import StreamingResponse
from fastapi_service import app, main

{sync_advice}
{async_advice}

def chunks(hangs):
    while True:
        yield "chunk\\n" * 1000
        time.sleep(1000 if hangs else 0)

async def async_chunks(hangs):
    while True:
        yield "chunk\\n" * 1000
        await asyncio.sleep(1000 if hangs else 0)

@app.post("/sync")
def sync_stream(hangs: bool = False):
    return StreamingResponse(with_deadlines(chunks(hangs)))

@app.post("/async")
def async_stream(hangs: bool = False):
    return StreamingResponse(async_with_deadlines(async_chunks(hangs)))

@app.post("/instance")
async def instance():
    return app.state.instance.id

main()
"""


def install_fastapi():
    """Installs FastAPI and the other packages for these tests from PyPI into the target directory, and returns their directory."""
    return pip_install(INTERPRETER, "fastapi", "flask", "httpx2", "pytest", "tqdm", "uvicorn")


def request_for(path):
    return f"POST {path} HTTP/1.0\r\n\r\n".encode()


def send_request(port, path):
    return send_bytes(port, request_for(path))


def body_of(connection):
    """Returns the body of the reply, or "" if the instance has died."""
    try:
        with connection, connection.makefile() as reply:
            return reply.read().partition("\n\n")[2]
    except ConnectionResetError:
        return ""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def start(program):
    port = free_port()
    env = {"PYTHONPATH": f"{install_fastapi()}:{REPOSITORY}/examples"}
    run = run_python(program, env, prelude=f"{PRELUDE}\nsys.argv.append('{port}')\n")
    wait_for("the service", lambda: is_listening(port) or run.process.poll() is not None)
    return run, port


@pytest.fixture
def service():
    return start(SERVICE)


@pytest.fixture
def streams():
    """Runs a service that follows the guide's advice for streams."""
    advice = guide_program("def with_deadlines").replace("(30)", "(1)")
    async_advice = advice.replace("def ", "async def async_").replace("iter(", "aiter(").replace("next(", "await anext(")
    return start(STREAMS.format(sync_advice=advice, async_advice=async_advice))


@pytest.mark.parametrize(("path", "logged"), [
    ("/crash", "in crash"),
    ("/block_loop", "in block_loop"),
    ("/spin_in_c", "in spin_in_c"),
    ("/hang_in_thread", "in hang_in_thread"),
    ("/hang_in_task", "in hang_in_task"),
])
def test_service_recovers_with_its_state_and_refuses_no_client(service, path, logged):
    run, port = service
    assert body_of(send_request(port, "/visits")) == "1"

    with clients(port, request_for("/instance"), b"HTTP/1.1 200"):
        assert body_of(send_request(port, "/instance")) == "1"
        assert body_of(send_request(port, path)) == ""
        wait_for("the next instance", lambda: body_of(send_request(port, "/instance")) == "2")

    assert body_of(send_request(port, "/visits")) == "2"
    run.logged(logged)


def test_death_inside_a_progress_bar_does_not_block_the_next_instance(service):
    _, port = service

    assert body_of(send_request(port, "/die_in_progress_bar")) == ""

    assert body_of(send_request(port, "/progress_bar")) == "2"


def test_requests_that_wait_for_a_busy_pool_cause_no_restart(service):
    _, port = service
    assert body_of(send_request(port, "/shrink_pool")) == "null"

    # The last request waits for longer than its deadline and the interval together.
    requests = [send_request(port, "/work") for _ in range(50)]

    assert [body_of(request) for request in requests] == ["1"] * 50


def test_nested_deadlines_let_a_burst_through_and_catch_a_leaked_semaphore(service):
    run, port = service
    assert body_of(send_request(port, "/create_semaphore")) == "null"

    # The last request waits for longer than the inner deadline and the interval together.
    requests = [send_request(port, "/queued_work") for _ in range(50)]
    assert [body_of(request) for request in requests] == ["1"] * 50
    assert "overdue" not in run.log()

    # The next request never gets as far as the inner deadline.
    assert body_of(send_request(port, "/leak_semaphore")) == "null"
    assert body_of(send_request(port, "/queued_work")) == ""
    run.logged("A deadline of 15 s is overdue", "in queued_work")
    assert body_of(send_request(port, "/instance")) == "2"


def test_clients_that_hang_up_or_stop_reading_a_stream_cause_no_restart(streams):
    run, port = streams
    leaving, idle = ([send_request(port, path) for path in ["/sync", "/async"]] for _ in range(2))
    for connection in leaving + idle:
        assert connection.recv(4096).startswith(b"HTTP/1.1 200")

    for connection in leaving:
        connection.close()
    # This is longer than the deadline and the interval together.
    time.sleep(5)

    assert body_of(send_request(port, "/instance")) == "1"
    assert "Warning" not in run.log()


@pytest.mark.parametrize("path", ["/sync", "/async"])
def test_stream_that_hangs_causes_a_restart(streams, path):
    run, port = streams

    send_request(port, f"{path}?hangs=true")

    run.shown(instance=2)
    run.logged("is overdue")


def test_service_drains_and_exits_on_sigterm(service):
    run, port = service
    slow = send_request(port, "/slow")
    run.says("slow request")

    os.kill(run.pid, signal.SIGTERM)
    wait_for("the socket to close", lambda: not is_listening(port))
    Path("finish").touch()

    assert body_of(slow) == '"finished"'
    # After its shutdown, uvicorn raises the signal again.
    run.ends(-signal.SIGTERM)
    assert "restarted" not in run.log()
