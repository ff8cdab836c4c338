"""What docs/python.md says about other packages, including a real PyTorch model.

These tests need the packages in libraries.txt. pytest does not collect this file by itself: `make check-model` names it.
"""

import http.server
import json
import os
import signal
import threading
import time
import urllib.request

import pytest
from harness.basics import PATIENCE, cleanup, read, wait_for
from harness.network import free_port
from harness.python_package import guide_program, run_python

from .stacks import TAKE_WARNING_WITH_GIL

MODEL = "sentence-transformers/all-MiniLM-L6-v2"


def get(port, path):
    """Returns the body of the reply, or None if there is no server or the instance has died."""
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with client.open(f"http://127.0.0.1:{port}{path}", timeout=PATIENCE) as reply:
            return reply.read()
    except OSError:
        return None


def test_model_server_recovers_from_a_crash_and_two_kinds_of_hang():
    port = free_port()
    hang = "@app.get('/hang')\n@sam.deadline(1)\ndef hanging_request():\n    threading.Event().wait()\n\n"
    program = guide_program(MODEL).replace("8000", str(port)).replace("async def serve", hang + "async def serve")
    run = run_python(program, {"OMP_NUM_THREADS": "2"})
    # The first run downloads the model.
    while "supervising" not in run.log():
        assert run.process.poll() is None
        time.sleep(0.1)

    embedding = json.loads(get(port, "/embed?text=hello"))
    assert len(embedding) == 384

    def assert_served_by(instance):
        run.shown(instance=instance)
        assert json.loads(get(port, "/embed?text=hello")) == pytest.approx(embedding, abs=1e-5)

    os.kill(run.status()["pid"], signal.SIGSEGV)
    assert_served_by(2)

    os.kill(run.status()["pid"], signal.SIGSTOP)
    assert_served_by(3)

    assert get(port, "/hang") is None
    assert_served_by(4)
    run.logged("in hanging_request")
    assert "Warning" not in run.log()
    assert "started before" not in run.log()

    assert run.end_by(signal.SIGINT) == 0
    run.logged("Finished server process", "the supervisor ends")


def test_wsgi_server_recovers_from_a_hung_request():
    port = free_port()
    run = run_python(f"""
import socket, flask, waitress

app = flask.Flask(__name__)

@app.get("/")
def index():
    return str(instance.id)

@app.get("/hang")
def hanging_view():
    threading.Event().wait()

{TAKE_WARNING_WITH_GIL}
{guide_program("waitress").replace("8000", str(port)).replace("(30)", "(3)")}""")
    assert wait_for("the server", lambda: get(port, "/")) == b"1"

    assert get(port, "/hang") is None

    assert get(port, "/") == b"2"
    run.logged("in hanging_view")
    assert "RuntimeWarning" not in run.log()


def test_sentry_gets_a_report_of_each_failure():
    reports = []

    class Sentry(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            reports.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

    server = cleanup.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Sentry))
    threading.Thread(target=server.serve_forever).start()
    cleanup.callback(server.shutdown)

    run = run_python(f"""
import sentry_sdk

sentry_sdk.init("http://key@127.0.0.1:{server.server_port}/1", auto_enabling_integrations=False, http_proxy="")
{guide_program("sentry_sdk")}
with sam.register(20) as instance:
    assert instance.id > 3
""")

    run.ends(0)
    assert len(reports) == 3


def use_twice(setup, work, env=None):
    """Runs `setup` once, and `work` in two instances, of which the first crashes."""
    return run_python(f"""
{setup}
with sam.register(10, restart_limit=(1, 600)) as instance:
    {work}
    if instance.id == 1:
        os._exit(1)
""", env)


