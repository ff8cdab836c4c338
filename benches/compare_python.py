#!/usr/bin/env python3
"""Measures how soon a FastAPI service with pandas and scikit-learn replies after a crash, and what the calls cost.

Usage: compare_python.py PREFIX [CRASHES]

The Python package runs with the library in PREFIX. Its dependencies and the other servers are installed from PyPI into
a virtual environment beside PREFIX.
"""

import http.client
import os
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]
PACKAGES = ["fastapi", "uvicorn", "gunicorn", "uvicorn-worker", "pandas", "scikit-learn"]

CRASHES = 15
# An instance that fails within a second counts towards a crash loop, which libsam-rs slows down.
UPTIME_S = 1.5
POLL_S = 0.002
TIMEOUT_S = 120

# Every server runs this module, which adds a model to the example.
SERVICE = """
import gc, os
import pandas
from sklearn.datasets import load_iris
from sklearn.linear_model import LogisticRegression
from fastapi_service import app, main

flowers = load_iris(as_frame=True)
model = LogisticRegression(max_iter=1000).fit(flowers.data, flowers.target)

@app.get("/predict")
def predict():
    model.predict(pandas.DataFrame([[5.1, 3.5, 1.4, 0.2]], columns=flowers.data.columns))
    return os.getpid()

# As docs/python.md recommends. gunicorn --preload gains from these steps, too.
predict()
import anyio._backends._asyncio
gc.freeze()

if __name__ == "__main__":
    main()
"""

CALLS = """
import statistics, timeit
import libsam_rs as sam

with sam.register(interval=10, recovery="quit") as instance:
    for statement in ["instance.heartbeat()", "with sam.deadline(30): pass"]:
        times_s = timeit.repeat(statement, globals=globals(), repeat=21, number=50_000)
        print(statistics.median(times_s) / 50_000 * 1e9)
"""


@dataclass(frozen=True)
class Server:
    name: str
    # The arguments of the interpreter. PORT stands for the port.
    arguments: str
    workers: int = 1
    # True if the server has no supervisor, so that the benchmark starts it again.
    is_cold: bool = False


LIBSAM_RS = Server("libsam-rs", "service.py PORT")
GUNICORN = Server(
    "`gunicorn --preload`",
    "-m gunicorn --preload --worker-class uvicorn_worker.UvicornWorker --bind 127.0.0.1:PORT --log-level warning "
    "service:app",
)
# uvicorn supervises its workers only if there are at least two.
UVICORN = Server("`uvicorn --workers 2`", "-m uvicorn --workers 2 --port PORT --log-level warning service:app", workers=2)
COLD_RESTART = Server("cold restart", "-m uvicorn --port PORT --log-level warning service:app", is_cold=True)
SERVERS = [LIBSAM_RS, GUNICORN, UVICORN, COLD_RESTART]


class Service:
    """A running server, and the pids of the processes that reply."""

    def __init__(self, server: Server, python: Path, directory: Path, path: str, variables: dict[str, str]) -> None:
        self.server = server
        self.directory = directory
        self.path = path
        self.variables = variables
        self.reply_timeout_s = TIMEOUT_S
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port: int = probe.getsockname()[1]
        self.command = [str(python), *server.arguments.replace("PORT", str(self.port)).split()]
        self.process = self.start()

    def start(self) -> "subprocess.Popen[bytes]":
        with (self.directory / "log").open("a") as log:
            env = {"HOME": str(self.directory), **self.variables}
            return subprocess.Popen(
                self.command, cwd=self.directory, env=env, stdout=log, stderr=log, start_new_session=True
            )

    def wait_for_reply(self, other_than: set[int]) -> int:
        """Returns the pid of the first process that replies and is not among the given ones."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline and self.process.poll() is None:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=self.reply_timeout_s)
            with closing(connection), suppress(ConnectionError):
                connection.request("GET", self.path)
                pid = int(connection.getresponse().read())
                if pid not in other_than:
                    return pid
            time.sleep(POLL_S)
        sys.exit(f"{self.server.name} does not reply:\n{(self.directory / 'log').read_text()[-3000:]}")

    def recovery_ms(self) -> float:
        """Kills every worker, and returns the time until a new one has replied."""
        workers: set[int] = set()
        while len(workers) < self.server.workers:
            workers.add(self.wait_for_reply(other_than=workers))
        time.sleep(UPTIME_S)

        killed = time.perf_counter()
        for pid in workers:
            os.kill(pid, signal.SIGKILL)
        if self.server.is_cold:
            self.process.wait()
            self.process = self.start()
        self.wait_for_reply(other_than=workers)
        return (time.perf_counter() - killed) * 1000

    def close(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def install_packages(environment: Path, requirements: list[str]) -> Path:
    """Creates the virtual environment unless it exists, and returns its interpreter."""
    python = environment / "bin/python"
    if not python.exists():
        subprocess.check_call([sys.executable, "-m", "venv", environment])
    pip = [str(python), "-m", "pip", "--disable-pip-version-check"]
    subprocess.check_call([*pip, "install", "--quiet", *requirements], stdout=sys.stderr)
    return python


def write_service(directory: Path, prefix: Path, source: str) -> None:
    shutil.copytree(REPOSITORY / "python/libsam_rs", directory / "libsam_rs", ignore=shutil.ignore_patterns("*.so"))
    shutil.copy(prefix / "python/_libsam.so", directory / "libsam_rs")
    shutil.copy(REPOSITORY / "examples/fastapi_service.py", directory)
    (directory / "service.py").write_text(source)


def describe_host() -> str:
    return subprocess.check_output([REPOSITORY / "benches/describe-host"], text=True)


def describe_versions(python: Path, packages: list[str]) -> str:
    program = (
        "import importlib.metadata as m, platform, sys;"
        "print('Python', platform.python_version(), end=', ');"
        "print(', '.join(f'{name} {m.version(name)}' for name in sys.argv[1:]))"
    )
    return subprocess.check_output([python, "-c", program, *packages], text=True).strip()


def print_table(times_ms: dict[Server, list[float]]) -> None:
    ours_ms = statistics.median(times_ms[LIBSAM_RS])
    print("| Server | From a crash to the next reply (median) | Range | Relative to libsam-rs |")
    print("|---|--:|--:|--:|")
    for server, samples in times_ms.items():
        median_ms = statistics.median(samples)
        spread = f"{min(samples):,.0f} to {max(samples):,.0f} ms"
        print(f"| {server.name} | {median_ms:,.0f} ms | {spread} | {median_ms / ours_ms:.1f} |")


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    prefix = Path(sys.argv[1]).resolve()
    crashes = int(sys.argv[2]) if len(sys.argv) == 3 else CRASHES
    python = install_packages(prefix.parent / "bench-python", PACKAGES)

    times_ms: dict[Server, list[float]] = {}
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_service(directory, prefix, SERVICE)
        for server in SERVERS:
            with closing(Service(server, python, directory, "/predict", {})) as service:
                times_ms[server] = [service.recovery_ms() for _ in range(crashes)]
        output = subprocess.check_output([python, "-c", CALLS], cwd=directory, env={})
    heartbeat_ns, deadline_ns = map(float, output.split())

    print(describe_host())
    print_table(times_ms)
    print(f"\nA heartbeat takes {heartbeat_ns:.0f} ns, and a deadline {deadline_ns / 1000:.1f} µs.")
    print(f"Measured with {describe_versions(python, PACKAGES)}.")


if __name__ == "__main__":
    main()
