"""The FastAPI example with a blocking step in its lifespan, written as docs/python.md advises."""

import re

from .test_fastapi import body_of, send_request, start
from .test_python_development import GUIDE

SERVICE = """
import contextlib
from fastapi_service import app, main

def step():
    instance = app.state.instance
    {step}
    app.state.prepared_by = instance.id

@contextlib.asynccontextmanager
async def lifespan(app):
    {advice}
    yield

@app.post("/prepared_by")
async def prepared_by():
    return app.state.prepared_by

app.router.lifespan_context = lifespan
main()
"""


def advice():
    return re.search(r"lifespan as\s`([^`]*)`", GUIDE)[1]


def test_step_that_outlasts_the_interval_finishes():
    run, port = start(SERVICE.format(step="time.sleep(1.5 * instance.interval)", advice=advice()))

    assert body_of(send_request(port, "/prepared_by")) == "1"
    assert not re.search("silent|restarted", run.log())


def test_step_that_hangs_causes_a_restart():
    with_short_deadline = re.sub(r"deadline\(\d+\)", "deadline(1)", advice())
    run, port = start(SERVICE.format(step="time.sleep(1000 if instance.id == 1 else 0)", advice=with_short_deadline))

    assert body_of(send_request(port, "/prepared_by")) == "2"
    run.logged("A deadline of 1 s is overdue", "in step")
