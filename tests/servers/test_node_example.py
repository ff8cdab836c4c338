"""What examples/server.mjs accepts from app.js, and how it drains."""

import contextlib
import os
import re
import shutil
import ssl
import subprocess
import time
from itertools import takewhile
from pathlib import Path
from signal import SIGINT, SIGTERM

import pytest
from harness.basics import PATIENCE, capture, cleanup, read, require, wait_for
from harness.network import free_port, send_bytes
from harness.packages import node, npm_install, path_with_node
from harness.paths import REPOSITORY
from harness.run import Run

from .website import DEPLOYED, DRAIN_LIMIT_S, GUIDE, ROLLED_BACK, Site, get

# Node.js itself closes no idle connection of this server within a test.
SERVER = """
const app = module.exports;
const server = require('node:http').createServer(app);
server.keepAliveTimeout = 600_000;
server.on('upgrade', (request, socket) => socket.write('HTTP/1.1 101 Switching Protocols\\r\\n\\r\\n'));
"""
LARGE_BYTES = 40_000_000
GET = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
UPGRADE = b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


def end_application_with(version, statements):
    """Appends statements to a release's app.js. They can use `app` and `server`."""
    with open(f"releases/{version}/app.js", "a") as application:
        application.write(SERVER + statements)


def set_drain_limit(seconds):
    example = Path("releases/1/server.mjs")
    example.write_text(example.read_text().replace(f"{DRAIN_LIMIT_S}_000", f"{seconds}_000"))


def start_with_a_long_drain(statements="module.exports = server"):
    """Returns a site whose drain ends only when its clients have left, with release 2 prepared."""
    site = Site()
    set_drain_limit(600)
    end_application_with("1", statements)
    site.add_release("2")
    return site.start("--stop-timeout 11min")


def deploy_until_an_idle_client_is_disconnected(site):
    idle = site.connect()
    assert get(idle, "/") == "1"

    deployment = site.deploy("2")

    assert idle.sock.recv(1) == b""
    return deployment


@pytest.mark.parametrize("statements", [
    "module.exports = app",
    "module.exports = server",
    "module.exports = server; process.on('SIGTERM', () => server.close())",
], ids=["function", "server", "server that closes itself"])
def test_large_response_is_sent_completely_and_keeps_no_idle_client_on_the_old_instance(statements):
    site = start_with_a_long_drain(statements)
    download = site.begin("/large")

    deployment = deploy_until_an_idle_client_is_disconnected(site)

    assert len(download.read()) == LARGE_BYTES
    deployment.ends(DEPLOYED)


@pytest.mark.parametrize("path", ["/stream", "/large"])
def test_drain_ends_when_the_last_busy_client_gives_up(path):
    site = start_with_a_long_drain()
    busy = site.connect()
    busy.request("GET", path)
    assert busy.sock.recv(1)

    deployment = deploy_until_an_idle_client_is_disconnected(site)
    assert site.service.status()["instance"] == 1

    busy.close()
    deployment.ends(DEPLOYED)


def test_connection_that_has_just_been_answered_can_be_used_again():
    # The drain looks for idle clients at the worst moment, right after the response, and then not before the next request.
    site = start_with_a_long_drain("""
        let stream;
        module.exports = server.on('request', (request, response) => {
            if (request.url === '/stream') stream = response;
        });

        const repeat = setInterval;
        globalThis.setInterval = async (disconnectIdleClients, period) => {
            await new Promise(setImmediate);
            server.keepAliveTimeout = 600_000;
            await new Promise((resolve) => stream.end(resolve));

            disconnectIdleClients();
            fs.writeFileSync('looked', '');
            server.once('request', () => repeat(disconnectIdleClients, period));
        };
    """)
    client = site.connect()
    client.request("GET", "/stream")
    stream = client.getresponse()

    deployment = site.deploy("2")
    stream.read()
    wait_for("the search for idle clients", Path("releases/1/looked").exists)

    # get() would hide the error by trying again.
    client.request("POST", "/")
    assert client.getresponse().read() == b"1"
    deployment.ends(DEPLOYED)


