"""Sets up a web application with the commands of docs/deploying.md, and acts as its clients."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import pytest
from harness import servers
from harness.basics import PATIENCE, capture, cleanup, require, sh, wait_for
from harness.network import ask, free_port
from harness.packages import copy_node, path_with_node, pip_install, unpacked
from harness.paths import LIBRARIES, PREFIX, REPOSITORY
from harness.run import Run

GUIDE = (REPOSITORY / "docs/deploying.md").read_text()
CREATE_LINK, START, DEPLOY = re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL)
SERVER_COMMANDS = dict(re.findall(r"^\| (\S+), such as .* \| `(.*)` \|$", GUIDE, re.MULTILINE))
APPLICATIONS = REPOSITORY / "tests/servers/web"
DRAIN_LIMIT_S = 30
TIMES = "--interval 35s --stop-timeout 35s"
DEPLOYED, ROLLED_BACK, UNCHANGED, ROLLBACK_FAILED = range(4)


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


def get(connection, path, **headers):
    """Returns the body. As real clients do, tries again if the server has closed a connection that was kept alive."""
    is_reused = connection.sock is not None
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
    except ConnectionError:
        if not is_reused:
            raise
        connection.close()
        return get(connection, path, **headers)

    body = response.read().decode()
    return body if response.status == 200 else f"status {response.status}"


class Site:
    """The guide's /srv/web in the working directory, with release 1."""

    def __init__(self, kind="Node.js"):
        self.kind = kind
        self.as_user = []
        self.name = f"web-{os.getpid()}"
        self.redis_port = start_redis()
        self.port = free_port()
        path = path_with_node() if kind == "Node.js" else os.environ["PATH"]
        self.environment = {
            "PATH": f"{PREFIX}/bin:{path}:{os.path.dirname(unpacked('usr/bin/curl'))}",
            "REDIS_PORT": str(self.redis_port),
            # gunicorn creates a control socket in one of these.
            "HOME": os.getcwd(),
            "XDG_RUNTIME_DIR": os.getcwd(),
        }
        if kind != "Node.js":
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

    def give_to_nobody(self):
        """Makes all later commands run as the user nobody, who may be unable to reach the installed tools."""
        require(servers.IS_ROOT, "only root can become another user")
        shutil.copytree(f"{PREFIX}/bin", "bin")
        copy_node(Path.cwd())
        shutil.chown(".", "nobody")
        self.environment["PATH"] = f"{os.getcwd()}/bin:{self.environment['PATH']}"
        # conda-forge's Node.js exits if it may not read the openssl.cnf of the original installation.
        self.environment["OPENSSL_CONF"] = "/dev/null"
        self.as_user = servers.NOBODY
        require(self.paste("node --version").process.wait(PATIENCE) == 0, "the user nobody cannot run node")
        return self

    def start(self, times=TIMES, server=None):
        assert TIMES in START
        command = START.replace("node server.mjs", server or SERVER_COMMANDS[self.kind]).replace(TIMES, times)
        self.service = self.paste(command)
        self.service.shown(state="running")
        assert self.version() == "1"
        return self

    def paste(self, command):
        return Run(None, [*self.as_user, *sh(f"exec env {self.localize(command)}")], self.environment)

    def deploy(self, version):
        return self.paste(DEPLOY.replace("releases/2", f"releases/'{version}'"))

    def connect(self):
        return cleanup.enter_context(contextlib.closing(HTTPConnection("127.0.0.1", self.port, PATIENCE)))

    def begin(self, path):
        """Sends a request on a new connection, and returns the response without reading its body."""
        connection = self.connect()
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200
        return response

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