SCIKIT_LEARN = """
import numpy
from sklearn.ensemble import HistGradientBoostingClassifier

X = numpy.random.rand(300, 5)
model = HistGradientBoostingClassifier(max_iter=3).fit(X, X[:, 0] > 0.5)
"""
PYTORCH = """
import torch

matrix = torch.rand(500, 500)
torch.tanh(matrix @ matrix)
"""
TOKENIZERS = f"""
import tokenizers

tokenizer = tokenizers.Tokenizer.from_pretrained("{MODEL}")
tokenizer.encode_batch(["warm-up"] * 100)
"""
TOKENIZE = "tokenizer.encode_batch(['hello'] * 100)"
ONNXRUNTIME = """
import numpy, onnxruntime.datasets

options = onnxruntime.SessionOptions()
options.intra_op_num_threads = 1
session = onnxruntime.InferenceSession(onnxruntime.datasets.get_example("sigmoid.onnx"), options)
"""
QUERY = "polars.DataFrame({'a': [1, 2] * 50_000}).group_by('a').len()"
OPENTELEMETRY = """
from opentelemetry.sdk.trace import TracerProvider, export

provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(export.ConsoleSpanExporter()))
"""
GEVENT = """
import gevent.monkey; gevent.monkey.patch_all()
import socket

socket.getaddrinfo("localhost", 80)
"""


@pytest.mark.parametrize(("setup", "work", "env", "has_warning"), [
    pytest.param(SCIKIT_LEARN, "model.predict(X)", {"OMP_NUM_THREADS": "3"}, False, id="scikit-learn"),
    pytest.param(PYTORCH, "torch.tanh(matrix @ matrix)", {"OMP_NUM_THREADS": "3"}, False, id="PyTorch"),
    pytest.param(TOKENIZERS, TOKENIZE, {}, True, id="tokenizers"),
    pytest.param(TOKENIZERS, TOKENIZE, {"TOKENIZERS_PARALLELISM": "false"}, False, id="tokenizers in one thread"),
    pytest.param(ONNXRUNTIME, "session.run(None, {'x': numpy.ones((3, 4, 5), 'float32')})", {}, False, id="onnxruntime"),
    pytest.param("import polars", QUERY, {}, True, id="Polars"),
    pytest.param("import tqdm; list(tqdm.tqdm([1]))", "list(tqdm.tqdm([1]))", {}, False, id="tqdm"),
    pytest.param(OPENTELEMETRY, "assert provider.force_flush()", {}, False, id="OpenTelemetry"),
    pytest.param(GEVENT, "gevent.reinit(); socket.getaddrinfo('localhost', 80)", {}, True, id="gevent"),
])
def test_library_works_in_each_instance(setup, work, env, has_warning):
    run = use_twice(setup, work, env)

    run.ends(0)
    assert ("RuntimeWarning" in run.program_log()) == has_warning


@pytest.mark.parametrize(("setup", "work", "env"), [
    pytest.param(TOKENIZERS, TOKENIZE, {"TOKENIZERS_PARALLELISM": "true"}, id="tokenizers"),
    pytest.param(f"import polars; {QUERY}", QUERY, {}, id="Polars"),
])
def test_library_that_hangs_gets_a_warning(setup, work, env):
    use_twice(setup, work, env).logged("RuntimeWarning: native threads", "SIGUSR1")


@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
@pytest.mark.parametrize("connection", ["duckdb", "duckdb.connect()"], ids=["default connection", "explicit connection"])
def test_duckdb_lets_the_program_exit_only_if_it_was_closed_before_register(connection, is_closed):
    query = "connection.sql('select sum(range) from range(1000000)').fetchall()"
    reconnect = f"connection = {connection}; " if is_closed else ""
    run = use_twice(f"""
import duckdb

connection = {connection}
{query}
{"connection.close()" if is_closed else ""}
""", f"{reconnect}say({query})")

    run.says("[(499999500000,)]", "[(499999500000,)]")
    run.ends(0 if is_closed else -signal.SIGSEGV)
    assert ("RuntimeWarning: native threads" in run.program_log()) != is_closed