class Example:
    """server.mjs with a drain that ends only when its clients have left. For https, it is changed as docs/operations.md says."""

    def __init__(self, scheme, statements=""):
        self.scheme = scheme
        self.port = free_port()
        example = (REPOSITORY / "examples/server.mjs").read_text().replace(f"{DRAIN_LIMIT_S}_000", "600_000")
        options = "{}"

        if scheme == "https":
            require(shutil.which("openssl"), "openssl is not installed")
            subprocess.check_call(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "key", "-out", "certificate",
                                   "-subj", "/CN=localhost"])
            example = example.replace("'connection'", "'secureConnection'").replace("'node:http'", "'node:https'")
            options = "{ key: fs.readFileSync('key'), cert: fs.readFileSync('certificate') }"

        Path("server.mjs").write_text(example)
        Path("app.js").write_text(f"""
            const fs = require('node:fs');
            module.exports = require('node:{scheme}').createServer({options}, (request, response) => response.end());
            process.on('SIGTERM', () => setImmediate(() => fs.writeFileSync('draining', '')));
            {statements}
        """)
        self.run = Run(f"--listen 127.0.0.1:{self.port} --stop-timeout 11min", [node(), "server.mjs"])
        self.run.shown(state="running")

    def connect(self, data=b""):
        client = send_bytes(self.port, b"")
        if self.scheme == "https":
            context = ssl.create_default_context(cafile="certificate")
            client = cleanup.enter_context(context.wrap_socket(client, server_hostname="localhost"))
        client.sendall(data)
        return client

    def new_client(self, data=b""):
        """Returns a connection that the server has accepted, and on which only `data` has been sent."""
        client = self.connect(data)

        # The server accepts connections in order.
        with self.connect(POST) as later:
            assert later.recv(100).startswith(b"HTTP/1.1 200")
        return client

    def begin_drain(self):
        """Sends SIGTERM, and waits until the server has handled it. Some client must keep the server from exiting."""
        self.run.process.send_signal(SIGTERM)
        wait_for("the drain", Path("draining").exists)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_first_request_is_answered_although_a_busy_application_reads_it_late(scheme):
    # After this callback, Node.js runs its timers before it reads from any socket.
    example = Example(scheme, """
        process.on('SIGTERM', () => setImmediate(() => {
            fs.writeFileSync('busy', '');
            while (fs.existsSync('busy')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
        }));
    """)
    client = example.new_client()
    example.run.process.send_signal(SIGTERM)
    wait_for("the drain", Path("busy").exists)

    client.sendall(POST)
    # An application that is not busy would have given up on this client after a second.
    time.sleep(2)
    os.remove("busy")

    assert client.recv(100).startswith(b"HTTP/1.1 200")
    example.run.ends(0)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_client_that_never_sends_a_request_does_not_hold_up_the_drain(scheme):
    example = Example(scheme)
    silent = example.new_client()

    example.run.process.send_signal(SIGTERM)

    assert silent.recv(1) == b""
    example.run.ends(0)


# Each statement writes the head of a response. Node.js appends to an array that it gets for a repeated name, if any
# header has been set before, and `cookies` would then grow from one client to the next.
HEADS = [
    "",
    "response.write('part')",
    "response.flushHeaders()",
    "response.writeHead(200)",
    "response.writeHead(200, null)",
    "response.writeHead(200, [])",
    "response.writeHead(200, 'Fine')",
    "response.writeHead(200, 'Fine', null)",
    "response.writeHead(200, Object.freeze({ connection: 'keep-alive', 'Set-Cookie': cookies }))",
    "response.writeHead(200, 'Fine', { CONNECTION: ['keep-alive', 'other'], 'X-Shop': 'open' })",
    "response.writeHead(200, undefined, { 'X-Shop': 'open' })",
    "response.writeHead(200, null, { 'X-Shop': 'open' })",
    "response.writeHead(200, { 'X-Shop': 'open' }, null)",
    "response.writeHead(200, Object.freeze(['Set-Cookie', cookies, 'Connection', 'keep-alive', 'Set-Cookie', 'b=2']))",
    "response.writeHead(200, ['Vary', 'Connection', 'X-Shop', 'open'])",
    "response.writeHead(200, Object.freeze([['Set-Cookie', cookies], ['connection', 'keep-alive'], ['Set-Cookie', 'b=2']]))",
    "response.setHeader('connection', 'keep-alive').setHeader('X-Shop', 'open')",
    "response.appendHeader('Connection', 'keep-alive').appendHeader('Connection', 'other')",
    "response.setHeader('Connection', 'keep-alive').writeHead(200, ['X-Shop', 'open'])",
    "response.removeHeader('Connection')",
    # Middleware wraps writeHead() as on-headers does, replaces the prototype as Express does, or bypasses other wrappers.
    "wrap(response, response.writeHead, 'Connection', 'keep-alive')",
    "Object.setPrototypeOf(response, wrap(Object.create(prototype), prototype.writeHead, 'X-Shop', 'open'))",
    "wrap(response, prototype.writeHead, 'X-Shop', 'open')",
    "response.setHeader('X-Traced-Early', 'yes')",
]
HEADS_APPLICATION = """
const { prototype } = require('node:http').ServerResponse;
const cookies = ['a=1'];

function wrap(target, writeHead, name, value) {
    target.writeHead = function (...rest) {
        return writeHead.apply(this.setHeader(name, value), rest);
    };
    return target;
}

// A tracing library sees the response before any listener does.
require('node:diagnostics_channel').subscribe('http.server.request.start', ({ request, response }) => {
    if (request.headers.statement?.includes('Traced')) wrap(response, response.writeHead, 'X-Trace', '1');
});

module.exports.removeAllListeners('request').on('request', (request, response) => {
    eval(request.headers.statement);
    response.end();
});
"""


