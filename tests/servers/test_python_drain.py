"""The guide's model server and the FastAPI example stop although a request never finishes."""

import re
import signal

from harness.paths import REPOSITORY

from .test_fastapi import send_request
from .uvicorn_recipes import SERVERS, start

DRAIN_LIMIT = r"timeout_graceful_shutdown=(\d+)"
# The margin that "Limit the drain" in docs/operations.md leaves for the clean-up.
CLEAN_UP_SECONDS = 2

ADDITIONS = """
from fastapi.responses import Response, StreamingResponse

@app.post("/events")
async def events():
    async def ticks():
        while True:
            yield "data: tick\\n\\n"
            await asyncio.sleep(0.1)
    return StreamingResponse(ticks(), media_type="text/event-stream")

@app.post("/download")
async def download():
    return Response(bytes(16 << 20))  # more than the socket's buffers hold

@contextlib.asynccontextmanager
async def lifespan(app):
    yield
    say("cleaned up")

app.router.lifespan_context = lifespan
"""


@SERVERS
def test_server_cleans_up_and_exits_despite_a_stream_and_a_client_that_does_not_read(source):
    run, port = start(re.sub(DRAIN_LIMIT, "timeout_graceful_shutdown=1", source), ADDITIONS)
    for path in ["/events", "/download"]:
        assert send_request(port, path).recv(4096).startswith(b"HTTP/1.1 200")

    # After its shutdown, uvicorn raises the signal again.
    assert run.end_by(signal.SIGTERM) == -signal.SIGTERM

    assert "cleaned up" in run.output()
    run.logged("timeout graceful shutdown exceeded", "the supervisor ends")
    assert not re.search("silent|restarted", run.log())


@SERVERS
def test_drain_lasts_until_a_hung_request_has_been_detected(source):
    limit = int(re.search(DRAIN_LIMIT, source)[1])
    deadline = max(map(float, re.findall(r"sam\.deadline\((.*?)\)", source)))
    interval = float(re.search(r"interval=([\d.]+)", source)[1])

    assert limit > deadline + interval


@SERVERS
def test_unit_lets_the_drain_finish_and_stops_before_pacemaker_gives_up(source):
    unit = (REPOSITORY / "examples/supervised.service").read_text()
    pacemaker_guide = (REPOSITORY / "docs/pacemaker.md").read_text()

    drain_limit = int(re.search(DRAIN_LIMIT, source)[1])
    unit_timeout = int(re.search(r"^TimeoutStopSec=(\d+)s$", unit, re.MULTILINE)[1])
    pacemaker_timeout = min(map(int, re.findall(r"stop timeout=(\d+)s", pacemaker_guide)))

    assert drain_limit + CLEAN_UP_SECONDS <= unit_timeout < pacemaker_timeout


def test_unit_ends_the_time_to_shut_down_before_its_stop_timeout():
    unit = (REPOSITORY / "examples/supervised.service").read_text()

    shutdown_time = int(re.search(r"^Environment=SAM_SHUTDOWN_TIME=(\d+)s$", unit, re.MULTILINE)[1])
    unit_timeout = int(re.search(r"^TimeoutStopSec=(\d+)s$", unit, re.MULTILINE)[1])

    assert shutdown_time < unit_timeout