def test_pytorch_repeats_its_random_numbers_unless_it_is_seeded_again():
    run = use_twice("import torch", "say(torch.rand(1).item()); torch.seed(); say(torch.rand(1).item())")

    inherited_1, seeded_1, inherited_2, seeded_2 = run.output().split()
    assert inherited_1 == inherited_2
    assert seeded_1 != seeded_2


@pytest.mark.parametrize("watch", [False, True])
def test_loguru_follows_a_rotation_only_with_watch(watch):
    rotation = "lambda message, _: 'rotate' in message"
    run = use_twice(f"from loguru import logger; logger.add('log', rotation={rotation}, watch={watch})",
                    "logger.info('rotate' if instance.id == 1 else 'restarted')")

    run.ends(0)
    assert ("restarted" in read("log")) == watch


@pytest.mark.parametrize(("setup", "work"), [
    pytest.param("", "tqdm.auto.tqdm()", id="same class"),
    pytest.param("", "tqdm.tqdm()", id="class without a lock so far"),
    pytest.param("class Bar(tqdm.auto.tqdm): pass\nBar.set_lock(tqdm.std.TqdmDefaultWriteLock())", "Bar()", id="subclass"),
    pytest.param("bar = tqdm.tqdm()", "bar.refresh()", id="open bar"),
    pytest.param("", "assert process_map(abs, [-1], max_workers=1) == [1]", id="process pool"),
    pytest.param("", "assert thread_map(abs, [-1]) == [1]", id="thread pool"),
])
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_tqdm_works_after_an_instance_has_died_with_its_lock(setup, work, method):
    run = run_python(f"""
import multiprocessing, tqdm.auto
from tqdm.contrib.concurrent import process_map, thread_map

def main():
    with sam.register(20, restart_limit=(2, 600)) as instance:
        {work}
        say(instance.id)
        if instance.id < 3:
            tqdm.auto.tqdm.get_lock().acquire()
            os._exit(1)

multiprocessing.set_start_method("{method}", force=True)
tqdm.auto.tqdm()
{setup}
if __name__ == "__main__":
    main()
""")

    run.says("1", "2", "3")
    run.ends(0)


def test_tqdm_keeps_a_lock_that_the_program_has_chosen():
    run = use_twice("import tqdm; tqdm.tqdm(); lock = threading.RLock(); tqdm.tqdm.set_lock(lock)",
                    "say(tqdm.tqdm.get_lock() is lock)")

    assert run.output() == "True\nTrue\n"


def test_tqdm_gets_no_new_semaphore_if_its_lock_is_free():
    run = use_twice("import multiprocessing, tqdm; multiprocessing.set_start_method('spawn'); tqdm.tqdm()",
                    "say(tqdm.tqdm.get_lock().mp_lock._semlock.name)")

    first, second = run.output().split()
    assert first == second != "None"


@pytest.mark.parametrize("holder", ["", "thread = threading.Thread(target=Lock.th_lock.acquire); thread.start(); thread.join()"],
                         ids=["free", "held"])
def test_tqdm_gets_no_semaphore_if_the_program_has_turned_it_off(holder):
    run = use_twice(f"""
import tqdm
from tqdm.std import TqdmDefaultWriteLock as Lock

Lock.mp_lock = None
tqdm.tqdm(disable=True)
{holder}
""", "instance.id == 1 or say(list(tqdm.trange(1)), Lock.mp_lock)")

    assert run.output() == "[0] None\n"


def test_tqdm_works_after_a_restart_if_a_thread_of_the_supervisor_holds_its_lock():
    run = use_twice("""
import tqdm

holder = threading.Thread(target=lambda: (tqdm.tqdm.get_lock().acquire(), held.set(), time.sleep(1000)), daemon=True)
held = threading.Event()
holder.start()
held.wait()
""", "instance.id == 1 or say(list(tqdm.trange(1)))")

    assert run.output() == "[0]\n"
