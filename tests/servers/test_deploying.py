"""The commands of docs/deploying.md, with examples/deploy.sh and examples/server.mjs, as the clients see them."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from signal import SIGHUP, SIGINT, SIGTERM

import pytest
from harness import servers
from harness.basics import PATIENCE, capture, cleanup, require, sh, wait_for
from harness.network import ask, free_port
from harness.packages import npm_install, pip_install, unpacked
from harness.paths import LIBRARIES, PREFIX, REPOSITORY
from harness.processes import children, name_of
from harness.run import Run

GUIDE = (REPOSITORY / "docs/deploying.md").read_text()
CREATE_LINK, START, DEPLOY = re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL)
SERVER_COMMANDS = dict(re.findall(r"^\| (\S+), such as .* \| `(.*)` \|$", GUIDE, re.MULTILINE))
APPLICATIONS = REPOSITORY / "tests/servers/web"
DRAIN_LIMIT_S = 30
DEPLOYED, ROLLED_BACK, UNCHANGED, ROLLBACK_FAILED = range(4)

every_server = pytest.mark.parametrize("kind", ["Node.js", "WSGI", "ASGI"])


def require_program(name):
    result = capture("env", f"LD_LIBRARY_PATH={LIBRARIES}", unpacked(f"usr/bin/{name}"), "--version")
    require(result.returncode == 0, f"{name} does not run: {result.stderr}")


def start_redis():
    require_program("redis-server")
    port = free_port()
    redis = Run(None, servers.redis(unpacked, os.getcwd(), port))
    wait_for("Redis", lambda: redis.process.poll() is not None or ask(port, b"PING\r\n", b"+PONG"))
    if redis.process.poll() is not None:
        pytest.skip(f"Redis does not start: {redis.output()}{redis.log()}")
    return port


def get(connection, path):
    """Returns the body. As real clients do, tries again if the server has closed a connection that was kept alive."""
    is_reused = connection.sock is not None
    try:
        connection.request("GET", path)
        response = connection.getresponse()
    except ConnectionError:
        if not is_reused:
            raise
        connection.close()
        return get(connection, path)

    body = response.read().decode()
    return body if response.status == 200 else f"status {response.status}"


class Site:
    """The guide's /srv/web in the working directory, with release 1."""

    def __init__(self, kind="Node.js"):
        self.kind = kind
        self.name = f"web-{os.getpid()}"
        self.redis_port = start_redis()
        self.port = free_port()
        self.environment = {
            "PATH": f"{PREFIX}/bin:{os.path.dirname(unpacked('usr/bin/node'))}:{os.environ['PATH']}",
            "REDIS_PORT": str(self.redis_port),
            # gunicorn creates a control socket in one of these.
            "HOME": os.getcwd(),
            "XDG_RUNTIME_DIR": os.getcwd(),
        }
        if kind == "Node.js":
            require_program("node")
        else:
            # This directory also stands in for .venv.
            self.environment["PYTHONPATH"] = str(pip_install(sys.executable, "gunicorn", "uvicorn-worker"))

        shutil.copy(REPOSITORY / "examples/deploy.sh", ".")
        self.add_release("1")
        subprocess.check_call(sh(self.localize(CREATE_LINK)))

    def localize(self, command):
        return command.replace("8080", str(self.port)).replace(" web ", f" {self.name} ").replace("/srv/web", os.getcwd())

    def add_release(self, version, fault=""):
        release = Path("releases", version)
        release.mkdir(parents=True)
        (release / "version").write_text(version)
        (release / "fault").write_text(fault)

        if self.kind == "Node.js":
            shutil.copy(APPLICATIONS / "app.js", release)
            shutil.copy(REPOSITORY / "examples/server.mjs", release)
        else:
            module = self.kind.lower()
            (release / ".venv").symlink_to(self.environment["PYTHONPATH"])
            (release / "mysite").mkdir()
            shutil.copy(APPLICATIONS / "mysite.py", release / "mysite/__init__.py")
            (release / f"mysite/{module}.py").write_text(f"from mysite import {module} as application")

    def start(self, times="--stop-timeout 35s"):
        command = START.replace("node server.mjs", SERVER_COMMANDS[self.kind]).replace("--stop-timeout 35s", times)
        self.service = self.paste(command)
        self.service.shown(state="running")
        assert self.version() == "1"
        return self

    def paste(self, command):
        return Run(None, sh(f"exec {self.localize(command)}"), self.environment)

    def deploy(self, version):
        return self.paste(DEPLOY.replace("releases/2", f"releases/'{version}'"))

    def connect(self):
        return cleanup.enter_context(contextlib.closing(HTTPConnection("127.0.0.1", self.port, PATIENCE)))

    def version(self):
        """Asks for the version, and leaves an idle keep-alive connection behind."""
        return get(self.connect(), "/")

    def assert_serves(self, version):
        assert self.version() == version
        assert Path("current").resolve().name == version

    def client_requests_begun(self):
        return int(ask(self.redis_port, b"INCRBY /client 0\r\n", b":", PATIENCE)[1:])

    @contextlib.contextmanager
    def busy_clients(self):
        """Runs keep-alive clients, and yields the list of their answers and errors."""
        answers = []
        done = threading.Event()

        def client(connection):
            while not done.is_set():
                try:
                    answers.append(get(connection, "/client"))
                except ConnectionResetError:
                    answers.append("cut off")
                    connection.close()

        with ThreadPoolExecutor() as threads:
            clients = [threads.submit(client, self.connect()) for _ in range(3)]
            try:
                wait_for("the clients", lambda: len(answers) > 10)
                yield answers
            finally:
                done.set()

        # Raises any other error, such as a refused connection.
        for finished in clients:
            finished.result()