def unfinished_request(statement, version="1.1"):
    """Returns a request for HEADS_APPLICATION, without the empty line at its end."""
    return f"GET / HTTP/{version}\r\nHost: localhost\r\nConnection: keep-alive\r\nStatement: {statement}\r\n".encode()


def read_head(client):
    with client.makefile() as response:
        return list(takewhile(bool, map(str.rstrip, response)))


def finish_and_read_head(client):
    client.sendall(b"\r\n")
    return read_head(client)


def lines_with(names, head):
    return [line for line in head if line.lower().startswith(names)]


def lines_without(names, head):
    return [line for line in head if not line.lower().startswith(names)]


@pytest.mark.parametrize(("scheme", "version"), [("http", "1.1"), ("https", "1.1"), ("http", "1.0")])
def test_response_during_the_drain_has_the_headers_of_the_application_and_closes_the_connection(scheme, version):
    example = Example(scheme, HEADS_APPLICATION)
    # The answers to the later connections show that the server has accepted these.
    clients = {statement: example.connect(unfinished_request(statement, version)) for statement in HEADS}
    usual = {statement: finish_and_read_head(example.connect(unfinished_request(statement, version))) for statement in HEADS}

    example.begin_drain()

    varying = ("connection:", "keep-alive:", "date:")
    for statement, client in clients.items():
        head = finish_and_read_head(client)
        assert lines_with("connection:", head) == ["Connection: close"], statement
        assert lines_without(varying, head) == lines_without(varying, usual[statement]), statement
    example.run.ends(0)


def test_switch_of_protocols_during_the_drain_keeps_its_connection_header():
    example = Example("http", HEADS_APPLICATION)
    client = example.new_client(unfinished_request("response.writeHead(101, { Connection: 'Upgrade', Upgrade: 'websocket' })"))

    example.begin_drain()

    assert lines_with("connection:", finish_and_read_head(client)) == ["Connection: Upgrade"]


# The application answers a GET request only at SIGTERM, in a handler that is older than those of server.mjs.
ANSWER_IN_THE_DRAIN = """
const polls = [];
process.on('SIGTERM', () => polls.forEach((response) => response.setHeader('Connection', 'keep-alive').end('answer')));

module.exports.removeAllListeners('request').on('request', (request, response) => {
    if (request.method === 'POST') response.end();
    else polls.push(response);
});
"""


def test_requests_that_were_pipelined_before_the_drain_are_all_answered():
    example = Example("http", ANSWER_IN_THE_DRAIN)
    client = example.new_client(3 * GET)

    example.run.process.send_signal(SIGTERM)

    with client.makefile() as responses:
        assert responses.read().count("answer") == 3
    example.run.ends(0)


# The application holds a request for /hold until a request for /release, and refuses an upload once the drain has begun.
HOLDING = """
let held;
module.exports.removeAllListeners('request').on('request', (request, response) => {
    const refuse = () => response.writeHead(401, { Connection: 'keep-alive' }).end();

    if (request.url === '/hold') held = response;
    else if (request.url === '/release') [held, response].forEach((each) => each.end('answer'));
    else if (request.url !== '/upload') response.end();
    else if (fs.existsSync('draining')) refuse();
    else process.on('SIGTERM', () => setImmediate(refuse));
});
"""
UPLOAD = f"POST /upload HTTP/1.1\r\nHost: localhost\r\nContent-Length: {LARGE_BYTES}\r\n\r\n".encode()


