#!/usr/bin/env python3
"""Measures how soon a FastAPI service with a PyTorch model replies after a crash.

Usage: compare_model.py PREFIX [CRASHES]

The Python package runs with the library in PREFIX. The other packages come from PyPI and the model from Hugging Face.
Both stay in the user's cache, where `make check-model` uses them too.
"""

import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from compare_python import (
    COLD_RESTART,
    GUNICORN,
    LIBSAM_RS,
    REPOSITORY,
    Server,
    Service,
    describe_host,
    describe_versions,
    install_packages,
    write_service,
)

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
CRASHES = 5
# Once a server has loaded the model, a request that takes this long hangs.
HANG_S = 20

# OpenMP has a pool for each thread that uses it, and a fork breaks only that of the main thread.
SERVICE = f"""
import gc, os
from sentence_transformers import SentenceTransformer
from fastapi_service import app, main

model = SentenceTransformer("{MODEL}", device="cpu")

@app.get("/in_pool")
def encode():
    model.encode("How soon does the service reply after a crash?")
    return os.getpid()

@app.get("/in_main_thread")
async def encode_in_main_thread():
    return encode()

# As docs/python.md recommends. gunicorn --preload gains from these steps, too.
encode()
import anyio._backends._asyncio
gc.freeze()

if __name__ == "__main__":
    main()
"""

# A server that hangs cannot be measured any further, so the column in which that happens is the last.
COLUMNS = {"/in_pool": "Model runs in the thread pool", "/in_main_thread": "Model runs in the main thread"}

ONE_THREAD = {"OMP_NUM_THREADS": "1"}
ROWS: list[tuple[Server, dict[str, str]]] = [
    (LIBSAM_RS, {}),
    (LIBSAM_RS, ONE_THREAD),
    (GUNICORN, {}),
    (GUNICORN, ONE_THREAD),
    (COLD_RESTART, {}),
]


def measure(service: Service, path: str, crashes: int) -> list[float] | None:
    """Returns the milliseconds from each crash to the next reply, or None if the server hangs."""
    service.path = path
    try:
        return [service.recovery_ms() for _ in range(crashes)]
    except TimeoutError:
        return None


def format_cell(samples_ms: list[float] | None, ours_ms: list[float] | None) -> str:
    if samples_ms is None:
        return f"no reply in {HANG_S} s |"

    median_ms = statistics.median(samples_ms)
    ratio = "" if ours_ms is None else f" {median_ms / statistics.median(ours_ms):.1f}"
    return f"{median_ms:,.0f} ms ({min(samples_ms):,.0f} to {max(samples_ms):,.0f}) |{ratio}"


def print_table(results: list[list[list[float] | None]]) -> None:
    print("| Server |", *(f"{title} | Relative to libsam-rs |" for title in COLUMNS.values()))
    print("|---|" + "--:|--:|" * len(COLUMNS))
    for (server, variables), row in zip(ROWS, results):
        name = server.name + "".join(f" with `{name}={value}`" for name, value in variables.items())
        print(f"| {name} |", *(f"{format_cell(samples, ours)} |" for samples, ours in zip(row, results[0])))


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    prefix = Path(sys.argv[1]).resolve()
    crashes = int(sys.argv[2]) if len(sys.argv) == 3 else CRASHES

    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    python = install_packages(cache / "libsam-rs/model", ["--requirement", f"{REPOSITORY}/tests/python/libraries.txt"])
    os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
    subprocess.check_call([python, "-c", f"import sentence_transformers as s; s.SentenceTransformer('{MODEL}')"])

    # A cold restart should not include the time that it takes to ask the hub for updates.
    hub = {"HF_HOME": os.environ.get("HF_HOME") or str(cache / "huggingface"), "HF_HUB_OFFLINE": "1"}
    results = []
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_service(directory, prefix, SERVICE)
        for server, variables in ROWS:
            with closing(Service(server, python, directory, "/in_pool", {**hub, **variables})) as service:
                service.wait_for_reply(other_than=set())
                service.reply_timeout_s = HANG_S
                results.append([measure(service, path, crashes) for path in COLUMNS])

    print(describe_host())
    print_table(results)
    versions = describe_versions(python, ["torch", "sentence-transformers", "fastapi", "uvicorn", "gunicorn"])
    print(f"\nThe median and the range of {crashes} crashes. Measured with {versions}.")


if __name__ == "__main__":
    main()
