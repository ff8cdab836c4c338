"""The model server of docs/python.md, with the listing from "Upgrades with uvicorn"."""

import os
from pathlib import Path
from signal import SIGHUP, SIGKILL, SIGTERM

from harness.basics import capture, wait_for
from harness.network import clients
from harness.paths import SAM_STATUS
from harness.processes import is_alive, is_pending
from harness.python_package import guide_program

from .test_fastapi import body_of, request_for, send_request
from .uvicorn_recipes import replace_once, start

NAME = f"upgrading-{os.getpid()}"

ADDITIONS = """
VERSION = 1

@app.post("/version")
async def version():
    return [VERSION, instance.id]

if os.path.exists("slow import"):
    say("importing")
    while os.path.exists("slow import"):
        time.sleep(0.01)
"""


def start_upgradable_server():
    model_server = guide_program("SentenceTransformer")
    source = model_server[:model_server.index("async def serve")] + guide_program("os.execv")
    # Nothing reads the access log, which could fill the pipe of standard output.
    source = replace_once(source, "Config(app,", "Config(app, access_log=False,")

    run, port = start(source, ADDITIONS)
    wait_until_served_by(port, version=1, instance=1)
    return run, port


def install_version(version):
    program = Path("program.py")
    program.write_text(replace_once(program.read_text(), f"VERSION = {version - 1}", f"VERSION = {version}"))


def wait_until_served_by(port, version, instance):
    wait_for(f"instance {instance} of version {version}",
             lambda: body_of(send_request(port, "/version")) == f"[{version},{instance}]")


def pid_from_sam_status(option):
    result = capture(SAM_STATUS, option, NAME)
    assert result.returncode == 0, result.stderr
    return int(result.stdout)


def test_upgrade_refuses_no_client_and_a_crash_restarts_the_new_version(monkeypatch):
    monkeypatch.setenv("SAM_NAME", NAME)
    run, port = start_upgradable_server()
    install_version(2)

    with clients(port, request_for("/version"), b"HTTP/1.1 200"):
        os.kill(run.pid, SIGHUP)
        wait_until_served_by(port, version=2, instance=1)
        successor = str(run.status()["pid"])
        wait_for("the new supervisor in sam-status", lambda: capture(SAM_STATUS, successor).returncode == 0)

        os.kill(pid_from_sam_status("--pid"), SIGKILL)
        wait_until_served_by(port, version=2, instance=2)

    assert pid_from_sam_status("--supervisor") == run.pid
    assert run.end_by(SIGTERM) == -SIGTERM
    assert "silent" not in run.log()


def test_second_sighup_while_the_new_version_imports_leads_to_another_upgrade():
    run, port = start_upgradable_server()
    upgrading = run.status()["pid"]
    install_version(2)
    os.mkdir("slow import")

    with clients(port, request_for("/version"), b"HTTP/1.1 200"):
        os.kill(run.pid, SIGHUP)
        run.says("importing")

        install_version(3)
        os.kill(run.pid, SIGHUP)
        wait_for("the second SIGHUP to arrive", lambda: not is_alive(upgrading) or is_pending(upgrading, SIGHUP))
        assert is_alive(upgrading)
        os.rmdir("slow import")

        wait_until_served_by(port, version=3, instance=1)

    assert run.end_by(SIGTERM) == -SIGTERM
