"""The recipes for uvicorn upgrade themselves as the row on `os.execv` in docs/python.md advises."""

import os
import re
from pathlib import Path
from signal import SIGHUP, SIGKILL, SIGTERM

from harness.basics import capture, wait_for
from harness.network import clients
from harness.paths import SAM_STATUS

from .test_fastapi import body_of, request_for, send_request
from .uvicorn_recipes import SERVERS, replace_once, start

NAME = f"upgrading-{os.getpid()}"

ADDITIONS = """
VERSION = 1

@app.post("/version")
async def version():
    return [VERSION, app.state.instance.id]

def inherit_or_create_server(*arguments, **keywords):
    if inherited := os.environ.pop("LISTENER", None):
        return socket.socket(fileno=int(inherited))
    return socket.create_server(*arguments, **keywords)

def begin_upgrade(server, listener):
    copy = os.dup(listener.fileno())
    os.set_inheritable(copy, True)
    os.environ["LISTENER"] = str(copy)
    server.should_exit = True

def finish_upgrade():
    if "LISTENER" in os.environ:
        os.execv(sys.executable, [sys.executable, *sys.argv])
"""

BLOCK = """\
    app.state.instance = instance
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, begin_upgrade, server, listener)
    async with instance:
"""


def with_upgrade_on_sighup(source):
    run_loop = re.search(r"        asyncio\.run\(.*\n", source)[0]
    source = replace_once(source, run_loop, run_loop + "        finish_upgrade()\n")
    source = replace_once(source, "    async with instance:\n", BLOCK)
    return replace_once(source, "socket.create_server", "inherit_or_create_server")


def wait_until_served_by(port, version, instance):
    wait_for(f"instance {instance} of version {version}",
             lambda: body_of(send_request(port, "/version")) == f"[{version},{instance}]")


def pid_from_sam_status(option):
    result = capture(SAM_STATUS, option, NAME)
    assert result.returncode == 0, result.stderr
    return int(result.stdout)


@SERVERS
def test_upgrade_refuses_no_client_and_a_crash_restarts_the_new_version(source, monkeypatch):
    monkeypatch.setenv("SAM_NAME", NAME)
    # Nothing reads the access log, which could fill the pipe of standard output.
    source = replace_once(source, "Config(app,", "Config(app, access_log=False,")
    run, port = start(with_upgrade_on_sighup(source), ADDITIONS)
    program = Path("program.py")
    program.write_text(replace_once(program.read_text(), "VERSION = 1", "VERSION = 2"))

    with clients(port, request_for("/version"), b"HTTP/1.1 200"):
        wait_until_served_by(port, version=1, instance=1)

        os.kill(run.pid, SIGHUP)
        wait_until_served_by(port, version=2, instance=1)
        successor = str(run.status()["pid"])
        wait_for("the new supervisor in sam-status", lambda: capture(SAM_STATUS, successor).returncode == 0)

        os.kill(pid_from_sam_status("--pid"), SIGKILL)
        wait_until_served_by(port, version=2, instance=2)

    assert pid_from_sam_status("--supervisor") == run.pid
    assert run.end_by(SIGTERM) == -SIGTERM
    assert "silent" not in run.log()
