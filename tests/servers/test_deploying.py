"""The commands of docs/deploying.md, with examples/deploy.sh and examples/server.mjs, as the clients see them."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from signal import SIGHUP, SIGINT, SIGKILL, SIGTERM

import pytest
from harness.basics import capture, require, sh, wait_for
from harness.processes import children, name_of
from harness.run import Run, copy_with_a_capability
from harness.servers import NOBODY

from .website import (
    DEPLOY,
    DEPLOYED,
    DRAIN_LIMIT_S,
    GUIDE,
    ROLLBACK_FAILED,
    ROLLED_BACK,
    UNCHANGED,
    Site,
    require_program,
)

every_server = pytest.mark.parametrize("kind", ["Node.js", "WSGI", "ASGI"])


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
@pytest.mark.parametrize("send", [os.killpg, os.kill], ids=["process group", "script alone"])
def test_interrupted_deployment_is_rolled_back_and_reported_once(send, signal):
    site = Site().start("--stop-timeout 3s --check-start 10min")
    site.add_release("2", "hang")
    deployment = site.deploy("2")
    wait_for("the hang", Path("releases/2/hung").exists)

    send(deployment.pid, signal)

    deployment.ends(ROLLED_BACK)
    site.assert_serves("1")
    assert len(deployment.output().splitlines()) == 1


@pytest.mark.parametrize("shell", ["/bin/bash", "/bin/sh"])
def test_ctrl_c_under_su_rolls_back_although_su_kills_the_script(shell):
    # The hung release outlasts the two seconds after which su sends SIGKILL.
    site = Site().give_to_nobody().start("--stop-timeout 4s --check-start 10min")
    site.add_release("2", "hang")
    shutil.chown("releases/2", "nobody")
    command = f"PATH='{site.environment['PATH']}' exec {site.localize(DEPLOY)}"
    su = Run(None, ["su", "-s", shell, "nobody", "-c", command])
    wait_for("the hang", Path("releases/2/hung").exists)

    # su runs the command in a new session, so the terminal signals only su.
    su.end_by(SIGINT)

    assert os.readlink("current") == "releases/1"
    require_program("curl")
    wait = site.paste(re.search(r"wait for it with\s`(.*)`", GUIDE)[1])
    assert wait.output() == "1"
    wait.ends(0)
    site.assert_serves("1")


def node_with_a_capability():
    """Returns a script that runs Node.js below a main process with a file capability."""
    # conda-forge's Node.js cannot have the capability itself, because the dynamic linker then ignores its $ORIGIN.
    # timeout(1) with a duration of 0 only passes signals on.
    timeout = copy_with_a_capability("timeout")
    status = capture(*NOBODY, timeout, "0", *sh("cat /proc/$PPID/status")).stdout
    require(re.search(r"^CapEff:\s0*400$", status, re.MULTILINE), "setcap cannot give a capability")

    script = Path("node-with-a-capability").resolve()
    script.write_text(f'#!/bin/sh\nexec {timeout} --foreground 0 node "$@"\n')
    script.chmod(0o755)
    return script


def test_server_with_a_file_capability_is_refused_and_the_remedy_in_the_message_works():
    site = Site().give_to_nobody()
    server = f"{node_with_a_capability()} server.mjs"
    site.start(server=server).add_release("2")

    refused = site.deploy("2")

    refused.ends(UNCHANGED, "file capability")
    site.assert_serves("1")
    assert site.service.status()["instance"] == 1

    site.service.stop()
    site.start(server=re.search("exec (.*)SERVER", refused.log())[1] + server)
    site.deploy("2").ends(DEPLOYED)
    site.assert_serves("2")


def test_directory_that_is_hidden_only_after_the_restart_is_no_success():
    site = Site().give_to_nobody()
    os.symlink(shutil.which("node", path=site.environment["PATH"]), "releases/1/node")
    site.start(server="./node server.mjs").add_release("2")
    os.symlink("releases/1", "other")
    subprocess.check_call(["ln", "-sf", node_with_a_capability(), "releases/1/node"])

    # The program does not follow this link, so the old release starts again.
    site.paste("./deploy.sh web other releases/2").ends(ROLLBACK_FAILED, "file capability")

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


@pytest.mark.parametrize(("fault", "awaited"), [("hang", "2"), ("crash", "1")], ids=["restart", "rollback"])
def test_script_that_is_killed_while_it_waits_does_not_block_the_next_deployment(fault, awaited):
    site = Site().start("--stop-timeout 2s --check-start 10min")
    site.add_release("2", fault)
    site.add_release("3")
    Path("releases/1/fault").write_text("hang")
    killed = site.deploy("2")
    wait_for("the hang", Path(f"releases/{awaited}/hung").exists)
    wait_for("sam-restart", lambda: "sam-restart" in map(name_of, children(killed.pid)))

    killed.end_by(SIGKILL)

    site.deploy("3").ends(DEPLOYED)
    site.assert_serves("3")


def test_lifespan_shutdown_runs_despite_an_open_stream_with_the_configuration_of_the_guide():
    site = Site("ASGI")
    [configuration] = re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL)
    # Drain for one second, and keep the margin between the two limits.
    shortened = re.sub(r"\d+", lambda seconds: str(int(seconds[0]) - DRAIN_LIMIT_S + 1), configuration)
    Path("releases/1/gunicorn.conf.py").write_text(shortened)
    site.start().add_release("2")
    site.begin("/stream")

    site.deploy("2").ends(DEPLOYED)

    assert Path("releases/1/cleaned-up").exists()
    site.assert_serves("2")
