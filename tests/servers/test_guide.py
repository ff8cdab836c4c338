"""The commands of docs/sam-run.md work when they are pasted."""

import os
import pty
import re
import signal
import subprocess
from pathlib import Path

from harness import guide
from harness.basics import PATIENCE, capture, read, require, wait_for
from harness.network import free_port
from harness.packages import unpacked
from harness.paths import LIBRARIES, PREFIX


def test_redis_is_started_restarted_and_stopped():
    server = unpacked("usr/bin/redis-server")
    require(os.path.exists(server), "redis-server is not installed")
    block = guide.block("redis-server")

    # Other tests may be running Redis too, so use another port and another name.
    name = f"redis-{os.getpid()}"
    rename = f'sam-status() {{ command sam-status "${{@/redis-server/{name}}}"; }}\n'
    script = rename + block.replace("6380", str(free_port())) + "wait $!\n"
    path = f"{PREFIX}/bin:{os.path.dirname(server)}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "LD_LIBRARY_PATH": LIBRARIES, "SAM_NAME": name, "SAM_LOG": "stderr"}

    result = capture("bash", "-euc", script, env=environment, timeout=90)

    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("Ready to accept connections") == 2, result.stdout + result.stderr


def test_program_keeps_printing_after_its_terminal_is_closed_and_sighup_restarts_it():
    Path("server").write_text("#!/bin/sh -e\nuntil [ -e closed ]; do echo before; sleep 0.05; done\necho after\nexec sleep 1000\n")
    os.chmod("server", 0o755)
    terminal, device = pty.openpty()
    login = ["setsid", "--ctty", "bash", "--norc", "-i"]
    environment = os.environ | {"PATH": f"{PREFIX}/bin:{os.environ['PATH']}", "HISTFILE": ""}
    with subprocess.Popen(login, stdin=device, stdout=device, stderr=device, env=environment) as shell:
        os.close(device)
        try:
            os.write(terminal, guide.block("setsid").encode())
            wait_for("the program", lambda: "before" in read("server.log"))
        finally:
            os.close(terminal)
        shell.wait(PATIENCE)

    Path("closed").touch()
    wait_for("more output", lambda: "\nafter\n" in read("server.log"))
    assert "supervising instance 1" in read("server.log") and "restarted" not in read("server.log")

    supervisor = int(re.search(r"sam\[(\d+)\]: supervising", read("server.log"))[1])
    os.kill(supervisor, signal.SIGHUP)
    wait_for("the next instance", lambda: read("server.log").count("after\n") == 2)