def test_request_that_is_pipelined_behind_one_from_before_the_drain_is_answered():
    example = Example("http", HOLDING)
    client = example.new_client(GET.replace(b"/ ", b"/hold "))
    example.begin_drain()

    client.sendall(GET.replace(b"/ ", b"/release "))

    with client.makefile() as responses:
        assert responses.read().count("answer") == 2
    example.run.ends(0)


def test_work_right_after_the_response_to_a_request_from_before_the_drain_is_done():
    example = Example("http", """
        module.exports.removeAllListeners('request').on('request', (request, response) => {
            if (request.method === 'POST') return response.end();
            process.on('SIGTERM', () => {
                response.end();
                setTimeout(() => fs.writeFileSync('record', 'written'), 30);
            });
        });
    """)
    client = example.new_client(GET)

    example.run.process.send_signal(SIGTERM)

    assert lines_with("connection:", read_head(client)) == ["Connection: keep-alive"]
    example.run.ends(0)
    assert read("record") == "written"


@pytest.mark.parametrize("methods", ["{}", "{ destroySoon() { this.end(); } }"], ids=["plain", "with its own destroySoon"])
def test_request_on_an_injected_stream_is_answered_during_the_drain(methods):
    example = Example("http", HOLDING + f"""
        process.on('SIGTERM', () => setImmediate(() => {{
            const [client, connection] = require('node:stream').duplexPair();
            module.exports.emit('connection', Object.assign(connection, {methods}));
            client.write({POST.decode()!r});
            require('node:stream/consumers').text(client).then((reply) => fs.writeFileSync('reply', reply));
        }}));
    """)
    other_client = example.new_client(GET.replace(b"/ ", b"/hold "))

    example.run.process.send_signal(SIGTERM)

    wait_for("the end of the stream", lambda: read("reply").startswith("HTTP/1.1 200"))
    other_client.close()
    example.run.ends(0)


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("sent", [len(UPLOAD), len(UPLOAD) - 2], ids=["before the drain", "during the drain"])
def test_client_can_finish_an_upload_that_is_refused_early_and_read_the_response(sent, scheme):
    # A busy host may need more than the usual second for the upload.
    patience = "process.on('SIGTERM', () => setImmediate(() => module.exports.keepAliveTimeout = 600_000));"
    example = Example(scheme, HOLDING + patience)
    client = example.new_client(UPLOAD[:sent])
    example.begin_drain()

    client.sendall(UPLOAD[sent:] + bytes(LARGE_BYTES))

    assert read_head(client)[0] == "HTTP/1.1 401 Unauthorized"
    example.run.ends(0)


def test_accepted_upload_that_arrives_during_the_drain_may_take_longer_than_a_refused_one():
    example = Example("http", """
        process.on('SIGTERM', () => setImmediate(() => module.exports.keepAliveTimeout = 1200));
        module.exports.removeAllListeners('request').on('request', (request, response) => {
            // Until the pipe begins, the stream is neither flowing nor paused.
            request.read();
            if (request.url === '/upload') setTimeout(() => request.pipe(fs.createWriteStream('stored')), 500);
            response.writeHead(200, { Connection: 'keep-alive' }).end();
        });
    """)
    client = example.new_client(UPLOAD[:-2])
    example.begin_drain()
    assert lines_with("connection:", finish_and_read_head(client)) == ["Connection: close"]

    for _ in range(30):
        client.sendall(b"x")
        time.sleep(0.1)

    wait_for("the data", lambda: read("stored") == 30 * "x")
    example.run.ends(0)


@pytest.mark.parametrize("trickle", [b"", b"x"], ids=["stalled", "slow"])
def test_refused_upload_that_arrives_during_the_drain_does_not_hold_it_up(trickle):
    # With this listener, a timeout does not make Node.js close the socket.
    example = Example("http", HOLDING + "module.exports.on('timeout', () => {});")
    client = example.new_client(UPLOAD[:-2])
    example.begin_drain()

    assert lines_with("connection:", finish_and_read_head(client)) == ["Connection: close"]

    def has_exited():
        with contextlib.suppress(ConnectionError):
            client.send(trickle)
        return example.run.process.poll() is not None

    wait_for("the end of the drain", has_exited)
    example.run.ends(0)


