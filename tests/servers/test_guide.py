"""The first block of docs/sam-run.md works when it is pasted whole."""

import os

from harness.basics import capture, require
from harness.network import free_port
from harness.packages import unpacked
from harness.paths import LIBRARIES, PREFIX, REPOSITORY


def test_redis_is_started_restarted_and_stopped():
    server = unpacked("usr/bin/redis-server")
    require(os.path.exists(server), "redis-server is not installed")
    guide = (REPOSITORY / "docs/sam-run.md").read_text()
    block = guide.split("```sh\n")[1].split("```")[0]

    # Other tests may be running Redis too, so use another port and another name.
    name = f"redis-{os.getpid()}"
    rename = f'sam-status() {{ command sam-status "${{@/redis-server/{name}}}"; }}\n'
    script = rename + block.replace("6380", str(free_port())) + "wait $!\n"
    path = f"{PREFIX}/bin:{os.path.dirname(server)}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "LD_LIBRARY_PATH": LIBRARIES, "SAM_NAME": name, "SAM_LOG": "stderr"}

    result = capture("bash", "-euc", script, env=environment, timeout=90)

    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("Ready to accept connections") == 2, result.stdout + result.stderr