@every_server
def test_good_release_takes_over_promptly_and_no_request_is_lost(kind):
    site = Site(kind).start()
    site.add_release("2")

    with site.busy_clients() as answers:
        began = time.monotonic()
        site.deploy("2").ends(DEPLOYED)
        assert time.monotonic() - began < DRAIN_LIMIT_S
        site.assert_serves("2")
        wait_for("the clients to reach the new release", lambda: "2" in answers)

    assert set(answers) == {"1", "2"}
    # A request that was cut off and sent again would count twice.
    assert site.client_requests_begun() == len(answers)


@every_server
@pytest.mark.parametrize(("fault", "errors"), [("crash", []), ("hang", ["cut off"]), ("500", ["status 500"])],
                         ids=["crash", "hang", "500"])
def test_broken_release_is_rolled_back(kind, fault, errors):
    site = Site(kind).start("--stop-timeout 5s --interval 4s --check-start 8s")
    site.add_release("2", fault)

    with site.busy_clients() as answers:
        site.deploy("2").ends(ROLLED_BACK, "releases/1 is running again")
        site.assert_serves("1")

    assert set(answers) <= {"1", *errors}


@every_server
def test_deployment_and_rollback_work_after_the_first_release_is_pruned(kind):
    site = Site(kind).start("--stop-timeout 5s")
    site.add_release("2")
    site.add_release("3", "crash")
    site.add_release("with a space")
    site.deploy("2").ends(DEPLOYED)

    shutil.rmtree("releases/1")

    site.deploy("3").ends(ROLLED_BACK)
    site.assert_serves("2")
    site.deploy("with a space").ends(DEPLOYED)
    site.assert_serves("with a space")


@every_server
def test_hung_old_instance_is_killed_and_replaced(kind):
    site = Site(kind).start("--stop-timeout 3s")
    site.add_release("2")
    hung = site.connect()
    hung.request("GET", "/hang")
    wait_for("the hang", Path("releases/1/hung").exists)

    site.deploy("2").ends(DEPLOYED, "killed")

    site.assert_serves("2")


@every_server
def test_instance_keeps_reading_its_own_release_after_the_link_has_changed(kind):
    site = Site(kind).start()
    site.add_release("2")

    subprocess.check_call(["ln", "-sfn", "releases/2", "current"])

    assert site.version() == "1"