def start_http2_server_and_client(statements):
    """Runs the parts of server.mjs that docs/operations.md says to copy, and sends one request. The statements create `server`."""
    example = (REPOSITORY / "examples/server.mjs").read_text()
    copied = re.findall(r"^const DRAIN_LIMIT_MS.*?$|^function (?:exit|drainOnSigterm)\(.*?^}", example, re.DOTALL | re.MULTILINE)
    imports = ["import { writeFileSync } from 'node:fs';", "import { createServer } from 'node:http2';"]
    Path("server.mjs").write_text("\n".join([*imports, *copied, statements, "drainOnSigterm(server);", "server.listen({ fd: 3 });"]))

    port = free_port()
    server = Run(f"--listen 127.0.0.1:{port} --restart on-failure", [node(), "server.mjs"])
    server.shown(state="running")
    client = Run(None, [node(), "--eval", f"http2.connect('http://127.0.0.1:{port}').request().pipe(process.stdout)"])
    return server, client


def test_copy_of_the_drain_lets_a_cleartext_http2_server_finish_its_request():
    server, client = start_http2_server_and_client("""
        const server = createServer((request, response) => {
            // The response has to outlast a search for idle clients.
            process.on('SIGTERM', () => setTimeout(() => response.end('finished'), 500));
            writeFileSync('begun', '');
        });
    """)
    wait_for("the request", Path("begun").exists)

    server.process.send_signal(SIGTERM)

    assert client.output() == "finished"
    server.ends(0)


def test_http2_request_during_the_drain_causes_no_warning_about_the_connection_header():
    server, client = start_http2_server_and_client("""
        const server = createServer((request, response) => response.writeHead(200).end('finished'));
        server.prependListener('stream', () => process.emit('SIGTERM'));
    """)

    assert client.output() == "finished"
    server.ends(0)
    assert "Warning" not in server.log()


def deploy_beside_a_busy_client(site, **headers):
    client = site.connect()
    assert get(client, "/", **headers) == "1"

    deployment = site.deploy("2")

    # The pauses of wait_for() grow until the client would count as idle.
    deadline = time.monotonic() + PATIENCE
    while get(client, "/", **headers) == "1":
        assert time.monotonic() < deadline, "the old instance is still serving"
        time.sleep(0.005)
    deployment.ends(DEPLOYED)


@pytest.mark.parametrize("owner", ["response", "Object.getPrototypeOf(response)"], ids=["wrapper", "bypassed wrapper"])
def test_busy_client_does_not_hold_up_the_drain_if_the_application_replaces_the_connection_header(owner):
    write_head = f"{owner}.writeHead.call(response, 200, {{ Connection: 'keep-alive' }})"
    site = start_with_a_long_drain(f"module.exports = (_, response) => {write_head}.end('1')")

    deploy_beside_a_busy_client(site)


@pytest.mark.parametrize(("event", "expectation"), [("checkContinue", "100-continue"), ("checkExpectation", "other")])
def test_busy_client_of_an_expect_handler_does_not_hold_up_the_drain(event, expectation):
    site = start_with_a_long_drain(f"module.exports = server.on('{event}', (_, response) => {{ response.writeContinue(); response.end('1'); }})")

    deploy_beside_a_busy_client(site, Expect=expectation)


@pytest.mark.parametrize(("expectation", "status"), [(b"100-continue", b"100"), (b"other", b"417")])
def test_expect_header_gets_the_default_answer_during_the_drain(expectation, status):
    site = start_with_a_long_drain()
    with send_bytes(site.port, b"GET / HTTP/1.1\r\nHost: localhost\r\n") as late:
        deployment = deploy_until_an_idle_client_is_disconnected(site)

        late.sendall(b"Expect: " + expectation + b"\r\n\r\n")

        assert late.recv(100).startswith(b"HTTP/1.1 " + status)
    deployment.ends(DEPLOYED)


def test_aborted_pipeline_keeps_no_idle_client_on_the_old_instance():
    site = start_with_a_long_drain()
    # The second response never emits `close`, because it never gets the socket.
    with send_bytes(site.port, 2 * b"GET /stream HTTP/1.1\r\nHost: localhost\r\n\r\n") as client:
        assert client.recv(1)

    deploy_until_an_idle_client_is_disconnected(site).ends(DEPLOYED)