def test_mistyped_argument_changes_nothing():
    site = Site().start()
    site.add_release("2")

    for arguments, message in [
        ("web current releases/22", "'releases/22' is not a directory"),
        ("web current releases/2/app.js", "is not a directory"),
        ("web current ''", "is not a directory"),
        ("web missing releases/2", "'missing' is not a symbolic link"),
        ("web releases/2 current", "is not a symbolic link"),
        ("no-such-program current releases/2", "cannot select 'no-such-program'"),
        ("web current", "NAME LINK RELEASE"),
    ]:
        site.paste(f"./deploy.sh {arguments}").ends(UNCHANGED, message)
        site.assert_serves("1")

    assert site.service.status()["instance"] == 1


def test_link_that_the_program_does_not_follow_is_no_success():
    site = Site().start()
    site.add_release("2")
    os.symlink("releases/1", "other")

    site.paste("./deploy.sh web other/ releases/2").ends(ROLLED_BACK, "cd -P other?")

    site.assert_serves("1")
    assert os.readlink("other") == "releases/1"


def test_failed_rollback_is_reported_and_a_good_release_ends_the_outage():
    site = Site().start()
    site.add_release("2", "crash")
    site.add_release("3")
    Path("releases/1/fault").write_text("crash")

    site.deploy("2").ends(ROLLBACK_FAILED, "may be down")
    assert os.readlink("current") == "releases/1"

    site.deploy("3").ends(DEPLOYED)
    site.assert_serves("3")


@pytest.mark.parametrize("signal", [SIGHUP, SIGINT, SIGTERM], ids=lambda signal: signal.name)
def test_interrupted_deployment_is_rolled_back(signal):
    site = Site().start("--stop-timeout 3s --check-start 10min")
    site.add_release("2", "hang")
    deployment = site.deploy("2")
    wait_for("the hang", Path("releases/2/hung").exists)

    os.killpg(deployment.pid, signal)

    deployment.ends(ROLLED_BACK)
    site.assert_serves("1")


def test_second_deployment_waits_and_does_not_go_back_to_the_broken_release_of_the_first():
    site = Site().start("--stop-timeout 5s --check-start 10min")
    site.add_release("2", "500")
    site.add_release("3", "crash")
    first = site.deploy("2")
    site.service.shown(instance=2)

    second = site.deploy("3")
    wait_for("the wait for the lock", lambda: "flock" in map(name_of, children(second.pid)))
    os.killpg(first.pid, SIGINT)

    first.ends(ROLLED_BACK)
    second.ends(ROLLED_BACK)
    site.assert_serves("1")


def test_node_example_exits_at_its_drain_limit_despite_an_open_stream():
    site = Site()
    example = Path("releases/1/server.mjs")
    example.write_text(example.read_text().replace(f"{DRAIN_LIMIT_S}_000", "1000"))
    site.start().add_release("2")
    stream = site.connect()
    stream.request("GET", "/stream")
    assert stream.getresponse().status == 200

    deployment = site.deploy("2")

    deployment.ends(DEPLOYED)
    assert "killed" not in deployment.log()
    site.assert_serves("2")


def test_node_example_takes_a_compiled_default_export_and_fails_at_once_without_a_function():
    site = Site().start("--stop-timeout 5s --check-start 10min")
    for version, export in [("2", "exports.default"), ("3", "exports.app")]:
        site.add_release(version)
        application = Path("releases", version, "app.js")
        application.write_text(application.read_text().replace("module.exports", export))

    site.deploy("2").ends(DEPLOYED)
    site.deploy("3").ends(ROLLED_BACK, "exited 1")

    site.assert_serves("2")


def test_node_example_passes_a_strict_type_check():
    """This is not part of `make lint`, which needs no Node.js."""
    modules = npm_install("typescript@5.9.3", "@types/node@20.19.0", "undici-types@6.21.0")
    compiler = modules / ".bin/tsc"

    os.symlink(modules, "node_modules")
    shutil.copy(REPOSITORY / "examples/server.mjs", ".")
    Path("app.d.ts").write_text("""
        import { RequestListener } from 'node:http';
        declare const app: RequestListener | { default: RequestListener };
        export = app;
    """)

    result = capture(compiler, "--strict", "--allowJs", "--checkJs", "--noEmit", "--skipLibCheck", "--module", "node16", "server.mjs")

    assert result.returncode == 0, result.stdout + result.stderr