def test_stalled_upload_that_is_answered_during_the_drain_does_not_hold_it_up():
    site = start_with_a_long_drain("""
        module.exports = server.on('request', (request, response) => {
            if (request.method === 'POST') process.on('SIGTERM', () => response.end());
        });
    """)
    assert send_bytes(site.port, b"POST /stream HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\npart").recv(1)

    site.deploy("2").ends(DEPLOYED)


def test_drain_ends_at_its_limit_despite_an_open_stream():
    site = Site()
    set_drain_limit(1)
    site.start().add_release("2")
    site.begin("/stream")

    deployment = site.deploy("2")

    deployment.ends(DEPLOYED)
    assert "killed" not in deployment.log()
    site.assert_serves("2")


@pytest.mark.parametrize("export", ["server", "Promise.resolve(server)", "{ default: Promise.resolve(server) }"])
def test_exported_server_keeps_its_websockets(export):
    site = Site()
    end_application_with("1", f"module.exports = {export}")
    site.start()

    assert send_bytes(site.port, UPGRADE).recv(100).startswith(b"HTTP/1.1 101")


def test_silent_and_late_websockets_do_not_hold_up_the_drain_with_the_code_of_the_guide():
    [code] = re.findall(r"```js\n(.*?)```", GUIDE, re.DOTALL)
    site = start_with_a_long_drain(f"module.exports = server;\n{code}")
    late = send_bytes(site.port, UPGRADE[:-2])
    silent = send_bytes(site.port, UPGRADE)
    assert silent.recv(100).startswith(b"HTTP/1.1 101")

    deployment = site.deploy("2")
    assert silent.recv(1) == b""
    late.sendall(UPGRADE[-2:])

    deployment.ends(DEPLOYED)


@pytest.mark.parametrize("export", ["{ default: app }", "Promise.resolve(app)", "Object.assign(app, { default: 1, then() {} })"])
def test_exported_function_is_served(export):
    site = Site()
    end_application_with("1", f"module.exports = {export}")

    site.start().assert_serves("1")


@pytest.mark.parametrize(("export", "message"), [
    ("{ app }", "TypeError: app.js must export"),
    ("null", "TypeError: app.js must export"),
    ("Promise.resolve()", "TypeError: app.js must export"),
    ("Promise.reject(new Error('no database'))", "Error: no database"),
])
def test_release_without_a_usable_export_fails_at_once(export, message):
    site = Site().start("--stop-timeout 5s --check-start 10min")
    site.add_release("2")
    end_application_with("2", f"module.exports = {export}")

    site.deploy("2").ends(ROLLED_BACK, "exited 1")

    site.service.logged(message)
    site.assert_serves("1")


def test_sigterm_during_the_promise_terminates_an_application_that_has_its_own_handler():
    site = Site().start("--stop-timeout 10min --check-start 10min")
    site.add_release("2")
    end_application_with("2", """
        process.on('SIGTERM', () => {});
        module.exports = new Promise(() => fs.writeFileSync('starting', ''));
    """)
    deployment = site.deploy("2")
    wait_for("the start", Path("releases/2/starting").exists)

    os.killpg(deployment.pid, SIGINT)

    deployment.ends(ROLLED_BACK)
    site.assert_serves("1")


def test_example_passes_a_strict_type_check():
    """This is not part of `make lint`, which needs no Node.js."""
    modules = npm_install("typescript@7.1.2", "@types/node@26.6.13", "undici-types@8.9.0")
    compiler = modules / ".bin/tsc"

    os.symlink(modules, "node_modules")
    shutil.copy(REPOSITORY / "examples/server.mjs", ".")
    Path("app.d.ts").write_text("""
        import { RequestListener, Server } from 'node:http';
        type Export = RequestListener | Server | Promise<RequestListener | Server>;
        declare const app: Export | { default: Export };
        export = app;
    """)

    options = ["--strict", "--allowJs", "--checkJs", "--noEmit", "--skipLibCheck", "--module", "nodenext", "--types", "node"]
    result = capture(compiler, *options, "server.mjs", env=os.environ | {"PATH": path_with_node()})

    assert result.returncode == 0, result.stdout + result.stderr
